//! One publish of a stream, from its grant to its end.

use std::collections::VecDeque;

use media::{Backlog, Cursor, Marks, Pushed};
use messages::Arrival;
use model::trace::Passing;
use model::trace::SpanPlace;
use model::{Epoch, Position, prefetch};
use segment::Ending;

use super::{Claimed, PublishEnd, Taken};
use crate::limits::INGEST_TIMES_MAX;

#[derive(Debug)]
pub(super) struct Incarnation {
    /// The epoch of the frames.
    pub(super) epoch: Epoch,
    /// The epoch that the publisher holds in the log: a later one while it completes `epoch`.
    pub(super) granted: Epoch,
    /// Span context of the publish.
    pub(super) trace: Option<SpanPlace>,
    pub(super) backlog: Backlog,
    /// The number after the last frame of the replay that the publisher's edge sends first.
    pub(super) replay_end: u64,
    /// A subscriber that has left, or that another origin has served, may return for the frames before this number. Nothing is
    /// released until they have grown old.
    pub(super) awaited_before: u64,
    /// The first frame that is not released.
    pub(super) needed_from: u64,
    /// The number of the newest frame whose predecessor never arrived here, or 0.
    pub(super) gap_end: u64,
    /// The frames among them that are traced.
    pub(super) traced: Marks<Passing>,

    /// The tracks that its frames have had.
    pub(super) tracks: flv::TrackList,
    /// `None` while it continues.
    pub(super) end: Option<PublishEnd>,
    /// A cursor at the first frame, for those that subscribed before it.
    pub(super) start: Cursor,
    /// When batches were received from the publisher: the number of the first frame and the
    /// time in microseconds since 1970, oldest first.
    ///
    /// The time applies to all frames of the batch. It is that of the oldest frame, so a measured
    /// latency is never too small.
    ingest: VecDeque<(u64, u64)>,
}

impl Incarnation {
    pub(super) fn new(claimed: &Claimed, limits: media::Limits) -> Self {
        let mut backlog = Backlog::new(limits);
        backlog.share_payloads(claimed.shares_payloads);
        let mut start = Cursor::join();
        // A cursor's position is set by its first read.
        let _ = backlog.read(&mut start);
        Self {
            epoch: claimed.frame_epoch(),
            granted: claimed.epoch,
            trace: claimed.trace,
            backlog,
            replay_end: claimed.next,
            awaited_before: claimed.next,
            needed_from: 0,
            gap_end: 0,
            traced: Marks::new(),

            tracks: flv::TrackList::default(),
            end: None,
            start,
            ingest: VecDeque::new(),
        }
    }

    /// The first missing frame number.
    pub(super) fn next(&self) -> u64 {
        self.backlog
            .head()
            .map_or(0, |head| head.seq.saturating_add(1))
    }

    pub(super) fn prefetch(&self) {
        self.backlog.prefetch();
        if let Some(newest) = self.ingest.back() {
            prefetch::array(std::ptr::from_ref(newest), 2);
        }
    }

    pub(super) fn append(
        &mut self,
        frames: impl IntoIterator<Item = Arrival>,
        ingest_micros: u64,
        ending: &mut Ending,
    ) -> Taken {
        let mut taken = Taken::default();
        let (mut first, boundary) = (None, self.backlog.boundary());
        for arrival in frames {
            match arrival {
                Arrival::InForce { seq, frame } => {
                    let at = Position {
                        epoch: self.epoch,
                        seq,
                    };
                    self.tracks.note(&frame);
                    self.backlog.prime_at(at, frame);
                }
                Arrival::Numbered { seq, frame } => {
                    let at = Position {
                        epoch: self.epoch,
                        seq,
                    };
                    let bytes = frame.payload.len() as u64;
                    if seq >= self.next() {
                        ending.note(self.epoch, &frame, frame.time);
                    }
                    if !self.backlog.is_empty() && seq > self.next() {
                        self.gap_end = seq;
                    }
                    self.tracks.note(&frame);
                    match self.backlog.push(at, frame) {
                        Ok(Pushed::Appended | Pushed::Restarted) => {
                            taken.frames += 1;
                            taken.bytes += bytes;
                            first.get_or_insert(seq);
                        }
                        // The backlog has this epoch only, so no other error is possible.
                        Ok(Pushed::Duplicate) | Err(_) => taken.duplicates += 1,
                    }
                }
            }
        }
        taken.has_boundary = self.backlog.boundary() != boundary;
        self.traced.forget_before(self.backlog.tail());
        let tail = self.backlog.tail().map_or(0, |tail| tail.seq);
        while taken.has_boundary && self.ingest.get(1).is_some_and(|next| next.0 <= tail) {
            self.ingest.pop_front();
        }
        if let Some(first) = first
            && ingest_micros != 0
        {
            if self.ingest.len() == INGEST_TIMES_MAX {
                self.ingest.pop_front();
            }
            self.ingest.push_back((first, ingest_micros));
        }
        taken
    }

    /// When the frame's batch was received from the publisher, or 0 if that is no longer known.
    /// Takes constant time for readers near the head.
    pub(super) fn ingest_micros(&self, seq: u64) -> u64 {
        match self.ingest.back() {
            Some(&(first, micros)) if first <= seq => micros,
            Some(_) => {
                let behind = self.ingest.partition_point(|&(first, _)| first <= seq);
                behind
                    .checked_sub(1)
                    .and_then(|at| self.ingest.get(at))
                    .map_or(0, |&(_, m)| m)
            }
            None => 0,
        }
    }
}
