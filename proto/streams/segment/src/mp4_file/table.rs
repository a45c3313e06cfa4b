//! Where the frames of a track are in an MP4 file. A video frame takes some 25 bytes and an audio frame 15: 5 MB for an hour.

use std::num::NonZeroU32;
use std::sync::Arc;

use shiguredo_mp4::Either;
use shiguredo_mp4::boxes::{
    Co64Box, CttsBox, CttsEntry, StblBox, StcoBox, StscEntry, StssBox, StszBox, SttsEntry,
};

use super::boxes::{self, Timing};
use super::clock::{Clock, millis};
use super::sources::Source;

/// The frames of one track. Times are in units of the track.
#[derive(Clone, Debug)]
pub(super) struct Table {
    timescale: NonZeroU32,
    clock: Clock,
    lengths: Vec<u32>,
    /// Of all frames but the newest.
    durations: Runs<u32>,
    compositions: Runs<i64>,
    /// The numbers of key frames, from 1 on.
    keys: Vec<NonZeroU32>,
    chunks: Vec<Chunk>,
    /// The decoding time of the first frame.
    first: i64,
    /// The least and the greatest presentation time.
    presented: Option<(i64, i64)>,
    /// If the newest key frame was due before a frame that precedes it: the time after which frames are presented.
    floor: Option<i64>,
}

/// Frames without those of other tracks between them.
#[derive(Clone, Copy, Debug)]
struct Chunk {
    /// Where it begins in the media.
    at: u64,
    frames: u32,
    /// The index of its entry, from 1 on.
    entry: NonZeroU32,
}

/// Numbers, of which many are the same in a row.
#[derive(Clone, Debug)]
struct Runs<T>(Vec<(u32, T)>);

/// A frame to add.
#[derive(Clone, Copy, Debug)]
pub(super) struct Added {
    /// Where it is in the media, and its bytes.
    pub(super) at: u64,
    pub(super) len: usize,
    /// Its decoding time in the stream.
    pub(super) begins: i64,
    /// The length of an audio frame. A video frame lasts until the next one.
    pub(super) length: Option<u32>,
    pub(super) composition: i32,
    /// The index of its sample entry.
    pub(super) entry: usize,
    pub(super) is_key: bool,
    /// It follows a frame of this track.
    pub(super) is_next: bool,
}

impl<T: PartialEq> Runs<T> {
    fn push(&mut self, number: T) {
        match self.0.last_mut() {
            Some((count, same)) if *same == number => *count += 1,
            Some(_) | None => self.0.push((1, number)),
        }
    }
}

/// An index as MP4 counts, from 1 on.
fn ordinal(index: usize) -> NonZeroU32 {
    NonZeroU32::MIN.saturating_add(u32::try_from(index).unwrap_or(u32::MAX))
}

impl Table {
    pub(super) const fn new(timescale: NonZeroU32) -> Self {
        Self {
            timescale,
            clock: Clock::new(timescale),
            lengths: Vec::new(),
            durations: Runs(Vec::new()),
            compositions: Runs(Vec::new()),
            keys: Vec::new(),
            chunks: Vec::new(),
            first: 0,
            presented: None,
            floor: None,
        }
    }

    pub(super) const fn clock(&self) -> &Clock {
        &self.clock
    }

    /// The number of frames.
    pub(super) const fn len(&self) -> usize {
        self.lengths.len()
    }

    pub(super) fn push(&mut self, frame: Added) {
        let (begins, duration) = self.clock.place(frame.begins, frame.length);
        match duration {
            Some(duration) => self.durations.push(duration),
            None => self.first = begins,
        }
        let presented = self.present(begins + i64::from(frame.composition), frame.is_key);
        self.compositions.push(presented - begins);
        if frame.is_key && frame.length.is_none() {
            self.keys.push(ordinal(self.len()));
        }
        self.lengths.push(u32::try_from(frame.len).unwrap_or(0));
        let entry = ordinal(frame.entry);
        match self.chunks.last_mut() {
            Some(chunk) if frame.is_next && chunk.entry == entry => chunk.frames += 1,
            Some(_) | None => self.chunks.push(Chunk {
                at: frame.at,
                frames: 1,
                entry,
            }),
        }
    }

    /// The presentation time of a frame. If a publish with B-frames is followed by one without, the first frames of the second
    /// are due before the last frames of the first. Players would drop them, so they are delayed.
    fn present(&mut self, mut time: i64, is_key: bool) -> i64 {
        let (least, greatest) = self.presented.unwrap_or((time, time - 1));
        if is_key {
            self.floor = Some(greatest).filter(|greatest| time <= *greatest);
        }
        if let Some(floor) = self.floor.as_mut().filter(|floor| time <= **floor) {
            *floor += 1;
            time = *floor;
        }
        self.presented = Some((least.min(time), greatest.max(time)));
        time
    }

    /// Adds bytes to the frame with this index.
    pub(super) fn lengthen(&mut self, index: usize, bytes: usize) {
        self.lengths[index] += u32::try_from(bytes).unwrap_or(0);
    }

    /// When the first frame is presented.
    pub(super) fn begin_ms(&self) -> i64 {
        let (least, _) = self.presented.unwrap_or_default();
        // An audio track begins at a whole millisecond, which `Clock` has rounded to a sample.
        let timescale = i64::from(self.timescale.get());
        (least * 1_000 + timescale / 2).div_euclid(timescale)
    }

    /// Bytes that it takes.
    pub(super) fn memory(&self) -> usize {
        size_of_val(&self.lengths[..])
            + size_of_val(&self.durations.0[..])
            + size_of_val(&self.compositions.0[..])
            + size_of_val(&self.keys[..])
            + size_of_val(&self.chunks[..])
    }

    /// The sample table, for a file that begins and ends at these times. `moved` corrects an offset in the media.
    pub(super) fn finish(
        mut self,
        sources: &[Arc<Source>],
        (begin_ms, end_ms): (i64, i64),
        moved: impl Fn(u64) -> u64,
        is_large: bool,
    ) -> Option<(StblBox, Timing)> {
        let last = self.clock.last_duration(end_ms);
        self.durations.push(last);
        let (least, greatest) = self.presented?;
        // Not all players read negative composition offsets. The edit takes this shift back.
        let offsets = self.compositions.0.iter().map(|(_, offset)| -offset);
        let shift = offsets.max()?.max(0);
        let runs = self.durations.0.iter();
        let timing = Timing {
            delay_ms: self.begin_ms().abs_diff(begin_ms),
            length_ms: millis(greatest + i64::from(last) - least, self.timescale).unsigned_abs(),
            first: least - self.first + shift,
            duration: runs
                .map(|(count, each)| u64::from(*count) * u64::from(*each))
                .sum(),
        };
        let mut table = boxes::no_samples(sources);
        let chunks = self.chunks.iter().map(|chunk| moved(chunk.at));
        table.stco_or_co64_box = match is_large {
            true => Either::B(Co64Box {
                chunk_offsets: chunks.collect(),
            }),
            false => Either::A(StcoBox {
                chunk_offsets: chunks.map(u32::try_from).collect::<Result<_, _>>().ok()?,
            }),
        };
        let sizes = &mut table.stsc_box.entries;
        for (index, chunk) in self.chunks.iter().enumerate() {
            let is_same = |last: &StscEntry| {
                last.sample_per_chunk == chunk.frames
                    && last.sample_description_index == chunk.entry
            };
            if !sizes.last().is_some_and(is_same) {
                sizes.push(StscEntry {
                    first_chunk: ordinal(index),
                    sample_per_chunk: chunk.frames,
                    sample_description_index: chunk.entry,
                });
            }
        }
        let durations = self.durations.0.into_iter();
        let durations = durations.map(|(sample_count, sample_delta)| SttsEntry {
            sample_count,
            sample_delta,
        });
        table.stts_box.entries = durations.collect();
        if self.compositions.0.iter().any(|(_, it)| it + shift != 0) {
            let entries = self.compositions.0.into_iter();
            let entries = entries.map(|(sample_count, offset)| CttsEntry {
                sample_count,
                sample_offset: offset + shift,
            });
            table.ctts_box = Some(CttsBox {
                version: 0,
                entries: entries.collect(),
            });
        }
        // Video with intra-refresh needs no key frame: players may begin with the first frame.
        let mut sample_numbers = self.keys;
        if sample_numbers.is_empty() {
            sample_numbers.push(NonZeroU32::MIN);
        }
        let is_video = sources.first()?.track.size.is_some();
        table.stss_box = (is_video && sample_numbers.len() < self.lengths.len())
            .then_some(StssBox { sample_numbers });
        table.stsz_box = StszBox::Variable {
            entry_sizes: self.lengths,
        };
        Some((table, timing))
    }
}
