//! A muxer that writes whatever a test tells it to.

use std::collections::BTreeMap;

use flv::nal::Syntax;
use model::Kind;
use segment::elementary;
use segment::transport::{self, Stream};

pub(crate) const VIDEO: u16 = 65;
pub(crate) const AUDIO: u16 = 66;
pub(crate) const PERIOD: u64 = 1 << 33;

pub(crate) const DELIMITER: &[u8] = b"\x09\xf0";
pub(crate) const IDR: &[u8] = b"\x65\x88key frame";
pub(crate) const DELTA: &[u8] = b"\x41\x9adelta frame";

#[derive(Default)]
pub(crate) struct Muxer {
    pub(crate) bytes: Vec<u8>,
    counters: BTreeMap<u16, u8>,
}

impl Muxer {
    /// Begins with a PMT of these PIDs and stream types.
    pub(crate) fn new(streams: &[(u16, u8)]) -> Self {
        let mut muxer = Self::default();
        muxer.tables(streams);
        muxer
    }

    /// The version number is always the same.
    pub(crate) fn tables(&mut self, streams: &[(u16, u8)]) {
        let streams = streams.iter().map(|&(pid, stream_type)| Stream {
            stream_type,
            pid,
            descriptors: Vec::new(),
        });
        let tables = transport::program(&streams.collect::<Vec<_>>(), &[], 0);
        self.bytes.extend(tables);
    }

    /// A PES packet with the time in ticks. Only audio has a length.
    pub(crate) fn pes(&mut self, pid: u16, time: Option<u64>, data: &[u8]) {
        self.timed(pid, time.as_slice(), data);
    }

    /// `stamps` has the PTS, and perhaps the DTS.
    pub(crate) fn timed(&mut self, pid: u16, stamps: &[u64], data: &[u8]) {
        let len = (3 + 5 * stamps.len() + data.len()) as u16 * u16::from(pid != VIDEO);
        let flags = [0x80, [0, 0x80, 0xc0][stamps.len()], 5 * stamps.len() as u8];
        let mut pes = [&[0, 0, 1, 0xe0][..], &len.to_be_bytes(), &flags].concat();
        for it in stamps {
            let fields = (it >> 30 & 7) << 33 | (it >> 15 & 0x7fff) << 17 | (it & 0x7fff) << 1;
            pes.extend(&(fields | 0x21_0001_0001).to_be_bytes()[3..]);
        }
        pes.extend(data);
        for (index, payload) in pes.chunks(184).enumerate() {
            let counter = self.counters.entry(pid).or_default();
            let control = if payload.len() == 184 { 0x10 } else { 0x30 } | *counter;
            *counter = (*counter + 1) % 16;
            let [high, low] = (u16::from(index == 0) << 14 | pid).to_be_bytes();
            let mut packet = vec![
                0x47,
                high,
                low,
                control,
                183_u8.wrapping_sub(payload.len() as u8),
                0,
            ];
            packet.resize(188 - payload.len(), 0xff);
            self.bytes.extend(packet);
            self.bytes.extend(payload);
        }
    }

    /// An access unit of H.264 at a time in milliseconds.
    pub(crate) fn picture(&mut self, ms: u64, is_key: bool) {
        self.pes(VIDEO, Some(ms * 90), &picture(is_key));
    }
}

pub(crate) fn annex_b(units: &[&[u8]]) -> Vec<u8> {
    let units = units.iter().map(|unit| [&[0, 0, 0, 1], *unit].concat());
    units.flatten().collect()
}

pub(crate) fn picture(is_key: bool) -> Vec<u8> {
    let [sps, pps] = sets();
    match is_key {
        true => annex_b(&[DELIMITER, sps, pps, IDR]),
        false => annex_b(&[DELIMITER, DELTA]),
    }
}

/// Parameter sets of x264.
pub(crate) fn sets() -> [&'static [u8]; 2] {
    static SETS: std::sync::LazyLock<Vec<Vec<u8>>> = std::sync::LazyLock::new(|| {
        let frames = crate::read(&crate::input("mpegts/avc_aac"));
        let config = frames.iter().find(|it| it.kind == Kind::Video).unwrap();
        elementary::record_sets(Syntax::H264, &crate::content(config))
    });
    [&SETS[0], &SETS[1]]
}

/// A frame of AAC-LC at 48 kHz with so many channels, in ADTS.
pub(crate) fn adts(channels: u8, raw: &[u8]) -> Vec<u8> {
    let fields =
        0x00ff_f14c_0000_1ffc_u64 | u64::from(channels) << 30 | (raw.len() as u64 + 7) << 13;
    [&fields.to_be_bytes()[1..], raw].concat()
}
