//! Compares what the catalog knows of a recording with what the stores have.
//!
//! The row of a recording follows the stores, so it would forget media that has vanished. Each change that the repair makes to a
//! row therefore passes [`Expected::compare`], and the row of [`Losses`] keeps what no deletion and no retention explains. The
//! comparison uses the sums that the row has for each publish, and no names of segments.
//!
//! | a loss ends when | because |
//! |---|---|
//! | the stores have the media again | the next comparison finds that the publish has grown |
//! | the recording or the broadcast is deleted or replaced, or would have expired | nobody expects the media any more |
//! | an operator accepts the loss | the row of losses is removed |
//!
//! In a bucket that was not emptied, a missing beginning that is older than a day counts as the work of a lifecycle rule. A loss of
//! less than a minute goes unnoticed where retention or a deletion has just shortened the publish.

mod codec;
mod tally;
#[cfg(test)]
mod tests;

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use model::Epoch;
use model::date::rfc3339;

pub use self::tally::Tally;
use super::{Catalog, Floor, Recording};
use crate::entry::Entry;
use crate::limits::SESSIONS_MAX;
use crate::seal::checksum;
use crate::segment_name::Segment;

/// Wall times and media times may differ by this many milliseconds, and by a hundredth of their length.
const SLACK_MS: u64 = 60_000;

/// The spans in a row of losses. Older ones are added up.
const LOSSES_MAX: usize = 2 * SESSIONS_MAX;

/// What the stores should have of one recording.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// The row of the recording, with the deleted broadcasts.
    pub catalog: Catalog,
    /// What earlier comparisons have missed.
    pub losses: Losses,
    /// Retention may have removed the segments that ended at or before this wall time.
    pub expired_ms: u64,
    /// A lifecycle rule of the object store may have removed the beginning of the recording, up to this wall time.
    pub lifecycle_ms: u64,
}

/// The row with the media of a recording that is in no store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// A hash of the recording's floor. A deletion or a replacement changes the floor, and so ends all losses.
    floor: u64,
    /// The amounts are the missing ones.
    spans: Vec<Span>,
}

/// The row with the end of the newest segment that retention has removed from a recording. An origin writes the row before it
/// removes the segment, because the settings may be others by the time of the comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expired(pub u64);

/// The sum of a recording's losses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The missing media is after this wall time.
    pub began_ms: u64,
    /// The missing media is before this wall time.
    pub ended_ms: u64,
    /// Milliseconds of media.
    pub duration_ms: u64,
}

/// An amount of media of one publish, or of that publish and earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    epoch: Epoch,
    began_ms: u64,
    ended_ms: u64,
    duration_ms: u64,
    bytes: u64,
}

/// What a row or a listing has of a recording.
struct Sums {
    spans: Vec<Span>,
    /// The first span may stand for several publishes.
    is_folded: bool,
}

impl Expected {
    /// The losses after the repair has changed the row of the recording to `found`.
    #[must_use]
    pub fn compare(&self, found: &Recording) -> Losses {
        match found.floor == self.catalog.recording.floor {
            true => self.compare_sums(&Sums::of(found)),
            false => Losses::default(),
        }
    }

    /// What earlier comparisons have missed, and is still expected.
    #[must_use]
    pub fn missing(&self) -> Option<Missing> {
        Missing::of(self.open_losses())
    }

    /// What the segments in a tally lack.
    #[must_use]
    pub fn missing_in(&self, tally: &Tally) -> Option<Missing> {
        Missing::of(self.compare_sums(&tally.sums()).spans.into_iter())
    }

    /// What the stores lack of the publishes that were recorded within these wall times. `all` are the entries of the whole recording.
    #[must_use]
    pub fn missing_within(&self, all: &[Entry], walls: &Range<u64>) -> Option<Missing> {
        let mut tally = self.tally();
        for entry in all {
            tally.add(&entry.segment);
        }
        let spans = self.compare_sums(&tally.sums()).spans.into_iter();
        Missing::of(spans.filter(|it| it.began_ms < walls.end && walls.start < it.ended_ms))
    }

    /// Stops expecting what was deleted or has expired by the time of `later`.
    pub fn catch_up(&mut self, later: Self) {
        let is_gone = later.catalog.recording.sessions.is_empty() && later.missing().is_none();
        if is_gone || later.catalog.recording.floor != self.catalog.recording.floor {
            *self = Self::default();
            return;
        }
        self.catalog.decisions = later.catalog.decisions;
        self.expired_ms = self.expired_ms.max(later.expired_ms);
    }

    /// Whether a segment that no store has still belongs to the recording. `is_oldest`: the stores have no older one.
    #[must_use]
    pub fn has(&self, segment: &Segment, is_oldest: bool) -> bool {
        let ended_ms = segment.wall_ms.saturating_add(segment.duration_ms);
        let has_segment = |it: &Span| it.epoch == segment.epoch || it.has_time(segment.wall_ms);
        let is_listed = (!is_oldest || ended_ms > self.lifecycle_ms)
            && self.catalog.recording.spans().any(|it| has_segment(&it));
        ended_ms > self.expired_ms
            && (is_listed || self.open_losses().any(|it| has_segment(&it)))
            && self.catalog.garbage([*segment]).is_empty()
    }

    fn compare_sums(&self, found: &Sums) -> Losses {
        let known = Sums::of(&self.catalog.recording);
        let before: Vec<Span> = self.open_losses().collect();
        let still_lost = before.iter().filter_map(|lost| {
            let regained = found
                .within(lost, &before)
                .less(&known.within(lost, &before));
            match regained.bytes {
                0 => Some(*lost),
                _ => self.shortfall(lost, &regained, self.expired_ms),
            }
        });
        let mut spans: Vec<Span> = still_lost.collect();

        let oldest_ms = found.spans.iter().map(|it| it.began_ms).min();
        let lifecycle_ms = self.lifecycle_ms.min(oldest_ms.unwrap_or(u64::MAX));
        let removed_ms = self.expired_ms.max(lifecycle_ms);
        // An import lists each segment before a store has it.
        let recording = &self.catalog.recording;
        let is_stored = |it: &&Span| !recording.is_unfinished || it.epoch != recording.floor.keeps;
        for span in known.spans.iter().filter(is_stored) {
            let found = found.within(span, &known.spans);
            // A sum of publishes may include their pauses, and the pause after an expired publish goes with that publish.
            let is_cut = known.is_folded && *span == known.spans[0] && span.has_time(removed_ms);
            let removed_ms =
                removed_ms.max(oldest_ms.filter(|_| is_cut && found.bytes > 0).unwrap_or(0));
            if let Some(lost) = self.shortfall(span, &found, removed_ms) {
                match spans.iter_mut().find(|it| it.epoch == lost.epoch) {
                    Some(earlier) => earlier.add(&lost),
                    None => spans.push(lost),
                }
            }
        }
        spans.sort_by_key(|it| it.ended_ms);
        while spans.len() > LOSSES_MAX {
            let oldest = spans.remove(0);
            spans[0].add(&oldest);
        }
        let floor = recording.floor.hash();
        Losses { floor, spans }
    }

    /// What `found` lacks of `wanted`, unless that was deleted, or has ended by `removed_ms`.
    fn shortfall(&self, wanted: &Span, found: &Span, removed_ms: u64) -> Option<Span> {
        if self.has_ended(wanted, removed_ms) {
            return None;
        }
        let mut lost = wanted.less(found);
        lost.began_ms = lost.began_ms.max(removed_ms);
        let broadcasts = self.catalog.decisions.broadcasts().iter();
        let (mut removed, mut may_be_deleted) = (lost.began_ms - wanted.began_ms, false);
        for deleted in broadcasts.filter(|it| it.is_deleted) {
            let is_same = deleted.has_epoch(wanted.epoch);
            if is_same || deleted.id < wanted.epoch && wanted.has_time(deleted.aired_ms) {
                let aired_ms = deleted.aired_ms.saturating_sub(deleted.began_ms);
                removed = removed.saturating_add(aired_ms).saturating_add(SLACK_MS);
                may_be_deleted |= is_same;
            }
        }
        if found.bytes == 0 && !may_be_deleted {
            lost.duration_ms = lost.duration_ms.min(match removed_ms > wanted.began_ms {
                true => lost.ended_ms - lost.began_ms,
                false => u64::MAX,
            });
            return Some(lost);
        }
        if removed > 0 {
            // A pause before a publish, or a file that was sent faster than it plays, has more media time than wall time.
            let ahead = (wanted.duration_ms).saturating_sub(wanted.ended_ms - wanted.began_ms);
            let explained = [removed, removed / 100, ahead, SLACK_MS];
            lost.duration_ms = explained
                .into_iter()
                .fold(lost.duration_ms, u64::saturating_sub);
        }
        // Bytes alone differ if segments overlap, and the duration alone if the publish before a pause has changed.
        (lost.bytes > 0 && lost.duration_ms > 0).then_some(lost)
    }

    fn open_losses(&self) -> impl Iterator<Item = Span> {
        let is_current = self.losses.floor == self.catalog.recording.floor.hash();
        let spans = self.losses.spans.iter().copied();
        spans.filter(move |it| is_current && !self.has_ended(it, self.expired_ms))
    }

    fn has_ended(&self, span: &Span, removed_ms: u64) -> bool {
        span.ended_ms <= removed_ms
            || self
                .catalog
                .decisions
                .has_deleted(span.epoch, span.began_ms)
    }
}

impl Losses {
    /// Whether the row says nothing, and need not be stored.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }
}

impl Expired {
    /// The row for the removal of these segments.
    #[must_use]
    pub fn of(segments: &[Segment]) -> Self {
        let ends = segments
            .iter()
            .map(|it| it.wall_ms.saturating_add(it.duration_ms));
        Self(ends.max().unwrap_or_default())
    }
}

impl Missing {
    fn of(spans: impl Iterator<Item = Span>) -> Option<Self> {
        let sum = spans.reduce(|mut sum, next| {
            sum.add(&next);
            sum
        })?;
        Some(Self {
            began_ms: sum.began_ms,
            ended_ms: sum.ended_ms,
            duration_ms: sum.duration_ms,
        })
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from, until] =
            [self.began_ms, self.ended_ms].map(|ms| rfc3339(Duration::from_millis(ms)));
        let seconds = self.duration_ms.div_ceil(1_000);
        write!(f, "{seconds} s of media between {from} and {until}")
    }
}

impl Span {
    const fn has_time(&self, wall_ms: u64) -> bool {
        self.began_ms <= wall_ms && wall_ms <= self.ended_ms
    }

    fn add(&mut self, other: &Self) {
        self.began_ms = self.began_ms.min(other.began_ms);
        self.ended_ms = self.ended_ms.max(other.ended_ms);
        self.duration_ms = self.duration_ms.saturating_add(other.duration_ms);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }

    const fn less(&self, other: &Self) -> Self {
        Self {
            duration_ms: self.duration_ms.saturating_sub(other.duration_ms),
            bytes: self.bytes.saturating_sub(other.bytes),
            ..*self
        }
    }
}

impl Sums {
    fn of(recording: &Recording) -> Self {
        Self {
            spans: recording.spans().collect(),
            is_folded: recording.sessions.len() >= SESSIONS_MAX,
        }
    }

    /// The amount that may belong to `span`, which is one of `all`. Two rows may have added up different publishes, so in doubt
    /// media counts.
    fn within(&self, span: &Span, all: &[Span]) -> Span {
        let mut sum = span.less(span);
        for (index, own) in self.spans.iter().enumerate() {
            let is_other = |it: &Span| it.epoch == own.epoch && it.has_time(own.ended_ms);
            let is_part = span.has_time(own.ended_ms) && !all.iter().any(is_other);
            let is_around = index == 0 && self.is_folded && own.has_time(span.ended_ms);
            if own.epoch == span.epoch || is_part || is_around {
                sum.add(own);
            }
        }
        sum
    }
}

impl Recording {
    fn spans(&self) -> impl Iterator<Item = Span> {
        self.sessions.iter().map(|it| Span {
            epoch: it.epoch,
            began_ms: it.began_ms.min(it.ended_ms),
            ended_ms: it.ended_ms,
            duration_ms: it.duration_ms,
            bytes: it.bytes,
        })
    }
}

impl Floor {
    fn hash(&self) -> u64 {
        let Self {
            rank,
            keeps,
            from,
            raised,
            ..
        } = *self;
        let numbers = [rank.epoch.0, rank.wall_ms, keeps.0, from, raised].map(u64::to_be_bytes);
        checksum([numbers.as_flattened()]).into()
    }
}
