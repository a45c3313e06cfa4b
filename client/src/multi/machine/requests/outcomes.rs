//! Learns the outcome of requests that were answered with `Undecided`.
//!
//! Such a request stays open, and is repeated under its number as after the loss of a server. The Raft log decides each
//! number once. So the answer is the result of the request, or `Unavailable` if the edge has used up the number.

use std::time::{Duration, Instant};

use model::object::{ObjectEvent, ObjectStatus, ObjectUpdate};

use super::{Requests, Settled, Ticket, is_of_nothing};
use crate::multi::limits::{REPEAT_PAUSE, SETTLE_PATIENCE};
use crate::multi::mirror::is_mark;

/// What an update says about the oldest pending request of its object.
pub(super) enum Reading {
    /// The request is undecided, and will be repeated.
    Repeat,
    /// The update may be its answer, with this status.
    Answer(Option<ObjectStatus>),
}

impl Requests {
    pub(in crate::multi::machine) fn await_outcomes(&mut self, limit: Option<Duration>) {
        self.outcome_wait = limit;
    }

    /// After this time the result of a request counts as unknown.
    pub(super) fn settle_timeout(&self) -> Duration {
        self.outcome_wait.unwrap_or(SETTLE_PATIENCE)
    }

    /// Reads the status of an update, and sets an undecided request aside.
    pub(super) fn read_status(&mut self, update: &ObjectUpdate, now: Instant) -> Reading {
        let status = refusal_in(update);
        let applies = !self.plain && !is_of_nothing(update);
        let awaits = self.outcome_wait.is_some();
        let mut pending = self.rows.iter_mut();
        let oldest =
            pending.find(|row| row.is_open() && row.sent.is_some() && row.object == update.name);
        match (oldest.filter(|_| applies), status) {
            (Some(row), Some(ObjectStatus::Undecided)) if awaits && !row.tickets.is_empty() => {
                (row.sent, row.merged, row.again) = (None, None, true);
                self.repeat_at.get_or_insert(now + REPEAT_PAUSE);
                Reading::Repeat
            }
            (_, status) => Reading::Answer(status),
        }
    }

    /// When to resume the session and repeat the requests. Not while one is pending: the edge would answer it because of
    /// the resumption, and that would be taken for the answer to its repetition.
    pub(in crate::multi::machine) fn repeat_deadline(&self) -> Option<Instant> {
        let is_pending = || {
            self.rows
                .iter()
                .any(|row| row.is_open() && row.sent.is_some())
        };
        self.repeat_at.filter(|_| !is_pending())
    }

    /// The primary does not continue the numbers, so a repetition might be applied twice. The outcomes stay unknown.
    pub(in crate::multi::machine) fn give_up_outcomes(&mut self) -> Vec<(Ticket, Settled)> {
        let mut settled = Vec::new();
        if self.outcome_wait.is_some() {
            for row in self
                .rows
                .iter_mut()
                .filter(|row| row.is_open() && row.again)
            {
                let tickets = row.tickets.iter();
                settled.extend(tickets.map(|(_, ticket)| (*ticket, Settled::Undecided)));
                row.close(Some(ObjectStatus::Undecided));
            }
        }
        settled
    }
}

/// The status with which an update refuses a request.
pub(super) fn refusal_in(update: &ObjectUpdate) -> Option<ObjectStatus> {
    update.events.iter().find_map(|event| match event {
        ObjectEvent::Status(
            status @ (ObjectStatus::NoWriteAccess
            | ObjectStatus::Unavailable
            | ObjectStatus::Undecided),
        ) => Some(*status),
        // Without the mark, it may also be the failure of the subscription.
        ObjectEvent::Status(status @ ObjectStatus::CreationFailed)
            if update.events.iter().any(is_mark) =>
        {
            Some(*status)
        }
        ObjectEvent::Status(_)
        | ObjectEvent::UseSuccess
        | ObjectEvent::Clear
        | ObjectEvent::Change { .. }
        | ObjectEvent::Success { .. }
        | ObjectEvent::Remove { .. }
        | ObjectEvent::Send(_)
        | ObjectEvent::Sent { .. } => None,
    })
}
