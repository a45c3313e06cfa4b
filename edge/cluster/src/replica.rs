//! The edge's replica of the log: shared objects, and who publishes what.
//!
//! One task per edge feeds requests of clients and of the placement of streams to
//! [`ledger::Replica`], which decides, and carries out what it returns: messages to the origin that the
//! edge is attached to ([`attach`]), updates to the shards whose clients use an object, and events of
//! streams to their placement.
//!
//! An update is sent to each shard once, with the list of all subscribers. A shard finds its own clients
//! in it, because their numbers begin with the shard's index.

mod attach;
mod delivery;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ledger::Effect;
use ledger::Replica;
use ledger::effect::StreamState;
use ledger::object;
use ledger::replica::{
    Access, CallId, CallResult, ClaimOutcome, Operated, Pacer, Recipients, Setup, Subscriber,
    SubscriberId,
};
use ledger::wire::ToEdge;
use model::object::{ObjectStatus, ObjectUpdate};
use model::{ObjectKey, ObjectKind, ObjectName, Policy, SessionId, StreamKey};
use node::clock::now;
use node::resolve::Addresses;
use node::telemetry::{Kind, Phase, SpanPlace, is_traced};
use relay::PublicationId;
use relay::placement::ToLog;
use session::object::{Follow, ObjectRequest, Position, Progress};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tracing::{info, warn};

use self::attach::{Attach, AttachEvent};
use crate::link::LinkSetup;
use edge_config::limits::INBOX_BATCH;
use edge_observe::trace::DeliverySpan;
use edge_runtime::mailbox::Shards;
use node::clock::sleep_until;

/// A request to the replica.
pub enum Request {
    /// A client asks something of an object.
    Object {
        /// The client.
        by: Subscriber,
        /// The object.
        key: ObjectKey,
        /// What it asks.
        request: Box<ObjectRequest>,
        /// See [`Access::operate`].
        may_operate: bool,
        /// How conflicts are resolved.
        policy: Policy,
        /// Trace context, or empty.
        trace: Bytes,
    },
    /// A client continues a session that it had at another edge, or here.
    Resume {
        /// The client.
        client: SubscriberId,
        /// The session.
        session: SessionId,
        /// The number of its next request.
        next: u64,
    },
    /// A client locks an object.
    Lock {
        /// The client.
        by: Subscriber,
        /// The object.
        key: ObjectKey,
        /// What the client may do with it.
        access: Access,
        /// The longest time it may hold the lock.
        lease_ms: u32,
        /// Identifies the response, [`ClientEvent::Called`].
        call: CallId,
        /// Trace context, or empty.
        trace: Bytes,
    },
    /// A client releases one level of its lock.
    Unlock {
        /// The client.
        by: Subscriber,
        /// The object.
        key: ObjectKey,
        /// Identifies the response, [`ClientEvent::Called`].
        call: CallId,
        /// Trace context, or empty.
        trace: Bytes,
    },
    /// A client increments, appends, or sets its presence.
    Operation {
        /// The client.
        by: Subscriber,
        /// Identifies the response, [`ClientEvent::Operated`].
        call: CallId,
        /// The operation.
        operation: Box<ledger::room::Operation>,
    },
    /// A client has disconnected.
    Left(SubscriberId),
    /// A message of the placement of streams. Answered by [`StreamEvent`]s.
    Streams(
        ToLog,
        /// Trace context of a claim, or empty.
        Bytes,
    ),
}

/// Sends requests to the replica.
#[derive(Clone, Debug)]
pub struct Handle {
    inbox: mpsc::UnboundedSender<Request>,
}

impl Handle {
    /// Queues a request. The requests that a client may have in flight, and the numbers of streams and
    /// connections, bound the queue.
    pub fn send(&self, request: Request) {
        let _ = self.inbox.send(request);
    }

    /// A handle that does not keep the task running.
    pub fn downgrade(&self) -> WeakHandle {
        WeakHandle {
            inbox: self.inbox.downgrade(),
        }
    }
}

/// Sends requests to the replica, as long as there is a [`Handle`].
#[derive(Debug)]
pub struct WeakHandle {
    inbox: mpsc::WeakUnboundedSender<Request>,
}

impl WeakHandle {
    /// Queues a request, see [`Handle::send`].
    pub fn send(&self, request: Request) {
        if let Some(inbox) = self.inbox.upgrade() {
            let _ = inbox.send(request);
        }
    }
}

impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Request")
    }
}

/// What clients of a shard learn of shared objects.
pub enum ClientEvent {
    /// An object has changed, or a request is answered.
    Updated {
        /// Clients of all shards.
        to: Recipients,
        /// The update.
        update: Arc<ObjectUpdate>,
        /// The position of each message or confirmation in it.
        positions: Vec<Position>,
        /// Counts the clients, if the change is traced.
        span: Option<Arc<DeliverySpan>>,
    },
    /// A progress report for the followers of an object's messages.
    Marked {
        /// Clients of all shards.
        to: Arc<[SubscriberId]>,
        /// The object.
        name: ObjectName,
        /// Its kind.
        kind: ObjectKind,
        /// The position that the followers have reached, a gap in their messages, or the start or end of a stall.
        progress: Progress,
    },
    /// The response to [`Request::Operation`].
    Operated {
        /// The client.
        client: SubscriberId,
        /// The request.
        call: CallId,
        /// Its result.
        result: Operated,
    },
    /// A limit refuses a request. The client gets a status that cannot name the limit.
    Limited {
        /// The client.
        client: SubscriberId,
        /// The object.
        name: ObjectName,
        /// The status.
        status: ObjectStatus,
        /// The limit, and how much it allows.
        why: String,
    },
    /// The response to [`Request::Lock`] or [`Request::Unlock`].
    Called {
        /// The client.
        client: SubscriberId,
        /// The request.
        call: CallId,
        /// Its result.
        result: CallResult,
    },
    /// The numbers of this client's requests cannot be continued: it must reconnect.
    Dismiss(SubscriberId),
    /// The cluster has forgotten the client's session.
    SessionLost(SubscriberId),
}

/// What the placement of streams learns from the log.
#[derive(Debug)]
pub enum StreamEvent {
    /// A claim is decided.
    Claim {
        /// The publish.
        publication: PublicationId,
        /// The decision.
        outcome: ClaimOutcome,
    },
    /// Another client wants the name: the publisher must prove that it is alive.
    Challenged {
        /// The publish.
        publication: PublicationId,
    },
    /// The state of a followed stream.
    State {
        /// The stream.
        key: StreamKey,
        /// Its state.
        state: StreamState,
    },
}

/// A handle, and the receiver for [`Task::new`].
pub fn channel() -> (Handle, mpsc::UnboundedReceiver<Request>) {
    let (inbox, receiver) = mpsc::unbounded_channel();
    (Handle { inbox }, receiver)
}

/// How long the last messages may take when the edge ends.
const END_TIMEOUT: Duration = Duration::from_millis(300);

/// The receivers of the replica's events.
pub struct Receivers {
    /// Clients of all shards, and then the [chats](crate::chats).
    pub clients: Shards<ClientEvent>,
    /// The placement of streams.
    pub streams: mpsc::UnboundedSender<StreamEvent>,
    /// Claims of quota slots, see [`is_place`](edge_runtime::ids::is_place).
    pub places: Box<dyn Fn(StreamEvent) + Send>,
}

/// The task of the replica.
pub struct Task {
    replica: Replica,
    pacer: Pacer,
    attach: Attach,
    inbox: mpsc::UnboundedReceiver<Request>,
    receivers: Receivers,
    /// Encoded messages to the origin.
    ready: Vec<Bytes>,
    /// The span of the change that is being delivered.
    span: Option<Arc<DeliverySpan>>,
    /// The cluster has counted this edge as lost, and it has not opened all its objects again.
    is_lost: bool,
}

impl Task {
    /// A task that attaches to one of the addresses.
    pub fn new(
        setup: Setup,
        inbox: mpsc::UnboundedReceiver<Request>,
        link: LinkSetup,
        addresses: watch::Receiver<Addresses>,
        receivers: Receivers,
    ) -> Self {
        Self {
            replica: Replica::new(setup, Instant::now().into()),
            pacer: Pacer::default(),
            attach: Attach::new(link, addresses),
            inbox,
            receivers,
            ready: Vec::new(),
            span: None,
            is_lost: false,
        }
    }

    /// Runs until all handles are dropped and the last messages are sent.
    pub async fn run(mut self) {
        let mut batch = Vec::with_capacity(INBOX_BATCH);
        let mut until = None;
        loop {
            self.carry_out();
            let deadline = [self.replica.deadline(), self.pacer.deadline()];
            let deadline = deadline.into_iter().flatten().min().map(Instant::from);
            tokio::select! {
                count = self.inbox.recv_many(&mut batch, INBOX_BATCH), if until.is_none() => {
                    if count == 0 {
                        until = Some(Instant::now() + END_TIMEOUT);
                    }
                    let now = now();
                    for request in batch.drain(..) {
                        self.handle(request, now);
                    }
                }
                event = self.attach.next_event(&mut self.ready) => self.handle_attachment(event),
                () = sleep_until(deadline) => {
                    self.replica.handle_timeout(now());
                    self.pacer.handle_timeout(now());
                }
                () = sleep_until(until) => return,
            }
        }
    }

    fn handle(&mut self, request: Request, now: std::time::Instant) {
        let replica = &mut self.replica;
        match request {
            Request::Object {
                by,
                key,
                request,
                may_operate,
                policy,
                trace,
            } => {
                let access = Access {
                    read: request.access.read,
                    write: request.access.write,
                    operate: may_operate,
                };
                let follow = request.follow.map(|follow| (key.clone(), follow));
                replica.handle_ask(
                    by,
                    key,
                    request.kind,
                    request.version,
                    access,
                    policy,
                    request.asks,
                    trace,
                    now,
                );
                if let Some((key, follow)) = follow {
                    let since = match follow {
                        Follow::FromNow => None,
                        Follow::After(position) => Some(delivery::from_client(position)),
                    };
                    replica.handle_follow(by.id, &key, since);
                }
            }
            Request::Operation {
                by,
                call,
                operation,
            } => replica.handle_operation(by, call, *operation, now),
            Request::Resume {
                client,
                session,
                next,
            } => replica.handle_resume(client, session, next, now),
            Request::Lock {
                by,
                key,
                access,
                lease_ms,
                call,
                trace,
            } => replica.handle_lock(by, key, access, lease_ms, call, trace, now),
            Request::Unlock {
                by,
                key,
                call,
                trace,
            } => replica.handle_unlock(by, key, call, trace, now),
            Request::Left(client) => replica.handle_left(client, now),
            Request::Streams(message, trace) => message.apply(replica, trace, now),
        }
    }

    fn handle_attachment(&mut self, event: AttachEvent) {
        match event {
            AttachEvent::Open => {
                // These were for the origin before.
                self.ready.clear();
                self.replica.handle_attached_link(now());
            }
            AttachEvent::Received(batch) => {
                let now = now();
                self.replica
                    .set_shortage(ledger::Shortage::from_number(batch.shortage));
                for message in batch.messages {
                    if let Err(error) = self.handle_message(message, now) {
                        warn!(error, "detaching from an origin that violates the protocol");
                        self.detach();
                        return;
                    }
                }
            }
            AttachEvent::Broken => self.detach(),
        }
    }

    fn handle_message(&mut self, message: Bytes, now: std::time::Instant) -> Result<(), String> {
        let message = ToEdge::decode(message).map_err(|error| error.to_string())?;
        let span = delivery_span(&message);
        let life = self.replica.life().incarnation;
        let is_state = matches!(message, ToEdge::Attached { .. });
        let before = self.replica.followed_up_to().filter(|index| index.0 > 0);
        let handled = self.replica.handle_message(message, now);
        if self.replica.life().incarnation != life {
            self.is_lost = true;
            warn!(
                "the cluster counted this edge as lost: its clients lose their locks, and miss the messages of shared objects until it has registered again"
            );
        } else if self.is_lost && !self.replica.is_registering() {
            self.is_lost = false;
            info!("this edge has registered again, and gets the messages of all shared objects");
        } else if is_state
            && let Some((before, after)) = before.zip(self.replica.followed_up_to())
            && after > before
        {
            info!(
                entries = after.0 - before.0,
                "the origin has sent the state of shared objects instead of the entries that this edge has missed: its clients miss the messages in those"
            );
        }
        if span.is_some() {
            self.span = span;
            self.carry_out();
            self.span = None;
        }
        handled.map_err(|error| error.to_string())
    }

    fn detach(&mut self) {
        self.ready.clear();
        self.replica.handle_detached(now());
        self.attach.leave();
    }
}

/// The span of delivering a traced change of an object to the clients of this edge.
fn delivery_span(message: &ToEdge) -> Option<Arc<DeliverySpan>> {
    let ToEdge::Applied(applied) = message else {
        return None;
    };
    if applied.trace.is_empty() || !is_traced() {
        return None;
    }
    let object = applied.effects.iter().find_map(|effect| {
        if let Effect::Object(object::Effect::Changed { key, .. }) = effect {
            Some(key)
        } else {
            None
        }
    })?;
    let parent = SpanPlace::parse(&applied.trace);
    let mut phase = Phase::child("object.deliver", Kind::Consumer, parent);
    phase.show("selvage.object.key", object);
    phase.count("selvage.raft.index", applied.index.0);
    DeliverySpan::new(phase, "selvage.subscribers")
}
