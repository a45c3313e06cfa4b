//! Keeps the end of a recorded publish until an origin has stored it.
//!
//! While a publish runs, the replay makes up for a lost origin. After its end no origin continues it, and the name is free for the
//! next publisher. So the replay becomes a *tail*, which needs no claim and reaches no viewer:
//!
//! 1. The origin that carried the publish is asked whether it has stored the end. It nearly always has.
//! 2. If that origin denies it, loses its link or does not answer, the frames are sent to one origin after the other.
//! 3. After [`TAIL_KEEP`], the tail is reported as lost.
//!
//! Recording segments are functions of the frames, so a tail that two origins store is still recorded once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use media::{Backlog, TailOf};
use model::{OriginId, Position};

use super::{Action, Command, Link, Notice, Placement, TailState};
use crate::limits::{TAIL_ANSWER, TAIL_KEEP, TAILS_BYTES};
use crate::link::{LinkId, OnLink};
use crate::publication::{PublicationId, Tail};
use crate::telemetry::Traces;

#[derive(Debug)]
pub(super) struct Tails {
    /// Tails in step 1, with the deadlines for their answers.
    asked: BTreeMap<OnLink, (Kept, Instant)>,
    /// Tails in step 2, oldest first.
    waiting: Vec<Waiting>,
    /// Bytes of all frames.
    bytes: usize,
}

#[derive(Debug)]
struct Kept {
    of: TailOf,
    /// `None` if the frames would have exceeded [`TAILS_BYTES`].
    frames: Option<Arc<Backlog>>,
}

#[derive(Debug)]
struct Waiting {
    kept: Kept,
    expires: Instant,
    /// The request that has no answer yet, and its deadline.
    sent: Option<(OnLink, Instant)>,
    /// Origins that have failed to store the tail, and until when they are passed over.
    failed: BTreeMap<OriginId, Instant>,
}

impl Tails {
    pub(super) const fn new() -> Self {
        Self {
            asked: BTreeMap::new(),
            waiting: Vec::new(),
            bytes: 0,
        }
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = Instant> {
        let waiting = self.waiting.iter().flat_map(Waiting::deadlines);
        self.asked.values().map(|(_, due)| *due).chain(waiting)
    }

    fn release(&mut self, kept: Kept) -> TailOf {
        self.bytes -= kept.frames.map_or(0, |it| it.bytes());
        kept.of
    }
}

impl Waiting {
    fn deadlines(&self) -> impl Iterator<Item = Instant> {
        let answer = self.sent.map(|(_, due)| due);
        (self.failed.values().copied().chain(answer)).chain([self.expires])
    }
}

impl<T: Traces> Placement<T> {
    /// Takes a tail of [`Publisher::poll_tail`](crate::Publisher::poll_tail). The tail of a publisher that has lost its name to
    /// another one is dropped, because it may reach into the time of its successor.
    pub fn keep_tail(&mut self, publication: PublicationId, tail: Tail, now: Instant) {
        let entry = self.publications.get(&publication);
        let entry = entry.filter(|it| it.recorded.is_on);
        let (Some(entry), Some(last)) = (entry, tail.frames.head()) else {
            return;
        };
        let seq = last.seq + 1;
        let of = TailOf {
            key: entry.key.clone(),
            end: Position { seq, ..last },
            read_micros: tail.read_micros,
            began: entry.began.unwrap_or(last.epoch),
            record: entry.record,
            resumed_in: tail.resumed_in,
        };
        let bytes = self.tails.bytes + tail.frames.bytes();
        let frames = (bytes <= TAILS_BYTES).then(|| Arc::from(tail.frames));
        if frames.is_some() {
            self.tails.bytes = bytes;
        }
        let kept = Kept { of, frames };
        match (tail.ended_on).and_then(|link| self.send_tail(link, &kept.of, None)) {
            Some(at) => {
                self.tails.asked.insert(at, (kept, now + TAIL_ANSWER));
                self.wake_by(now + TAIL_ANSWER);
            }
            None => {
                self.offer_tail(kept, None, now);
                self.place_tails(now);
            }
        }
    }

    /// An origin answers [`Command::Tail`].
    pub fn handle_tail_answer(&mut self, at: OnLink, is_stored: bool, now: Instant) {
        let is_answered = |it: &Waiting| it.sent.is_some_and(|(sent, _)| sent == at);
        if let Some((kept, _)) = self.tails.asked.remove(&at) {
            if is_stored {
                self.tails.release(kept);
                return;
            }
            self.offer_tail(kept, None, now);
        } else if let Some(index) = self.tails.waiting.iter().position(is_answered) {
            if is_stored {
                let kept = self.tails.waiting.remove(index).kept;
                self.end_tail(kept, TailState::Stored);
            } else {
                // An expired deadline makes `place_tails` skip the refusing origin, like a silent one.
                self.tails.waiting[index].sent = Some((at, now));
            }
        }
        self.place_tails(now);
    }

    /// Whether an origin has yet to answer for a tail. An edge that shuts down waits for that.
    #[must_use]
    pub fn awaits_tail_answer(&self) -> bool {
        !self.tails.asked.is_empty() || self.tails.waiting.iter().any(|it| it.sent.is_some())
    }

    /// Reports all tails as lost, because the edge shuts down.
    pub fn abandon_tails(&mut self) {
        let asked = std::mem::take(&mut self.tails.asked).into_values();
        let waiting = std::mem::take(&mut self.tails.waiting).into_iter();
        for kept in asked.map(|it| it.0).chain(waiting.map(|it| it.kept)) {
            self.end_tail(kept, TailState::Lost);
        }
    }

    /// Gives up requests that will get no answer, and sends waiting tails. A link carries one tail at a time, because tails have no credit.
    pub(super) fn place_tails(&mut self, now: Instant) {
        let is_over = |at: &OnLink, (_, due): &mut (Kept, Instant)| {
            *due <= now || !self.links.contains_key(&at.link)
        };
        let unanswered: Vec<_> = self.tails.asked.extract_if(.., is_over).collect();
        for (at, (kept, due)) in unanswered {
            self.offer_tail(kept, Some((at, due)), now);
        }
        let mut waiting = std::mem::take(&mut self.tails.waiting);
        let is_lost = |it: &mut Waiting| it.expires <= now || it.kept.frames.is_none();
        for lost in waiting.extract_if(.., is_lost) {
            self.end_tail(lost.kept, TailState::Lost);
        }
        let mut busy = BTreeSet::new();
        for tail in &mut waiting {
            tail.failed.retain(|_, until| *until > now);
            let Some((at, due)) = tail.sent else { continue };
            match self.links.get(&at.link) {
                Some(link) if due > now => drop(busy.insert(link.origin.clone())),
                Some(link) => {
                    tail.failed.insert(link.origin.clone(), now + TAIL_ANSWER);
                    tail.sent = None;
                }
                None => tail.sent = None,
            }
        }
        for tail in waiting.iter_mut().filter(|it| it.sent.is_none()) {
            let Kept { of, frames } = &tail.kept;
            let is_fit = |it: &Link| {
                it.is_writable
                    && !busy.contains(&it.origin)
                    && !tail.failed.contains_key(&it.origin)
            };
            if let Some(link) = self.owner_among(is_fit, &of.key, None, now)
                && let Some(at) = self.send_tail(link, of, frames.clone())
            {
                busy.extend(self.links.get(&link).map(|it| it.origin.clone()));
                tail.sent = Some((at, now + TAIL_ANSWER));
            }
        }
        if let Some(due) = waiting.iter().flat_map(Waiting::deadlines).min() {
            self.wake_by(due);
        }
        self.tails.waiting = waiting;
    }

    /// Begins step 2. `sent` is the question of step 1, if it has got no answer.
    fn offer_tail(&mut self, kept: Kept, sent: Option<(OnLink, Instant)>, now: Instant) {
        let notice = Notice::Tail(kept.of.clone(), TailState::Waiting);
        self.actions.push_back(Action::Notice(notice));
        self.tails.waiting.push(Waiting {
            kept,
            expires: now + TAIL_KEEP,
            sent,
            failed: BTreeMap::new(),
        });
    }

    /// Queues the request for a tail. Returns its ID, or `None` if the link is down.
    fn send_tail(
        &mut self,
        link: LinkId,
        of: &TailOf,
        frames: Option<Arc<Backlog>>,
    ) -> Option<OnLink> {
        let (id, of) = (self.links.get_mut(&link)?.draw_id(), of.clone());
        self.send(link, Command::Tail { id, of, frames });
        Some(OnLink { link, id })
    }

    fn end_tail(&mut self, kept: Kept, state: TailState) {
        let notice = Notice::Tail(self.tails.release(kept), state);
        self.actions.push_back(Action::Notice(notice));
    }
}
