//! The task of a connection.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use crate::timer::sleep_until;
use amf::Value;
use group::host::MembershipId;
use model::ObjectName;
use rtmp::StreamId;
use session::ClientSession;
use session::client::{CallId, Event};
use session::object::{ObjectMessage, WireEvent};
use tokio::sync::{mpsc, oneshot};

use super::object::{ObjectEntry, Operating};
use super::stream::StreamEntry;
use super::{Dropped, Generation, GroupEvent, NetEvent};
use crate::connection::EndReason;
use crate::limits::{CLOSE_PATIENCE, UNSENT_MAX, WRITES_TRACED_MAX};
use crate::outlet::Outlet;
use crate::peers::PeerEvent;
use crate::traces::Traced;
use crate::{Connection, Error, What};

/// A job that a handle gives to the task.
pub(crate) type Job = Box<dyn FnOnce(&mut Task) + Send>;

/// A connection with everything that waits for its events.
pub(crate) struct Task {
    pub(super) connection: Connection,
    over: Arc<OnceLock<EndReason>>,
    events: mpsc::Sender<NetEvent>,
    tap: Option<mpsc::Sender<Box<ObjectMessage>>>,
    calls: BTreeMap<CallId, oneshot::Sender<Result<Value, Error>>>,
    opening: BTreeMap<CallId, Opening>,
    /// Traced calls without an answer.
    traced: BTreeMap<CallId, Traced>,
    /// Traced writes to objects without an answer.
    writes: VecDeque<(Arc<str>, Traced)>,
    pub(super) streams: BTreeMap<StreamId, StreamEntry>,
    pub(super) objects: BTreeMap<ObjectName, ObjectEntry>,
    pub(super) operating: Operating,
    pub(super) groups: BTreeMap<MembershipId, mpsc::Sender<GroupEvent>>,
    pings: VecDeque<(u64, oneshot::Sender<()>)>,
    asked: u64,
    pub(super) generation: Generation,
    /// There is no server: another one is being searched, or none is wanted.
    lost: bool,
    closing: Option<oneshot::Sender<Result<(), Error>>>,
    /// Until when the last writes to objects may delay the close.
    closes_by: Option<tokio::time::Instant>,
    /// Events for which a receiver has no room. Later events wait behind them.
    held: Option<Held>,
}

struct Opening {
    entry: StreamEntry,
    answer: oneshot::Sender<Result<StreamId, Error>>,
}

type Held = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Task {
    pub(super) fn new(
        connection: Connection,
        events: mpsc::Sender<NetEvent>,
        tap: Option<mpsc::Sender<Box<ObjectMessage>>>,
        over: Arc<OnceLock<EndReason>>,
    ) -> Self {
        // A connection without a server has none to wait for.
        let lost = connection.far_id().is_none() && connection.near_id().is_some();
        Self {
            connection,
            over,
            events,
            tap,
            calls: BTreeMap::new(),
            opening: BTreeMap::new(),
            traced: BTreeMap::new(),
            writes: VecDeque::new(),
            streams: BTreeMap::new(),
            objects: BTreeMap::new(),
            operating: Operating::default(),
            groups: BTreeMap::new(),
            pings: VecDeque::new(),
            asked: 0,
            generation: 0,
            lost,
            closing: None,
            closes_by: None,
            held: None,
        }
    }

    pub(super) async fn run(
        mut self,
        mut jobs: mpsc::Receiver<Job>,
        mut drops: mpsc::UnboundedReceiver<(Dropped, Option<Generation>)>,
    ) {
        loop {
            self.deliver_events();
            self.drive_operations();
            if self.closes_by.is_some() && !self.has_open_writes() {
                break;
            }
            if self.survives_loss() {
                continue;
            }
            if let Some(over) = self.connection.ending() {
                // Pending requests fail. Events that arrived before the end are still delivered.
                let _ = self.over.set(over.clone());
                jobs.close();
                self.operating.close();
                self.calls.clear();
                self.opening.clear();
                self.pings.clear();
                match self.held.take() {
                    Some(held) => held.await,
                    None => return,
                }
                continue;
            }
            let room = self.connection.unsent() <= UNSENT_MAX;
            tokio::select! {
                () = wait(&mut self.held) => self.held = None,
                job = jobs.recv(), if room && self.closes_by.is_none() => match job {
                    Some(job) => job(&mut self),
                    None => self.begin_close(),
                },
                () = sleep_until(self.closes_by) => break,
                () = sleep_until(self.operating.machine.deadline()) => {}
                Some((what, of)) = drops.recv() => {
                    if matches!(what, Dropped::Everything) {
                        let _ = self.over.set(EndReason::Session(session::client::Closed::Here));
                        return;
                    }
                    // Streams and objects of an earlier server are gone already.
                    if of.is_none_or(|of| of == self.generation) {
                        self.handle_drop(&what);
                    }
                }
                // `ending` has the error at the next job.
                _ = self.connection.progress() => {}
            }
        }
        let _ = self
            .over
            .set(EndReason::Session(session::client::Closed::Here));
        self.operating.close();
        let closed = self.connection.close().await;
        if let Some(answer) = self.closing {
            let _ = answer.send(closed);
        }
    }

    /// After the loss of the server, continues with the search for another if that is configured.
    fn survives_loss(&mut self) -> bool {
        let Some(over) = self.connection.ending().cloned() else {
            return false;
        };
        // A MultiConnection handles the loss of a server itself.
        if self.tap.is_some() || !self.connection.search_server() {
            return false;
        }
        self.generation += 1;
        self.operating.close();
        self.calls.clear();
        self.opening.clear();
        self.traced.clear();
        self.writes.clear();
        self.pings.clear();
        self.asked = self.connection.pongs();
        self.objects.clear();
        let (connection, streams) = (&mut self.connection, &mut self.streams);
        connection.with_peers(|peers, _, _| streams.retain(|stream, _| peers.has(*stream)));
        if !std::mem::replace(&mut self.lost, true) {
            let error = over.to_error();
            let why = std::error::Error::source(&error)
                .map_or_else(|| error.to_string(), ToString::to_string);
            self.deliver(&self.events.clone(), NetEvent::Lost { why });
        }
        true
    }

    pub(crate) fn session(&mut self) -> &mut ClientSession {
        self.connection.session()
    }

    /// Stores the receiver of a call's answer.
    pub(super) fn expect(
        &mut self,
        call: Result<CallId, session::client::Error>,
        answer: oneshot::Sender<Result<Value, Error>>,
    ) {
        match call {
            Ok(call) => {
                self.calls.insert(call, answer);
            }
            Err(error) => {
                let _ = answer.send(Err(error.into()));
            }
        }
    }

    /// Ends a call's span with its answer.
    pub(super) fn follow(
        &mut self,
        call: &Result<CallId, session::client::Error>,
        mut traced: Traced,
    ) {
        match call {
            Ok(call) if traced.is_wanted() => {
                self.traced.insert(*call, traced);
            }
            Ok(_) => {}
            Err(error) => traced.fail(&error.to_string()),
        }
    }

    /// Sends a message about an object.
    pub(super) fn send_object_message(&mut self, message: &ObjectMessage) -> Result<(), Error> {
        let writes = message.events.iter().any(|event| {
            matches!(
                event,
                WireEvent::RequestChange { .. }
                    | WireEvent::RequestRemove { .. }
                    | WireEvent::Clear
                    | WireEvent::Send(_)
            )
        });
        if writes {
            let traced = self.connection.trace(What::Write, &message.name);
            if traced.is_wanted() {
                if self.writes.len() >= WRITES_TRACED_MAX {
                    self.writes.pop_front();
                }
                self.writes.push_back((message.name.clone(), traced));
            }
        }
        Ok(self.session().send_object(message)?)
    }

    /// Ends the span of the oldest write to an object if this message answers it.
    fn end_write_span(&mut self, message: &ObjectMessage) {
        let of = |(name, _): &(Arc<str>, Traced)| *name == message.name;
        let Some(at) = self.writes.iter().position(of) else {
            return;
        };
        for event in &message.events {
            if let WireEvent::Status { code, .. } = event {
                if let Some((_, mut traced)) = self.writes.remove(at) {
                    traced.fail(code);
                }
                return;
            }
            if matches!(
                event,
                WireEvent::Success { .. } | WireEvent::Remove { .. } | WireEvent::Send(_)
            ) {
                self.writes.remove(at);
                return;
            }
        }
    }

    /// Creates a message stream.
    pub(super) fn open(
        &mut self,
        entry: StreamEntry,
        answer: oneshot::Sender<Result<StreamId, Error>>,
    ) {
        match self.session().create_stream() {
            Ok(call) => {
                self.opening.insert(call, Opening { entry, answer });
            }
            Err(error) => {
                let _ = answer.send(Err(error.into()));
            }
        }
    }

    pub(super) fn ping(&mut self, answer: oneshot::Sender<()>) {
        if self.lost {
            return;
        }
        self.asked += 1;
        self.connection
            .ping(u32::try_from(self.asked & 0xffff_ffff).unwrap_or_default());
        self.pings.push_back((self.asked, answer));
    }

    pub(super) fn close(&mut self, answer: oneshot::Sender<Result<(), Error>>) {
        self.closing = Some(answer);
        self.begin_close();
    }

    fn begin_close(&mut self) {
        self.closes_by = Some(tokio::time::Instant::now() + CLOSE_PATIENCE);
    }

    /// As [`Self::deliver`], for the events of an object.
    pub(super) fn deliver_to<T: Send + 'static>(&mut self, to: &Outlet<T>, what: T) {
        // An earlier event for the same receiver may be waiting.
        let waiting = match self.held {
            Some(_) => Some(what),
            None => to.try_send(what),
        };
        if let Some(what) = waiting {
            let to = to.clone();
            self.hold(async move { to.send(what).await });
        }
    }

    fn hold(&mut self, delivery: impl Future<Output = ()> + Send + 'static) {
        let before = self.held.take();
        self.held = Some(Box::pin(async move {
            if let Some(before) = before {
                before.await;
            }
            delivery.await;
        }));
    }

    /// Delivers an event, now or when the receiver has room.
    pub(super) fn deliver<T: Send + 'static>(&mut self, to: &mpsc::Sender<T>, what: T) {
        match to.try_send(what) {
            // A dropped receiver does not want events.
            Ok(()) | Err(mpsc::error::TrySendError::Closed(_)) => {}
            Err(mpsc::error::TrySendError::Full(what)) => {
                let to = to.clone();
                self.hold(async move {
                    let _ = to.send(what).await;
                });
            }
        }
    }

    /// Delivers events until a receiver has no room.
    fn deliver_events(&mut self) {
        while self
            .pings
            .front()
            .is_some_and(|(number, _)| *number <= self.connection.pongs())
        {
            if let Some((_, answer)) = self.pings.pop_front() {
                let _ = answer.send(());
            }
        }
        while self.held.is_none() {
            let Some((event, at)) = self.connection.poll_event() else {
                break;
            };
            self.handle_event(event, at);
        }
        while self.held.is_none() {
            let event = self.connection.with_peers(|peers, _, _| peers.poll_event());
            match event.flatten() {
                None => return,
                Some(PeerEvent::Status { stream, status }) => self.stream_status(stream, status),
                Some(PeerEvent::Message(message)) => self.stream_message(message, Instant::now()),
                Some(PeerEvent::Group(group, event)) => self.group_event(group, event),
            }
        }
    }

    fn handle_event(&mut self, event: Event, at: Instant) {
        match event {
            Event::StreamReady { call, stream } => self.opened(call, stream),
            Event::Result { call, value } if self.operating.has(call) => {
                self.operating.handle_answer(call, Ok(value));
            }
            Event::Failed { call, status } if self.operating.has(call) => {
                self.operating.handle_answer(call, Err(status));
            }
            Event::Result { call, value } => {
                self.traced.remove(&call);
                if let Some(answer) = self.calls.remove(&call) {
                    let _ = answer.send(Ok(value));
                }
            }
            Event::Failed { call, status } => {
                if let Some(mut traced) = self.traced.remove(&call) {
                    traced.fail(&status.code);
                }
                if let Some(answer) = self.calls.remove(&call) {
                    let _ = answer.send(Err(Error::CallFailed(status)));
                } else if let Some(opening) = self.opening.remove(&call) {
                    let step = "createStream";
                    let _ = opening.answer.send(Err(Error::Refused { step, status }));
                }
            }
            Event::Call {
                request,
                name,
                args,
            } => {
                let call = NetEvent::Call {
                    request,
                    name,
                    args,
                };
                self.deliver(&self.events.clone(), call);
            }
            Event::Status { stream, status } if stream == StreamId::CONNECTION => {
                // Some servers refuse with a status of the connection.
                if status.is_error() {
                    for entry in self.streams.values_mut() {
                        entry.refuse(&status);
                    }
                }
                self.deliver(&self.events.clone(), NetEvent::Status(status));
            }
            Event::Status { stream, status } => self.stream_status(stream, status),
            Event::Message(message) => self.stream_message(message, at),
            Event::Progress { stream, progress } => self.stream_progress(stream, progress),
            Event::Object(message) => {
                self.end_write_span(&message);
                if !self.object_message(&message)
                    && let Some(tap) = self.tap.clone()
                {
                    self.deliver(&tap, message);
                }
            }
            Event::Connected(_) => {
                self.lost = false;
                if let Some(to) = self.connection.server().cloned() {
                    self.deliver(&self.events.clone(), NetEvent::Rejoined { to });
                }
            }
            Event::Rejected(_) | Event::Closed { .. } => {}
        }
    }

    fn opened(&mut self, call: CallId, stream: StreamId) {
        let Some(opening) = self.opening.remove(&call) else {
            return;
        };
        self.streams.insert(stream, opening.entry);
        if opening.answer.send(Ok(stream)).is_err() {
            // The caller has given up.
            self.handle_drop(&Dropped::Stream(stream));
        }
    }

    fn handle_drop(&mut self, what: &Dropped) {
        match what {
            Dropped::Stream(stream) => {
                let known = self.streams.remove(stream).is_some();
                if known && !self.delete_between_peers(*stream) {
                    // This only fails if the session is over, and the stream with it.
                    let _ = self.session().delete_stream(*stream);
                }
            }
            Dropped::Object(name, user) => self.leave_object(name, *user),
            Dropped::Group(group) => self.leave_group(*group),
            // This ends the task.
            Dropped::Everything => {}
        }
    }
}

async fn wait(held: &mut Option<Held>) {
    match held {
        Some(held) => held.await,
        None => std::future::pending().await,
    }
}
