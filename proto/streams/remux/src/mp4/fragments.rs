//! The samples of a media segment.

use std::collections::VecDeque;
use std::ops::Range;

use super::Error;
use super::boxes;
use super::runs::TrackFragment;
use super::tracks::Track;
use crate::limits::{FRAME_BYTES_MAX, SAMPLES_MAX};

#[derive(Debug)]
pub(super) struct Sample {
    /// The indexes of its track and sample entry.
    pub(super) track: usize,
    pub(super) entry: usize,
    pub(super) time: u64,
    pub(super) composition_ms: i32,
    pub(super) is_key: bool,
    pub(super) bytes: Range<usize>,
}

struct Segment<'a> {
    len: usize,
    /// The position of the segment in its file.
    offset: u64,
    tracks: &'a mut [Track],
    /// The samples of each track.
    samples: Vec<VecDeque<Sample>>,
    /// Samples and bytes of all runs. Runs may name the same bytes again and again.
    count: usize,
    bytes: usize,
}

/// The samples of all fragments by time. Each track keeps its order.
pub(super) fn read(
    data: &[u8],
    offset: u64,
    tracks: &mut [Track],
) -> Result<VecDeque<Sample>, Error> {
    let mut segment = Segment {
        len: data.len(),
        offset,
        samples: tracks.iter().map(|_| VecDeque::new()).collect(),
        tracks,
        count: 0,
        bytes: 0,
    };
    let mut fragments = boxes::all(data)
        .filter(|found| found.name == *b"moof" && found.is_whole)
        .peekable();
    fragments.peek().ok_or(Error::Damaged)?;
    for fragment in fragments {
        let moof = offset.saturating_add(fragment.at as u64);
        let mut end = moof;
        for traf in boxes::named(fragment.content, b"traf") {
            end = match segment.track_fragment(traf, moof, end) {
                Some(end) => end,
                None if segment.count > SAMPLES_MAX => return Err(Error::TooManySamples),
                None => return Err(Error::Damaged),
            };
        }
    }
    let mut lanes = segment.samples;
    let earliest = || {
        let lanes = lanes.iter_mut().filter(|it| !it.is_empty());
        lanes.min_by_key(|it| it[0].time)?.pop_front()
    };
    Ok(std::iter::from_fn(earliest).collect())
}

impl Segment<'_> {
    /// Reads a `traf`. `after` is the end of the data of the one before; the end of its own is returned.
    fn track_fragment(&mut self, traf: &[u8], moof: u64, after: u64) -> Option<u64> {
        let index_of = |id| self.tracks.iter().position(|track| track.id == id);
        let defaults_of = |id| Some(self.tracks[index_of(id)?].defaults);
        let fragment = TrackFragment::read(traf, moof, after, defaults_of)?;
        let index = index_of(fragment.id);
        if let Some((index, time)) = index.zip(fragment.time) {
            self.tracks[index].next = time;
        }
        let mut end = fragment.base;
        for trun in boxes::named(traf, b"trun") {
            let mut run = fragment.run(trun, end)?;
            self.count = self.count.saturating_add(run.count as usize);
            if self.count > SAMPLES_MAX {
                return None;
            }
            for _ in 0..run.count {
                let sample = run.sample()?;
                let size = sample.size as usize;
                let at = usize::try_from(sample.at.checked_sub(self.offset)?).ok()?;
                let bytes = at..at.checked_add(size).filter(|end| *end <= self.len)?;
                self.bytes = Some(self.bytes + size).filter(|sum| *sum <= self.len)?;
                let Some(index) = index else { continue };
                let track = &mut self.tracks[index];
                let entry = (fragment.defaults.entry as usize).saturating_sub(1);
                track.entry(entry).filter(|_| size <= FRAME_BYTES_MAX)?;
                // A time before 0 is written in two's complement.
                let units = i128::from(track.next.cast_signed());
                let time = track.millis(units);
                let shown = track.millis(units + i128::from(sample.composition));
                track.next = track.next.wrapping_add(sample.duration.into());
                self.samples[index].extend((size > 0).then(|| Sample {
                    track: index,
                    entry,
                    time: crate::clock::media_time(time).0,
                    composition_ms: i32::try_from(shown - time).unwrap_or_default(),
                    is_key: sample.is_key,
                    bytes,
                }));
            }
            end = run.end;
        }
        Some(end)
    }
}
