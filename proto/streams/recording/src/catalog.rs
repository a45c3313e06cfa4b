//! The catalog: the row that the Raft log has for each recording.
//!
//! Segments are written without waiting for the log, so the stores may have sessions that the row does not list yet. The row
//! is therefore a rule that places *any* segment: it gives its session a [`Rank`], or says that it was deleted or replaced.
//!
//! | session | recognized by | rank |
//! |---|---|---|
//! | of this log | its epoch is after the catalog began, and was already granted | its epoch |
//! | from before the catalog | its epoch is not after the catalog began | before all others, by wall time |
//! | foreign: an import, or of a log that was lost | its epoch was not granted yet when it was found, or it is older than this log | between the others, by wall time |
//!
//! A **rank** is a position in the recording. The **floor** is the lowest rank that is played. An **era** is a range of epochs
//! and wall times whose sessions are foreign, with the epoch that they follow. An example:
//!
//! | event | floor | eras | played, with (epoch, wall time) as the rank |
//! |---|---|---|---|
//! | publishes 9 and 14 are appended | (0, 0) | | 9 at (9, 0), 14 at (14, 0), whatever their edges' clocks say |
//! | publish 20 replaces the recording | (20, 0) | | 20 at (20, 0) |
//! | the recording is deleted at entry 30 | (31, 0) | | nothing, not even a session 25 that an origin still has to report |
//! | another server's session 9 of last May is copied in | (31, 0) | 9 in May, after 31 | that session at (31, May) |
//! | publish 40 is appended | (31, 0) | the same | that session, then 40 at (40, 0) |
//! | the recording is deleted at entry 50 | (51, 0) | the same, now below the floor | nothing |
//!
//! A segment below the floor is not played. It is removed only if [`Catalog::verdict`] finds proof.
//!
//! A [`Catalog`] that is behind the log takes new sessions for foreign ones. So remove segments, and
//! [`adopt`](Catalog::adopt) them, only with a catalog that was read *after* they were listed, behind a read barrier.

mod changes;
mod codec;
mod ids;
mod imports;
mod numbers;
pub mod presence;
mod proof;
mod publishes;
mod start;

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use model::{Epoch, MediaTime};

pub use self::imports::{ImportRefusal, ImportStep};
use self::numbers::Numbers;
pub(crate) use self::numbers::{Head, is_discontinuous};
pub use self::proof::{Evidence, Owner, Verdict, Verdicts};
pub use self::start::Started;
use crate::decisions::Decisions;
use crate::limits::SESSIONS_MAX;
use crate::segment_name::{IMPORTS, Segment};

/// Two origins may date a segment differently by this much, if it does not begin with a cut.
const SAME_MS: u64 = 1_000;

/// The row of one recording, with what is needed to read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Catalog {
    /// The row.
    pub recording: Recording,
    /// Publishes with a greater epoch began when the log had a catalog.
    pub since: Epoch,
    /// No publish of the stream has a greater epoch yet, and every later one will.
    pub bound: Epoch,
    /// The stream's newest publish in this log.
    pub last: Epoch,
    /// When this log was founded or restored.
    pub start: LogStart,
    /// Says which single broadcasts were deleted.
    pub decisions: Arc<Decisions>,
}

/// The beginning of a log. Sessions that are older, and that the row does not list, were recorded under another log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStart {
    /// Its first entry, about.
    pub entry: u64,
    /// The wall time of its leader then.
    pub wall_ms: u64,
}

impl LogStart {
    /// Until it is known, nothing is removed for its age alone.
    pub const UNKNOWN: Self = Self {
        entry: u64::MAX,
        wall_ms: 0,
    };
}

/// A row of the catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recording {
    /// Grows with every change except the growth of a session.
    revision: u64,
    floor: Floor,
    eras: Vec<Era>,
    /// In order. The first may stand for all earlier ones, too.
    sessions: Vec<Session>,
    /// Segments were deleted or replaced, and the object store may still have them.
    pub has_garbage: bool,
    pub(crate) numbers: Numbers,
    /// The session that the floor keeps is an import whose last segment is not stored yet.
    is_unfinished: bool,
}

/// The position of a session in its recording.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// Its own epoch, or that of the session of this log before it.
    epoch: Epoch,
    /// 0 for sessions of this log.
    wall_ms: u64,
}

/// Where the recording begins. What is before it was deleted or replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Floor {
    rank: Rank,
    /// Foreign sessions that began earlier are before it.
    wall_ms: u64,
    /// The session that has this rank, whatever is known of it, and its first frame that counts.
    keeps: Epoch,
    from: u64,
    /// [`Catalog::bound`] when it was raised.
    raised: u64,
}

/// Foreign sessions. They stay foreign when the log reaches their epochs.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Era {
    epochs: RangeInclusive<u64>,
    walls: RangeInclusive<u64>,
    /// [`Rank::epoch`] of all of them.
    after: Epoch,
}

/// What is recorded of one publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Session {
    epoch: Epoch,
    rank: Rank,
    began_ms: u64,
    ended_ms: u64,
    first: u64,
    /// The frame after its last one, and the media time there.
    next: u64,
    ends: MediaTime,
    duration_ms: u64,
    bytes: u64,
}

/// A recording in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// When it began: milliseconds since 1970.
    pub began_ms: u64,
    /// When its newest segment ended, by the clock that is furthest ahead.
    pub ended_ms: u64,
    /// Milliseconds of media.
    pub duration_ms: u64,
    /// Bytes of its segments.
    pub bytes: u64,
    /// Its last session.
    pub epoch: Epoch,
}

/// The segments of one session in order. There is at least one.
#[derive(Debug)]
pub(crate) struct Run {
    rank: Rank,
    pub(crate) segments: Vec<Segment>,
}

impl Default for Catalog {
    /// For a cluster without a catalog: sessions are ordered by wall time.
    fn default() -> Self {
        Self {
            recording: Recording::default(),
            since: Epoch(u64::MAX),
            bound: Epoch(u64::MAX),
            last: Epoch(0),
            start: LogStart::UNKNOWN,
            decisions: Arc::default(),
        }
    }
}

impl Recording {
    /// Differs if sessions were added, moved or removed.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// `None` if nothing is recorded.
    #[must_use]
    pub fn summary(&self) -> Option<Summary> {
        let sessions = || self.sessions.iter();
        let sum = |of: fn(&Session) -> u64| sessions().map(of).fold(0, u64::saturating_add);
        Some(Summary {
            began_ms: self.sessions.first()?.began_ms,
            ended_ms: sessions().map(|it| it.ended_ms).max()?,
            duration_ms: sum(|it| it.duration_ms),
            bytes: sum(|it| it.bytes),
            epoch: self.sessions.last()?.epoch,
        })
    }

    /// Whether a segment is certainly deleted or replaced, judged by its name alone. Its file may outlast the deletion, for example
    /// at an origin that was down.
    #[must_use]
    pub fn has_ended(&self, segment: &Segment) -> bool {
        let (floor, epoch) = (&self.floor, segment.epoch);
        let is_below = if epoch == floor.keeps {
            segment.first < floor.from
        } else {
            let is_listed = self.sessions.iter().any(|session| session.epoch == epoch);
            floor.rank.wall_ms == 0 && epoch < floor.rank.epoch && !is_listed
        };
        let may_be_foreign = self.eras.iter().any(|era| era.epochs.contains(&epoch.0));
        is_below && segment.wall_ms < floor.wall_ms && !may_be_foreign
    }

    /// Whether the row says nothing, and need not be stored.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.sessions.is_empty() && self.floor == Floor::default() && !self.has_garbage
    }
}

impl Catalog {
    /// The segments whose names say that they were deleted or replaced. See [`Self::verdict`] for whether they were.
    #[must_use]
    pub fn garbage(&self, segments: impl IntoIterator<Item = Segment>) -> Vec<Segment> {
        self.sort(segments).1
    }

    /// The sessions that are played, in order.
    pub(crate) fn arrange(&self, segments: impl IntoIterator<Item = Segment>) -> Vec<Run> {
        let mut runs = self.sort(segments).0;
        runs.drain(..self.superseded(&runs));
        // The row may not know of this session yet.
        if let Some(rank) = runs
            .iter()
            .rfind(|run| self.replaces(run))
            .map(|run| run.rank)
        {
            runs.retain(|run| run.rank >= rank);
        }
        runs
    }

    /// The sessions above the floor in order, and the segments below it.
    fn sort(&self, segments: impl IntoIterator<Item = Segment>) -> (Vec<Run>, Vec<Segment>) {
        let floor = &self.recording.floor;
        let (mut runs, mut garbage) = (Vec::new(), Vec::new());
        for mut segments in sessions(segments) {
            garbage.extend(segments.extract_if(.., |segment| self.decisions.is_deleted(segment)));
            if segments.is_empty() {
                continue;
            }
            let Some(rank) = self.rank(&segments) else {
                // If wall times and epochs disagree about which session is older, it is not played, but stays.
                let is_by_wall = (1..u64::MAX).contains(&floor.rank.wall_ms);
                if !is_by_wall || segments[0].epoch <= floor.keeps || segments[0].is_imported() {
                    garbage.append(&mut segments);
                }
                continue;
            };
            if rank == floor.rank && segments[0].epoch == floor.keeps {
                garbage.extend(segments.extract_if(.., |segment| segment.first < floor.from));
            }
            if !segments.is_empty() {
                runs.push(Run { rank, segments });
            }
        }
        runs.sort_by_key(|run| (run.rank, run.segments[0].wall_ms, run.segments[0].epoch));
        (runs, garbage)
    }

    /// The rank of a session; `None` if it is below the floor.
    fn rank(&self, segments: &[Segment]) -> Option<Rank> {
        let Recording { floor, .. } = &self.recording;
        let Segment { epoch, wall_ms, .. } = *segments.first()?;
        let era = self.era(segments);
        let is_native = self.is_native(segments);
        let is_kept = match era {
            Some(era) => era.after == floor.rank.epoch && floor.rank.wall_ms != 0,
            // Two logs may grant the same epoch.
            None => epoch <= self.since || is_native == (floor.rank.wall_ms == 0),
        };
        // A floor from a backup says nothing about what was recorded after the backup.
        let is_after_backup = floor.raised < self.start.entry && epoch >= floor.rank.epoch;
        if epoch == floor.keeps && epoch != Epoch(0) && is_kept {
            return Some(floor.rank);
        }
        let rank = if let Some(era) = era {
            Rank::after(era.after, wall_ms)
        } else if epoch <= self.since {
            Rank::after(Epoch(0), wall_ms)
        } else if is_native {
            Rank::of(epoch)
        } else if (wall_ms < floor.wall_ms || epoch.min(floor.keeps) >= IMPORTS) && !is_after_backup
        {
            // An import ends all other imports, whatever their dates are.
            return None;
        } else {
            let mut sessions = self.recording.sessions.iter();
            let before = sessions.rfind(|session| session.began_ms <= wall_ms);
            let before = before.map_or(floor.rank, |session| session.rank);
            Rank::after(before.epoch, wall_ms).max(floor.rank)
        };
        (rank >= floor.rank).then_some(rank)
    }

    /// Whether a session was granted by this log, or by the one that it was restored from.
    fn is_native(&self, segments: &[Segment]) -> bool {
        let (first, last) = (segments[0], segments[segments.len() - 1]);
        if first.epoch <= self.since || first.epoch > self.bound {
            return false;
        }
        let sessions = &self.recording.sessions;
        if let Some(listed) = sessions.iter().find(|it| it.rank == Rank::of(first.epoch)) {
            // Otherwise it has the same frame numbers at an earlier time.
            return last.wall_ms >= listed.began_ms || last.first < listed.first;
        }
        let folded = sessions.first().filter(|_| sessions.len() >= SESSIONS_MAX);
        first.wall_ms >= self.start.wall_ms
            || first.epoch == self.last
            || folded.is_some_and(|it| first.epoch < it.epoch && first.wall_ms >= it.began_ms)
    }

    fn era(&self, segments: &[Segment]) -> Option<&Era> {
        let (first, last) = (segments.first()?, segments.last()?);
        let is_listed = |it: &Session| {
            it.rank == Rank::of(first.epoch)
                && first.wall_ms <= it.ended_ms.saturating_add(SAME_MS)
                && last.wall_ms >= it.began_ms
        };
        // An era is only a range, and a session of this log with a wrong clock may lie in it.
        if self.recording.eras.is_empty() || self.recording.sessions.iter().any(is_listed) {
            return None;
        }
        let eras = self.recording.eras.iter().filter(|era| {
            era.epochs.contains(&first.epoch.0)
                && first.wall_ms <= *era.walls.end()
                && last.wall_ms >= *era.walls.start()
        });
        // Sessions may be adopted again after a deletion.
        eras.max_by_key(|era| era.after)
    }
}

impl Rank {
    const fn of(epoch: Epoch) -> Self {
        Self { epoch, wall_ms: 0 }
    }

    const fn after(epoch: Epoch, wall_ms: u64) -> Self {
        Self { epoch, wall_ms }
    }
}

impl Segment {
    /// Whether it was imported from a file.
    #[must_use]
    pub fn is_imported(&self) -> bool {
        self.epoch >= IMPORTS
    }
}

/// The segments of each session, in order. None is empty.
fn sessions(segments: impl IntoIterator<Item = Segment>) -> Vec<Vec<Segment>> {
    let mut epochs: BTreeMap<_, Vec<Segment>> = BTreeMap::new();
    for segment in segments {
        epochs.entry(segment.epoch).or_default().push(segment);
    }
    let mut sessions: Vec<Vec<Segment>> = Vec::new();
    for mut segments in epochs.into_values() {
        // Origins of 0.3.0 may store the same frames without a seal. Sorting by length prefers the sealed file.
        segments.sort_by_key(|it| (it.wall_ms, it.first, Reverse((it.next, it.bytes))));
        segments.dedup();
        // Two logs may have granted the same epoch.
        let runs = segments.chunk_by(|one, next| match one.first.cmp(&next.first) {
            Ordering::Equal => {
                next.wall_ms - one.wall_ms <= one.duration_ms.saturating_add(SAME_MS)
            }
            Ordering::Less => next.first <= one.next || !one.is_of_other_broadcast(next),
            Ordering::Greater => false,
        });
        sessions.extend(runs.map(<[Segment]>::to_vec));
    }
    sessions
}

#[cfg(test)]
mod tests;
