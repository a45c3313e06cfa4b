//! Edit lists (ISO/IEC 14496-12, 8.6.6): which frames of a track are played, and when.
//!
//! An edit may begin or end anywhere, but decoders need the frames that the shown ones refer to, and RTMP and HLS cannot
//! hide a frame. Before the first edit such frames pass in about a millisecond each, so the duration and the offset of the
//! audio stay right. After the last edit they are shown. Between two edits there is no time for them, so the file is
//! refused. Like FFmpeg, this module ignores the rate of an edit.

use model::Kind;
use remux::mp4::boxes;

use super::Timed;
use super::table::{Entries, Entry};
use crate::limits::EDITS_MAX;
use crate::vod::Unplayable;

/// Audio before the first edit that is no longer than this is the encoder's delay, which decoders need. Edits may overlap
/// by as much, since their lengths are in the coarser units of the movie.
const TOLERANCE_MS: i64 = 100;

/// What the times and offsets of a track mean.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    pub(super) kind: Kind,
    /// Units per second.
    pub(super) timescale: u32,
    /// Bytes of the file.
    pub(super) len: u64,
}

impl Pace {
    fn millis(&self, units: i64) -> i64 {
        rescale(units, 1_000, self.timescale)
    }
}

/// `number * to / from`, rounded to the nearest.
fn rescale(number: i64, to: u32, from: u32) -> i64 {
    let (scaled, from) = (i128::from(number) * i128::from(to), i128::from(from));
    let rounded = (2 * scaled + from).div_euclid(2 * from);
    i64::try_from(rounded).unwrap_or(if number < 0 { i64::MIN } else { i64::MAX })
}

/// A range of a track that is played.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Edit {
    /// When it begins in the movie, in milliseconds.
    at_ms: i64,
    /// Its beginning and its end, in units of the track.
    from: i64,
    to: i64,
}

impl Edit {
    const WHOLE: Self = Self {
        at_ms: 0,
        from: 0,
        to: i64::MAX,
    };
}

/// Reads the content of `elst`, which may be empty. `movie` is the timescale of the movie. The edits are in the order of
/// the track and do not overlap, and there is at least one.
pub(super) fn read(list: &[u8], movie: u32, pace: &Pace) -> Result<Vec<Edit>, Unplayable> {
    let count = boxes::edits(list).count();
    let (mut edits, mut passed) = (Vec::<Edit>::new(), 0_i64);
    for (index, (length, from)) in boxes::edits(list).enumerate() {
        let length = i64::try_from(length).unwrap_or(i64::MAX);
        let at_ms = i128::from(passed) * 1_000 / i128::from(movie);
        let at_ms = i64::try_from(at_ms).unwrap_or(i64::MAX);
        passed = passed.saturating_add(length);
        let to = match length {
            // A pause.
            _ if from < 0 => continue,
            // The writer did not know the length yet.
            0 if edits.is_empty() && index + 1 == count => i64::MAX,
            0 => continue,
            _ => from.saturating_add(rescale(length, pace.timescale, movie)),
        };
        if let Some(before) = edits.last_mut() {
            if from < before.from || pace.millis(before.to - from) > TOLERANCE_MS {
                return Err(Unplayable::Unsupported(
                    "the edit list of the file repeats parts or changes their order",
                ));
            }
            before.to = before.to.min(from);
        }
        if edits.len() == EDITS_MAX {
            return Err(Unplayable::Unsupported(
                "the edit list of the file is too long",
            ));
        }
        edits.push(Edit { at_ms, from, to });
    }
    if edits.is_empty() {
        edits.push(Edit::WHOLE);
    }
    Ok(edits)
}

/// Decides for each frame of a track whether it is sent, and when.
#[derive(Clone, Debug)]
pub(super) struct Schedule {
    pub(super) pace: Pace,
    /// When the frames in the table end, and those of fragments begin.
    pub(super) table_end: i64,
    edits: Vec<Edit>,
    /// For video: the indexes of the first and the last frame that decoders need.
    needed: Option<(usize, usize)>,
    /// When the first of them is shown. Frames that are shown earlier refer to frames before it.
    needed_from: i64,
    /// If video frames before the first edit are needed: the units of the track that pass in a millisecond there.
    haste: Option<i64>,
    /// How much earlier frames are decoded than the table says, so that none is shown before it is decoded.
    lead: i64,
    /// The time of the previous frame, in milliseconds.
    previous: Option<i64>,
}

impl Schedule {
    /// Goes through the table of a track once. The length of a fragmented track is unknown when its edit list is written,
    /// so only the beginning of the first edit counts there.
    pub(super) fn new(
        pace: Pace,
        mut edits: Vec<Edit>,
        mut entries: Entries<'_>,
        is_fragmented: bool,
    ) -> Result<Self, Unplayable> {
        if is_fragmented {
            edits.truncate(1);
            edits.iter_mut().for_each(|edit| edit.to = i64::MAX);
        }
        let mut schedule = Self {
            pace,
            table_end: 0,
            edits,
            needed: None,
            needed_from: i64::MIN,
            haste: None,
            lead: 0,
            previous: None,
        };
        match pace.kind {
            Kind::Video if !is_fragmented => schedule.survey(&mut entries)?,
            Kind::Video => schedule.needed = Some((0, usize::MAX)),
            Kind::Audio | Kind::Data => {}
        }
        entries.by_ref().for_each(drop);
        schedule.table_end = entries.time();
        match entries.is_damaged() {
            true => Err(Unplayable::Damaged),
            false => Ok(schedule),
        }
    }

    /// Finds the video frames that are not shown but needed.
    fn survey(&mut self, entries: &mut Entries<'_>) -> Result<(), Unplayable> {
        const CUT: Unplayable =
            Unplayable::Unsupported("the edit list of the file cuts the video between key frames");
        let begin = self.edits[0].from;
        // The newest two key frames: their index, and when they are shown.
        let mut keys = [(0, i64::MIN); 2];
        let mut shortest = None;
        // The newest frame that is left out between or after the edits.
        let mut left_out = None;
        for (index, entry) in entries.enumerate() {
            let shown = entry.shown();
            if entry.is_key {
                keys = [keys[1], (index, shown)];
            }
            self.lead = self.lead.max(-i64::from(entry.composition));
            if shown < begin {
                let durations = shortest.into_iter().chain([entry.duration]);
                shortest = durations.filter(|it| *it > 0).min();
                continue;
            }
            if !self.is_shown(shown) {
                if shown < self.edits[self.edits.len() - 1].from {
                    left_out = Some(index);
                }
                continue;
            }
            // In an open group of pictures, frames that are shown before their key frame need the previous group.
            let (key, key_shown) = keys[usize::from(shown >= keys[1].1)];
            if left_out.is_some_and(|left_out| left_out >= key) {
                return Err(CUT);
            }
            if self
                .needed
                .is_none_or(|(first, _)| (key, key_shown) < (first, self.needed_from))
            {
                self.needed_from = key_shown;
                self.needed = Some((key, index));
            }
            self.needed = self.needed.map(|(first, _)| (first, index));
        }
        let haste = shortest.map(i64::from).filter(|_| self.needed_from < begin);
        self.haste = haste.filter(|units| self.pace.millis(*units) > 1);
        Ok(())
    }

    /// The last edit that begins at or before a time of the track, or else the first.
    fn edit(&self, time: i64) -> &Edit {
        let after = self.edits.partition_point(|edit| edit.from <= time);
        &self.edits[after.saturating_sub(1)]
    }

    fn is_shown(&self, time: i64) -> bool {
        let edit = self.edit(time);
        (edit.from..edit.to).contains(&time)
    }

    /// A frame of the table with its times, if it is sent.
    pub(super) fn place(&mut self, index: usize, entry: &Entry) -> Option<Timed> {
        let shown = entry.shown();
        let (first, last) = (self.edits[0], self.edits[self.edits.len() - 1]);
        let is_sent = match self.pace.kind {
            Kind::Video => {
                self.needed
                    .is_some_and(|(first, last)| (first..=last).contains(&index))
                    && shown >= self.needed_from
                    && (self.is_shown(shown) || !(first.from..last.from).contains(&shown))
            }
            Kind::Audio | Kind::Data if shown < first.from => {
                // An audio frame overlaps the one before it.
                self.pace.millis(first.from) <= TOLERANCE_MS
                    || shown.saturating_add(2 * i64::from(entry.duration)) > first.from
            }
            Kind::Audio | Kind::Data => self.is_shown(shown),
        };
        let is_whole = entry.at.saturating_add(entry.len.into()) <= self.pace.len;
        if !is_sent || !is_whole {
            return None;
        }
        let edit = self.edit(shown);
        let millis = |time: i64| {
            let units = time.saturating_sub(edit.from);
            let millis = match self.haste {
                Some(haste) if time < first.from => units.div_euclid(haste),
                Some(_) | None => self.pace.millis(units),
            };
            millis.saturating_add(edit.at_ms)
        };
        let (time, shown) = (millis(entry.time.saturating_sub(self.lead)), millis(shown));
        // The delay of decoding may differ between edits.
        let time = self.previous.map_or(time, |previous| previous.max(time));
        self.previous = Some(time);
        Some(Timed {
            kind: self.pace.kind,
            time,
            composition: i32::try_from(shown.saturating_sub(time)).unwrap_or_default(),
            entry: *entry,
        })
    }

    /// The same for a frame of a fragment. A fragment states its time, which may go back.
    pub(super) fn place_fragment(&mut self, entry: &Entry) -> Option<Timed> {
        self.previous = None;
        self.place(0, entry)
    }
}
