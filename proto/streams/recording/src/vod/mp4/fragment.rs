//! Fragments: parts of a file with an index each (ISO/IEC 14496-12, 8.8). OBS and others write them, since nothing is lost
//! when a program crashes.

use std::collections::VecDeque;

use model::Kind;

use super::edit::Schedule;
use super::table::Entry;
use super::{Timed, Track, boxes, find, u32_at, u64_at};
use crate::limits::WAITING_FRAMES_MAX;

/// Reads fragments.
#[derive(Debug)]
pub(super) struct Fragments(Vec<Fragmented>);

/// A track.
#[derive(Debug)]
struct Fragmented {
    id: u32,
    schedule: Schedule,
    usual: Usual,
    /// When its next frame is decoded, in units of the track.
    time: i64,
    /// Frames that wait for those of other tracks.
    waiting: VecDeque<Timed>,
}

/// What a frame has unless its fragment says something else.
#[derive(Clone, Copy, Debug, Default)]
struct Usual {
    description: u32,
    duration: u32,
    len: u32,
    flags: u32,
}

/// In the flags of a frame: it depends on others.
const DEPENDS: u32 = 0x0001_0000;

impl Fragments {
    /// The tracks, with the content of `mvex`.
    pub(super) fn new<'a>(
        defaults: &[u8],
        tracks: impl Iterator<Item = (&'a Track<'a>, Schedule)>,
    ) -> Self {
        let usual = |id| {
            let all = boxes(defaults).filter(|(name, _)| name == b"trex");
            let mut all = all.filter(|(_, of)| u32_at(of, 4) == Some(id));
            let number = |of: &[u8], at| u32_at(of, at).unwrap_or_default();
            all.next().map_or_else(Usual::default, |(_, of)| Usual {
                description: number(of, 8),
                duration: number(of, 12),
                len: number(of, 16),
                flags: number(of, 20),
            })
        };
        let tracks = tracks.map(|(track, schedule)| Fragmented {
            id: track.id,
            usual: usual(track.id),
            time: schedule.table_end,
            schedule,
            waiting: VecDeque::new(),
        });
        Self(tracks.collect())
    }

    /// Takes the content of a `moof` that begins at this place. What is damaged is left out.
    pub(super) fn read(&mut self, begin: u64, moof: &[u8]) {
        let mut end = begin;
        for (_, traf) in boxes(moof).filter(|(name, _)| name == b"traf") {
            let Some(header) = find(traf, &[b"tfhd"]).and_then(Header::read) else {
                continue;
            };
            let base = match header.base {
                Some(base) => base,
                None if header.is_at_fragment => begin,
                // Behind the track before.
                None => end,
            };
            let track = self.0.iter_mut().find(|track| track.id == header.id);
            end = match track {
                Some(track) => track.read(traf, &header, base),
                None => base,
            };
        }
    }

    /// The next frame, if no earlier one can follow, or nothing follows. Files with long parts of one track are not held back.
    pub(super) fn next(&mut self, is_last: bool) -> Option<Timed> {
        let waits = |track: &Fragmented| track.waiting.is_empty();
        let is_long = |track: &Fragmented| track.waiting.len() > WAITING_FRAMES_MAX;
        if !is_last && self.0.iter().any(waits) && !self.0.iter().any(is_long) {
            return None;
        }
        let tracks = self.0.iter_mut();
        let first = tracks.filter_map(|track| Some((track.waiting.front()?.time, track)));
        first.min_by_key(|(time, _)| *time)?.1.waiting.pop_front()
    }
}

/// `tfhd`.
struct Header {
    id: u32,
    base: Option<u64>,
    /// Places count from the beginning of the fragment.
    is_at_fragment: bool,
    description: Option<u32>,
    duration: Option<u32>,
    len: Option<u32>,
    flags: Option<u32>,
}

/// Reads numbers that are there if a flag is set.
struct Fields<'a> {
    content: &'a [u8],
    flags: u32,
    at: usize,
}

impl Fields<'_> {
    fn number(&mut self, flag: u32) -> Option<u32> {
        if self.flags & flag == 0 {
            return None;
        }
        self.at += 4;
        u32_at(self.content, self.at - 4)
    }
}

impl Header {
    fn read(content: &[u8]) -> Option<Self> {
        let flags = u32_at(content, 0)? & 0x00ff_ffff;
        let mut fields = Fields {
            content,
            flags,
            at: 8,
        };
        let mut base = None;
        if flags & 1 != 0 {
            base = Some(u64_at(content, 8)?);
            fields.at += 8;
        }
        Some(Self {
            id: u32_at(content, 4)?,
            base,
            is_at_fragment: flags & 0x0002_0000 != 0,
            description: fields.number(2),
            duration: fields.number(8),
            len: fields.number(0x10),
            flags: fields.number(0x20),
        })
    }
}

impl Fragmented {
    /// Takes a `traf`. Returns where its data ends.
    fn read(&mut self, traf: &[u8], header: &Header, base: u64) -> u64 {
        let usual = Usual {
            description: header.description.unwrap_or(self.usual.description),
            duration: header.duration.unwrap_or(self.usual.duration),
            len: header.len.unwrap_or(self.usual.len),
            flags: header.flags.unwrap_or(self.usual.flags),
        };
        if let Some(begins) = find(traf, &[b"tfdt"]) {
            let time = match begins.first() {
                Some(1) => u64_at(begins, 4).and_then(|time| i64::try_from(time).ok()),
                _ => u32_at(begins, 4).map(i64::from),
            };
            self.time = time.unwrap_or(self.time);
        }
        let mut at = base;
        for (_, run) in boxes(traf).filter(|(name, _)| name == b"trun") {
            if let Some(end) = self.run(run, usual, (base, at)) {
                at = end;
            }
        }
        at
    }

    /// Takes a `trun`, whose data begins at `at` unless it says how far it is from `base`. Returns where that ends.
    fn run(&mut self, content: &[u8], usual: Usual, (base, mut at): (u64, u64)) -> Option<u64> {
        let mut fields = Fields {
            content,
            flags: u32_at(content, 0)? & 0x00ff_ffff,
            at: 8,
        };
        if let Some(offset) = fields.number(1) {
            at = base.checked_add_signed(offset.cast_signed().into())?;
        }
        let mut first_flags = fields.number(4);
        let count = u32_at(content, 4)?;
        if count as usize > 2 * WAITING_FRAMES_MAX {
            // No file has so many. If all are alike, they take no bytes, so the length does not limit them.
            return None;
        }
        for _ in 0..count {
            let duration = fields.number(0x100).unwrap_or(usual.duration);
            let len = fields.number(0x200).unwrap_or(usual.len);
            let own = fields.number(0x400);
            let flags = first_flags.take().or(own).unwrap_or(usual.flags);
            let composition = fields.number(0x800).unwrap_or_default().cast_signed();
            let end = at.checked_add(len.into())?;
            if fields.at > content.len() || end > self.schedule.pace.len {
                // It is cut off.
                return None;
            }
            let entry = Entry {
                at,
                len,
                time: self.time,
                composition,
                duration,
                is_key: self.schedule.pace.kind != Kind::Video || flags & DEPENDS == 0,
                description: usual.description,
            };
            at = end;
            self.time = self.time.checked_add(duration.into())?;
            self.waiting.extend(self.schedule.place_fragment(&entry));
            if self.waiting.len() > 2 * WAITING_FRAMES_MAX {
                return None;
            }
        }
        Some(at)
    }
}
