//! A codec's configuration, as MP4 has it.

use std::num::NonZeroU32;

use model::{Class, FourCc, Frame, Kind};
use shiguredo_mp4::bitstream::{av1, h264, h265, vp9};
use shiguredo_mp4::boxes::{
    AudioSampleEntryFields, Av01Box, Av1cBox, Avc1Box, AvccBox, DflaBox, DopsBox, EsdsBox, FlacBox,
    Hvc1Box, HvccBox, Mp4aBox, OpusBox, SampleEntry, TkhdBox, UnknownBox, VisualSampleEntryFields,
    Vp09Box, VpccBox,
};
use shiguredo_mp4::descriptors::{
    DecoderConfigDescriptor, DecoderSpecificInfo, EsDescriptor, SlConfigDescriptor,
};
use shiguredo_mp4::{BoxSize, BoxType, Decode, FixedPointNumber, Uint, codec_string};

/// One track of an init segment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Track {
    pub(crate) entry: SampleEntry,
    /// As in `CODECS` of a playlist.
    pub(crate) codec: String,
    /// Units per second.
    pub(crate) timescale: NonZeroU32,
    /// Width and height of pictures.
    pub(crate) size: Option<(u16, u16)>,
    /// The length of audio frames.
    frame: FrameLength,
}

/// How long an audio frame is.
#[derive(Clone, Copy, Debug, PartialEq)]
enum FrameLength {
    /// Always this many samples.
    Samples(u32),
    /// Opus: the first byte says it.
    Opus,
}

/// Media times are milliseconds.
const MILLISECONDS: NonZeroU32 = NonZeroU32::new(1000).unwrap();

/// Whether HLS and MP4 can carry a codec.
#[must_use]
pub const fn is_carried(codec: FourCc) -> bool {
    matches!(
        &codec.0,
        b"avc1" | b"hvc1" | b"av01" | b"vp09" | b"mp4a" | b"Opus" | b"fLaC" | b"ac-3"
    )
}

/// The ID of the track that a frame belongs to.
pub(crate) const fn id(frame: &Frame) -> u8 {
    frame.slot.0.to_le_bytes()[0]
}

/// A frame as a sample of MP4. `None` if the frame has no media.
pub(crate) fn sample(frame: &Frame) -> Option<flv::Content> {
    flv::content(frame.kind, &frame.payload)
}

/// A fingerprint of what a key frame or an audio frame itself says about its track. If it differs from that of an
/// earlier frame, [`Track::of`] may differ. `has_config` says whether the track has a configuration.
pub(crate) fn fingerprint(frame: &Frame, _has_config: bool) -> Option<u64> {
    Some(u32::from_be_bytes(frame.codec.0).into())
}

impl Track {
    /// Describes the track of a kind with this [`id`], by the configurations in force and by `first`, one of its key
    /// frames or audio frames. `None` if MP4 cannot carry the codec, or if these frames do not say enough.
    pub(crate) fn of(
        in_force: &[Frame],
        (kind, track): (Kind, u8),
        first: Option<&Frame>,
    ) -> Option<Self> {
        let first = first.and_then(sample).map(|it| it.data).unwrap_or_default();
        let is_own = |it: &&Frame| (it.kind, it.class, id(it)) == (kind, Class::Config, track);
        in_force.iter().filter(is_own).find_map(|config| {
            let data = flv::content(kind, &config.payload)?.data;
            match kind {
                Kind::Video => Self::video(config.codec, &data, &first),
                Kind::Audio => Self::audio(config.codec, &data, &first),
                Kind::Data => None,
            }
        })
    }

    /// Whether release e8653ef3 left this track out of its segments.
    pub(crate) const fn is_revised(&self) -> bool {
        false
    }

    /// Sets rotation and display size in the header of the track.
    pub(crate) const fn present(&self, _header: &mut TkhdBox) {}

    /// A video track, from the configuration and the first key frame.
    pub(crate) fn video(codec: FourCc, config: &[u8], key: &[u8]) -> Option<Self> {
        let (entry, size) = match &codec.0 {
            b"avc1" => avc1(config)?,
            b"hvc1" => hvc1(config)?,
            b"av01" => av01(config)?,
            b"vp09" => vp09(config, key)?,
            _ => return None,
        };
        Some(Self {
            codec: codec_string::from_sample_entry(&entry).ok()?,
            entry,
            timescale: MILLISECONDS,
            size: Some(size),
            frame: FrameLength::Samples(0),
        })
    }

    /// An audio track, from the configuration and the first frame.
    pub(crate) fn audio(codec: FourCc, config: &[u8], first: &[u8]) -> Option<Self> {
        let (entry, rate, frame) = match &codec.0 {
            b"mp4a" => mp4a(config)?,
            b"Opus" => opus(config)?,
            b"fLaC" => flac(config)?,
            b"ac-3" => ac3(first)?,
            _ => return None,
        };
        let codec = if let SampleEntry::Unknown(entry) = &entry {
            entry.box_type.to_string()
        } else {
            codec_string::from_sample_entry(&entry).ok()?
        };
        Some(Self {
            entry,
            codec,
            timescale: NonZeroU32::new(rate)?,
            size: None,
            frame,
        })
    }

    /// The length of an audio frame, in units of the track.
    pub(crate) fn length(&self, frame: &[u8]) -> u32 {
        match self.frame {
            FrameLength::Samples(samples) => samples,
            FrameLength::Opus => opus_samples(frame),
        }
    }
}

/// Reads a box whose content the publisher has sent.
fn read<T: Decode>(name: &[u8; 4], content: &[u8]) -> Option<T> {
    let len = u32::try_from(content.len() + 8).ok()?;
    let whole = [&len.to_be_bytes(), &name[..], content].concat();
    Some(T::decode(&whole).ok()?.0)
}

const fn visual((width, height): (u16, u16)) -> VisualSampleEntryFields {
    VisualSampleEntryFields {
        data_reference_index: VisualSampleEntryFields::DEFAULT_DATA_REFERENCE_INDEX,
        width,
        height,
        horizresolution: VisualSampleEntryFields::DEFAULT_HORIZRESOLUTION,
        vertresolution: VisualSampleEntryFields::DEFAULT_VERTRESOLUTION,
        frame_count: VisualSampleEntryFields::DEFAULT_FRAME_COUNT,
        compressorname: VisualSampleEntryFields::NULL_COMPRESSORNAME,
        depth: VisualSampleEntryFields::DEFAULT_DEPTH,
    }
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

type Video = (SampleEntry, (u16, u16));

fn avc1(config: &[u8]) -> Option<Video> {
    let mut avcc: AvccBox = read(b"avcC", config)?;
    let sps = h264::parse_sps(avcc.sps_list.first()?).ok()?;
    // Old encoders leave these out.
    avcc.chroma_format
        .get_or_insert(Uint::new(sps.chroma_format_idc));
    avcc.bit_depth_luma_minus8
        .get_or_insert(Uint::new(sps.bit_depth_luma_minus8));
    avcc.bit_depth_chroma_minus8
        .get_or_insert(Uint::new(sps.bit_depth_chroma_minus8));
    let size = (sps.width, sps.height);
    let entry = Avc1Box {
        visual: visual(size),
        avcc_box: avcc,
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Avc1(entry), size))
}

fn hvc1(config: &[u8]) -> Option<Video> {
    const SPS: u8 = 33;
    let hvcc: HvccBox = read(b"hvcC", config)?;
    let mut arrays = hvcc.nalu_arrays.iter();
    let sets = arrays.find(|array| array.nal_unit_type.get() == SPS)?;
    let sps = h265::parse_sps(sets.nalus.first()?).ok()?;
    let size = (sps.width, sps.height);
    let entry = Hvc1Box {
        visual: visual(size),
        hvcc_box: hvcc,
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Hvc1(entry), size))
}

fn av01(config: &[u8]) -> Option<Video> {
    let av1c: Av1cBox = read(b"av1C", config)?;
    let obus = av1::parse_obus(&av1c.config_obus, av1::Av1ObuParseContext::ConfigObus).ok()?;
    let mut headers = obus
        .iter()
        .filter(|obu| obu.obu_type == av1::Av1ObuType::SequenceHeader);
    let header = av1::parse_sequence_header(headers.next()?.payload).ok()?;
    let size = (
        u16::try_from(header.max_frame_width).ok()?,
        u16::try_from(header.max_frame_height).ok()?,
    );
    let entry = Av01Box {
        visual: visual(size),
        av1c_box: av1c,
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Av01(entry), size))
}

fn vp09(config: &[u8], key: &[u8]) -> Option<Video> {
    let vpcc: VpccBox = read(b"vpcC", config)?;
    let header = vp9::parse_frame_header(key).ok()?;
    let vp9::Vp9FrameSize::Resolved { width, height } = header.frame_size else {
        return None;
    };
    let size = (u16::try_from(width).ok()?, u16::try_from(height).ok()?);
    let entry = Vp09Box {
        visual: visual(size),
        vpcc_box: vpcc,
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Vp09(entry), size))
}

type Audio = (SampleEntry, u32, FrameLength);

/// ISO/IEC 14496-3, 1.6.3.4.
const AAC_RATES: [u32; 13] = [
    96_000, 88_200, 64_000, 48_000, 44_100, 32_000, 24_000, 22_050, 16_000, 12_000, 11_025, 8_000,
    7_350,
];

fn mp4a(config: &[u8]) -> Option<Audio> {
    // Encoders append extensions, so only the beginning is read: type, rate, channels.
    let bits = config
        .iter()
        .chain([&0; 8])
        .take(8)
        .fold(0, |bits, byte| bits << 8 | u64::from(*byte));
    let field = |from: u32, len: u32| (bits << from) >> (64 - len);
    if config.len() < 2 || field(0, 5) == 31 {
        return None;
    }
    let index = usize::try_from(field(5, 4)).ok()?;
    let (rate, behind) = match AAC_RATES.get(index) {
        Some(rate) => (*rate, 9),
        None if index == 15 => (u32::try_from(field(9, 24)).ok()?, 33),
        None => return None,
    };
    let channels = match field(behind, 4) {
        7 => 8,
        channels => u16::try_from(channels).ok()?,
    };
    let entry = Mp4aBox {
        audio: audible(channels, rate),
        esds_box: EsdsBox {
            es: EsDescriptor {
                es_id: EsDescriptor::MIN_ES_ID,
                stream_priority: EsDescriptor::LOWEST_STREAM_PRIORITY,
                depends_on_es_id: None,
                url_string: None,
                ocr_es_id: None,
                dec_config_descr: DecoderConfigDescriptor {
                    object_type_indication:
                        DecoderConfigDescriptor::OBJECT_TYPE_INDICATION_AUDIO_ISO_IEC_14496_3,
                    stream_type: DecoderConfigDescriptor::STREAM_TYPE_AUDIO,
                    up_stream: DecoderConfigDescriptor::UP_STREAM_FALSE,
                    buffer_size_db: Uint::new(0),
                    max_bitrate: 0,
                    avg_bitrate: 0,
                    dec_specific_info: Some(DecoderSpecificInfo {
                        payload: config.to_vec(),
                    }),
                },
                sl_config_descr: SlConfigDescriptor,
            },
        },
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Mp4a(entry), rate, FrameLength::Samples(1024)))
}

const OPUS_RATE: u32 = 48_000;

/// The configuration is the identification header of RFC 7845, 5.1.
fn opus(config: &[u8]) -> Option<Audio> {
    let head = config.strip_prefix(b"OpusHead")?;
    let (&[_, channels, a, b, _, _, _, _, g, h, family], _) = head.split_first_chunk::<11>()?;
    if family != 0 {
        return None;
    }
    let entry = OpusBox {
        audio: audible(channels.into(), OPUS_RATE),
        dops_box: DopsBox {
            output_channel_count: channels,
            pre_skip: u16::from_le_bytes([a, b]),
            // The rate before it was encoded is of no use, and Chromium takes only this one.
            input_sample_rate: OPUS_RATE,
            output_gain: i16::from_le_bytes([g, h]),
        },
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Opus(entry), OPUS_RATE, FrameLength::Opus))
}

/// RFC 6716, 3.1: the length of a packet at 48 kHz.
fn opus_samples(packet: &[u8]) -> u32 {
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
fn flac(config: &[u8]) -> Option<Audio> {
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
    let entry = FlacBox {
        audio: audible(u16::try_from(channels).ok()?, rate),
        dfla_box: dfla,
        unknown_boxes: Vec::new(),
    };
    Some((SampleEntry::Flac(entry), rate, FrameLength::Samples(block)))
}

/// ETSI TS 102 366: the first frame has the configuration.
fn ac3(frame: &[u8]) -> Option<Audio> {
    let (&[0x0b, 0x77, _, _, codes, stream, modes], _) = frame.split_first_chunk::<7>()? else {
        return None;
    };
    let rate: u32 = *[48_000, 44_100, 32_000].get(usize::from(codes >> 6))?;
    let (size_code, bsid, bsmod) = (codes & 0x3f, stream >> 3, stream & 7);
    let acmod = modes >> 5;
    // Levels of the centre and of the surround channels come before the bit for the low frequencies.
    let levels = [acmod & 1 == 1 && acmod != 1, acmod & 4 != 0, acmod == 2];
    let skipped = 2 * levels.iter().filter(|has_level| **has_level).count();
    let lfe = modes << 3 << skipped >> 7 & 1;
    let channels = [2, 1, 2, 3, 3, 4, 4, 5][usize::from(acmod)] + u16::from(lfe);
    let dac3 = u32::from(codes >> 6) << 22
        | u32::from(bsid) << 17
        | u32::from(bsmod) << 14
        | u32::from(acmod) << 11
        | u32::from(lfe) << 10
        | u32::from(size_code >> 1) << 5;
    let mut payload = vec![0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0];
    payload.extend(channels.to_be_bytes());
    payload.extend([0, 16, 0, 0, 0, 0]);
    payload.extend((rate << 16).to_be_bytes());
    payload.extend([0, 0, 0, 11]);
    payload.extend(b"dac3");
    payload.extend(&dac3.to_be_bytes()[1..]);
    let entry = UnknownBox {
        box_type: BoxType::Normal(*b"ac-3"),
        box_size: BoxSize::U32(u32::try_from(payload.len() + 8).ok()?),
        payload,
    };
    Some((
        SampleEntry::Unknown(entry),
        rate,
        FrameLength::Samples(1536),
    ))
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
            let (_, rate, length) = flac(config).unwrap();
            assert_eq!(rate, 48_000);
            assert!(matches!(length, FrameLength::Samples(4608)));
        }
        assert!(flac(&info[1..]).is_none());
    }
}
