//! Shared objects in the server role.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use amf::Value;
use bytes::Bytes;
use model::object::{ObjectAsk, ObjectEvent, ObjectStatus, ObjectUpdate};
use model::{ObjectName, Version};
use rtmp::{Message, MessageKind, StreamId};

use super::{Phase, ServerSession};
use crate::error::{Error, Limit, Misbehaviour};
use crate::event::{Event, ObjectEncoding};
use crate::limits::{
    OBJECT_VALUE_BYTES_MAX, OBJECT_VALUE_DEPTH_MAX, OBJECT_VALUES_MAX, OBJECTS_PER_CLIENT_MAX,
};
use crate::object::access::Prefixes;
use crate::object::ask::Asks;
use crate::object::second::{self, Seconds};
use crate::object::wire::{self, Bounds, ObjectMessage, WireEvent};
use crate::object::{ObjectAccess, ObjectRequest, Position, body, body_with_positions, status};
use crate::status::Level;

/// State of a client's shared objects.
#[derive(Debug)]
pub(super) struct Objects {
    /// The client's encoding for shared objects.
    encoding: ObjectEncoding,
    read: Prefixes,
    write: Prefixes,
    pub(super) is_numbered: bool,
    subscriptions: BTreeMap<ObjectName, Subscription>,
    seconds: Option<Arc<Seconds>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subscription {
    Requested,
    Accepted,
}

impl Default for Objects {
    fn default() -> Self {
        Self {
            encoding: ObjectEncoding::Amf0,
            read: Prefixes::everything(),
            write: Prefixes::everything(),
            is_numbered: false,
            subscriptions: BTreeMap::new(),
            seconds: None,
        }
    }
}

impl ServerSession {
    /// Sets which objects the client may read and write, as folders and names, like
    /// `Client.readAccess` and `Client.writeAccess` in server-side scripts. The default `/`
    /// matches all objects. An empty list or string matches none.
    pub fn set_object_access(&mut self, read: Vec<String>, write: Vec<String>) {
        self.objects.read = Prefixes::new(read);
        self.objects.write = Prefixes::new(write);
    }

    /// Sets the [second objects](second) of the client's instance.
    pub fn set_second_objects(&mut self, seconds: Arc<Seconds>) {
        self.objects.seconds = Some(seconds);
    }

    /// The object that a call names without its kind: the second object, if the client uses only that one.
    #[must_use]
    pub fn object_in_use(&self, name: ObjectName) -> ObjectName {
        let is_used = |name: &ObjectName| self.objects.subscriptions.contains_key(name);
        match is_used(&name) {
            true => name,
            false => second::second_name(&name).filter(is_used).unwrap_or(name),
        }
    }

    /// Whether the client uses both the persistent and the temporary object of this name.
    #[must_use]
    pub fn uses_both_kinds(&self, name: &ObjectName) -> bool {
        let is_used = |name: &ObjectName| self.objects.subscriptions.contains_key(name);
        is_used(name) && second::second_name(name).is_some_and(|it| is_used(&it))
    }

    /// The client numbers its batches and messages. From now on, each of them becomes exactly one request.
    pub const fn number_object_requests(&mut self) {
        self.objects.is_numbered = true;
    }

    /// The client's encoding for shared objects, which [`Self::handle_object_body`] needs. It
    /// may change from `Amf0` to `Amf3` when the client sends a message.
    #[must_use]
    pub const fn object_encoding(&self) -> ObjectEncoding {
        self.objects.encoding
    }

    /// The number of objects that the client has subscribed to, or has requested.
    #[must_use]
    pub fn objects_used(&self) -> usize {
        self.objects.subscriptions.len()
    }

    /// Sends an update of an object to the client.
    pub fn handle_object(&mut self, update: &ObjectUpdate, now: Instant) {
        self.handle_object_at(update, std::iter::empty(), now);
    }

    /// Sends an update with the positions of its messages, see [`body_with_positions`].
    pub fn handle_object_at(
        &mut self,
        update: &ObjectUpdate,
        positions: impl Iterator<Item = Position>,
        now: Instant,
    ) {
        if !self.is_connected() {
            return;
        }
        self.objects.update_subscriptions(update);
        let encoding = self.objects.encoding;
        let body = body_with_positions(update, encoding, positions);
        self.handle_object_body(body, encoding, now);
    }

    /// Sends an update that [`body`] has encoded once for all subscribers with this encoding.
    /// Responses to this client must go through [`Self::handle_object`].
    pub fn handle_object_body(&mut self, body: Bytes, encoding: ObjectEncoding, _now: Instant) {
        if !self.is_connected() {
            return;
        }
        let kind = match encoding {
            ObjectEncoding::Amf0 => MessageKind::SharedObjectAmf0,
            ObjectEncoding::Amf3 => MessageKind::SharedObjectAmf3,
        };
        self.out.message(Message {
            kind,
            stream: StreamId::CONNECTION,
            time: 0,
            payload: body,
        });
    }

    /// Handles a message of type 19 or 16. Returns false if it was dropped.
    pub(super) fn handle_object_message(
        &mut self,
        message: &Message,
        now: Instant,
    ) -> Result<bool, Error> {
        if let Phase::Connected(connection) = &mut self.phase {
            connection.ping.record_activity(now);
        }
        let encoding = if message.kind == MessageKind::SharedObjectAmf3 {
            ObjectEncoding::Amf3
        } else {
            ObjectEncoding::Amf0
        };
        let read =
            ObjectMessage::decode(&message.payload, encoding, Bounds::ASKS).map_err(to_error)?;
        if encoding == ObjectEncoding::Amf3 && self.out.encoding == ObjectEncoding::Amf3 {
            self.objects.encoding = ObjectEncoding::Amf3;
        }
        let none = Seconds::new();
        let seconds = self.objects.seconds.as_deref().unwrap_or(&none);
        let Some(name) = second::stored_name(seconds, &read.name, read.kind()) else {
            return Ok(self.refuse_name(&read, now));
        };
        let (kind, version) = (read.kind(), Version(read.version));
        let access = self.objects.access(&name);
        let all = Asks::of(read);
        let (unreadable, follow) = (all.unreadable.first().cloned(), all.follow);
        let (mut asks, refused) = all.split(self.objects.is_numbered);
        if asks.is_empty() && refused.is_empty() {
            return Ok(false);
        }
        let asked = asks.len();
        asks.retain(|ask| self.objects.track(&name, ask));
        if asks.len() < asked {
            let why = format!("a client uses at most {OBJECTS_PER_CLIENT_MAX} objects at a time");
            self.explain_object(&name, ObjectStatus::CreationFailed, &why);
            let refused = ObjectUpdate {
                name: name.clone(),
                kind,
                version: Version(0),
                events: vec![ObjectEvent::Status(ObjectStatus::CreationFailed)],
            };
            let encoding = self.objects.encoding;
            self.handle_object_body(body(&refused, encoding), encoding, now);
        }
        if !refused.is_empty() {
            let what = match unreadable {
                Some(slot) => format!(
                    "the value of {slot} is refused: it has more than {OBJECT_VALUE_BYTES_MAX} bytes,"
                ),
                None => "a message is refused: it has more than".to_owned(),
            };
            let why = format!(
                "{what} {OBJECT_VALUES_MAX} values or {OBJECT_VALUE_DEPTH_MAX} levels, or cannot be read"
            );
            self.explain_object(&name, ObjectStatus::NoWriteAccess, &why);
        }
        // The edge refuses at once, but the Raft log may answer the rest before a later refusal is sent. The client would then take
        // the refused write for a lost race. Numbered requests keep their order, and a subscription must precede its writes.
        let is_refusal_first = !self.objects.is_numbered && !asks.contains(&ObjectAsk::Use);
        let mut ask = |asks: Vec<ObjectAsk>, access| {
            if !asks.is_empty() {
                self.out.event(Event::Object(Box::new(ObjectRequest {
                    name: name.clone(),
                    kind,
                    version,
                    access,
                    asks,
                    follow,
                })));
            }
        };
        let denied = ObjectAccess {
            write: false,
            ..access
        };
        if is_refusal_first {
            ask(refused, denied);
            ask(asks, access);
        } else {
            ask(asks, access);
            ask(refused, denied);
        }
        Ok(true)
    }

    /// Sends the reason of a refusal. An object's status has no field for it, so it is sent as
    /// a status of the connection. Its level is `warning`, because clients treat an error of
    /// the connection as the failure of all open requests.
    pub fn explain_object(&mut self, name: &ObjectName, status: ObjectStatus, why: &str) {
        if !self.is_connected() {
            return;
        }
        let why = format!("{name}: {why}");
        let info = Value::object([
            ("level", Value::from(Level::Warning.as_str())),
            ("code", status::code(status).into()),
            ("description", why.as_str().into()),
        ]);
        self.out.command(StreamId::CONNECTION, "onStatus", [info]);
        self.out.limited(&why);
    }

    /// Sends [`SESSION_LOST`](crate::numbered::SESSION_LOST).
    pub fn report_lost_session(&mut self) {
        if self.is_connected() {
            let why = "The cluster has forgotten this client's session. Connect with a new one.";
            let info = Value::object([
                ("level", Value::from(Level::Warning.as_str())),
                ("code", crate::numbered::SESSION_LOST.into()),
                ("description", why.into()),
            ]);
            self.out.command(StreamId::CONNECTION, "onStatus", [info]);
        }
    }

    /// Refuses requests about an object with an invalid name. Such an object has no slots, so
    /// their removal is the response that the client waits for.
    fn refuse_name(&mut self, asked: &ObjectMessage, now: Instant) -> bool {
        let mut answer = ObjectMessage::new(&asked.name, asked.kind(), 0);
        for event in &asked.events {
            match event {
                WireEvent::RequestChange { slot, .. }
                | WireEvent::RequestRemove { slot }
                | WireEvent::Unreadable { event: 3, slot } => {
                    answer.events.push(WireEvent::Remove { slot: slot.clone() });
                }
                WireEvent::RequestClear => answer.events.push(WireEvent::Clear),
                WireEvent::Use
                | WireEvent::Release
                | WireEvent::Change { .. }
                | WireEvent::Success { .. }
                | WireEvent::Send(_)
                | WireEvent::Status { .. }
                | WireEvent::Clear
                | WireEvent::Remove { .. }
                | WireEvent::UseSuccess
                | WireEvent::SlotNumber { .. }
                | WireEvent::ChangeEcho { .. }
                | WireEvent::Unreadable { .. } => {}
            }
        }
        answer.events.push(WireEvent::Status {
            code: status::code(ObjectStatus::CreationFailed).into(),
            level: status::LEVEL.into(),
        });
        let encoding = self.objects.encoding;
        self.handle_object_body(answer.encode(encoding), encoding, now);
        false
    }
}

impl Objects {
    fn access(&self, name: &ObjectName) -> ObjectAccess {
        ObjectAccess {
            read: self.read.allow(second::public_name(name)),
            write: self.write.allow(second::public_name(name)),
        }
    }

    /// Tracks the client's subscriptions. Returns false if the limit is reached.
    fn track(&mut self, name: &ObjectName, ask: &ObjectAsk) -> bool {
        match ask {
            ObjectAsk::Use => {
                let known = self.subscriptions.contains_key(name);
                if !known && self.subscriptions.len() >= OBJECTS_PER_CLIENT_MAX {
                    return false;
                }
                self.subscriptions
                    .entry(name.clone())
                    .or_insert(Subscription::Requested);
            }
            ObjectAsk::Release => {
                self.subscriptions.remove(name);
            }
            ObjectAsk::Write(_) | ObjectAsk::Send(_) => {}
        }
        true
    }

    /// A failed Use ends a requested subscription. Later failures do not concern it.
    fn update_subscriptions(&mut self, update: &ObjectUpdate) {
        for event in &update.events {
            match event {
                ObjectEvent::UseSuccess => {
                    if let Some(subscription) = self.subscriptions.get_mut(&update.name) {
                        *subscription = Subscription::Accepted;
                    }
                }
                ObjectEvent::Status(
                    ObjectStatus::BadPersistence
                    | ObjectStatus::NoReadAccess
                    | ObjectStatus::CreationFailed,
                ) => {
                    if self.subscriptions.get(&update.name) == Some(&Subscription::Requested) {
                        self.subscriptions.remove(&update.name);
                    }
                }
                ObjectEvent::Status(
                    ObjectStatus::NoWriteAccess
                    | ObjectStatus::Unavailable
                    | ObjectStatus::Undecided,
                )
                | ObjectEvent::Clear
                | ObjectEvent::Change { .. }
                | ObjectEvent::Success { .. }
                | ObjectEvent::Remove { .. }
                | ObjectEvent::Send(_)
                | ObjectEvent::Sent { .. } => {}
            }
        }
    }
}

fn to_error(cause: wire::Error) -> Error {
    match cause {
        wire::Error::TooLong { len } => Error::LimitExceeded(Limit::ObjectBytes { len }),
        wire::Error::TooManyEvents => Error::LimitExceeded(Limit::ObjectEvents),
        wire::Error::Truncated
        | wire::Error::Format(_)
        | wire::Error::NameTooLong { .. }
        | wire::Error::SlotTooLong { .. }
        | wire::Error::NoSuchName => Error::PeerMisbehaved(Misbehaviour::MalformedObject { cause }),
    }
}
