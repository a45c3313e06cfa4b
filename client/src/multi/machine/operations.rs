//! Increment, append and presence: when they may be sent, and through which server.

use std::time::Instant;

use amf::Value;
use model::{ObjectKind, ObjectName};
use session::client::operations::{Operation, Pending};
use session::client::{Error, Status};

use super::{Machine, Output, Ticket};
use crate::multi::history::History;
use crate::multi::limits::ANSWER_PATIENCE;

impl Machine {
    /// The program asks for an operation.
    pub(in crate::multi) fn operate(
        &mut self,
        object: &ObjectName,
        operation: Operation,
        ticket: Ticket,
        now: Instant,
    ) -> Result<(), Error> {
        self.operations.push(object, operation, ticket, now)?;
        self.flush(now);
        Ok(())
    }

    /// A server has answered the call of an operation.
    pub(in crate::multi) fn operated(
        &mut self,
        server: usize,
        number: u64,
        answer: Result<Value, Box<Status>>,
        now: Instant,
    ) {
        if self.primary == Some(server) {
            self.operations.handle_answer(number, answer, now);
            self.flush(now);
        }
    }

    /// The program calls `selvage.lock` or `selvage.unlock` at the primary, which gives the call the next request number.
    pub(in crate::multi) fn count_lock(&mut self, object: &ObjectName, now: Instant) {
        let unused = History::new(ObjectKind::Temporary);
        let history = self.objects.get(object).unwrap_or(&unused);
        self.requests.use_number(object, history, now);
    }

    /// Whether there is a primary that does not support operations.
    pub(in crate::multi) fn lacks_rooms(&self) -> bool {
        let primary = self.primary.and_then(|it| self.servers.get(it));
        primary.is_some_and(|it| !it.has_rooms)
    }

    /// The objects in which the client may be present.
    pub(in crate::multi) fn present_in(&self) -> impl Iterator<Item = (&ObjectName, ObjectKind)> {
        let objects = self.operations.present_in();
        objects.filter_map(|name| Some((name, self.objects.get(name)?.kind)))
    }

    /// Sends operations, except those that must follow a write of their slot.
    pub(super) fn request_operations(&mut self, server: usize, now: Instant) {
        if self.lacks_rooms() {
            return self.operations.handle_unsupported();
        }
        let is_ready = |pending: &Pending| {
            let Some(history) = self.objects.get(&pending.object).filter(|it| !it.behind) else {
                return false;
            };
            pending.operation.slot().is_none_or(|slot| {
                let mut dirty = history.dirty.iter().filter(|it| it.slot == *slot);
                dirty.all(|it| pending.tickets.first() < Some(&it.ticket))
                    && self.requests.wanted(&pending.object, slot).is_none()
            })
        };
        while let Some(call) = self.operations.poll_call(now, is_ready) {
            self.output.push_back(Output::Operate { server, call });
        }
    }

    /// The deadline for the primary to answer an operation. It applies only if another server could take over.
    pub(super) fn operation_overdue_at(&self) -> Option<Instant> {
        let since = self.operations.unanswered_since()?;
        (self.primary.is_some() && self.others() > 0).then_some(since + ANSWER_PATIENCE)
    }
}
