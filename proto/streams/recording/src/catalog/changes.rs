//! How the row of a recording changes. Each change may be repeated.

use std::ops::RangeInclusive;

use model::{Epoch, MediaTime, RecordMode};

use super::{Catalog, Era, Floor, Rank, Run, Session, sessions};
use crate::limits::{ERAS_MAX, SESSIONS_MAX};
use crate::segment_name::Segment;

impl Catalog {
    /// This origin has stored a segment of a publish that it carries. Returns false if the row lacks segments before it.
    pub fn note_stored(&mut self, segment: &Segment) -> bool {
        (self.bound, self.last) = (self.bound.max(segment.epoch), segment.epoch);
        let (rank, segments) = (Rank::of(segment.epoch), vec![*segment]);
        if segment.epoch > self.since
            && rank >= self.recording.floor.rank
            && self.era(&segments).is_some()
        {
            self.take_in(&[Run { rank, segments }], false);
        }
        self.add(segment)
    }

    /// A stored segment ends at a segment boundary: the publish went on after it.
    pub fn note_whole(&mut self, segment: &Segment) {
        self.recording.numbers.note_whole(segment);
    }

    /// All segments of a session are stored, and no other origin goes on with it.
    pub fn note_complete(&mut self, epoch: Epoch) {
        self.recording.numbers.note_complete(epoch);
    }

    /// Whether the row has the media sequence number of a stored segment. If not, [`Self::renumber`] is due.
    #[must_use]
    pub fn is_numbered(&self, segment: &Segment) -> bool {
        self.recording.numbers.has(segment)
    }

    pub(super) fn add(&mut self, segment: &Segment) -> bool {
        let Some(run) = self.sort([*segment]).0.pop() else {
            return true;
        };
        if self.raises(&run) {
            self.replace_with(&run);
        }
        let known = self.session(&run);
        if let Some(session) = known.map(|index| &mut self.recording.sessions[index]) {
            let follows = segment.first <= session.next;
            session.add(segment);
            self.recording.numbers.add(segment, None);
            return follows;
        }
        self.take_in(&[run], false);
        let last = self.recording.sessions.split_last();
        let before = last.filter(|(last, _)| last.epoch == segment.epoch);
        let before = before.map(|(_, before)| before.len());
        self.recording.numbers.add(segment, before);
        true
    }

    /// A publish that replaces the recording began in this epoch, and continues in a later one.
    pub fn note_replaced(&mut self, began: Epoch) {
        if began > self.since && Rank::of(began) > self.recording.floor.rank {
            self.raise(Rank::of(began), (began, 0), 0);
        }
    }

    /// These segments were found in the stores. `is_all`: no store has others, so what is not among them is gone. None of
    /// them replaces others here: see [`Self::replacing`].
    pub fn adopt(&mut self, segments: impl IntoIterator<Item = Segment>, is_all: bool) {
        let (runs, garbage) = self.sort(segments);
        self.take_in(&runs, is_all);
        let Some(below) = self.recording.floor.rank.epoch.0.checked_sub(1) else {
            return;
        };
        // A session that is left alone must not appear when the log reaches its epoch.
        for session in sessions(garbage) {
            if self.is_ahead(&session) && self.rank(&session).is_none() {
                self.remember(&session, Epoch(below), true);
            }
        }
    }

    /// Deletes the recording at `now_ms`. If the publish `live` is running, a new recording begins with the first new
    /// segment that has no frame before `kept`.
    pub fn delete(&mut self, live: Option<Epoch>, kept: u64, now_ms: u64) {
        let Some(live) = live else {
            let rank = Rank::of(Epoch(self.bound.0 + 1));
            return self.raise(rank, (Epoch(0), 0), now_ms);
        };
        let Floor { keeps, from, .. } = self.recording.floor;
        let mut sessions = self.recording.sessions.iter();
        let recorded = sessions.rfind(|it| it.epoch == live).map(|it| it.next);
        let from = if keeps == live { from } else { 0 };
        let from = from.max(kept).max(recorded.unwrap_or(0));
        let rank = Rank::of(live);
        self.recording.has_garbage |= !self.recording.sessions.is_empty();
        self.recording.sessions.clear();
        // The floor can rise only to the running session, so foreign sessions after it move below.
        for era in &mut self.recording.eras {
            era.after = era.after.min(Epoch(live.0.saturating_sub(1)));
        }
        self.raise(rank, (live, from), now_ms);
    }

    /// The recording begins with this session from now on.
    pub(super) fn replace_with(&mut self, run: &Run) {
        let (first, rank) = (run.segments[0], run.rank);
        // The row may know it by a later segment.
        let known = self.session(run);
        let known = known.map(|index| self.recording.sessions.remove(index));
        self.raise(rank, (first.epoch, 0), first.wall_ms);
        let known = known.map(|known| Session { rank, ..known });
        self.recording.sessions.splice(0..0, known);
    }

    /// Whether this log has not granted the epoch of a session yet, and no era says that it is foreign.
    fn is_ahead(&self, session: &[Segment]) -> bool {
        session[0].epoch > self.bound && !session[0].is_imported() && self.era(session).is_none()
    }

    /// Whether a session would fall below the floor if it were later taken for one of this log.
    fn is_kept_by_date(&self, run: &Run) -> bool {
        let epoch = run.segments[0].epoch;
        epoch > self.since
            && Rank::of(epoch) < self.recording.floor.rank
            && self.era(&run.segments).is_none()
    }

    fn take_in(&mut self, runs: &[Run], is_all: bool) {
        for run in runs {
            let is_ahead = self.is_ahead(&run.segments);
            if is_ahead || self.is_kept_by_date(run) {
                self.remember(&run.segments, run.rank.epoch, !is_ahead);
            }
        }
        let identities = |sessions: &[Session]| -> Vec<_> {
            sessions.iter().map(|it| (it.epoch, it.rank)).collect()
        };
        let before = identities(&self.recording.sessions);
        if is_all {
            self.recording.sessions.clear();
        }
        let floor = self.recording.floor.rank;
        let played = runs[self.superseded(runs)..].iter();
        for run in played.filter(|run| run.rank >= floor) {
            self.merge(run, is_all);
        }
        self.fold();
        self.recording.revision += u64::from(before != identities(&self.recording.sessions));
    }

    /// Lists a session, or what the stores have of it if that is more than the row knows.
    fn merge(&mut self, run: &Run, is_new: bool) {
        let known = if is_new { None } else { self.session(run) };
        let sessions = &mut self.recording.sessions;
        let index = known.unwrap_or_else(|| sessions.partition_point(|it| it.rank <= run.rank));
        let before = index.checked_sub(1).map(|index| &sessions[index]);
        let found = Session::of(run, before);
        match known {
            Some(_) if found.bytes > sessions[index].bytes => sessions[index] = found,
            Some(_) => {}
            // The first session stands for it.
            None if index == 0 && sessions.len() >= SESSIONS_MAX => {}
            None => sessions.insert(index, found),
        }
    }

    fn session(&self, run: &Run) -> Option<usize> {
        let mut sessions = self.recording.sessions.iter();
        sessions
            .rposition(|it| it.epoch == run.segments[0].epoch && it.rank.epoch == run.rank.epoch)
    }

    /// Adds up the oldest sessions, so that the row stays small.
    fn fold(&mut self) {
        let sessions = &mut self.recording.sessions;
        let excess = sessions.len().saturating_sub(SESSIONS_MAX);
        let folded: Vec<Session> = sessions.drain(..excess).collect();
        for earlier in folded.iter().rev() {
            let first = &mut sessions[0];
            first.began_ms = first.began_ms.min(earlier.began_ms);
            first.ended_ms = first.ended_ms.max(earlier.ended_ms);
            first.duration_ms = first.duration_ms.saturating_add(earlier.duration_ms);
            first.bytes = first.bytes.saturating_add(earlier.bytes);
        }
    }

    /// Adds a foreign session to the eras. With `is_exact` it gets an era of its own while there are few, because sessions
    /// of this log may lie between it and others.
    pub(super) fn remember(&mut self, session: &[Segment], after: Epoch, is_exact: bool) {
        let (first, last) = (session[0], session[session.len() - 1]);
        let new = Era {
            epochs: first.epoch.0..=first.epoch.0,
            walls: first.wall_ms..=last.wall_ms,
            after,
        };
        let (floor, eras) = (self.recording.floor.rank, &mut self.recording.eras);
        let may_join = !is_exact || eras.len() >= ERAS_MAX / 2;
        match eras.iter_mut().rfind(|era| may_join && era.after == after) {
            Some(era) => era.join(&new),
            None => eras.push(new),
        }
        if eras.len() > ERAS_MAX {
            // Without its era, a session that is played could fall below the floor.
            let oldest = (0..eras.len()).min_by_key(|it| eras[*it].after);
            let oldest = eras.remove(oldest.unwrap_or_default());
            let next = eras.iter_mut().min_by_key(|era| era.after);
            if let Some(next) = next.filter(|_| oldest.after >= floor.epoch) {
                next.join(&oldest);
            }
        }
        self.recording.revision += 1;
    }

    /// The recording begins at this rank from now on.
    pub(super) fn raise(&mut self, rank: Rank, (keeps, from): (Epoch, u64), wall_ms: u64) {
        let recording = &mut self.recording;
        let mut wall_ms = wall_ms.max(recording.floor.wall_ms);
        for session in recording.sessions.extract_if(.., |it| it.rank < rank) {
            wall_ms = wall_ms.max(session.ended_ms);
            recording.has_garbage = true;
        }
        let sessions = &recording.sessions;
        recording
            .numbers
            .begin_anew(|epoch, first| match epoch == keeps {
                true => first >= from,
                false => sessions.iter().any(|it| it.epoch == epoch),
            });
        recording.floor = Floor {
            rank,
            wall_ms,
            keeps,
            from,
            raised: self.bound.0,
        };
        recording.is_unfinished = false;
        recording.revision += 1;
    }
}

impl Era {
    fn join(&mut self, other: &Self) {
        let both = |one: &RangeInclusive<u64>, other: &RangeInclusive<u64>| {
            *one.start().min(other.start())..=*one.end().max(other.end())
        };
        self.epochs = both(&self.epochs, &other.epochs);
        self.walls = both(&self.walls, &other.walls);
    }
}

impl Session {
    fn of(run: &Run, before: Option<&Self>) -> Self {
        let first = run.segments[0];
        let gap = before.filter(|_| first.mode == RecordMode::AppendWithGap);
        let mut session = Self {
            epoch: first.epoch,
            rank: run.rank,
            began_ms: first.wall_ms,
            ended_ms: first.wall_ms,
            first: first.first,
            next: first.first,
            ends: first.time,
            duration_ms: gap.map_or(0, |before| first.wall_ms.saturating_sub(before.ended_ms)),
            bytes: 0,
        };
        run.segments.iter().for_each(|segment| session.add(segment));
        session
    }

    /// Counts what the segment has beyond the known end.
    fn add(&mut self, segment: &Segment) {
        if segment.next <= self.next {
            return;
        }
        let is_covered = segment.first < self.next;
        let from = if is_covered { self.ends } else { segment.time };
        self.ends = MediaTime(segment.time.0.saturating_add(segment.duration_ms));
        let added = self.ends.0.saturating_sub(from.0);
        self.duration_ms = self.duration_ms.saturating_add(added);
        self.bytes = self.bytes.saturating_add(segment.bytes_in(added));
        self.next = segment.next;
        let ended_ms = segment.wall_ms.saturating_add(segment.duration_ms);
        self.ended_ms = self.ended_ms.max(ended_ms);
    }
}
