//! Updates of shared objects for a client.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use amf::Value;
use bytes::Bytes;
use ledger::replica::{CallId, CallResult};
use model::object::{ObjectEvent, ObjectStatus, ObjectUpdate};
use model::{ObjectKind, ObjectName};
use session::event::ObjectEncoding;
use session::object::{Collapse, Position, Progress};
use session::{Reply, RequestId};

use super::NO_RESPONSE;
use crate::client::Client;
use crate::client::state::{Ending, State};
use edge_egress::viewers::Viewer as _;

impl Client {
    /// Marks that updates are queued. Returns whether none were before.
    pub(crate) fn mark_updated(&self) -> bool {
        !std::mem::replace(&mut self.state.borrow_mut().is_updated, true)
    }

    /// Writes queued updates.
    pub(crate) fn flush_updates(self: Rc<Self>) {
        self.state.borrow_mut().is_updated = false;
        self.clone().flush();
        if self.state.borrow().ending.is_some() {
            self.wake.notify_one();
        }
    }

    /// Handles the response to a request of this client.
    pub(crate) fn handle_response(self: &Rc<Self>, update: &ObjectUpdate, position: Position) {
        self.update_objects(|state| {
            state.objects.end_request(&self.context.metrics);
            state.spans.handle_response(update);
            let is_opened = |event: &ObjectEvent| {
                matches!(event, ObjectEvent::UseSuccess | ObjectEvent::Status(_))
            };
            if update.events.iter().any(is_opened) {
                state.objects.opening.remove(&update.name);
            }
            if state.is_behind(&update.name) {
                let pressure = state
                    .buffer_for(update, std::iter::repeat(position))
                    .push_answer(update.clone());
                state.relieve(self, update, pressure);
            } else {
                state.send_update(update, position);
            }
        });
    }

    /// Handles an update for all subscribers.
    pub(crate) fn handle_update(self: &Rc<Self>, encoded: &EncodedUpdate) {
        let update = &encoded.update;
        self.update_objects(|state| {
            state.objects.requests.handle_events(&update.events);
            state.spans.handle_update(update);
            if state.is_behind(&update.name) {
                let buffer = state.buffer_for(update, encoded.positions.iter().copied());
                let pressure = buffer.push((**update).clone());
                state.relieve(self, update, pressure);
            } else {
                let encoding = state.session.object_encoding();
                let body = encoded.body(encoding, state.objects.wants_positions);
                state
                    .session
                    .handle_object_body(body, encoding, Instant::now());
                state.write_messages();
            }
        });
    }

    /// Sends a follower the position that it has `passed`. With `None`, sends the status that it may have missed messages.
    pub(crate) fn handle_mark(&self, name: &ObjectName, kind: ObjectKind, progress: Progress) {
        let mut state = self.state.borrow_mut();
        match progress {
            Progress::Passed(position) if state.objects.behind.contains_key(name) => {
                state.objects.passed.insert(name.clone(), (kind, position));
            }
            Progress::Passed(_) | Progress::Missed | Progress::Stalled | Progress::Continued => {
                state.send_mark(name, kind, progress);
            }
        }
    }

    /// Changes the state, and wakes the client's task if the client may be read again.
    fn update_objects(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.borrow_mut();
        let could_read = state.wants_input();
        change(&mut state);
        if !could_read && state.wants_input() {
            self.wake.notify_one();
        }
    }

    /// A limit refused a request: the client's status says which.
    pub(crate) fn explain_limit(
        self: &Rc<Self>,
        name: &ObjectName,
        status: ObjectStatus,
        why: &str,
    ) {
        self.update(|state, _| state.session.explain_object(name, status, why));
    }

    /// The replica cannot number more requests of the client, which must reconnect and announce its next
    /// request number.
    pub(crate) fn dismiss(&self) {
        let why = "too many requests of the client wait, or another connection has its session";
        self.state.borrow_mut().end(Ending::Broken(why.into()));
        self.wake.notify_one();
    }

    /// Reports to a client with numbered requests that the cluster has forgotten its session.
    pub(crate) fn report_lost_session(self: &Rc<Self>) {
        self.update(|state, _| state.session.report_lost_session());
    }

    /// Handles the result of a lock or unlock.
    pub(crate) fn handle_call_result(self: &Rc<Self>, call: CallId, result: CallResult) {
        if call == NO_RESPONSE {
            return self.update_objects(|state| state.objects.end_request(&self.context.metrics));
        }
        let failed = |why: &str| Reply::Failed(why.to_owned());
        let (reply, error) = match result {
            CallResult::Locked { .. } | CallResult::Unlocked => {
                (Reply::Result(Value::Boolean(true)), None)
            }
            CallResult::NotLocked => (Reply::Result(Value::Boolean(false)), Some("not_locked")),
            CallResult::NotSubscribed => {
                let reply = failed("The object is not in use.");
                (reply, Some("not_subscribed"))
            }
            CallResult::NoAccess => (failed("No access."), Some("no_access")),
            CallResult::Full => (failed("Too many wait for the object."), Some("full")),
            CallResult::Unavailable => {
                let reply = failed("No majority of the origins is reachable.");
                (reply, Some("unavailable"))
            }
            CallResult::Undecided => {
                let reply = failed("It was not decided in time, and may still take effect.");
                (reply, Some("undecided"))
            }
        };
        let request = RequestId(call.0);
        self.update(|state, now| {
            state.spans.end_call(request, error);
            state.reply(request, reply, now);
        });
    }
}

impl State {
    /// Encodes an update for this client alone, and sends it.
    fn send_update(&mut self, update: &ObjectUpdate, position: Position) {
        let position = self.objects.wants_positions.then_some(position);
        let positions = std::iter::from_fn(|| position);
        self.session
            .handle_object_at(update, positions, Instant::now());
        self.write_messages();
    }

    pub(super) fn send_mark(&mut self, name: &ObjectName, kind: ObjectKind, progress: Progress) {
        let encoding = self.session.object_encoding();
        let body = progress.body(name, kind, encoding);
        self.session
            .handle_object_body(body, encoding, Instant::now());
        self.write_messages();
    }

    /// The buffer that the update must be pushed to. It has the update's positions.
    fn buffer_for(
        &mut self,
        update: &ObjectUpdate,
        positions: impl Iterator<Item = Position>,
    ) -> &mut Collapse {
        let buffer = self.objects.behind.entry(update.name.clone()).or_default();
        if self.objects.wants_positions {
            buffer.note_positions(update, positions);
        }
        buffer
    }
}

/// An update for all subscribers, encoded when the first client needs it.
pub struct EncodedUpdate {
    update: Arc<ObjectUpdate>,
    /// One for each message in the update.
    positions: Vec<Position>,
    /// In AMF0 and AMF3, each without and with positions.
    bodies: [[OnceCell<Bytes>; 2]; 2],
}

impl EncodedUpdate {
    pub fn new(update: Arc<ObjectUpdate>, positions: Vec<Position>) -> Self {
        Self {
            update,
            positions,
            bodies: Default::default(),
        }
    }

    /// Bytes of the longest encoded body.
    pub fn bytes(&self) -> usize {
        let bodies = self.bodies.iter().flatten().filter_map(OnceCell::get);
        bodies.map(Bytes::len).max().unwrap_or(0)
    }

    fn body(&self, encoding: ObjectEncoding, wants_positions: bool) -> Bytes {
        let has_positions = wants_positions && !self.positions.is_empty();
        let cell =
            &self.bodies[usize::from(encoding == ObjectEncoding::Amf3)][usize::from(has_positions)];
        let positions = self.positions.iter().copied().filter(|_| has_positions);
        cell.get_or_init(|| session::object::body_with_positions(&self.update, encoding, positions))
            .clone()
    }
}
