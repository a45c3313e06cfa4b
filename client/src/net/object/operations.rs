//! Increment, append and presence on a single connection. Nothing is repeated here but presence.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use amf::Value;
use model::ObjectName;
use session::client::operations::{Operation, Operations, Outcome, Refusal, Ticket, UNDECIDED};
use session::client::{CallId, Status};
use tokio::sync::{OwnedRwLockReadGuard, oneshot};

use super::SharedObject;
use crate::Error;
use crate::net::task::Task;
use crate::room::{self, Presence};

impl SharedObject {
    /// Adds `by` to the number in a slot, and returns the new number. A missing slot counts as 0. The Raft log decides it, so
    /// concurrent increments all count.
    ///
    /// # Errors
    /// [`Error::Operation`]; with `SharedObject.Unsupported` if the server is not Selvage 0.4.0 or later.
    pub async fn increment(&self, slot: &str, by: f64) -> Result<f64, Error> {
        room::number(self.operate(room::increment(slot, by)?).await?)
    }

    /// Adds an item to the list in a slot, drops the oldest items beyond `max`, and returns the new length.
    ///
    /// # Errors
    /// As [`Self::increment`].
    pub async fn append(&self, slot: &str, item: Value, max: u32) -> Result<u32, Error> {
        room::length(self.operate(room::append(slot, item, max)?).await?)
    }

    /// Removes the items that match `pattern` from the list in a slot, and returns their number. An object matches the items that
    /// have all its properties; any other value matches equal items. The Raft log decides the removal, so concurrent appends do
    /// not disturb it. The client needs the right to write.
    ///
    /// # Errors
    /// [`Error::Operation`]; with `SharedObject.Unsupported` unless the edge and all origins are Selvage 0.5.0 or later.
    pub async fn remove_items(&self, slot: &str, pattern: Value) -> Result<u32, Error> {
        room::length(self.operate(room::remove(slot, pattern)?).await?)
    }

    /// Makes this client present with a state, and returns its [`Member::id`](crate::Member::id). Null ends the presence, and so
    /// does the release of the object or the end of the connection.
    ///
    /// # Errors
    /// As [`Self::increment`]. After `SharedObject.Unavailable`, `Undecided` and `TooFast` the client goes on trying.
    pub async fn set_presence(&self, state: Value) -> Result<String, Error> {
        room::id(self.operate(Operation::Presence(state)).await?)
    }

    /// The clients that are present.
    ///
    /// # Errors
    /// [`Error::Operation`] if the server is not Selvage 0.4.0 or later.
    pub fn presence(&self) -> Result<Presence, Error> {
        self.check_support()?;
        Ok(self.object.presence.clone())
    }

    fn check_support(&self) -> Result<(), Refusal> {
        let has_rooms = room::has_rooms(self.user.handle.welcome.as_deref());
        has_rooms.ok_or_else(Refusal::unsupported)
    }

    async fn operate(&self, operation: Operation) -> Result<Outcome, Error> {
        self.check_support()?;
        let (handle, name) = (&self.user.handle, self.user.name.clone());
        let answered = async {
            let order = Arc::clone(&self.object.order).read_owned().await;
            let asked = handle.ask(move |task, answer| {
                task.operate(
                    &name,
                    operation,
                    Caller {
                        answer,
                        _order: order,
                    },
                );
            });
            asked.await
        };
        match handle.while_alive(answered).await {
            Err(error @ Error::Timeout { .. }) => {
                Ok(Err(Refusal::new(UNDECIDED, &error.to_string())))
            }
            answered => answered?,
        }
    }
}

/// The operations of a connection.
#[derive(Debug, Default)]
pub(in crate::net) struct Operating {
    pub(in crate::net) machine: Operations,
    callers: BTreeMap<Ticket, Caller>,
    last_ticket: Ticket,
    /// The number of each call.
    calls: BTreeMap<CallId, u64>,
}

#[derive(Debug)]
struct Caller {
    answer: oneshot::Sender<Result<Outcome, Error>>,
    _order: OwnedRwLockReadGuard<()>,
}

impl Operating {
    /// Whether the call belongs to an operation.
    pub(in crate::net) fn has(&self, call: CallId) -> bool {
        self.calls.contains_key(&call)
    }

    pub(in crate::net) fn handle_answer(
        &mut self,
        call: CallId,
        answer: Result<Value, Box<Status>>,
    ) {
        if let Some(number) = self.calls.remove(&call) {
            self.machine.handle_answer(number, answer, Instant::now());
        }
    }

    /// The server is lost.
    pub(in crate::net) fn close(&mut self) {
        self.machine.close();
        self.calls.clear();
        self.report();
    }

    fn report(&mut self) {
        while let Some((ticket, outcome)) = self.machine.poll_result() {
            if let Some(caller) = self.callers.remove(&ticket) {
                let _ = caller.answer.send(Ok(outcome));
            }
        }
    }
}

impl Task {
    fn operate(&mut self, name: &ObjectName, operation: Operation, caller: Caller) {
        let operating = &mut self.operating;
        operating.last_ticket += 1;
        let ticket = operating.last_ticket;
        match (operating.machine).push(name, operation, ticket, Instant::now()) {
            Ok(()) => drop(operating.callers.insert(ticket, caller)),
            Err(error) => drop(caller.answer.send(Err(error.into()))),
        }
    }

    /// Makes the calls that are due, and reports results.
    pub(in crate::net) fn drive_operations(&mut self) {
        if self.operating.machine.deadline().is_none() && self.operating.callers.is_empty() {
            return;
        }
        let now = Instant::now();
        self.operating.machine.handle_timeout(now);
        while let Some(call) = self.operating.machine.poll_call(now, |pending| {
            let entry = self.objects.get(&pending.object);
            let write = entry.zip(pending.operation.slot());
            write.is_none_or(|(entry, slot)| !entry.object.remote.lock().is_writing(slot))
        }) {
            match self.connection.session().call(call.method, call.args) {
                Ok(id) => self.operating.calls.extend([(id, call.number)]),
                Err(error) => {
                    let failure = Box::new(Status {
                        description: error.to_string(),
                        ..Status::default()
                    });
                    (self.operating.machine).handle_answer(call.number, Err(failure), now);
                }
            }
        }
        self.operating.report();
        self.release_unused();
    }
}
