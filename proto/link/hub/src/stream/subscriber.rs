//! A subscriber of a stream: a cursor, a credit, and the state it was last sent.

use std::collections::VecDeque;
use std::sync::Arc;

use media::{Cursor, Read};
use messages::Credit;
use messages::v1::source::State;
use model::{Epoch, Position};

use super::incarnation::Incarnation;
use super::{Output, PublishEnd, Sink, Turn};
use crate::limits::FRAME_OVERHEAD;

pub(super) struct Subscriber {
    pub(super) output: Arc<dyn Output>,
    /// It was woken and has not read since.
    pub(super) queued: bool,
    /// Bytes that have arrived since the subscriber last read.
    pub(super) new_bytes: u64,
    pub(super) credit: Credit,
    pub(super) announced: Announced,
    pub(super) reading: Reading,
    /// The first missing frame of the epoch that it read last.
    pub(super) next: Option<Position>,
    /// Where it joins a publish that has begun before it subscribed.
    pub(super) join: Cursor,
    /// Milliseconds of media that it wants to begin with. If it is not 0, it joins at the oldest frame.
    pub(super) past_ms: u64,
    /// It has read the past, which need not be kept for it until the next replay arrives.
    pub(super) has_past: bool,
    /// The subscriber's edge has confirmed all frames before this position.
    pub(super) received: Option<Position>,
    /// The newest frame when it joined. Frames up to there have not waited for it, so it is not in their traces.
    pub(super) joined_after: Option<Position>,
}

/// The state of the source that the subscriber was last sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Announced {
    Nothing,
    /// The epoch of the frames, and the one that the publisher holds.
    Published(Epoch, Epoch),
    Vacant,
}

/// Which incarnation it reads.
#[derive(Clone, Debug)]
pub(super) enum Reading {
    /// It waits for the incarnation with this serial number, or is about to begin it.
    Before {
        serial: u64,
        /// It subscribed before the incarnation had its first frame, so it gets all frames.
        from_start: bool,
    },
    /// It reads this incarnation.
    In { serial: u64, cursor: Cursor },
}

impl Subscriber {
    pub(super) const fn serial(&self) -> u64 {
        match self.reading {
            Reading::Before { serial, .. } | Reading::In { serial, .. } => serial,
        }
    }

    /// Whether it has read the replay that the publisher of this incarnation sent first.
    pub(super) fn has_read_replay(&self, serial: u64, incarnation: &Incarnation) -> bool {
        match &self.reading {
            Reading::In { serial: at, cursor } if *at == serial => {
                cursor.next().map_or(0, |next| next.seq) >= incarnation.replay_end
            }
            Reading::In { .. } | Reading::Before { .. } => false,
        }
    }

    /// The first frame of an incarnation that it has yet to read, if it must get all of them. Subscribers that begin with
    /// the past make segments, and a missing frame would cost a whole one.
    pub(super) fn needs(&self, serial: u64) -> Option<u64> {
        let next = match &self.reading {
            Reading::In { serial: at, cursor } if *at == serial => cursor.next(),
            Reading::In { .. } | Reading::Before { .. } => None,
        };
        (self.past_ms > 0).then(|| next.map_or(0, |next| next.seq))
    }

    pub(super) fn wake(&mut self, id: u32) {
        if !self.queued {
            self.queued = true;
            self.output.ready(id);
        }
    }

    /// Reads on. Also returns whether it has finished an incarnation.
    pub(super) fn read(
        &mut self,
        id: u32,
        incarnations: &VecDeque<Incarnation>,
        first: u64,
        quantum: usize,
        sink: &mut impl Sink,
    ) -> (Turn, bool) {
        let at = |serial: u64| {
            let index = serial.checked_sub(first)?;
            incarnations.get(usize::try_from(index).ok()?)
        };
        let mut read = 0;
        let mut finished_one = false;
        loop {
            match &mut self.reading {
                Reading::Before { serial, from_start } => {
                    // Incarnations that it never began and that are dropped are no loss.
                    if *serial < first {
                        (*serial, *from_start) = (first, true);
                    }
                    let Some(incarnation) = at(*serial) else {
                        if self.announced == Announced::Nothing {
                            sink.source(id, State::Waiting, Epoch(0), false);
                            self.announced = Announced::Vacant;
                        }
                        return (Turn::Done, finished_one);
                    };
                    let epoch = incarnation.epoch;
                    let cursor = match self.next {
                        Some(next) if next.epoch == epoch && !sink.rereads() => {
                            Cursor::resume_at(next)
                        }
                        // Another origin may have carried the beginning of the publish.
                        Some(_) | None if *from_start && self.past_ms == 0 => {
                            incarnation.start.clone()
                        }
                        Some(_) | None => self.join.clone(),
                    };
                    self.reading = Reading::In {
                        serial: *serial,
                        cursor,
                    };
                    let announced = Announced::Published(epoch, incarnation.granted);
                    if self.announced != announced {
                        let seq = incarnation.backlog.head().map_or(0, |head| head.seq + 1);
                        let next = Position { epoch, seq };
                        sink.published(id, next, incarnation.trace);
                        if incarnation.granted != epoch {
                            sink.completes(id, incarnation.granted);
                        }
                        self.announced = announced;
                    }
                }
                Reading::In { serial, cursor } => {
                    let Some(incarnation) = at(*serial) else {
                        // It lagged by whole publishes, which are dropped, so their frames cannot
                        // be counted.
                        self.leave(id, PublishEnd::Unpublished, sink);
                        finished_one = true;
                        continue;
                    };
                    if !self.credit.is_open() {
                        return (Turn::Done, finished_one);
                    }
                    if read >= quantum {
                        return (Turn::More, finished_one);
                    }
                    let bytes = match incarnation.backlog.read(cursor) {
                        Read::InForce { frame, at, .. } => {
                            sink.in_force(id, at.seq, frame);
                            frame.payload.len()
                        }
                        Read::Frame(frame) => {
                            sink.frame(id, frame, incarnation.ingest_micros(frame.at.seq));
                            if !incarnation.traced.is_empty()
                                && self.joined_after < Some(frame.at)
                                && let Some(passing) = incarnation.traced.get(frame.at)
                            {
                                let behind = cursor.lag_frames(&incarnation.backlog);
                                sink.traced(id, frame, passing, behind);
                            }
                            frame.frame.payload.len()
                        }
                        Read::Skipped { frames } => {
                            let seq = cursor.next().map(|next| next.seq);
                            match seq == Some(incarnation.gap_end) {
                                true => sink.gap(id, frames),
                                false => sink.skipped(id, frames),
                            }
                            0
                        }
                        Read::Pending => match incarnation.end {
                            None => return (Turn::Done, finished_one),
                            Some(end) => {
                                self.leave(id, end, sink);
                                finished_one = true;
                                continue;
                            }
                        },
                    };
                    self.credit.spend(bytes);
                    read += bytes + FRAME_OVERHEAD;
                }
            }
        }
    }

    fn leave(&mut self, id: u32, end: PublishEnd, sink: &mut impl Sink) {
        let Reading::In { serial, cursor } = &self.reading else {
            return;
        };
        let next = cursor.next();
        self.reading = Reading::Before {
            serial: serial + 1,
            from_start: true,
        };
        if next.is_some() {
            self.next = next;
        }
        let state = match end {
            PublishEnd::Unpublished | PublishEnd::Lost => State::Unpublished,
            PublishEnd::Moved => State::Moved,
            // The next publish is announced instead.
            PublishEnd::Superseded => return,
        };
        let epoch = match self.announced {
            Announced::Published(epoch, _) => epoch,
            Announced::Nothing | Announced::Vacant => Epoch(0),
        };
        sink.source(id, state, epoch, end == PublishEnd::Lost);
        self.announced = Announced::Vacant;
    }
}
