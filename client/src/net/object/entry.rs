//! A shared object on the task of its connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use model::object::ObjectStatus;
use model::{ObjectKind, ObjectName};
use parking_lot::Mutex;
use session::client::RemoteObject;
use session::client::object::{Event, Output, Sync};
use session::object::{ObjectMessage, WireEvent, status};
use tokio::sync::oneshot;

use super::{ObjectEvent, Shared, State};
use crate::Error;
use crate::net::task::Task;
use crate::outlet::Outlet;
use crate::room::{self, Members};
use crate::sync::{Change, SyncCode, SyncEvent};

type Opened = oneshot::Sender<Result<Shared, Error>>;

/// An object with its handles.
#[derive(Debug)]
pub(in crate::net) struct ObjectEntry {
    pub(super) object: Shared,
    members: Members,
    /// The receiver of each handle.
    users: BTreeMap<u64, Outlet<ObjectEvent>>,
    /// Handles that wait for the subscription.
    opening: Vec<Opened>,
    flushed: Vec<oneshot::Sender<()>>,
}

impl ObjectEntry {
    fn new(name: ObjectName, kind: ObjectKind) -> Self {
        let mut remote = RemoteObject::new(name, kind);
        remote.use_it();
        let members = Members::default();
        Self {
            object: Arc::new(State {
                remote: Mutex::new(remote),
                updating: tokio::sync::Mutex::default(),
                order: Arc::default(),
                presence: members.subscribe(),
            }),
            members,
            users: BTreeMap::new(),
            opening: Vec::new(),
            flushed: Vec::new(),
        }
    }

    fn has_open_writes(&self) -> bool {
        let object = self.object.remote.lock();
        object.is_dirty() || object.is_waiting()
    }

    /// Wakes the handles that wait for the subscription or for a flush, if that has completed.
    fn note(&mut self) {
        if self.object.remote.lock().is_used() {
            for opened in self.opening.drain(..) {
                let _ = opened.send(Ok(Arc::clone(&self.object)));
            }
        }
        if !self.has_open_writes() {
            for flushed in self.flushed.drain(..) {
                let _ = flushed.send(());
            }
        }
    }

    fn translate(&mut self, event: Event) -> Option<ObjectEvent> {
        Some(match event {
            Event::Sync(list) => {
                let mut event = self.sync(list);
                // `SharedObject::presence` fails at a server without rooms.
                let has_slots = self.members.absorb(&mut event, true);
                has_slots.then_some(ObjectEvent::Sync(event))?
            }
            Event::Message { handler, args } => ObjectEvent::Message {
                handler: handler.as_ref().to_owned(),
                args,
            },
            Event::Status { code, .. } => {
                let code = code.as_ref().to_owned();
                if !self.object.remote.lock().is_used() {
                    self.users.clear();
                    for opened in self.opening.drain(..) {
                        let _ = opened.send(Err(Error::Object(code.clone())));
                    }
                }
                ObjectEvent::Status { code }
            }
        })
    }

    /// The first event of a handle that joins a subscription.
    fn content(&self) -> ObjectEvent {
        let step = |code, name| Sync {
            code,
            name,
            old_value: None,
        };
        let mut list = vec![step(SyncCode::Clear, None)];
        let object = self.object.remote.lock();
        let slots = object.slots();
        let slots = slots.filter(|(slot, _)| !room::is_presence(slot.as_str()));
        list.extend(slots.map(|(slot, _)| step(SyncCode::Change, Some(slot.clone()))));
        drop(object);
        ObjectEvent::Sync(self.sync(list))
    }

    fn sync(&self, list: Vec<Sync>) -> SyncEvent {
        let object = self.object.remote.lock();
        let change = |sync: Sync| Change {
            code: sync.code,
            value: match (sync.code, &sync.name) {
                (SyncCode::Clear | SyncCode::Delete, _) | (_, None) => None,
                (SyncCode::Success | SyncCode::Reject | SyncCode::Change, Some(name)) => {
                    object.get(name).cloned()
                }
            },
            name: (sync.name).map_or_else(String::new, |name| name.as_str().to_owned()),
            old_value: sync.old_value,
        };
        SyncEvent {
            list: list.into_iter().map(change).collect(),
            version: object.version(),
        }
    }
}

impl Task {
    pub(super) fn use_object(
        &mut self,
        name: &ObjectName,
        kind: ObjectKind,
        user: u64,
        events: Outlet<ObjectEvent>,
        answer: Opened,
    ) {
        if answer.is_closed() {
            // The drop of this handle may have been handled already.
            return;
        }
        let entry = self.objects.entry(name.clone());
        let entry = entry.or_insert_with(|| ObjectEntry::new(name.clone(), kind));
        if entry.object.remote.lock().kind() != kind {
            let _ = answer.send(Err(Error::InUse(name.as_str().to_owned())));
            return;
        }
        let is_used = entry.object.remote.lock().is_used();
        if is_used {
            // The receiver is new, so it has room.
            events.try_send(entry.content());
        }
        entry.users.insert(user, events);
        entry.opening.push(answer);
        if let Err(error) = self.drain_object(name)
            && let Some(mut entry) = self.objects.remove(name)
            && let Some(opened) = entry.opening.pop()
        {
            let _ = opened.send(Err(error));
        }
    }

    pub(super) fn write_object(
        &mut self,
        name: &ObjectName,
        act: impl FnOnce(&mut RemoteObject) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let entry = self.objects.get(name).ok_or(Error::Disconnected)?;
        let written = act(&mut entry.object.remote.lock());
        // Flush after an error, too: otherwise the earlier writes would never be sent, and `flush` would wait for them.
        entry.object.remote.lock().flush();
        written.and(self.drain_object(name))
    }

    pub(super) fn flush_object(&mut self, name: &ObjectName, answer: oneshot::Sender<()>) {
        if let Some(entry) = self.objects.get_mut(name) {
            entry.flushed.retain(|it| !it.is_closed());
            entry.flushed.push(answer);
            entry.note();
        }
    }

    pub(in crate::net) fn leave_object(&mut self, name: &ObjectName, user: u64) {
        if let Some(entry) = self.objects.get_mut(name) {
            entry.users.remove(&user);
            // This fails only if the connection has ended, and the handles get that error anyway.
            let _ = self.drain_object(name);
        }
    }

    /// Whether closing the connection now could lose a write.
    pub(in crate::net) fn has_open_writes(&self) -> bool {
        let mut objects = self.objects.values();
        let is_operating = self.operating.machine.pending().next().is_some();
        self.connection.ending().is_none()
            && (is_operating || objects.any(ObjectEntry::has_open_writes))
    }

    /// Releases objects that have lost their last handle during an operation.
    pub(super) fn release_unused(&mut self) {
        let unused = self.objects.iter().filter(|(_, it)| it.users.is_empty());
        for name in Vec::from_iter(unused.map(|(name, _)| name.clone())) {
            let _ = self.drain_object(&name);
        }
    }

    /// Handles a message about an object. False if the object is not in use.
    pub(in crate::net) fn object_message(&mut self, message: &ObjectMessage) -> bool {
        let Ok(name) = ObjectName::new(&message.name) else {
            return false;
        };
        let Some(entry) = self.objects.get_mut(&name) else {
            return false;
        };
        let mut object = entry.object.remote.lock();
        // Updates before the answer to the subscription belong to an earlier subscription.
        if object.is_used() || message.events.iter().any(answers_subscription) {
            // Events that exceed the limits are dropped; the other events are valid.
            let _ = object.handle_update(message);
        }
        let has = |slot: &_| object.get(slot).is_some();
        (self.operating.machine).handle_slots(&name, has, Instant::now());
        drop(object);
        let _ = self.drain_object(&name);
        true
    }

    /// Sends an object's messages and delivers its events. Releases it if it has no handles and no open writes.
    fn drain_object(&mut self, name: &ObjectName) -> Result<(), Error> {
        let (mut sent, mut is_released) = (Ok(()), false);
        while let Some(entry) = self.objects.get_mut(name) {
            let output = entry.object.remote.lock().poll_output();
            match output {
                None if is_released => drop(self.objects.remove(name)),
                None if entry.users.is_empty()
                    && !entry.has_open_writes()
                    && self
                        .operating
                        .machine
                        .pending()
                        .all(|it| it.object != *name) =>
                {
                    self.operating.machine.forget(name);
                    entry.object.remote.lock().release();
                    is_released = true;
                }
                None if sent.is_err() => break,
                None => {
                    entry.note();
                    break;
                }
                Some(Output::Message(message)) => {
                    sent = sent.and(self.send_object_message(&message));
                }
                Some(Output::Event(event)) => {
                    let Some(event) = entry.translate(event) else {
                        continue;
                    };
                    for events in Vec::from_iter(entry.users.values().cloned()) {
                        self.deliver_to(&events, event.clone());
                    }
                }
            }
        }
        sent
    }
}

fn answers_subscription(event: &WireEvent) -> bool {
    let WireEvent::Status { code, .. } = event else {
        return *event == WireEvent::UseSuccess;
    };
    let is_about_a_write = matches!(
        status::from_code(code),
        Some(ObjectStatus::NoWriteAccess | ObjectStatus::Undecided | ObjectStatus::Unavailable)
    );
    !is_about_a_write && code.as_ref() != status::SENT
}
