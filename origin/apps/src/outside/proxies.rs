//! Shared objects of another server that a script uses through a `NetConnection`.

use std::collections::BTreeMap;

use amf::Value;
use model::{ObjectKind, ObjectName, SlotName};
use script::{Event, ObjectChange};
use session::client::object::{Event as FromObject, Output, Sync, SyncCode};
use session::client::{ClientSession, RemoteObject};
use session::object::ObjectMessage;
use tracing::warn;

/// What a script does with such an object.
pub(super) enum Request {
    Open(ObjectName, ObjectKind),
    Write(Vec<(String, Option<Value>)>),
    Clear,
    Send(String, Vec<Value>),
    Close,
}

/// The objects of one connection, by the numbers that the script knows.
#[derive(Default)]
pub(super) struct Proxies(BTreeMap<u32, (RemoteObject, ObjectKind)>);

impl Proxies {
    pub(super) fn handle_request(&mut self, number: u32, request: Request) {
        if let Request::Open(name, kind) = &request {
            self.0
                .insert(number, (RemoteObject::new(name.clone(), *kind), *kind));
        }
        let Some((object, _)) = self.0.get_mut(&number) else {
            return;
        };
        let mut done = Ok(());
        match request {
            Request::Open(..) => object.use_it(),
            Request::Write(changes) => {
                for (slot, value) in changes {
                    done = done.and(match (SlotName::new(&slot), value) {
                        (Ok(slot), Some(value)) => object.set(slot, value),
                        (Ok(slot), None) => object.remove(slot),
                        (Err(_), _) => Ok(()),
                    });
                }
                object.flush();
            }
            Request::Clear => {
                object.clear();
                object.flush();
            }
            Request::Send(method, args) => done = object.send(&method, args),
            Request::Close => object.release(),
        }
        if let Err(error) = done {
            warn!(object = %object.name(), %error, "cannot pass a change on to another server");
        }
    }

    pub(super) fn handle_message(&mut self, message: &ObjectMessage) {
        // A name may have an object of each kind. A refusal has the kind of the object that is there.
        let is_meant = |(it, kind): &(RemoteObject, ObjectKind)| {
            it.name().as_str() == &*message.name && *kind == message.kind()
        };
        let has_kind = self.0.values().any(is_meant);
        for (object, _) in self.0.values_mut().filter(|it| !has_kind || is_meant(it)) {
            if let Err(error) = object.handle_update(message) {
                warn!(object = %object.name(), %error, "an object of another server is incomplete");
            }
        }
    }

    /// Sends what is due, and returns the events for the script.
    pub(super) fn drain(&mut self, session: &mut ClientSession) -> Vec<Event> {
        let mut events = Vec::new();
        for (number, (object, _)) in &mut self.0 {
            while let Some(output) = object.poll_output() {
                match output {
                    // If the connection fails, its next event says why.
                    Output::Message(message) => drop(session.send_object(&message)),
                    Output::Event(event) => events.push(Event::Object {
                        object: *number,
                        version: object.version(),
                        changes: changes(object, event),
                    }),
                }
            }
        }
        events
    }

    pub(super) fn forget(&mut self, number: u32) {
        self.0.remove(&number);
    }
}

fn changes(object: &RemoteObject, event: FromObject) -> Vec<ObjectChange> {
    let list = match event {
        FromObject::Sync(list) => list,
        FromObject::Message { handler, args } => {
            return vec![ObjectChange::Send(handler.to_string(), args)];
        }
        FromObject::Status { code, .. } => return vec![ObjectChange::Status(code.to_string())],
    };
    if list.is_empty() || list.iter().any(|it| it.code == SyncCode::Clear) {
        let slots = object
            .slots()
            .map(|(slot, value)| (slot.to_string(), value.clone()));
        return vec![ObjectChange::All(slots.collect())];
    }
    let mut changes = Vec::new();
    for Sync { code, name, .. } in list {
        let Some(slot) = name else { continue };
        if code == SyncCode::Success {
            changes.push(ObjectChange::Written(slot.to_string()));
        } else if code == SyncCode::Reject {
            changes.push(ObjectChange::Rejected(slot.to_string()));
        }
        changes.push(match object.get(&slot) {
            Some(value) => ObjectChange::Set(slot.to_string(), value.clone()),
            None => ObjectChange::Remove(slot.to_string()),
        });
    }
    changes
}
