//! Several servers as one: the MultiConnection of the early 2000s, without its faults.
//!
//! | ActionScript | here |
//! |---|---|
//! | `new MultiConnection()` | [`MultiConnection::new`] |
//! | `connect([url, ...])` | [`MultiConnection::connect`] |
//! | `onStatus(info)` | [`MultiEvent::OnStatus`], and [`MultiEvent::Server`] for each |
//! | `sharedObjectSetup(name, persistent)` | [`MultiConnection::shared_object_setup`] |
//! | `<name>_sync(list)` | [`MultiEvent::Sync`] |
//! | `setSoValue`, `getSoValue` | [`MultiConnection::set_so_value`], [`MultiConnection::get_so_value`] |
//! | `setNetStreams()` | [`MultiConnection::set_net_streams`] |
//! | `attachAudio`, `attachVideo` | [`MultiConnection::attach_audio`], [`MultiConnection::attach_video`] |
//! | `publish(name, "live")` | [`MultiConnection::publish`] |
//! | `nsStatus(info)` | [`MultiEvent::NsStatus`] |
//! | `nsSend`, `nsTime`, `nsClose` | [`MultiConnection::ns_send`], [`MultiConnection::ns_time`], [`MultiConnection::ns_close`] |
//! | `callRemote(method, callback, server, args)` | [`MultiConnection::call_remote`]; [`MultiConnection::call`] survives the loss of a server |
//! | `ncClose()` | [`MultiConnection::nc_close`] |
//!
//! The original wrote to every server, and each ordered the writes itself: two writers could leave
//! two servers with different values for good. Here the servers are edges of one cluster. Writes
//! and the publish go through one of them, the primary; the others are on standby, each with its
//! own subscriptions. If the primary is lost, another takes over, and pending requests are repeated
//! under the same numbers, so they are applied exactly once. The program sees one history of each
//! object, in order of its versions and without repetitions, whichever server sends it.
//!
//! With [`Options::following`](crate::Options::following), a server that requests a reconnect is
//! left as soon as another of the list is connected. The publish and each [`MultiPlayer`] keep
//! their connection until the next server has taken over, so they lose no message.
//!
//! Messages arrive once and in order, also across a change of servers. If some may be missing, because no edge was reached for
//! over a minute or the server is of an earlier release, the program gets a [`MultiEvent::SoStatus`] with `SharedObject.Missed`.
//!
//! A lost server is dialled again. A rejection or disconnection by the application's script is final: its
//! [`MultiEvent::NetStatus`] [is a dismissal](crate::Status::is_dismissal), and all servers become [`ServerState::Closed`].
//!
//! Servers of other vendors work with one restriction: writes that were pending when a server was
//! lost may be applied twice ([`ServerState::Unnumbered`]).

mod carrier;
mod clusters;
mod driver;
mod event;
mod history;
mod limits;
mod machine;
mod messages;
mod mirror;
mod operations;
mod play;
mod publish;
mod server;
mod source;
mod token;

use std::sync::Arc;
use std::time::Duration;

use amf::Value;
use bytes::Bytes;
use model::{ObjectKind, ObjectName, SessionId, SlotName, SlotValue};
use session::{PublishMode, RequestId};
use tokio::sync::{mpsc, oneshot, watch};

use self::driver::{Driver, Job, Primary};
use self::history::Expected;
use self::publish::Publishing;
use self::token::TokenSource;
use crate::limits::TURNS_MAX;
use crate::outlet::{self, Inlet, Outlet};
use crate::sync::{self, Data, EVENTS_SKIPPED};
use crate::{Error, Options, Target};

pub use self::clusters::{MirrorConnection, MirrorEvents, Results};
pub use self::event::{MultiEvent, SetupStatus, SoOutcome};
pub use self::machine::{Need, ServerState};
pub use self::play::MultiPlayer;
pub use self::source::{Source, SourceFrame};

/// Several servers used as one. Clones are handles to the same facade; it ends with the last one. A request waits 30 s for a server
/// and 30 s for its result. If an edge refuses an open object with a new token, six further tokens are tried before
/// `SharedObject.NoReadAccess`. A server that does not name its cluster is used, with the warning `NetConnection.Setup.Unverified`.
/// `SharedObject.Stalled` reports an edge that has had no majority for 5 s, and `SharedObject.Continued` its return.
#[derive(Clone, Debug)]
pub struct MultiConnection {
    jobs: mpsc::Sender<Job>,
    primary: watch::Receiver<Primary>,
    events: Outlet<MultiEvent>,
    publishing: Arc<tokio::sync::Mutex<Option<Publishing>>>,
    session: watch::Receiver<SessionId>,
    /// Changes with each [`Self::nc_close`], which ends the plays.
    closes: watch::Sender<()>,
}

/// The events of a facade. Read or drop this receiver: while it is full, no server is read, and
/// requests make no progress. If it is not read at all for five seconds, events are skipped instead, and a
/// [`MultiEvent::NetStatus`] with the code `SharedObject.EventsSkipped` takes their place.
#[derive(Debug)]
pub struct MultiEvents {
    events: Inlet<MultiEvent>,
}

/// The options of a facade.
#[derive(Clone, Debug)]
pub struct MultiOptions {
    /// The options of each connection.
    pub connect: Options,
    /// How many servers the setup needs: all by default, like the original. With [`Need::One`] a
    /// program can start while a server is in maintenance.
    pub need: Need,
}

impl Default for MultiOptions {
    fn default() -> Self {
        Self {
            connect: Options::player(),
            need: Need::All,
        }
    }
}

impl MultiConnection {
    /// A facade with default options. Must be called within a tokio runtime.
    #[must_use]
    pub fn new() -> (Self, MultiEvents) {
        Self::with(MultiOptions::default())
    }

    /// A facade. Must be called within a tokio runtime.
    #[must_use]
    pub fn with(options: MultiOptions) -> (Self, MultiEvents) {
        let (jobs, inbox) = mpsc::channel(TURNS_MAX);
        let (sender, events) = outlet::channel();
        let (primary, watch) = watch::channel(None);
        let (identity, session) = watch::channel(identity());
        let driver = Driver::new(Arc::new(options), identity, sender.clone(), primary);
        tokio::spawn(driver.run(inbox));
        let this = Self {
            jobs,
            primary: watch,
            events: sender,
            publishing: Arc::default(),
            session,
            closes: watch::Sender::new(()),
        };
        (this, MultiEvents { events })
    }

    /// Connects to all servers; [`MultiEvent::OnStatus`] has the result. Ends earlier connections, and forgets their shared objects.
    ///
    /// The setup fails if the servers belong to different clusters, or the URLs name different application instances.
    ///
    /// # Errors
    /// An invalid address, none, or too many.
    pub async fn connect<S: AsRef<str>>(&self, urls: &[S]) -> Result<(), Error> {
        let targets: Vec<Target> = urls
            .iter()
            .map(|url| Target::connection(url.as_ref()))
            .collect::<Result<_, _>>()?;
        self.connect_to(targets).await
    }

    /// As [`Self::connect`], with parsed addresses.
    ///
    /// # Errors
    /// None, or too many.
    pub async fn connect_to(&self, targets: Vec<Target>) -> Result<(), Error> {
        if targets.is_empty() || targets.len() > limits::SERVERS_MAX {
            return Err(Error::Overloaded("servers"));
        }
        self.with_driver(|driver| {
            driver.connect(targets);
            Ok(())
        })
        .await
    }

    /// Subscribes to a shared object on every server. Its first [`MultiEvent::Sync`] has the
    /// content. Further calls share the subscription, and cause no event; [`Self::so_data`] has the content then.
    ///
    /// # Errors
    /// An invalid name, too many objects, the same name with the other persistence, or no [`Self::connect`] before.
    pub async fn shared_object_setup(&self, name: &str, persistent: bool) -> Result<(), Error> {
        let name = ObjectName::new(name)?;
        let kind = if persistent {
            ObjectKind::Persistent
        } else {
            ObjectKind::Temporary
        };
        self.with_driver(move |driver| driver.object(&name, kind))
            .await
    }

    /// Undoes one [`Self::shared_object_setup`]. After the last, the object has no more events and takes no more writes. Writes
    /// and messages that are under way still get their results.
    ///
    /// # Errors
    /// An object that is not set up.
    pub async fn shared_object_close(&self, name: &str) -> Result<(), Error> {
        let name = ObjectName::new(name)?;
        self.with_driver(move |driver| driver.close_object(&name))
            .await
    }

    /// Calls `token` before each attempt to connect to a server, and presents the result as `token=` in place of the one in the
    /// URL. An error, or no result within [`Options::patience`], fails that attempt; the next one calls `token` again. A
    /// connection is replaced when its token expires. If a server refuses an open object with its new token, six further tokens are
    /// tried before the object gets `SharedObject.NoReadAccess`.
    ///
    /// # Errors
    /// The facade has ended.
    pub async fn refresh_token<F>(
        &self,
        token: impl Fn() -> F + Send + Sync + 'static,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<String, String>> + Send + 'static,
    {
        self.with_driver(move |driver| {
            driver.use_tokens(TokenSource::new(token));
            Ok(())
        })
        .await
    }

    /// Lets writes, operations and messages wait for their outcome while the cluster has no majority, for up to `limit` (at most nine
    /// minutes) after they were sent. Without this call they end with [`SoOutcome::Undecided`] after the edge's
    /// `objects.write_wait`.
    ///
    /// An undecided request is repeated under its number, so it is applied at most once. When the majority is back, its
    /// result is the usual one, or [`SoOutcome::Refused`] with `SharedObject.Unavailable` if it was not applied and never
    /// will be. Meanwhile [`MultiEvent::SoStatus`] reports each `SharedObject.Undecided`, and later writes to the object
    /// wait.
    ///
    /// # Errors
    /// The facade has ended.
    pub async fn await_outcomes(&self, limit: Duration) -> Result<(), Error> {
        self.with_driver(move |driver| {
            driver.await_outcomes(limit);
            Ok(())
        })
        .await
    }

    /// Sets the slot with the path `name.data.key`; null and undefined remove it. Waits for the
    /// result. If the future is dropped, the write continues.
    ///
    /// # Errors
    /// An invalid path, an object that is not set up, a value that cannot be sent, or too many
    /// pending requests.
    pub async fn set_so_value(&self, path: &str, value: Value) -> Result<SoOutcome, Error> {
        let (object, slot) = split(path)?;
        let write = (encode(&value)?, Expected::Any);
        self.settled(move |driver, answer| driver.set(&object, slot, write, answer))
            .await
    }

    /// Sets the slot with the path `name.data.key` to what `change` makes of its value; null and undefined remove it. If another
    /// client was first, `change` is called again with that client's value, so the result is never [`SoOutcome::Reject`].
    ///
    /// Applications in `objects.last_writer_wins` refuse no write, so updates can be lost there.
    ///
    /// # Errors
    /// As [`Self::set_so_value`].
    pub async fn update_so_value(
        &self,
        path: &str,
        mut change: impl FnMut(Option<&Value>) -> Value,
    ) -> Result<SoOutcome, Error> {
        loop {
            let known = self.encoded_value(path).await?;
            let value = encode(&change(known.as_ref().map(sync::read).as_ref()))?;
            let ((object, slot), write) = (split(path)?, (value, Expected::Value(known)));
            let outcome = self
                .settled(move |driver, answer| driver.set(&object, slot, write, answer))
                .await?;
            if !matches!(outcome, SoOutcome::Reject { .. }) {
                return Ok(outcome);
            }
        }
    }

    /// The value of the slot with the path `name.data.key`, including unconfirmed writes.
    ///
    /// # Errors
    /// An invalid path, or an object that is not set up.
    pub async fn get_so_value(&self, path: &str) -> Result<Option<Value>, Error> {
        Ok(self.encoded_value(path).await?.as_ref().map(sync::read))
    }

    async fn encoded_value(&self, path: &str) -> Result<Option<SlotValue>, Error> {
        let (object, slot) = split(path)?;
        self.with_driver(move |driver| driver.value(&object, &slot))
            .await
    }

    /// A snapshot of a shared object, without unconfirmed writes.
    ///
    /// # Errors
    /// An object that is not set up.
    pub async fn so_data(&self, name: &str) -> Result<Data, Error> {
        let name = ObjectName::new(name)?;
        self.with_driver(move |driver| driver.data(&name)).await
    }

    /// Since when the primary delivers the messages of a shared object; `None` while it does not. After a failover to a server
    /// other than Selvage 0.4.0 or later, messages that were sent before this time may be missing.
    ///
    /// # Errors
    /// An object that is not set up.
    pub async fn so_subscribed_since(
        &self,
        name: &str,
    ) -> Result<Option<std::time::Instant>, Error> {
        let name = ObjectName::new(name)?;
        self.with_driver(move |driver| driver.subscribed_since(&name))
            .await
    }

    /// Calls a method of a shared object at all its users, including this client. Waits until the
    /// message is delivered.
    ///
    /// # Errors
    /// An object that is not set up, a value that cannot be sent, or too many pending requests.
    pub async fn so_send(
        &self,
        name: &str,
        handler: &str,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<SoOutcome, Error> {
        let (name, payload) = (ObjectName::new(name)?, message(handler, args)?);
        self.settled(move |driver, answer| driver.send(&name, payload, answer))
            .await
    }

    /// Prepares publishing.
    pub async fn set_net_streams(&self) {
        let mut publishing = self.publishing.lock().await;
        if publishing.is_none() {
            *publishing = Some(Publishing::new(self.primary.clone(), self.events.clone()));
        }
    }

    /// Sets the source of the audio.
    ///
    /// # Errors
    /// No [`Self::set_net_streams`] before.
    pub async fn attach_audio(&self, source: Source) -> Result<(), Error> {
        self.publishing(|publishing| publishing.audio = Some(source))
            .await
    }

    /// Sets the source of the video and metadata.
    ///
    /// # Errors
    /// No [`Self::set_net_streams`] before.
    pub async fn attach_video(&self, source: Source) -> Result<(), Error> {
        self.publishing(|publishing| publishing.video = Some(source))
            .await
    }

    /// Publishes the attached sources through the primary. If it is lost, the next primary
    /// continues, under the same name and identity. [`MultiEvent::NsStatus`] reports the progress.
    ///
    /// [`PublishMode::Record`] replaces the recording once: at the next primary the publish appends.
    ///
    /// # Errors
    /// No [`Self::set_net_streams`] before.
    pub async fn publish(&self, name: &str, mode: PublishMode) -> Result<(), Error> {
        self.publishing(|publishing| publishing.publish(name.to_owned(), mode))
            .await
    }

    /// Sends a data message on the published stream.
    ///
    /// # Errors
    /// Nothing is published, or a value cannot be sent.
    pub async fn ns_send(
        &self,
        handler: &str,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<(), Error> {
        let calls = self.publishing(|publishing| publishing.calls()).await??;
        let call = message(handler, args)?;
        calls.send(call).await.map_err(|_| Error::NotPublishing)
    }

    /// The position of the published stream, in seconds.
    ///
    /// # Errors
    /// No [`Self::set_net_streams`] before.
    pub async fn ns_time(&self) -> Result<f64, Error> {
        self.publishing(|publishing| publishing.time()).await
    }

    /// Ends the publish.
    ///
    /// # Errors
    /// No [`Self::set_net_streams`] before.
    pub async fn ns_close(&self) -> Result<(), Error> {
        self.publishing(Publishing::close).await
    }

    /// Calls a method of the application's script, and waits for the answer. If the server is lost, the call is repeated at
    /// another one and carried out once. Without a server that reaches the script, it waits up to 30 s.
    ///
    /// # Errors
    /// [`Error::CallFailed`]. With the code `NetConnection.Call.Undecided` the call may have been carried out: the instance was
    /// lost, or a server without numbered calls.
    pub async fn call(
        &self,
        method: &str,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<Value, Error> {
        let (method, args) = (method.to_owned(), Vec::from_iter(args));
        // Methods of the edge itself, such as locks, belong to one connection.
        if method.starts_with("selvage.") {
            let call = move |driver: &mut Driver, answer| driver.call_edge(method, args, answer);
            return self.settled(call).await?;
        }
        self.settled(move |driver, answer| driver.call(&method, args, answer))
            .await?
    }

    /// Calls a method of one server and waits for the answer. The call is never repeated.
    ///
    /// # Errors
    /// No such server, no connection to it, or its refusal.
    pub async fn call_remote(
        &self,
        method: &str,
        server: usize,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<Value, Error> {
        let nc = self.with_driver(move |driver| driver.nc(server)).await?;
        nc.call(method, args).await
    }

    /// Answers a call of a server ([`MultiEvent::Call`]).
    ///
    /// # Errors
    /// No such server, or no connection to it.
    pub async fn answer(
        &self,
        server: usize,
        request: RequestId,
        answer: Result<Value, String>,
    ) -> Result<(), Error> {
        let plain = self.with_driver(move |driver| driver.answer(request, answer));
        let Some(answer) = plain.await? else {
            return Ok(());
        };
        let nc = self.with_driver(move |driver| driver.nc(server)).await?;
        nc.answer(request, answer).await
    }

    /// Closes all connections. The results of pending requests are unknown. A setup that is under way fails.
    ///
    /// # Errors
    /// The facade has already ended.
    pub async fn nc_close(&self) -> Result<(), Error> {
        let mut publishing = self.publishing.lock().await;
        if let Some(publishing) = &mut *publishing {
            publishing.close();
        }
        self.closes.send_replace(());
        let closed = self.with_driver(|driver| {
            driver.abort_setup();
            Ok(driver.close())
        });
        if let Some(leaving) = closed.await? {
            // The task only ends early with its runtime.
            let _ = leaving.await;
        }
        Ok(())
    }

    /// The identity of this facade towards all servers. Each [`Self::connect`] after the first draws a new one, and so does the
    /// facade if the cluster has forgotten it.
    #[must_use]
    pub fn session(&self) -> SessionId {
        *self.session.borrow()
    }

    /// The ID of the cluster and application instance, once a server has named it. Selvage does so from 0.4.0 on.
    pub async fn cluster(&self) -> Option<String> {
        let named = self.with_driver(|driver| Ok(driver.cluster())).await;
        named.ok().flatten()
    }

    async fn publishing<T>(&self, act: impl FnOnce(&mut Publishing) -> T) -> Result<T, Error> {
        self.publishing
            .lock()
            .await
            .as_mut()
            .map(act)
            .ok_or(Error::NotPublishing)
    }

    async fn settled<T: Send + 'static>(
        &self,
        act: impl FnOnce(&mut Driver, oneshot::Sender<T>) -> Result<(), Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, answer) = oneshot::channel();
        self.with_driver(move |driver| act(driver, sender)).await?;
        answer.await.map_err(|_| Error::Disconnected)
    }

    async fn with_driver<T: Send + 'static>(
        &self,
        act: impl FnOnce(&mut Driver) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, answer) = oneshot::channel();
        let job: Job = Box::new(move |driver| {
            // The caller may have given up.
            let _ = sender.send(act(driver));
        });
        self.jobs.send(job).await.map_err(|_| Error::Disconnected)?;
        answer.await.map_err(|_| Error::Disconnected)?
    }
}

impl MultiEvents {
    /// The next event; `None` when the facade has ended. Cancel-safe.
    pub async fn next(&mut self) -> Option<MultiEvent> {
        let why = "events were skipped, because the receiver was not read";
        let skipped = || MultiEvent::warning(0, EVENTS_SKIPPED, why);
        self.events.recv(skipped).await
    }
}

/// The body of a message to a handler.
fn message(handler: &str, args: impl IntoIterator<Item = Value>) -> Result<Bytes, Error> {
    let values: Vec<Value> = std::iter::once(handler.into()).chain(args).collect();
    Ok(amf::amf0::write_all(&values).map_err(session::client::Error::Unwritable)?)
}

/// `None` for a value that removes its slot.
fn encode(value: &Value) -> Result<Option<SlotValue>, Error> {
    let encoded = (!value.is_nothing()).then(|| session::object::encode_value(value));
    Ok(encoded
        .transpose()
        .map_err(session::client::Error::Unwritable)?)
}

/// Parses `name.data.key`. Both parts may contain dots, and the key also `.data.`.
fn split(path: &str) -> Result<(ObjectName, SlotName), Error> {
    let (object, slot) = path
        .split_once(".data.")
        .ok_or_else(|| Error::Path(path.to_owned()))?;
    Ok((ObjectName::new(object)?, crate::room::writable(slot)?))
}

/// A random ID that cannot be guessed: servers trust its holder to be this client.
fn identity() -> SessionId {
    SessionId(u128::from_be_bytes(crate::random_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_an_object_and_a_slot() {
        let (object, slot) = split("chat/room.1.data.a.data.b").unwrap();
        assert_eq!(
            (object.as_str(), slot.as_str()),
            ("chat/room.1", "a.data.b")
        );
        assert!(matches!(split("a.b"), Err(Error::Path(_))));
        assert!(matches!(split(".data.b"), Err(Error::Name(_))));
    }

    #[test]
    fn a_failed_setup_names_the_missing_servers_and_the_option() {
        let server = |url: &str, state| (url.to_owned(), state);
        let mut status = SetupStatus {
            complete: false,
            servers: vec![
                server("rtmp://a/x", ServerState::Standby),
                server("rtmp://b/x?k=v", ServerState::Lost("refused".to_owned())),
            ],
        };
        assert_eq!(
            status.to_string(),
            "rtmp://b/x: refused (Need::One continues with the connected servers)"
        );
        status.servers.remove(0);
        assert_eq!(status.to_string(), "rtmp://b/x: refused");
    }

    #[test]
    fn identities_are_unique() {
        assert_ne!(identity(), identity());
    }
}
