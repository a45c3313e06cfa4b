//! The edge's part of the replicated state.
//!
//! There is one [`Replica`] per edge process. It holds every object that has a subscriber here. All
//! subscribers of an object have been sent everything that is held, so a version means the same for
//! all of them.
//!
//! Pass it the clients' requests, the origin's messages and the time; then take
//! [`poll_output`](Replica::poll_output) until there is nothing, and call
//! [`handle_timeout`](Replica::handle_timeout) at the [`deadline`](Replica::deadline).
//!
//! # Guarantees for a client
//!
//! * Every request gets one answer, in one update: `Success` for a value that was set, `Remove` for
//!   a slot that was removed, and the current state of slots whose change was refused. The answer
//!   to a message to all is the message itself.
//! * If an update without a status contains a slot that the client asked to change, the change was
//!   not made. Until its request is answered, the client gets neither others' changes of that slot
//!   nor a version that includes them; the answer has the slot's current state.
//! * Answers to a client's requests about one object come in their order.
//! * `Unavailable` means that no origin ever received the request. `Undecided` means that its outcome
//!   is unknown. The edge proposes an empty entry under the request's number, and the Raft log applies
//!   whichever of the two is committed first. The client sees an applied request as a change by another. A
//!   client that numbers its requests learns the outcome by repeating the request.
//! * After `Release` the client gets nothing about the object, not even answers.
//!
//! # Numbers
//!
//! Each write, message, lock and unlock takes the next number of the client's session, in the order
//! of arrival. A client that reconnects at another edge can state the number of its next request
//! ([`handle_resume`](Replica::handle_resume)) and repeat unanswered requests. They are answered
//! and not applied twice.
//!
//! Only that call makes a connection use the client's own session, which is taken from the
//! connection that had it: a client may have several connections at one edge, but only one of them
//! uses the session. Earlier requests of a connection are numbered in a temporary session that ends
//! with it. A connection that has lost the session is closed at its next request, which could not have
//! the number that its client has given it.
//!
//! # What may be lost
//!
//! Messages to all that are applied while an edge is not attached reach its clients when it
//! attaches, if the origin still remembers them; the ledger itself keeps slots, not messages. The
//! sender gets its answer in any case. A [follower](Replica::handle_follow) gets the missing messages, or `Mark::Missed`.
//!
//! A log may be lost with all its origins. The edge then attaches to one with another name, and
//! everything that it has seen is void: it registers there, opens the objects that its clients use,
//! and claims the streams that they publish. The clients stay connected.

mod answers;
mod applied;
mod barriers;
mod batches;
mod departed;
mod events;
mod following;
mod interface;
mod life;
mod limited;
pub mod limits;
mod object;
mod operations;
mod pacer;
mod parts;
mod probing;
mod publications;
mod readers;
mod requests;
mod sending;
mod session;
mod subscriptions;
mod timers;

pub use batches::{batches, is_invalid};
pub use interface::{
    Access, CallId, CallResult, ClaimOutcome, Mark, Misbehaviour, Operated, Output, Position,
    Recipients, Setup, Subscriber, SubscriberId,
};
pub use pacer::{Batch, Pace, Paced, Pacer};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use model::object::{ObjectEvent, ObjectUpdate};
use model::{
    EdgeLife, Epoch, LogIndex, NodeId, ObjectKey, ObjectKind, SessionId, StreamKey, Version,
};

use crate::command::Request;
use crate::edge;
use crate::effect::StreamState;
use crate::name::LogName;
use crate::room::Operation;
use crate::shortage::Shortage;
use crate::wire::ToEdge;
use barriers::Barriers;
use departed::Departed;
use object::Object;
use parts::Parts;
use publications::Publication;
use session::Session;
use timers::{Timer, Timers};

/// The edge's part: one per edge process.
#[derive(Debug)]
pub struct Replica {
    setup: Setup,
    random: model::SplitMix,
    life: EdgeLife,
    /// Whether the ledger knows this life.
    registered: bool,
    link: Link,
    leader: Option<NodeId>,
    /// The log that the edge has seen.
    log: LogName,
    /// The newest entry of it whose effects were seen.
    seen: LogIndex,
    /// How many messages of each object that entry has had so far.
    messages: BTreeMap<ObjectKey, u32>,
    /// The edge's own session.
    own: SessionId,
    /// Sessions that began in this life, without that one.
    begun: u64,
    sessions: BTreeMap<SessionId, Session>,
    /// Sessions whose clients left, to be reported to the ledger.
    ending: Vec<SessionId>,
    /// Sessions whose clients left and may reconnect, here or elsewhere.
    departed: Departed,
    subscribers: BTreeMap<SubscriberId, Client>,
    /// Subscribers that act under a lease.
    fences: BTreeMap<SubscriberId, crate::lease::Fence>,
    /// Subscribers whose connections are being closed.
    dismissed: BTreeSet<SubscriberId>,
    objects: BTreeMap<ObjectKey, Object>,
    /// Objects that the ledger has open for the edge, and that the edge does not need any more.
    closing: BTreeSet<ObjectKey>,
    /// Objects whose opening waits until the edge has fewer than [`limits::OWN_REQUESTS_AHEAD`] requests.
    unopened: VecDeque<ObjectKey>,
    uses_waiting: usize,
    uses_asked: u64,
    barriers: Barriers,
    publications: BTreeMap<u64, Publication>,
    followed: BTreeMap<StreamKey, Option<StreamState>>,
    timers: Timers,
    outputs: VecDeque<Output>,
    parts: Parts,
    probe: probing::Probe,
    operations: operations::Operations,
    recalls: following::Recalls,
    /// The followers have been sent [`Mark::Stalled`].
    is_stalled: bool,
    shortage: Shortage,
}

/// How the edge is attached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Detached,
    /// Requested, not answered. `again` if it was attached here before, under an earlier life:
    /// messages before the answer are for that one.
    Attaching {
        again: bool,
    },
    Attached,
}

/// A client.
#[derive(Debug, Default)]
struct Client {
    /// The session of its requests, from the first on. No two members have the same.
    session: Option<SessionId>,
    /// The objects that it subscribes to, or has asked to.
    keys: BTreeSet<ObjectKey>,
    /// The limit that it was notified of last.
    limited: Option<&'static str>,
    /// Another connection has taken its session, and it has not resumed since.
    is_evicted: bool,
    /// The objects in which it may be present: whether it may reconnect, and the operation that ends its presence.
    present: BTreeMap<ObjectKey, (bool, Operation)>,
}

impl Replica {
    /// An edge that is not attached yet.
    #[must_use]
    pub fn new(setup: Setup, _now: Instant) -> Self {
        let mut random = model::SplitMix(setup.seed);
        let life = EdgeLife {
            edge: setup.edge.clone(),
            // Random bits distinguish lives that begin in the same second, or without a clock.
            incarnation: u64::from(setup.born) << 32 | random.draw() >> 32,
        };
        let own = life::family(&mut random, setup.session_prefix);
        let mut replica = Self {
            setup,
            random,
            life,
            registered: false,
            link: Link::Detached,
            leader: None,
            log: LogName::default(),
            seen: LogIndex(0),
            messages: BTreeMap::new(),
            own,
            begun: 0,
            sessions: BTreeMap::new(),
            ending: Vec::new(),
            departed: Departed::default(),
            subscribers: BTreeMap::new(),
            fences: BTreeMap::new(),
            dismissed: BTreeSet::new(),
            objects: BTreeMap::new(),
            closing: BTreeSet::new(),
            unopened: VecDeque::new(),
            parts: Parts::default(),
            probe: probing::Probe::default(),
            operations: operations::Operations::default(),
            recalls: following::Recalls::default(),
            is_stalled: false,
            shortage: Shortage::None,
            uses_waiting: 0,
            uses_asked: 0,
            barriers: Barriers::default(),
            publications: BTreeMap::new(),
            followed: BTreeMap::new(),
            timers: Timers::default(),
            outputs: VecDeque::new(),
        };
        replica.sessions.insert(own, Session::new(false, None, 1));
        replica.push_own(Request::Edge(edge::Request::Register), Bytes::new());
        replica
    }

    /// The log that the edge saw last.
    #[must_use]
    pub fn log(&self) -> LogName {
        self.log
    }

    /// The life under which the edge is known.
    #[must_use]
    pub fn life(&self) -> &EdgeLife {
        &self.life
    }

    /// Whether the edge is attached to an origin that knows a leader.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.link == Link::Attached && self.leader.is_some()
    }

    /// The newest entry whose effects the edge has seen, if it holds any object.
    #[must_use]
    pub fn followed_up_to(&self) -> Option<LogIndex> {
        (!self.objects.is_empty()).then_some(self.seen)
    }

    /// Whether the edge has begun a life, and does not get the messages of all its objects yet.
    #[must_use]
    pub fn is_registering(&self) -> bool {
        let reopens = |pending: &session::Pending| {
            use crate::object::Request::{Open, Watch};
            matches!(
                &pending.content,
                session::Content::Edge(Request::Object(
                    Open { have: Some(_), .. } | Watch { have: Some(_), .. }
                ))
            )
        };
        let own = self.sessions.get(&self.own);
        !self.registered || own.is_some_and(|own| own.requests.iter().any(reopens))
    }

    /// The version that is held of an object.
    #[must_use]
    pub fn held(&self, key: &ObjectKey) -> Option<(Epoch, Version)> {
        let held = self.objects.get(key)?.held.as_ref()?;
        Some((held.epoch, held.version))
    }

    // ----- from the origin

    /// A new link to an origin is open. Requests that were sent on another are repeated.
    pub fn handle_attached_link(&mut self, now: Instant) {
        self.handle_detached(now);
        self.attach(false, now);
    }

    /// The origin says what the cluster lacks. Operations that are not proposed yet are refused when a shortage begins.
    pub fn set_shortage(&mut self, shortage: Shortage) {
        if std::mem::replace(&mut self.shortage, shortage) < shortage {
            self.refuse_queued_operations();
        }
    }

    /// The link to the origin has ended.
    pub fn handle_detached(&mut self, now: Instant) {
        self.link = Link::Detached;
        self.leader = None;
        self.forget_attachment();
        self.timers.cancel(&Timer::Reattach);
        self.watch_stall(now);
    }

    /// Forgets the attachment. Pending requests to the origin get no answers any more.
    fn forget_attachment(&mut self) {
        self.parts = Parts::default();
        self.barriers.interrupted();
        self.probe.interrupted();
        self.recalls.is_asking = false;
    }

    /// A message from the origin.
    ///
    /// # Errors
    /// The origin violated the protocol. End the attachment and attach again.
    pub fn handle_message(&mut self, message: ToEdge, now: Instant) -> Result<(), Misbehaviour> {
        match (&self.link, &message) {
            (_, ToEdge::Leaving) => {
                self.outputs.push_back(Output::Reattach);
                return Ok(());
            }
            (
                Link::Attached,
                ToEdge::Holds { .. } | ToEdge::Attached { .. } | ToEdge::Resumed { .. },
            ) => {
                return Err(Misbehaviour::AttachedTwice);
            }
            (Link::Attached, _)
            | (
                Link::Attaching { .. },
                ToEdge::Holds { .. } | ToEdge::Attached { .. } | ToEdge::Resumed { .. },
            ) => {}
            (Link::Attaching { again: true }, _) => return Ok(()),
            (Link::Attaching { again: false } | Link::Detached, _) => {
                return Err(Misbehaviour::NotAttached);
            }
        }
        match message {
            ToEdge::Attached {
                log,
                index,
                known,
                objects,
                streams,
            } => self.attached((log, index), known, objects, streams, now),
            ToEdge::Resumed { index } => self.resumed(index, now),
            ToEdge::Stream { key, state } => {
                self.stream_is(key, state);
                Ok(())
            }
            ToEdge::Holds { objects, streams } => self.holds(objects, streams),
            ToEdge::Part(part) => self.part(part),
            ToEdge::Applied(applied) => {
                let applied = self.whole(applied);
                self.applied(applied, now)
            }
            ToEdge::Rooms { is_enabled, index } => {
                self.probed(is_enabled, index, now);
                Ok(())
            }
            ToEdge::Recalled {
                after,
                complete_after,
                messages,
            } => {
                self.recalled(after, complete_after, &messages);
                Ok(())
            }
            ToEdge::Barrier { id } => self.barrier_passed(id, now),
            ToEdge::Leader(leader) => {
                self.leader_is(leader, now);
                Ok(())
            }
            ToEdge::Leaving | ToEdge::Extended => Ok(()),
        }
    }

    // ----- time and output

    /// Handles what is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        while let Some(timer) = self.timers.pop_due(now) {
            match timer {
                Timer::Reattach => {
                    self.outputs.push_back(Output::Reattach);
                    self.timers
                        .set(Timer::Reattach, now + limits::REATTACH_AGAIN);
                }
                Timer::Register => self.begin_life(now),
                Timer::Retry(session) => self.retry(session, now),
                Timer::Due(session) => self.give_up_overdue(session, now),
                Timer::Uses(key) => self.give_up_uses(&key, now),
                Timer::Linger(key) => self.close_unused(*key, now),
                Timer::Departed(session) => self.end_departed(session, now),
                Timer::Operations => self.tick_operations(now),
                Timer::Gathered => self.pump_operations(now),
                Timer::Mark => self.renew_marks(now),
                Timer::Stall => self.set_stalled(true),
            }
        }
    }

    /// When [`handle_timeout`](Self::handle_timeout) must be called. It may find nothing to do.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// What the shell must do next. Call this until there is nothing.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    // ----- updates for clients

    fn notify(&mut self, to: Recipients, key: &ObjectKey, events: Vec<ObjectEvent>) {
        if events.is_empty() {
            return;
        }
        let object = self.objects.get(key);
        let kind = object.map_or(ObjectKind::Temporary, |object| object.kind);
        let version = object.map_or(Version(0), |object| match to {
            Recipients::One(who) => object.version_for(who),
            Recipients::Many { .. } => object.version(),
        });
        self.notify_as(to, key, kind, version, events);
    }

    fn notify_as(
        &mut self,
        to: Recipients,
        key: &ObjectKey,
        kind: ObjectKind,
        version: Version,
        events: Vec<ObjectEvent>,
    ) {
        self.outputs.push_back(Output::Update {
            to,
            key: key.clone(),
            position: Position {
                log: self.log,
                index: self.seen,
                ordinal: self.messages.get(key).copied().unwrap_or(0),
            },
            update: Arc::new(ObjectUpdate {
                name: key.name.clone(),
                kind,
                version,
                events,
            }),
            is_operation: false,
        });
    }
}
