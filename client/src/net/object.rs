//! SharedObject: one remote object of a connection.

mod entry;
mod operations;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use amf::Value;
use model::{ObjectKind, ObjectName, SlotName};
use parking_lot::Mutex;
use session::client::RemoteObject;
use session::client::object::Swapped;

pub(super) use self::entry::ObjectEntry;
pub(super) use self::operations::Operating;
use super::{Dropped, NetConnection, TaskHandle};
use crate::connection::EndReason;
use crate::outlet::{self, Inlet};
use crate::room::{self, Presence};
use crate::sync::{Data, EVENTS_SKIPPED, SyncEvent};
use crate::{Error, What};

/// A handle to a remote SharedObject.
///
/// Writes are visible in [`Self::data`] at once and are sent in batches, one at a time: what is
/// written before the last batch is answered goes into the next. The results arrive as
/// [`ObjectEvent::Sync`]. After the loss of the connection call [`Self::connect`] again.
///
/// Several handles of one connection may use the same object. They share its slots, and each gets all events. The object is
/// released when the last handle is dropped and its writes are answered.
///
/// A method that waits for the server ends with [`Error::Timeout`] if the server answers no ping within
/// [`Options::patience`](crate::Options::patience). The outcome of its write is then unknown.
#[derive(Debug)]
pub struct SharedObject {
    user: User,
    object: Shared,
}

/// Registers one handle with the task. It exists from before the request, so a `connect` that fails or is cancelled leaves nothing.
#[derive(Debug)]
struct User {
    handle: TaskHandle,
    name: ObjectName,
    number: u64,
}

/// The events of an object. Read or drop this receiver: while it is full, the connection waits. If it is not read at all for five
/// seconds, events are skipped instead, and the status `SharedObject.EventsSkipped` takes their place.
#[derive(Debug)]
pub struct SharedObjectEvents {
    events: Inlet<ObjectEvent>,
    over: Arc<OnceLock<EndReason>>,
}

/// An event of an object.
#[derive(Clone, Debug, PartialEq)]
pub enum ObjectEvent {
    /// Slots changed, or writes were answered.
    Sync(SyncEvent),
    /// A client, perhaps this one, sent a message to all users of the object.
    Message {
        /// The method.
        handler: String,
        /// Its arguments.
        args: Vec<Value>,
    },
    /// `SharedObject.BadPersistence` and the like; all are errors. After `SharedObject.Undecided` the write is reported
    /// as rejected, but its outcome is unknown: it may still be applied, and then arrives as a change.
    /// [`MultiConnection::await_outcomes`](crate::MultiConnection::await_outcomes) learns the outcome.
    Status {
        /// The code.
        code: String,
    },
}

/// The task changes the object, and its handles read it.
type Shared = Arc<State>;

#[derive(Debug)]
struct State {
    remote: Mutex<RemoteObject>,
    /// Held by the update that is under way.
    updating: tokio::sync::Mutex<()>,
    /// Orders operations and writes, which the edge does not. An operation holds the read lock until its result; a write takes the write
    /// lock.
    order: Arc<tokio::sync::RwLock<()>>,
    presence: Presence,
}

impl SharedObject {
    /// Subscribes to an object, and returns when it is ready. The first event has its content.
    ///
    /// # Errors
    /// [`Error::Object`] with the server's status, [`Error::InUse`] if the connection has the object with the other kind,
    /// an invalid name, or why the connection failed.
    pub async fn connect(
        nc: &NetConnection,
        name: &str,
        kind: ObjectKind,
    ) -> Result<(Self, SharedObjectEvents), Error> {
        static NUMBERS: AtomicU64 = AtomicU64::new(0);
        let user = User {
            name: ObjectName::new(name)?,
            handle: nc.handle().while_alive(nc.handle().of_server()).await?,
            number: NUMBERS.fetch_add(1, Ordering::Relaxed),
        };
        let (outlet, events) = outlet::channel();
        let (name, number) = (user.name.clone(), user.number);
        let opened = (user.handle)
            .ask(move |task, answer| task.use_object(&name, kind, number, outlet, answer));
        let object = user.handle.while_alive(opened).await??;
        let over = Arc::clone(user.handle.over());
        let this = Self { user, object };
        Ok((this, SharedObjectEvents { events, over }))
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.user.name.as_str()
    }

    /// A snapshot of the object, including unconfirmed writes.
    #[must_use]
    pub fn data(&self) -> Data {
        let object = self.object.remote.lock();
        let slots = object
            .slots()
            .filter(|(slot, _)| !room::is_presence(slot.as_str()))
            .map(|(slot, value)| (slot.as_str().to_owned(), value.clone()));
        Data {
            slots: slots.collect(),
            version: object.version(),
        }
    }

    /// The value of a slot, including unconfirmed writes.
    #[must_use]
    pub fn get(&self, slot: &str) -> Option<Value> {
        self.object
            .remote
            .lock()
            .get(&SlotName::new(slot).ok()?)
            .cloned()
    }

    /// Sets a slot; null and undefined remove it.
    ///
    /// # Errors
    /// A value or name that cannot be sent, or why the connection failed.
    pub async fn set(&self, slot: &str, value: Value) -> Result<(), Error> {
        let slot = room::writable(slot)?;
        self.write(move |object| Ok(object.set(slot, value)?)).await
    }

    /// Sets a slot to what `change` makes of its value, and returns the new value; null and undefined remove it. If another
    /// client was first, `change` is called again with that client's value. Other vendors' servers may not answer this.
    ///
    /// Applications in `objects.last_writer_wins` refuse no write, so updates can be lost there.
    ///
    /// # Errors
    /// [`Error::Object`] with the server's status, such as `SharedObject.NoWriteAccess`; or as [`Self::set`].
    pub async fn update(
        &self,
        slot: &str,
        mut change: impl FnMut(Option<&Value>) -> Value,
    ) -> Result<Value, Error> {
        let slot = room::writable(slot)?;
        let _updating = self.object.updating.lock().await;
        loop {
            self.flush().await?;
            let known = self.object.remote.lock().get(&slot).cloned();
            let value = change(known.as_ref());
            let (slot, new) = (slot.clone(), value.clone());
            self.write(move |object| Ok(object.swap(slot, known.as_ref(), new)?))
                .await?;
            self.flush().await?;
            let swapped = self.object.remote.lock().take_swapped();
            match swapped.ok_or(Error::Disconnected)? {
                Swapped::Done => return Ok(value),
                Swapped::Conflict => {}
                Swapped::Refused(code) => return Err(Error::Object(code.as_ref().to_owned())),
            }
        }
    }

    /// Removes a slot.
    ///
    /// # Errors
    /// Why the connection failed.
    pub async fn remove(&self, slot: &str) -> Result<(), Error> {
        let slot = room::writable(slot)?;
        self.write(move |object| Ok(object.remove(slot)?)).await
    }

    /// Removes all slots. Other vendors' servers do not support this.
    ///
    /// # Errors
    /// Why the connection failed.
    pub async fn clear(&self) -> Result<(), Error> {
        self.write(|object| {
            object.clear();
            Ok(())
        })
        .await
    }

    /// Sends several writes as one batch: the closure writes to the object it is given.
    ///
    /// # Errors
    /// The closure's error, or why the connection failed.
    pub async fn batch(
        &self,
        write: impl FnOnce(&mut RemoteObject) -> Result<(), Error> + Send + 'static,
    ) -> Result<(), Error> {
        self.write(write).await
    }

    /// Calls a method of the object at all its users, including this client.
    ///
    /// # Errors
    /// A value that cannot be sent, or why the connection failed.
    pub async fn send(
        &self,
        handler: &str,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<(), Error> {
        let (handler, args) = (handler.to_owned(), Vec::from_iter(args));
        self.write(move |object| Ok(object.send(&handler, args)?))
            .await
    }

    /// Waits until all writes are answered.
    ///
    /// # Errors
    /// Why the connection failed.
    pub async fn flush(&self) -> Result<(), Error> {
        let (handle, name) = (&self.user.handle, self.user.name.clone());
        let flushed = handle.ask(move |task, answer| task.flush_object(&name, answer));
        handle.while_alive(flushed).await
    }

    /// Locks the object for this client: changes by others wait. Locks nest.
    ///
    /// # Errors
    /// [`Error::CallFailed`] with the server's status, or why the connection failed.
    pub async fn lock(&self) -> Result<Value, Error> {
        self.call("selvage.lock").await
    }

    /// Releases one level of the lock.
    ///
    /// # Errors
    /// [`Error::CallFailed`] with the server's status, or why the connection failed.
    pub async fn unlock(&self) -> Result<Value, Error> {
        self.call("selvage.unlock").await
    }

    async fn call(&self, method: &'static str) -> Result<Value, Error> {
        let (handle, name) = (&self.user.handle, Value::from(self.name()));
        let answered = handle.ask(move |task, answer| {
            let traced = task.connection.trace(What::Call, method);
            let call = task.session().call(method, [name]);
            task.follow(&call, traced);
            task.expect(call, answer);
        });
        handle.while_alive(answered).await?
    }

    async fn write(
        &self,
        act: impl FnOnce(&mut RemoteObject) -> Result<(), Error> + Send + 'static,
    ) -> Result<(), Error> {
        let (handle, name) = (&self.user.handle, self.user.name.clone());
        let written = async {
            let _order = self.object.order.write().await;
            handle.with(move |task| task.write_object(&name, act)).await
        };
        handle.while_alive(written).await
    }
}

impl Drop for User {
    fn drop(&mut self) {
        let dropped = Dropped::Object(self.name.clone(), self.number);
        self.handle.report_drop(dropped);
    }
}

impl SharedObjectEvents {
    /// The next event of the object. Cancel-safe.
    ///
    /// # Errors
    /// Why the connection ended; every later call returns the same.
    pub async fn next(&mut self) -> Result<ObjectEvent, Error> {
        let skipped = || ObjectEvent::Status {
            code: EVENTS_SKIPPED.to_owned(),
        };
        let event = self.events.recv(skipped).await;
        event.ok_or_else(|| super::end_error(&self.over))
    }
}
