//! Numbered requests of a session: sent in order, each kept until it is answered.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{Epoch, ObjectKey, Policy, SlotOp, Version};

use super::interface::{CallId, SubscriberId};
use super::limits::RETRY;
use crate::command::Request;
use crate::effect::Answer;
use crate::lease::Fence;
use crate::limits::WINDOW;
use crate::object;

/// One session's requests.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) durable: bool,
    /// The client that gets the answers; `None` for the edge's own session, or when the client has
    /// left.
    pub(super) subscriber: Option<SubscriberId>,
    /// Unanswered requests, ascending and without a gap after the first that was not sent.
    pub(super) requests: VecDeque<Pending>,
    /// Bytes of `requests`.
    pub(super) bytes: usize,
    /// The number of the next new request.
    next: u64,
    /// The number of the next request to send; those below it were sent to this origin.
    cursor: u64,
    /// Numbers below this were applied, as far as is known.
    floor: u64,
    /// The gap that the ledger reported last, until there is progress: it reports a gap once for
    /// each request after it.
    gap: Option<u64>,
    /// How often the unanswered requests have been proposed again.
    pub(super) retries: usize,
    /// The lease under which its requests are made.
    pub(super) fence: Option<Fence>,
}

/// One request.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) seq: u64,
    pub(super) content: Content,
    /// Whether any origin ever received it.
    pub(super) handed: bool,
    /// When the client is answered that it takes too long; `None` if no client waits.
    pub(super) due: Option<Instant>,
    /// The client has released the object since, and gets no answer.
    pub(super) silent: bool,
    /// Its answer, if that came before the one to an earlier request.
    pub(super) early: Option<Answer>,
    pub(super) trace: Bytes,
}

/// A request.
#[derive(Debug)]
pub(super) enum Content {
    /// The edge's own request.
    Edge(Request),
    /// A client's batch.
    Write {
        key: ObjectKey,
        /// The version that the client had seen; `None` until its subscription is answered.
        seen: Option<(Epoch, Version)>,
        /// The version in its message. A write that is repeated after a reconnection is older than the subscription.
        named: Version,
        policy: Policy,
        ops: Vec<SlotOp>,
    },
    /// A client's message.
    Send { key: ObjectKey, payload: Bytes },
    /// A client's lock.
    Lock {
        key: ObjectKey,
        lease_ms: u32,
        call: CallId,
    },
    /// A client's unlock; without a call if the edge gives back a lock that was granted too late.
    Unlock {
        key: ObjectKey,
        call: Option<CallId>,
    },
    /// Uses up the number of a withdrawn request. If that was a lock, it may still be granted and
    /// must be given back.
    Void { lock: Option<ObjectKey> },
}

impl Content {
    /// The object a client's request is about.
    pub(super) fn object(&self) -> Option<&ObjectKey> {
        match self {
            Self::Write { key, .. }
            | Self::Send { key, .. }
            | Self::Lock { key, .. }
            | Self::Unlock { key, .. } => Some(key),
            Self::Edge(_) | Self::Void { .. } => None,
        }
    }

    /// Whether a batch sets a presence slot or the slot that marks answers. The ledger refuses only the former, and only once operations are enabled.
    pub(super) fn sets_reserved_slot(&self) -> bool {
        matches!(self, Self::Write { ops, .. } if ops.iter().any(super::batches::sets_reserved_slot))
    }

    /// The request as it is proposed.
    pub(super) fn request(&self) -> Request {
        match self {
            Self::Edge(request) => request.clone(),
            Self::Write {
                key,
                seen,
                policy,
                ops,
                named: _,
            } => {
                let (epoch, base) = seen.unwrap_or_default();
                Request::Object(object::Request::Batch {
                    key: key.clone(),
                    epoch,
                    base,
                    policy: *policy,
                    ops: ops.clone(),
                })
            }
            Self::Send { key, payload } => Request::Object(object::Request::Send {
                key: key.clone(),
                payload: payload.clone(),
            }),
            Self::Lock { key, lease_ms, .. } => Request::Object(object::Request::Lock {
                key: key.clone(),
                lease_ms: *lease_ms,
            }),
            Self::Unlock { key, .. } => {
                Request::Object(object::Request::Unlock { key: key.clone() })
            }
            Self::Void { .. } => Request::Void,
        }
    }

    /// Bytes, roughly, that a client makes the edge keep.
    fn bytes(&self) -> usize {
        match self {
            Self::Write { ops, .. } => ops.iter().map(op_bytes).sum(),
            Self::Send { payload, .. } => payload.len(),
            Self::Edge(_) | Self::Lock { .. } | Self::Unlock { .. } | Self::Void { .. } => 0,
        }
    }
}

/// Bytes of one operation, including its overhead.
pub(super) fn op_bytes(op: &SlotOp) -> usize {
    16 + match op {
        SlotOp::Set { slot, value } => slot.as_str().len() + value.0.len(),
        SlotOp::Remove { slot } => slot.as_str().len(),
        SlotOp::Clear => 0,
    }
}

/// What to do about a gap that the ledger reported.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Gap {
    /// Nothing: it is being filled.
    Known,
    /// Send the unanswered requests again.
    Again,
    /// The ledger has forgotten the session.
    Lost,
}

impl Session {
    /// The pause before unanswered requests are proposed again.
    pub(super) fn pause(&self) -> Duration {
        RETRY.after(self.retries + 1)
    }

    pub(super) fn new(durable: bool, subscriber: Option<SubscriberId>, next: u64) -> Self {
        Self {
            durable,
            subscriber,
            requests: VecDeque::new(),
            bytes: 0,
            next,
            cursor: next,
            floor: 1,
            gap: None,
            retries: 0,
            fence: None,
        }
    }

    /// Takes the next number.
    pub(super) fn push(&mut self, content: Content, due: Option<Instant>, trace: Bytes) -> u64 {
        let seq = self.next;
        self.bytes += content.bytes();
        self.requests.push_back(Pending {
            seq,
            content,
            handed: false,
            due,
            silent: false,
            early: None,
            trace,
        });
        self.next += 1;
        seq
    }

    /// The client releases the object: it gets no answers to its writes and messages.
    pub(super) fn silence(&mut self, key: &ObjectKey) {
        for pending in &mut self.requests {
            if let Content::Write { key: about, .. } | Content::Send { key: about, .. } =
                &pending.content
                && about == key
            {
                pending.silent = true;
            }
        }
    }

    /// Whether the client waits for an earlier answer about the same object. Clients get answers in
    /// the order of their requests; the ledger's come in another order if a repeated request is
    /// lost.
    pub(super) fn is_behind<'a>(&'a self, pending: &'a Pending) -> bool {
        let concerned = |pending: &'a Pending| match &pending.content {
            Content::Write { key, .. } | Content::Send { key, .. } if !pending.silent => Some(key),
            Content::Write { .. }
            | Content::Send { .. }
            | Content::Lock { .. }
            | Content::Unlock { .. }
            | Content::Void { .. }
            | Content::Edge(_) => None,
        };
        concerned(pending).is_some_and(|key| {
            self.requests
                .iter()
                .take_while(|earlier| earlier.seq < pending.seq)
                .any(|earlier| concerned(earlier) == Some(key))
        })
    }

    /// Keeps an answer until the earlier ones have come. Returns it if they have.
    pub(super) fn hold(&mut self, seq: u64, answer: Answer) -> Option<Answer> {
        let is_behind = self.get(seq).is_some_and(|pending| self.is_behind(pending));
        if !is_behind {
            return Some(answer);
        }
        if let Some(pending) = self.place(seq).and_then(|at| self.requests.get_mut(at)) {
            pending.early = Some(answer);
        }
        None
    }

    /// A kept answer that can be given now.
    pub(super) fn next_early(&mut self) -> Option<(u64, Answer)> {
        let first = self
            .requests
            .iter()
            .find(|pending| pending.early.is_some() && !self.is_behind(pending))?
            .seq;
        let at = self.place(first)?;
        let answer = self.requests.get_mut(at)?.early.take()?;
        Some((first, answer))
    }

    /// The client that gets the answer to the request.
    pub(super) fn requester(&self, seq: u64) -> Option<SubscriberId> {
        let is_silent = self.get(seq).is_some_and(|pending| pending.silent);
        self.subscriber.filter(|_| !is_silent)
    }

    /// Whether any request was numbered in it, here or at another edge.
    pub(super) fn has_counted(&self) -> bool {
        self.next > 1
    }

    /// Whether the request may be in the log, now or later. If its client brought its own numbers,
    /// another edge may have proposed it.
    pub(super) fn may_be_made(&self, seq: u64) -> bool {
        self.durable || self.get(seq).is_some_and(|pending| pending.handed)
    }

    pub(super) fn get(&self, seq: u64) -> Option<&Pending> {
        let at = self.place(seq)?;
        self.requests.get(at)
    }

    fn place(&self, seq: u64) -> Option<usize> {
        self.requests
            .binary_search_by_key(&seq, |pending| pending.seq)
            .ok()
    }

    /// The next request to send, if the window has room for it.
    pub(super) fn next_to_send(&mut self) -> Option<&mut Pending> {
        let first = self.requests.front()?.seq;
        let at = self
            .requests
            .partition_point(|pending| pending.seq < self.cursor);
        self.requests
            .get_mut(at)
            .filter(|pending| pending.seq - first < WINDOW)
    }

    /// It was sent.
    pub(super) fn sent(&mut self, seq: u64) {
        self.cursor = seq + 1;
    }

    /// Everything is to be sent again, from the first that is not answered.
    pub(super) fn rewind(&mut self) {
        self.cursor = 0;
        self.gap = None;
    }

    /// Whether anything was sent to this origin and is not answered.
    pub(super) fn is_under_way(&self) -> bool {
        self.requests
            .front()
            .is_some_and(|pending| pending.seq < self.cursor)
    }

    /// The request was applied.
    pub(super) fn answered(&mut self, seq: u64) -> Option<Pending> {
        self.floor = self.floor.max(seq + 1);
        let at = self.place(seq)?;
        self.gap = None;
        self.retries = 0;
        let pending = self.requests.remove(at)?;
        self.bytes -= pending.content.bytes();
        Some(pending)
    }

    /// No client waits for the request any more. If no origin received it, it is dropped; otherwise
    /// its number is used up. A client's own numbers are used up in any case.
    pub(super) fn withdraw(&mut self, seq: u64) -> Option<Content> {
        let durable = self.durable;
        let at = self.place(seq)?;
        let pending = self.requests.get_mut(at)?;
        self.bytes -= pending.content.bytes();
        if !pending.handed && !durable {
            let pending = self.requests.remove(at)?;
            for later in self.requests.range_mut(at..) {
                later.seq -= 1;
            }
            self.next -= 1;
            return Some(pending.content);
        }
        let lock = match (&pending.content, pending.handed) {
            (Content::Lock { key, .. }, true) => Some(key.clone()),
            (Content::Void { lock }, _) => lock.clone(),
            _ => None,
        };
        pending.due = None;
        self.cursor = self.cursor.min(seq);
        Some(std::mem::replace(
            &mut pending.content,
            Content::Void { lock },
        ))
    }

    /// The ledger expects this number next.
    pub(super) fn gap(&mut self, expected: u64) -> Gap {
        let Some(first) = self.requests.front().map(|pending| pending.seq) else {
            return Gap::Known;
        };
        if expected < self.floor || first.saturating_sub(expected) > WINDOW {
            return Gap::Lost;
        }
        if self.gap == Some(expected) {
            return Gap::Known;
        }
        // The client stated its next number when it reconnected, and an earlier request was never
        // applied: the client would have repeated it if it still wanted it.
        for seq in (expected..first).rev() {
            self.requests.push_front(Pending {
                seq,
                content: Content::Void { lock: None },
                handed: false,
                due: None,
                silent: false,
                early: None,
                trace: Bytes::new(),
            });
        }
        self.rewind();
        self.gap = Some(expected);
        Gap::Again
    }

    /// When the first client must be answered that it takes too long.
    pub(super) fn due(&self) -> Option<Instant> {
        self.requests.iter().find_map(|pending| pending.due)
    }

    /// The numbers of the requests that take too long.
    pub(super) fn overdue(&self, now: Instant) -> Vec<u64> {
        self.requests
            .iter()
            .filter(|pending| pending.due.is_some_and(|due| due <= now))
            .map(|pending| pending.seq)
            .collect()
    }

    /// The session continues under another ID, since the ledger forgot it. Returns the requests
    /// that an origin received: their result cannot be known.
    pub(super) fn restart(&mut self) -> Vec<Pending> {
        let old = std::mem::replace(self, Self::new(false, self.subscriber, 1));
        let mut lost = Vec::new();
        for pending in old.requests {
            if pending.handed || matches!(pending.content, Content::Void { .. }) {
                lost.push(pending);
            } else {
                self.push(pending.content, pending.due, pending.trace);
                if let Some(again) = self.requests.back_mut() {
                    again.silent = pending.silent;
                }
            }
        }
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(durable: bool, requests: u64) -> Session {
        let mut session = Session::new(durable, None, 1);
        for _ in 0..requests {
            session.push(Content::Void { lock: None }, None, Bytes::new());
        }
        session
    }

    fn send_all(session: &mut Session) -> Vec<u64> {
        let mut sent = Vec::new();
        while let Some(pending) = session.next_to_send() {
            pending.handed = true;
            let seq = pending.seq;
            session.sent(seq);
            sent.push(seq);
        }
        sent
    }

    #[test]
    fn no_more_than_the_window_is_under_way() {
        let mut session = session(false, WINDOW + 10);
        assert_eq!(send_all(&mut session), (1..=WINDOW).collect::<Vec<_>>());
        session.answered(2);
        assert_eq!(send_all(&mut session), [0_u64; 0], "1 holds the window");
        session.answered(1);
        assert_eq!(send_all(&mut session), [WINDOW + 1, WINDOW + 2]);
    }

    #[test]
    fn a_gap_is_filled_once_however_often_it_is_reported() {
        let mut session = session(false, 5);
        send_all(&mut session);
        assert_eq!(session.gap(1), Gap::Again);
        assert_eq!(send_all(&mut session), [1, 2, 3, 4, 5]);
        assert_eq!(session.gap(1), Gap::Known);
        assert_eq!(send_all(&mut session), [0_u64; 0]);
        session.answered(1);
        assert_eq!(session.gap(2), Gap::Again);
        assert_eq!(send_all(&mut session), [2, 3, 4, 5]);
    }

    #[test]
    fn a_ledger_that_expects_an_answered_number_has_forgotten_the_session() {
        let mut session = session(false, 5);
        send_all(&mut session);
        session.answered(1);
        session.answered(2);
        assert_eq!(session.gap(1), Gap::Lost);
        let lost = session.restart();
        assert_eq!(lost.len(), 3);
    }

    #[test]
    fn numbers_that_a_client_left_out_are_used_up() {
        let mut session = Session::new(true, None, 4);
        session.push(Content::Void { lock: None }, None, Bytes::new());
        send_all(&mut session);
        assert_eq!(session.gap(2), Gap::Again);
        assert_eq!(send_all(&mut session), [2, 3, 4]);
    }

    #[test]
    fn a_request_that_no_origin_received_leaves_no_gap_when_it_is_withdrawn() {
        let mut session = session(false, 3);
        session.withdraw(2);
        assert_eq!(send_all(&mut session), [1, 2]);
        session.withdraw(1);
        assert_eq!(
            send_all(&mut session),
            [1, 2],
            "a number that was given is used up"
        );
    }
}
