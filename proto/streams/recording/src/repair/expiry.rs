//! One round of retention at one origin: removes segments for their age, and then empties the trash.
//!
//! An [`Expiry`] is driven like a [`Pass`](super::Pass). [`retention`] decides which segments are due.

use std::time::Duration;

use model::StreamKey;
use model::date::SET_SINCE_MS;

use super::Digest;
use super::agenda::{Agenda, Fault, OnFailure};
use crate::manifest::Held;
use crate::retention::{self, is_due, is_undated, millis};
use crate::segment_name::Segment;

/// See the [module](self).
#[derive(Debug)]
pub struct Expiry {
    setup: Setup,
    agenda: Agenda<Self, Step>,
    streams: Vec<Stream>,
    /// The streams with segments to remove. The last one is next.
    due: Vec<(StreamKey, Due)>,
    surveyed: Vec<Held>,
}

#[derive(Clone, Copy, Debug)]
struct Due {
    /// Segments that are dated before this time are removed.
    before_ms: u64,
    uses_trash: bool,
}

/// What a round knows when it begins.
#[derive(Clone, Copy, Debug, Default)]
pub struct Setup {
    /// See [`Members::trusted_now`](super::Members::trusted_now).
    pub trusted_now: Option<u64>,
    /// Whether any rule or channel has a maximum age.
    pub has_ages: bool,
    /// `record.max_size`; 0 is no limit. The trash gets only what the recordings leave of it.
    pub max_size: u64,
    /// `record.keep_trash`.
    pub keep_trash: Duration,
}

/// A recording in the folder.
#[derive(Clone, Debug)]
pub struct Stream {
    /// The stream.
    pub key: StreamKey,
    /// What the folder has of it.
    pub digest: Digest,
    /// The age at which its segments are removed; 0 keeps them.
    pub max_age: Duration,
    /// Segments of that age move to the trash. One request can shorten the time of a channel, and may be a mistake.
    pub uses_trash: bool,
}

/// One operation of I/O. The answer is [`Answer::Done`] unless the variant names another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Wait until this origin has applied everything that the Raft log has committed before this step.
    Barrier,
    /// Say which recordings the folder has: [`Answer::Streams`].
    ReadStreams,
    /// Compare a recording in the folder with its manifest: [`Answer::Survey`].
    Survey(StreamKey),
    /// Give the files of these [undated](retention::is_undated) segments the present time. Their age counts from then.
    Redate(StreamKey, Vec<Segment>),
    /// Remove segments for good.
    Remove(StreamKey, Vec<Segment>),
    /// Move segments to the trash.
    Discard(StreamKey, Vec<Segment>),
    /// Empty the trash.
    EmptyTrash {
        /// What was moved there before this wall time is due.
        before_ms: u64,
        /// The bytes that may stay, if there is a limit.
        room: Option<u64>,
    },
}

/// The result of a [`Step`].
#[derive(Clone, Debug)]
pub enum Answer {
    /// The step has no other result.
    Done,
    /// The recordings in the folder.
    Streams(Vec<Stream>),
    /// The segments of one recording.
    Survey(Vec<Held>),
}

impl Expiry {
    /// Begins a round.
    #[must_use]
    pub fn new(setup: Setup) -> Self {
        Self {
            setup,
            agenda: Agenda::new(&[Self::expire, Self::measure, Self::empty_trash]),
            streams: Vec::new(),
            due: Vec::new(),
            surveyed: Vec::new(),
        }
    }

    /// The next step; `None` when the round is over.
    pub fn poll_step(&mut self) -> Option<Step> {
        loop {
            if let Some(step) = self.agenda.pop()?(self) {
                return Some(step);
            }
        }
    }

    /// The step has succeeded.
    pub fn handle_answer(&mut self, answer: Answer) {
        self.agenda.has_failed = false;
        match answer {
            Answer::Done => {}
            Answer::Streams(streams) => self.streams = streams,
            Answer::Survey(held) => self.surveyed = held,
        }
    }

    /// The step has failed. Returns whether the round fails for this reason. A recording that fails does not hold up the others.
    pub fn handle_failure(&mut self, fault: Fault) -> bool {
        self.agenda.handle_failure(fault)
    }

    /// An origin that is behind the Raft log may not know that a channel keeps its recording for longer. So the ages are read
    /// after a read barrier, and nothing expires without one.
    fn expire(&mut self) -> Option<Step> {
        if !self.setup.has_ages {
            return None;
        }
        self.agenda.then(&[Self::expire_if_current]);
        self.agenda.attempt(Step::Barrier, OnFailure::Ignore)
    }

    fn expire_if_current(&mut self) -> Option<Step> {
        match self.agenda.has_failed {
            true => None,
            false => self
                .agenda
                .then(&[Self::read_streams, Self::remove_expired]),
        }
    }

    fn measure(&mut self) -> Option<Step> {
        (self.setup.max_size > 0).then_some(Step::ReadStreams)
    }

    fn empty_trash(&mut self) -> Option<Step> {
        let Setup {
            trusted_now,
            keep_trash,
            max_size,
            ..
        } = self.setup;
        Some(Step::EmptyTrash {
            before_ms: retention::trash_before(trusted_now, keep_trash),
            room: (max_size > 0).then(|| max_size.saturating_sub(self.bytes())),
        })
    }

    const fn read_streams(&mut self) -> Option<Step> {
        Some(Step::ReadStreams)
    }

    fn bytes(&self) -> u64 {
        self.streams.iter().map(|it| it.digest.bytes).sum()
    }

    fn remove_expired(&mut self) -> Option<Step> {
        let now_ms = self.setup.trusted_now;
        let due_of = |stream: &Stream| Due {
            before_ms: retention::expired_before(now_ms, millis(stream.max_age)),
            uses_trash: stream.uses_trash,
        };
        let timed = self.streams.iter().rev().map(|it| (it, due_of(it)));
        let dated_ms = if self.is_clock_set() { SET_SINCE_MS } else { 0 };
        let due = timed.filter(|(it, due)| it.digest.oldest_ms < due.before_ms.max(dated_ms));
        self.due = due.map(|(it, due)| (it.key.clone(), due)).collect();
        self.agenda.then(&[Self::survey])
    }

    fn survey(&mut self) -> Option<Step> {
        let key = self.due.last()?.0.clone();
        self.agenda
            .then(&[Self::redate, Self::remove, Self::survey]);
        self.agenda.attempt(Step::Survey(key), OnFailure::FailLater)
    }

    fn is_clock_set(&self) -> bool {
        self.setup.trusted_now >= Some(SET_SINCE_MS)
    }

    fn redate(&mut self) -> Option<Step> {
        let undated = self.surveyed.iter().filter(|it| is_undated(it));
        let segments: Vec<Segment> = undated.map(|it| it.segment).collect();
        let key = self.due.last()?.0.clone();
        if segments.is_empty() || !self.is_clock_set() {
            return None;
        }
        self.agenda
            .attempt(Step::Redate(key, segments), OnFailure::FailLater)
    }

    fn remove(&mut self) -> Option<Step> {
        let ((key, due), all) = (self.due.pop()?, std::mem::take(&mut self.surveyed));
        let old = all.iter().filter(|it| is_due(it, due.before_ms));
        let segments =
            Some(Vec::from_iter(old.map(|it| it.segment))).filter(|it| !it.is_empty())?;
        let step = match due.uses_trash {
            true => Step::Discard(key, segments),
            false => Step::Remove(key, segments),
        };
        self.agenda.attempt(step, OnFailure::FailLater)
    }
}

#[cfg(test)]
mod tests;
