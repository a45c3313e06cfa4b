//! The row places segments by their names alone, and another Raft log can make the same names. So before a segment is removed,
//! and before a found session replaces others, there must be evidence that it belongs to this log.

use model::Epoch;

use super::{Catalog, Rank, Run, sessions};
use crate::segment_name::Segment;

/// The Raft log that the [seal](crate::seal) of a segment names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The log of this cluster.
    This,
    /// The log of another cluster that shares this folder or bucket.
    Neighbour,
    /// Another log: the file was copied here, or this log was restored from that one.
    Other,
    /// None: the segment has format 1, was made for another stream, or cannot be read.
    Unknown,
}

/// What is known about a segment in a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// The log that the seal of the segment names.
    pub owner: Owner,
    /// This log has claimed it in this store, while it was part of the recording.
    pub is_claimed: bool,
    /// The wall time since which the log claims its segments in this store; `u64::MAX` if it has not begun.
    pub claims_since_ms: u64,
    /// Whether a server of release 0.3.0, which leaves no marker, may use the store unnoticed.
    pub may_be_shared: bool,
}

/// What happens to a segment that is not played.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// An entry of this log has ended it.
    Remove,
    /// No entry can have meant it: [`Catalog::revive`] makes it part of the recording.
    Adopt,
    /// Neither is certain. The file stays, and is reported.
    Leave,
}

/// The verdicts on the segments of a stream in one store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdicts {
    /// The segments with [`Verdict::Remove`], in order.
    pub removed: Vec<Segment>,
    /// The segments with [`Verdict::Adopt`], in order.
    pub strays: Vec<Segment>,
    /// How many files are neither played nor removed.
    pub left: usize,
}

impl Owner {
    /// `sealed` is the log in the seal, `own` is this log, and `neighbours` are the other logs that use the store.
    #[must_use]
    pub fn of(sealed: Option<u64>, own: u64, neighbours: &[u64]) -> Self {
        match sealed {
            None | Some(0) => Self::Unknown,
            Some(log) if log == own => Self::This,
            Some(log) if neighbours.contains(&log) => Self::Neighbour,
            Some(_) => Self::Other,
        }
    }
}

impl Catalog {
    /// The segments that are part of the recording, in order. A store may claim them.
    #[must_use]
    pub fn kept(&self, segments: impl IntoIterator<Item = Segment>) -> Vec<Segment> {
        let runs = self.sort(segments).0.into_iter();
        let mut kept: Vec<Segment> = runs.flat_map(|run| run.segments).collect();
        kept.sort();
        kept
    }

    /// Judges `all` segments of a store. Those without `evidence` are gone, or wait for the next pass. The evidence must be older than the row: otherwise a
    /// segment that is adopted and claimed in between would seem to be claimed and deleted.
    #[must_use]
    pub fn verdicts(&self, all: &[Segment], evidence: &[(Segment, Evidence)]) -> Verdicts {
        let mut garbage = self.garbage(all.iter().copied());
        garbage.sort();
        let with = |verdict: Verdict| {
            let ended = evidence
                .iter()
                .filter(|it| garbage.binary_search(&it.0).is_ok());
            let judged = ended.filter(|(segment, it)| self.verdict(segment, *it) == verdict);
            let mut segments: Vec<Segment> = judged.map(|it| it.0).collect();
            segments.sort();
            segments
        };
        let removed = with(Verdict::Remove);
        let judged = evidence
            .iter()
            .filter(|(segment, _)| garbage.binary_search(segment).is_ok());
        let unjudged = garbage.len().saturating_sub(judged.count());
        Verdicts {
            left: (self.unplayed(all) - removed.len()).saturating_sub(unjudged),
            strays: with(Verdict::Adopt),
            removed,
        }
    }

    /// Judges a segment of [`Self::garbage`].
    #[must_use]
    pub fn verdict(&self, segment: &Segment, evidence: Evidence) -> Verdict {
        let floor = &self.recording.floor;
        if evidence.owner == Owner::Neighbour {
            return Verdict::Leave;
        }
        if evidence.owner == Owner::This || evidence.is_claimed {
            return match self.is_misplaced(segment) {
                false => Verdict::Remove,
                // A deletion may have ended the era, or the segment is ours and its seal is damaged.
                true if evidence.owner != Owner::This && self.era(&[*segment]).is_some() => {
                    Verdict::Leave
                }
                true => Verdict::Adopt,
            };
        }
        // A session that has replaced the recording is meant to be all of it.
        let is_deletion = floor.rank.wall_ms == 0 && (floor.keeps == Epoch(0) || floor.from > 0);
        let is_from_backup = floor.raised < self.start.entry;
        let may_be_meant = evidence.owner == Owner::Unknown
            && segment.wall_ms <= floor.wall_ms
            && (floor.wall_ms < evidence.claims_since_ms
                || evidence.may_be_shared && segment.wall_ms >= self.start.wall_ms);
        match is_deletion && !is_from_backup && !may_be_meant && self.rank(&[*segment]).is_none() {
            true => Verdict::Adopt,
            false => Verdict::Leave,
        }
    }

    /// Whether the floor has not passed a segment, which is below it only for its date: the clock of its edge was wrong, or
    /// the row has since listed another session with its epoch.
    fn is_misplaced(&self, segment: &Segment) -> bool {
        Rank::of(segment.epoch) >= self.recording.floor.rank
            && (self.since.0..self.bound.0).contains(&segment.epoch.0.saturating_sub(1))
            && self.rank(&[*segment]).is_none()
    }

    /// Puts the segments with [`Verdict::Adopt`] above the floor. The row can only name ranges of segments, so all stores must
    /// have removed their segments with [`Verdict::Remove`] first.
    pub fn revive(&mut self, strays: impl IntoIterator<Item = Segment>) {
        let floor = self.recording.floor.rank;
        let after = Epoch(floor.epoch.0 + u64::from(floor.wall_ms > 0));
        for segments in sessions(strays) {
            if self.rank(&segments).is_none() {
                self.remember(&segments, after, true);
            }
        }
    }

    /// The first segments of the sessions that would replace earlier ones, although no origin has noted that. Each needs
    /// [`Self::settle`].
    #[must_use]
    pub fn replacing(&self, segments: impl IntoIterator<Item = Segment>) -> Vec<Segment> {
        let runs = self.sort(segments).0;
        let runs = runs.iter().filter(|run| self.raises(run));
        runs.map(|run| run.segments[0]).collect()
    }

    /// Lets a session of [`Self::replacing`] replace the earlier ones if it is of this log, and makes it foreign otherwise.
    /// `segments` are those of all stores.
    pub fn settle(
        &mut self,
        first: &Segment,
        owner: Owner,
        segments: impl IntoIterator<Item = Segment>,
    ) {
        let runs = self.sort(segments).0;
        let Some(run) = runs.iter().find(|run| run.segments.contains(first)) else {
            return;
        };
        if !self.raises(run) {
            return;
        }
        let namesakes = runs.iter().filter(|it| it.segments[0].epoch == first.epoch);
        let is_own = match owner {
            Owner::This => true,
            Owner::Unknown if first.epoch <= self.since => true,
            Owner::Unknown => first.epoch == self.last && namesakes.count() == 1,
            Owner::Neighbour | Owner::Other => false,
        };
        if is_own {
            self.recording.has_garbage |= runs[0].rank < run.rank;
            return self.replace_with(run);
        }
        // It stays where it was.
        let after = run.rank.epoch;
        let is_it = |it: &super::Session| it.rank == run.rank && it.began_ms == first.wall_ms;
        self.recording.sessions.retain(|it| !is_it(it));
        self.remember(&run.segments, after, true);
    }

    /// Whether a session replaces the sessions before it. A foreign session never does: no entry of this log has ended them.
    pub(super) fn replaces(&self, run: &Run) -> bool {
        let first = run.segments[0];
        let is_foreign = run.rank.wall_ms != 0
            && (first.epoch > self.since || self.era(&run.segments).is_some());
        first.mode == model::RecordMode::Replace && !is_foreign
    }

    /// How many of the first sessions another log has replaced, whose store this log has taken over: release 0.2.0 kept their
    /// files. They are not played, and are removed with the rest of the recording.
    pub(super) fn superseded(&self, runs: &[Run]) -> usize {
        let inherited = runs
            .iter()
            .take_while(|it| it.rank.epoch == Epoch(0))
            .count();
        let replaces = |index: &usize| {
            let first = runs[*index].segments[0];
            let precedes =
                |run: &Run| run.segments[0].epoch < first.epoch || run.segments[0].is_imported();
            first.mode == model::RecordMode::Replace
                && first.wall_ms < self.start.wall_ms
                && runs[..*index].iter().all(precedes)
        };
        (0..inherited).rfind(replaces).unwrap_or_default()
    }

    /// How many of these segments are neither played nor about to be replaced.
    #[must_use]
    pub fn unplayed(&self, segments: &[Segment]) -> usize {
        segments.len() - self.played(segments).len()
    }

    /// The others of these segments, in order.
    pub(crate) fn played(&self, segments: &[Segment]) -> Vec<Segment> {
        let mut runs = self.sort(segments.iter().copied()).0;
        runs.drain(..self.superseded(&runs));
        let mut played = Vec::from_iter(runs.into_iter().flat_map(|it| it.segments));
        played.sort_unstable();
        played
    }

    pub(super) fn raises(&self, run: &Run) -> bool {
        self.replaces(run) && run.rank > self.recording.floor.rank
    }
}
