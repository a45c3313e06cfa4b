//! Sample entries of audio codecs, and the lengths of their frames.

use std::num::NonZeroU32;

use flv::aac::{self, Adts};
use model::FourCc;
use shiguredo_mp4::boxes::{
    AudioSampleEntryFields, DflaBox, DopsBox, EsdsBox, FlacBox, Mp4aBox, OpusBox, SampleEntry,
};
use shiguredo_mp4::descriptors::{
    DecoderConfigDescriptor, DecoderSpecificInfo, EsDescriptor, SlConfigDescriptor,
};
use shiguredo_mp4::{Encode as _, FixedPointNumber, Uint, codec_string};

use super::{Presentation, Track, dolby, mp3, raw, read};

/// How long an audio sample is. A message may have several frames of AAC in ADTS, of MP3 and of AC-3.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum FrameLength {
    /// Always this many samples.
    Samples(u32),
    /// This many samples in each frame.
    Aac(u32),
    /// This many samples in each frame.
    Mp3(u32),
    Dolby,
    Opus,
}

impl FrameLength {
    pub(super) fn of(self, sample: &[u8]) -> u32 {
        match self {
            Self::Samples(samples) => samples,
            Self::Aac(samples) => samples.saturating_mul(aac::frames(sample)),
            Self::Mp3(samples) => samples.saturating_mul(mp3::frames(sample)),
            Self::Dolby => dolby::samples(sample),
            Self::Opus => opus_samples(sample),
        }
    }
}

impl Track {
    /// An audio track, from the configuration, which may be empty, and a frame.
    pub(super) fn audio(codec: FourCc, config: &[u8], first: &[u8]) -> Option<Self> {
        match &codec.0 {
            b"mp4a" => aac(config).or_else(|| {
                let header = Adts::read(config).or_else(|| Adts::read(first))?;
                aac(&header.config)
            }),
            b".mp3" => mp3(first),
            b"Opus" if config.starts_with(OPUS_HEAD) => opus(config),
            b"Opus" => opus(OPUS_STEREO),
            b"fLaC" => flac(config),
            b"ac-3" | b"ec-3" => dolby(first),
            _ => None,
        }
    }
}

fn track(entry: SampleEntry, rate: u32, frame: FrameLength) -> Option<Track> {
    let codec = if let SampleEntry::Unknown(entry) = &entry {
        entry.box_type.to_string()
    } else {
        codec_string::from_sample_entry(&entry).ok()?
    };
    Some(Track {
        entry,
        codec,
        timescale: NonZeroU32::new(rate)?,
        size: None,
        frame,
        presentation: Presentation::default(),
    })
}

fn audible(channels: u16, rate: u32) -> AudioSampleEntryFields {
    AudioSampleEntryFields {
        data_reference_index: AudioSampleEntryFields::DEFAULT_DATA_REFERENCE_INDEX,
        channelcount: channels,
        samplesize: AudioSampleEntryFields::DEFAULT_SAMPLESIZE,
        // Higher rates have no place here; decoders read their own configuration.
        samplerate: FixedPointNumber::new(u16::try_from(rate).unwrap_or(0), 0),
    }
}

/// A sample entry for which the library has no type, with one box in it.
fn raw_entry(
    name: &[u8; 4],
    fields: &AudioSampleEntryFields,
    (inner, content): (&[u8; 4], Vec<u8>),
) -> Option<SampleEntry> {
    let mut payload = fields.encode_to_vec().ok()?;
    payload.extend(raw(inner, content)?.encode_to_vec().ok()?);
    raw(name, payload).map(SampleEntry::Unknown)
}

fn mp4a(audio: AudioSampleEntryFields, object_type: u8, config: Option<&[u8]>) -> SampleEntry {
    SampleEntry::Mp4a(Mp4aBox {
        audio,
        esds_box: EsdsBox {
            es: EsDescriptor {
                es_id: EsDescriptor::MIN_ES_ID,
                stream_priority: EsDescriptor::LOWEST_STREAM_PRIORITY,
                depends_on_es_id: None,
                url_string: None,
                ocr_es_id: None,
                dec_config_descr: DecoderConfigDescriptor {
                    object_type_indication: object_type,
                    stream_type: DecoderConfigDescriptor::STREAM_TYPE_AUDIO,
                    up_stream: DecoderConfigDescriptor::UP_STREAM_FALSE,
                    buffer_size_db: Uint::new(0),
                    max_bitrate: 0,
                    avg_bitrate: 0,
                    dec_specific_info: config.map(|config| DecoderSpecificInfo {
                        payload: config.to_vec(),
                    }),
                },
                sl_config_descr: SlConfigDescriptor,
            },
        },
        unknown_boxes: Vec::new(),
    })
}

fn aac(config: &[u8]) -> Option<Track> {
    const MPEG_4: u8 = DecoderConfigDescriptor::OBJECT_TYPE_INDICATION_AUDIO_ISO_IEC_14496_3;
    let format = aac::Format::read(config)?;
    let entry = mp4a(audible(format.channels, format.rate), MPEG_4, Some(config));
    track(entry, format.rate, FrameLength::Aac(format.samples))
}

/// Chromium plays MP3 in an MP4 file, but its Media Source Extensions refuse it, whatever the codec string is.
fn mp3(frame: &[u8]) -> Option<Track> {
    let format = mp3::format(frame)?;
    // ISO/IEC 11172-3 has the rates from 32 kHz up, and ISO/IEC 13818-3 the lower ones.
    let object_type = if format.rate >= 32_000 { 0x6b } else { 0x69 };
    let entry = mp4a(audible(format.channels, format.rate), object_type, None);
    let mut track = track(entry, format.rate, FrameLength::Mp3(format.samples))?;
    // The name that Apple and hls.js know.
    MP3_CODEC.clone_into(&mut track.codec);
    Some(track)
}

fn dolby(frame: &[u8]) -> Option<Track> {
    let format = dolby::format(frame)?;
    let fields = audible(format.channels(), format.rate);
    let (name, inner, content) = format.description();
    let entry = raw_entry(name, &fields, (inner, content))?;
    track(entry, format.rate, FrameLength::Dolby)
}

const OPUS_RATE: u32 = 48_000;

pub(super) const MP3_CODEC: &str = "mp4a.40.34";

pub(super) const OPUS_HEAD: &[u8] = b"OpusHead";

/// The header for a stream that has none. A stereo decoder takes mono packets too, and packets may change between both.
const OPUS_STEREO: &[u8] = b"OpusHead\x01\x02\0\0\0\0\0\0\0\0\0";

/// The configuration is the identification header of RFC 7845, 5.1.
fn opus(config: &[u8]) -> Option<Track> {
    let head = config.strip_prefix(OPUS_HEAD)?;
    let (&[_, channels, a, b, _, _, _, _, g, h, family], rest) = head.split_first_chunk::<11>()?;
    let audio = audible(channels.into(), OPUS_RATE);
    if family != 0 {
        // Surround: the library has no place for the numbers of streams and the channel mapping.
        let mapping = rest.get(..2 + usize::from(channels))?;
        let rate = OPUS_RATE.to_be_bytes();
        let dops = [&[0, channels, b, a], &rate[..], &[h, g, family], mapping].concat();
        let entry = raw_entry(b"Opus", &audio, (b"dOps", dops))?;
        return track(entry, OPUS_RATE, FrameLength::Opus);
    }
    let entry = OpusBox {
        audio,
        dops_box: DopsBox {
            output_channel_count: channels,
            pre_skip: u16::from_le_bytes([a, b]),
            // The rate before it was encoded is of no use, and Chromium takes only this one.
            input_sample_rate: OPUS_RATE,
            output_gain: i16::from_le_bytes([g, h]),
        },
        unknown_boxes: Vec::new(),
    };
    track(SampleEntry::Opus(entry), OPUS_RATE, FrameLength::Opus)
}

/// RFC 6716, 3.1: the length of a packet at 48 kHz.
#[must_use]
pub fn opus_samples(packet: &[u8]) -> u32 {
    let Some((toc, rest)) = packet.split_first() else {
        return 960;
    };
    let frame = match toc >> 3 {
        config @ 0..=11 => [480, 960, 1920, 2880][usize::from(config % 4)],
        config @ 12..=15 => [480, 960][usize::from(config % 2)],
        config => [120, 240, 480, 960][usize::from(config % 4)],
    };
    let frames = match toc & 3 {
        0 => 1,
        1 | 2 => 2,
        _ => rest.first().map_or(1, |count| u32::from(count & 0x3f)),
    };
    frame * frames
}

/// RFC 9639, 8.2.
const STREAMINFO_LEN: usize = 34;

/// The configuration is `fLaC` and metadata blocks, of which the first is STREAMINFO. FFmpeg writes only its content.
fn flac(config: &[u8]) -> Option<Track> {
    let blocks = config.strip_prefix(b"fLaC").unwrap_or(config);
    let info = if blocks.len() == STREAMINFO_LEN {
        blocks
    } else {
        let (header, info) = blocks.split_first_chunk::<4>()?;
        info.get(..STREAMINFO_LEN)
            .filter(|_| header[0] & 0x7f == 0)?
    };
    // Only this block is needed, so it is the last one.
    let content = [&[0, 0, 0, 0, 0x80, 0, 0, 34], info].concat();
    let dfla: DflaBox = read(b"dfLa", &content)?;
    let block = u32::from(u16::from_be_bytes([info[2], info[3]]));
    let bits = u32::from_be_bytes([info[10], info[11], info[12], info[13]]);
    let (rate, channels) = (bits >> 12, (bits >> 9 & 7) + 1);
    let mut audio = audible(u16::try_from(channels).ok()?, rate);
    // Chromium refuses an entry that contradicts STREAMINFO.
    audio.samplesize = u16::try_from((bits >> 4 & 0x1f) + 1).ok()?;
    let entry = FlacBox {
        audio,
        dfla_box: dfla,
        unknown_boxes: Vec::new(),
    };
    track(SampleEntry::Flac(entry), rate, FrameLength::Samples(block))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoders_describe_flac_in_three_ways() {
        // Blocks of 4608 samples, 48 kHz, two channels, 16 bits.
        let mut info = [0; STREAMINFO_LEN];
        info[..4].copy_from_slice(&[0x12, 0, 0x12, 0]);
        info[10..14].copy_from_slice(&[0x0b, 0xb8, 0x02, 0xf0]);
        let block = [&[0x80, 0, 0, 34], &info[..]].concat();
        for config in [&info[..], &block, &[b"fLaC", &block[..]].concat()] {
            let track = flac(config).unwrap();
            assert_eq!((track.timescale.get(), track.length(&[])), (48_000, 4608));
        }
        assert!(flac(&info[1..]).is_none());
    }
}
