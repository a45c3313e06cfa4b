//! Parts as MPEG-2 transport streams (ISO/IEC 13818-1), for MP3: Chromium refuses it in fragmented MP4. The public items
//! also write the continuous streams of SRT.

use bytes::BufMut as _;
use model::{Frame, Kind};
use shiguredo_mp4::boxes::SampleEntry;

use crate::draft::Draft;
use crate::mapping::{Both, Medium};
use crate::track::Track;

const PACKET: usize = 188;
const PAYLOAD: usize = PACKET - 4;

const PMT_PID: u16 = 0x1000;

/// The packet ID of video, and the ID of its stream in PES headers.
pub const VIDEO: (u16, u8) = (0x100, 0xe0);
/// The same for the first audio track.
pub const AUDIO: (u16, u8) = (0x101, 0xc0);
const CUES: (u16, u8) = (0x102, 0xbd);

/// Frames are shown this long after the clock reference, which also leaves room for negative composition times.
const DELAY_MS: u64 = 700;

/// The descriptors that Apple's "Timed Metadata for HTTP Live Streaming" gives for ID3: of the program, and of the stream.
const ID3_POINTER: &[u8] = b"\x25\x0f\xff\xffID3 \xffID3 \x00\x1f\x00\x01";
const ID3_STREAM: &[u8] = b"\x26\x0d\xff\xffID3 \xffID3 \x00\x0f";

/// What a transport stream needs of a video track.
#[derive(Debug)]
pub struct Video {
    /// Its type in the PMT.
    pub stream_type: u8,
    /// The unit that begins an access unit.
    delimiter: &'static [u8],
    parameter_sets: Vec<Vec<u8>>,
    /// Bytes of the length before each unit of a sample.
    length_size: usize,
}

impl Video {
    /// Describes track 0 by its configurations and a key frame. `None` unless it is H.264 or HEVC with parameter sets.
    #[must_use]
    pub fn new(configs: &[Frame], key: &Frame) -> Option<Self> {
        Self::of(&Track::of(configs, (Kind::Video, 0), Some(key))?)
    }

    fn of(track: &Track) -> Option<Self> {
        if let SampleEntry::Avc1(entry) = &track.entry {
            let config = &entry.avcc_box;
            Some(Self {
                stream_type: 0x1b,
                delimiter: b"\x09\xf0",
                parameter_sets: [&config.sps_list[..], &config.pps_list].concat(),
                length_size: usize::from(config.length_size_minus_one.get()) + 1,
            })
        } else if let SampleEntry::Hvc1(entry) = &track.entry {
            let config = &entry.hvcc_box;
            Some(Self {
                stream_type: 0x24,
                delimiter: b"\x46\x01\x50",
                parameter_sets: (config.nalu_arrays.iter().flat_map(|it| it.nalus.clone()))
                    .collect(),
                length_size: usize::from(config.length_size_minus_one.get()) + 1,
            })
        } else {
            None
        }
    }

    /// A sample with start codes.
    #[must_use]
    pub fn access_unit(&self, sample: &[u8], is_key: bool) -> Vec<u8> {
        let mut all = Vec::with_capacity(sample.len() + 128);
        let mut put = |unit: &[u8]| {
            all.put_u32(1);
            all.put_slice(unit);
        };
        put(self.delimiter);
        let sets = self.parameter_sets.iter().filter(|_| is_key);
        sets.for_each(|set| put(set));
        let mut rest = sample;
        while let Some((len, after)) = rest.split_at_checked(self.length_size) {
            let len = len
                .iter()
                .fold(0, |len, byte| len << 8 | usize::from(*byte));
            let (unit, after) = after.split_at(len.min(after.len()));
            if unit
                .first()
                .is_some_and(|first| *first != self.delimiter[0])
            {
                put(unit);
            }
            rest = after;
        }
        all
    }
}

/// Whether a transport stream can have this video track beside MP3.
pub(crate) fn carries(video: &Track) -> bool {
    Video::of(video).is_some()
}

/// An entry of the PMT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stream {
    /// The codec.
    pub stream_type: u8,
    /// The packet ID.
    pub pid: u16,
    /// Its descriptors, with their tags and lengths.
    pub descriptors: Vec<u8>,
}

/// The tables that name the streams: the init segment, and the beginning of every part.
pub(crate) fn tables(video: Option<&Track>) -> Vec<u8> {
    let video = video
        .and_then(Video::of)
        .map(|it| (it.stream_type, VIDEO.0, &[][..]));
    let others = [(0x03, AUDIO.0, &[][..]), (0x15, CUES.0, ID3_STREAM)];
    let streams = video.into_iter().chain(others);
    let streams = streams.map(|(stream_type, pid, descriptors)| Stream {
        stream_type,
        pid,
        descriptors: descriptors.to_vec(),
    });
    program(&streams.collect::<Vec<_>>(), ID3_POINTER, 0)
}

/// Two packets with the continuity counter 0: the PAT, and this version of the PMT. The first stream has the clock.
#[must_use]
pub fn program(streams: &[Stream], descriptors: &[u8], version: u8) -> Vec<u8> {
    let mut map = Vec::new();
    let with_descriptors = |map: &mut Vec<u8>, pid: u16, descriptors: &[u8]| {
        map.put_u16(0xe000 | pid);
        map.put_uint(0xf000 | descriptors.len() as u64, 2);
        map.put_slice(descriptors);
    };
    let clock = streams.first().map_or(0x1fff, |it| it.pid);
    with_descriptors(&mut map, clock, descriptors);
    for stream in streams {
        map.put_u8(stream.stream_type);
        with_descriptors(&mut map, stream.pid, &stream.descriptors);
    }
    let program = [[0, 1], (0xe000 | PMT_PID).to_be_bytes()].concat();
    [
        section(0, 0, 0, &program),
        section(PMT_PID, 2, version, &map),
    ]
    .concat()
}

/// A packet that has nothing but a clock reference. `counter` is that of the next packet with a payload.
#[must_use]
pub fn clock_packet(pid: u16, counter: u8, time: u64, is_discontinuous: bool) -> Vec<u8> {
    let mut packet = vec![0x47];
    packet.put_u16(pid);
    let flags = u8::from(is_discontinuous) << 7 | 0x10;
    packet.put_slice(&[0x20 | ((counter + 15) % 16), 183, flags]);
    packet.put_uint(clock_reference(time), 6);
    packet.resize(PACKET, 0xff);
    packet
}

const fn clock_reference(ms: u64) -> u64 {
    ms.wrapping_mul(90) << 15 & 0xffff_ffff_8000 | 0x7e00
}

/// A packet with one section.
fn section(pid: u16, table: u8, version: u8, content: &[u8]) -> Vec<u8> {
    let mut packet = vec![0x47];
    packet.put_u16(0x4000 | pid);
    packet.put_slice(&[0x10, 0, table]);
    packet.put_uint(0xb000 | (content.len() as u64 + 9), 2);
    packet.put_slice(&[0, 1, 0xc1 | (version % 32) << 1, 0, 0]);
    packet.put_slice(content);
    // CRC-32/MPEG-2.
    let crc = packet[5..].iter().fold(u32::MAX, |crc, byte| {
        let bit = |crc: u32, _| crc << 1 ^ if crc >> 31 == 1 { 0x04c1_1db7 } else { 0 };
        (0..8).fold(crc ^ u32::from(*byte) << 24, bit)
    });
    packet.put_u32(crc);
    packet.resize(PACKET, 0xff);
    packet
}

/// A PES packet.
#[derive(Debug)]
pub struct Pes {
    time: u64,
    pid: u16,
    /// Its header, and all its bytes.
    header_len: usize,
    data: Vec<u8>,
    /// Decoding may begin here. That is the default.
    pub is_key: bool,
}

impl Pes {
    /// The packet of a stream such as [`VIDEO`], for a frame with these times in milliseconds.
    #[must_use]
    pub fn new((pid, id): (u16, u8), (time, composition): (u64, i32), data: &[u8]) -> Self {
        let decoded = time + DELAY_MS;
        let shown = decoded.saturating_add_signed(composition.into());
        let stamps = match composition {
            0 => &[(2, shown)][..],
            _ => &[(3, shown), (1, decoded)],
        };
        let mut all = vec![0, 0, 1, id];
        // Video may be longer than the field can say.
        let len = u16::try_from(3 + 5 * stamps.len() + data.len());
        all.put_u16(len.ok().filter(|_| pid != VIDEO.0).unwrap_or_default());
        all.put_slice(if composition == 0 {
            b"\x84\x80\x05"
        } else {
            b"\x84\xc0\x0a"
        });
        for (prefix, ms) in stamps {
            let ticks = ms.wrapping_mul(90);
            let fields =
                (ticks >> 30 & 7) << 33 | (ticks >> 15 & 0x7fff) << 17 | (ticks & 0x7fff) << 1;
            all.put_uint(prefix << 36 | fields | 0x1_0001_0001, 5);
        }
        let header_len = all.len();
        all.put_slice(data);
        Self {
            time,
            pid,
            header_len,
            data: all,
            is_key: true,
        }
    }

    /// Writes its packets, and advances `counter` by them. The last PES of a part is spread over so many that the counter
    /// returns to 0: then every part continues any other.
    pub fn write(mut self, out: &mut Vec<u8>, counter: &mut u8, has_clock: bool, is_last: bool) {
        let mut field = vec![u8::from(self.is_key) << 6];
        if has_clock {
            field[0] |= 0x10;
            field.put_uint(clock_reference(self.time), 6);
        }
        if is_last {
            // Decoders skip zeros after a frame.
            self.data
                .resize(self.data.len().max(self.header_len + 16), 0);
        }
        let needed = (self.data.len() + field.len() + 1).div_ceil(PAYLOAD);
        let spare = (16 - (usize::from(*counter) + needed) % 16) % 16;
        let (count, mut rest) = (needed + spare * usize::from(is_last), &self.data[..]);
        for index in 0..count {
            let field = if index == 0 { &field[..] } else { &[] };
            let room = PAYLOAD - if field.is_empty() { 0 } else { field.len() + 1 };
            let (payload, after) = rest.split_at(room.min(rest.len() - (count - index - 1)));
            out.put_u8(0x47);
            out.put_u16(u16::from(index == 0) << 14 | self.pid);
            out.put_u8(if payload.len() == PAYLOAD { 0x10 } else { 0x30 } | *counter);
            if let Some(len) = (PAYLOAD - payload.len()).checked_sub(1) {
                out.put_uint(len as u64, 1);
                let flags = if field.is_empty() { &[0] } else { field };
                out.extend(
                    flags
                        .iter()
                        .copied()
                        .chain(std::iter::repeat(0xff))
                        .take(len),
                );
            }
            out.put_slice(payload);
            (rest, *counter) = (after, (*counter + 1) % 16);
        }
    }
}

/// The bytes of a part.
pub(crate) fn pack(draft: &Draft, tracks: &Both<Option<Track>>) -> Vec<u8> {
    let track = tracks[Medium::Video].as_ref();
    let (mut out, video) = (tables(track), track.and_then(Video::of));
    let frames = draft.samples[Medium::Video].iter().filter_map(|it| {
        let unit = video.as_ref()?.access_unit(&it.data, it.is_key);
        let pes = Pes::new(VIDEO, (it.time, it.composition), &unit);
        Some(Pes {
            is_key: it.is_key,
            ..pes
        })
    });
    let audio = draft.samples[Medium::Audio].iter();
    let audio = audio.map(|it| Pes::new(AUDIO, (it.time, 0), &it.data));
    let cues = draft
        .cues
        .iter()
        .map(|it| Pes::new(CUES, (it.time, 0), &it.tag));
    let mut all: Vec<Pes> = frames.chain(audio).chain(cues).collect();
    all.sort_by_key(|pes| pes.time);
    let last = [VIDEO, AUDIO, CUES].map(|(pid, _)| all.iter().rposition(|it| it.pid == pid));
    let (mut counters, clock) = ([0; 3], video.as_ref().map_or(AUDIO.0, |_| VIDEO.0));
    for (index, pes) in all.into_iter().enumerate() {
        let (stream, has_clock) = (usize::from(pes.pid - VIDEO.0), pes.pid == clock);
        pes.write(
            &mut out,
            &mut counters[stream],
            has_clock,
            last[stream] == Some(index),
        );
    }
    out
}
