//! Writes the messages of an encoder as MPEG-TS.

use selvage_cluster_tests::lab::raw::kind::{AUDIO, VIDEO};

use super::{aac_config, presented, ticks};
use crate::timeline::encoder::{Encoder, Sent};

const PMT_PID: u16 = 0x20;

const fn pid(kind: u8) -> u16 {
    0x40 + kind as u16
}

pub(super) struct Muxer<'a> {
    encoder: &'a Encoder,
    has_sets_apart: bool,
    /// The kind and the stream type of each track that has sent a configuration or a frame.
    tracks: Vec<(u8, u8)>,
    /// The number of tracks in the last PMT, which is its version, too.
    listed: usize,
    /// By PID.
    counters: [u8; 0x50],
}

impl<'a> Muxer<'a> {
    pub(super) fn new(encoder: &'a Encoder) -> Self {
        Self {
            encoder,
            has_sets_apart: encoder.all.iter().any(Sent::lacks_picture),
            tracks: Vec::new(),
            listed: 0,
            counters: [13; 0x50],
        }
    }

    /// The next frame gets a PAT and a PMT.
    pub(super) const fn repeat_tables(&mut self) {
        self.listed = 0;
    }

    pub(super) fn write(&mut self, sent: &Sent, out: &mut Vec<u8>) {
        let (stream_type, stream_id) = match (sent.kind, sent.body[0] >> 4) {
            (VIDEO, _) => (0x1b, 0xe0),
            (AUDIO, 10) => (0x0f, 0xc0),
            (AUDIO, 2) => (0x03, 0xc0),
            _ => return,
        };
        if !self.tracks.contains(&(sent.kind, stream_type)) {
            self.tracks.push((sent.kind, stream_type));
        }
        if !sent.is_frame() {
            return;
        }
        if self.listed != self.tracks.len() {
            self.write_tables(out);
        }
        let data = match stream_type {
            0x1b => self.access_unit(sent),
            0x0f => self.adts(&sent.body[2..]),
            _ => sent.body[1..].to_vec(),
        };
        let [pts, dts] = [presented(sent), sent.stamped].map(|it| ticks(it, 90_000));
        let times = match pts == dts {
            true => [&[0x80, 5], &stamp(2, pts)[..]].concat(),
            false => [&[0xc0, 10], &stamp(3, pts)[..], &stamp(1, dts)].concat(),
        };
        // As with FFmpeg, a video PES has no length.
        let len = (1 + times.len() + data.len()) * usize::from(sent.kind == AUDIO);
        let [high, low] = u16::try_from(len).unwrap().to_be_bytes();
        let pes = [&[0, 0, 1, stream_id, high, low, 0x84], &times[..], &data].concat();
        let pcr = (sent.kind == self.tracks[0].0).then_some(dts);
        self.write_packets(pid(sent.kind), pcr, &pes, out);
    }

    fn access_unit(&self, sent: &Sent) -> Vec<u8> {
        let mut units = sent.units();
        if !self.has_sets_apart {
            let sets = self
                .encoder
                .parameter_sets()
                .filter(|_| sent.body[0] == 0x17);
            let delimiter = &[0x09, 0xf0][..];
            units.splice(
                ..0,
                [delimiter].into_iter().chain(sets.into_iter().flatten()),
            );
        }
        let coded = units.into_iter().map(|it| [&[0, 0, 0, 1], it].concat());
        coded.flatten().collect()
    }

    fn adts(&self, frame: &[u8]) -> Vec<u8> {
        let config = u64::from(u16::from_be_bytes(aac_config(self.encoder).unwrap()));
        let (profile, rate, channels) = ((config >> 11) - 1, config >> 7 & 15, config >> 3 & 15);
        let len = frame.len() as u64 + 7;
        let header =
            0xfff1 << 40 | profile << 38 | rate << 34 | channels << 30 | len << 13 | 0x1ffc;
        [&header.to_be_bytes()[1..], frame].concat()
    }

    fn write_tables(&mut self, out: &mut Vec<u8>) {
        self.listed = self.tracks.len();
        let field = |pid: u16| (0xe000 | pid).to_be_bytes();
        let pat = section(0, 0, &[[0, 1], field(PMT_PID)].concat());
        let mut program = [field(pid(self.tracks[0].0)), [0xf0, 0]].concat();
        for (kind, stream_type) in &self.tracks {
            program.extend([&[*stream_type], &field(pid(*kind))[..], &[0xf0, 0]].concat());
        }
        let pmt = section(2, u8::try_from(self.listed).unwrap(), &program);
        for (pid, mut table) in [(0, pat), (PMT_PID, pmt)] {
            table.resize(184, 0xff);
            self.write_packets(pid, None, &table, out);
        }
    }

    fn write_packets(
        &mut self,
        pid: u16,
        mut pcr: Option<i64>,
        mut rest: &[u8],
        out: &mut Vec<u8>,
    ) {
        let mut start = 0x4000;
        while !rest.is_empty() {
            // The adaptation field, with its length.
            let mut field = pcr.take().map_or_else(Vec::new, |pcr| {
                [&[0, 0x10], &(pcr << 15 | 0x7e00).to_be_bytes()[2..]].concat()
            });
            let (payload, after) = rest.split_at(rest.len().min(184 - field.len()));
            let len = 184 - payload.len();
            field.resize(field.len().max(2), 0);
            field.resize(len, 0xff);
            if let Some(first) = field.first_mut() {
                *first = u8::try_from(len - 1).unwrap();
            }
            let counter = &mut self.counters[usize::from(pid)];
            *counter = (*counter + 1) % 16;
            let [high, low] = (start | pid).to_be_bytes();
            out.extend([
                0x47,
                high,
                low,
                *counter | if len > 0 { 0x30 } else { 0x10 },
            ]);
            out.extend(field.iter().chain(payload));
            (start, rest) = (0, after);
        }
    }
}

/// A PTS or a DTS: 33 bits between markers.
fn stamp(prefix: i64, ticks: i64) -> [u8; 5] {
    let parts = (ticks >> 30 & 7) << 33 | (ticks >> 15 & 0x7fff) << 17 | (ticks & 0x7fff) << 1;
    *(prefix << 36 | parts | 0x1_0001_0001)
        .to_be_bytes()
        .last_chunk()
        .unwrap()
}

/// A table of program 1, with its pointer field.
fn section(table: u8, version: u8, content: &[u8]) -> Vec<u8> {
    let len = u8::try_from(content.len() + 9).unwrap();
    let section = [
        &[table, 0xb0, len, 0, 1, 0xc1 | version << 1, 0, 0],
        content,
    ]
    .concat();
    let crc = section.iter().fold(u32::MAX, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte) << 24, |crc, _| {
            (crc << 1) ^ ((crc >> 31) * 0x04c1_1db7)
        })
    });
    [&[0], &section[..], &crc.to_be_bytes()].concat()
}
