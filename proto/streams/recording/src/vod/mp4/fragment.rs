//! Fragments: parts of a file with an index each (ISO/IEC 14496-12, 8.8). OBS and others write them, since nothing is lost
//! when a program crashes.

use std::collections::VecDeque;

use model::Kind;
use remux::mp4::boxes;
use remux::mp4::runs::{Defaults, TrackFragment};

use super::edit::Schedule;
use super::table::Entry;
use super::{Timed, Track};
use crate::limits::WAITING_FRAMES_MAX;

/// Reads fragments.
#[derive(Debug)]
pub(super) struct Fragments(Vec<Fragmented>);

/// A track.
#[derive(Debug)]
struct Fragmented {
    id: u32,
    schedule: Schedule,
    defaults: Defaults,
    /// When its next frame is decoded, in units of the track.
    time: i64,
    /// Frames that wait for those of other tracks.
    waiting: VecDeque<Timed>,
}

impl Fragments {
    /// The tracks, with the content of `mvex`.
    pub(super) fn new<'a>(
        mvex: &[u8],
        tracks: impl Iterator<Item = (&'a Track<'a>, Schedule)>,
    ) -> Self {
        let tracks = tracks.map(|(track, schedule)| Fragmented {
            id: track.id,
            defaults: Defaults::of_track(mvex, track.id),
            time: schedule.table_end,
            schedule,
            waiting: VecDeque::new(),
        });
        Self(tracks.collect())
    }

    /// Takes the content of a `moof` that begins at this place. What is damaged is left out.
    pub(super) fn read(&mut self, begin: u64, moof: &[u8]) {
        let mut end = begin;
        for traf in boxes::named(moof, b"traf") {
            let index_of = |id| self.0.iter().position(|track| track.id == id);
            let defaults_of = |id| Some(self.0[index_of(id)?].defaults);
            let Some(fragment) = TrackFragment::read(traf, begin, end, defaults_of) else {
                continue;
            };
            end = match index_of(fragment.id) {
                Some(index) => self.0[index].read(traf, &fragment),
                None => fragment.base,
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

impl Fragmented {
    /// Takes a `traf`. Returns where its data ends.
    fn read(&mut self, traf: &[u8], fragment: &TrackFragment) -> u64 {
        let stated = fragment.time.and_then(|time| i64::try_from(time).ok());
        self.time = stated.unwrap_or(self.time);
        let mut end = fragment.base;
        for trun in boxes::named(traf, b"trun") {
            end = self.run(trun, fragment, end).unwrap_or(end);
        }
        end
    }

    /// Takes a `trun` that follows data which ends at `after`. Returns where its own data ends.
    fn run(&mut self, trun: &[u8], fragment: &TrackFragment, after: u64) -> Option<u64> {
        let mut run = fragment.run(trun, after)?;
        // No file has so many.
        if run.count as usize > 2 * WAITING_FRAMES_MAX {
            return None;
        }
        for _ in 0..run.count {
            let sample = run.sample()?;
            // The file is cut off.
            if run.end > self.schedule.pace.len {
                return None;
            }
            let entry = Entry {
                at: sample.at,
                len: sample.size,
                time: self.time,
                composition: sample.composition,
                duration: sample.duration,
                is_key: self.schedule.pace.kind != Kind::Video || sample.is_key,
                description: fragment.defaults.entry,
            };
            self.time = self.time.checked_add(sample.duration.into())?;
            self.waiting.extend(self.schedule.place_fragment(&entry));
            if self.waiting.len() > 2 * WAITING_FRAMES_MAX {
                return None;
            }
        }
        Some(run.end)
    }
}
