//! Streams at this edge: subscriptions for outputs, and publishes of clients.
//!
//! An output implements [`relay::Output`] and subscribes with [`Handle::subscribe`]. That is all it needs:
//! which origin carries the stream, and what happens when an origin or a publisher is lost, is decided
//! here. Each stream is subscribed once, however many outputs it has.
//!
//! One task per edge drives [`relay::Placement`], which decides, and carries out its actions. Only control
//! messages pass through the task. Frames go straight from a publisher's shard to a link, and from a link
//! to the stream and its outputs.

mod charges;
mod telemetry;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use model::{OriginId, StreamKey};
use node::budget::{Account, Short};
use node::clock::now;
use node::link::PerAddress;
use node::resolve::Addresses;
use node::telemetry::{Kind, Phase, SpanPlace};
use parking_lot::Mutex;
use problems::Inspection;
use problems::recording::TailsWatch;
use relay::placement::{Action, Placement, Request, Settings, ToLog};
use relay::{
    LinkId, OnLink, Output, OutputId, PublicationId, Reach, Tail, ToPlacement, ToPublisher,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use self::charges::Charges;
pub use self::charges::OutputCharge;
use crate::jobs::{Demand, Directory};
use crate::link::{self, LinkEvent, LinkHandle, LinkSetup, PublishEvent, Publishers};
use crate::replica::{self, StreamEvent};
use edge_observe::trace::Fault;
use edge_observe::trace::Spans;
use node::clock::sleep_until;

/// The origins that streams can be placed at.
pub type Reachable = BTreeSet<OriginId>;

/// Subscribes to streams and publishes them. Clones are the same.
#[derive(Clone, Debug)]
pub struct Handle {
    inbox: mpsc::UnboundedSender<Message>,
    last_output: Arc<AtomicU64>,
    is_cut_off: Arc<AtomicBool>,
    jobs: Directory,
    charges: Charges,
    tails: Arc<Mutex<TailsWatch>>,
    /// Its subscriptions start pulls on demand, and keep them running.
    is_for_viewers: bool,
}

/// What players are told while [`Handle::is_cut_off`]. Addresses and causes are for operators only.
pub const CUT_OFF: &str = "this edge cannot reach an origin";

/// How long an edge that shuts down waits for origins to store the ends of its recordings. Pings reveal a hung origin in 5 s.
const TAILS_TIMEOUT: Duration = Duration::from_secs(6);

/// How long an edge that shuts down waits for backup encoders to take over. That needs two entries of the Raft log.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// A message to the task. See the methods of [`Handle`].
pub enum Message {
    Subscribe {
        key: StreamKey,
        reach: Reach,
        id: OutputId,
        output: Arc<dyn Output<Spans>>,
        span: Option<SpanPlace>,
    },
    Unsubscribe {
        key: StreamKey,
        id: OutputId,
    },
    Publish(PublicationId, Request<Spans>),
    Publisher(PublicationId, ToPlacement),
    Tail(PublicationId, Tail),
    Leave(oneshot::Sender<()>),
    End,
}

impl Handle {
    /// The same for the server's own jobs, which are no viewers.
    pub fn for_jobs(&self) -> Self {
        Self {
            is_for_viewers: false,
            ..self.clone()
        }
    }

    /// The jobs that streams may have.
    pub const fn jobs(&self) -> &Directory {
        &self.jobs
    }

    /// Charges an output that viewers cause, before it subscribes.
    ///
    /// # Errors
    /// The process cannot afford it.
    pub fn charge(&self, key: &StreamKey, account: &Account) -> Result<OutputCharge, Short> {
        self.charges.open(key, account)
    }

    /// Subscribes an output to a stream, until the subscription is dropped. The first event is
    /// [`Attached`](relay::Event::Attached). `span` is the span of the request, if it has one.
    pub fn subscribe(
        &self,
        key: StreamKey,
        output: Arc<dyn Output<Spans>>,
        span: Option<SpanPlace>,
    ) -> Subscription {
        self.subscribe_with((key, Reach::Live), output, span)
    }

    /// As [`Self::subscribe`], with or without the past.
    pub fn subscribe_with(
        &self,
        (key, reach): (StreamKey, Reach),
        output: Arc<dyn Output<Spans>>,
        span: Option<SpanPlace>,
    ) -> Subscription {
        let id = OutputId(self.last_output.fetch_add(1, Ordering::Relaxed));
        self.send(Message::Subscribe {
            key: key.clone(),
            reach,
            id,
            output,
            span,
        });
        Subscription {
            _demand: self.is_for_viewers.then(|| self.jobs.demand(&key)),
            streams: self.clone(),
            key,
            id,
        }
    }

    /// A client wants to publish. Its shard receives [`PublishEvent`]s.
    pub fn publish(&self, publication: PublicationId, request: Request<Spans>) {
        self.send(Message::Publish(publication, request));
    }

    /// Passes on a publisher's message.
    pub fn tell(&self, publication: PublicationId, message: ToPlacement) {
        self.send(Message::Publisher(publication, message));
    }

    /// See [`Placement::keep_tail`].
    pub fn keep_tail(&self, publication: PublicationId, tail: Tail) {
        self.send(Message::Tail(publication, tail));
    }

    /// Reports the recordings whose ends are not stored.
    pub fn inspect(&self, inspection: &mut Inspection) {
        let mut tails = self.tails.lock();
        tails.inspect(inspection);
    }

    /// Whether the edge has lost its links to all origins, and cannot know what is published. Before its
    /// first link, the gate refuses clients.
    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Relaxed)
    }

    /// Why a live stream has no media.
    pub fn why_absent(&self, key: &StreamKey, is_published: bool) -> Fault {
        let (is_cut_off, catalog) = (self.is_cut_off(), self.jobs.catalog());
        match catalog.failing.get(&key.source().path()) {
            Some(code) if !is_cut_off && !is_published => Fault::pull_failed(code),
            Some(_) | None => Fault::absent(is_cut_off, is_published),
        }
    }

    pub fn set_cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Ordering::Relaxed);
    }

    /// Gives each stream to a backup encoder at another edge, if one is ready, and waits for that: up to [`HANDOVER_TIMEOUT`].
    pub async fn hand_over(&self) {
        let (done, is_done) = oneshot::channel();
        self.send(Message::Leave(done));
        let _ = tokio::time::timeout(HANDOVER_TIMEOUT, is_done).await;
    }

    /// Ends the task after all earlier messages, and waits for that: up to [`TAILS_TIMEOUT`].
    pub async fn end(&self) {
        self.send(Message::End);
        self.inbox.closed().await;
    }

    /// The queue is unbounded: a message costs the task less than the client's command behind it costs
    /// the shard.
    fn send(&self, message: Message) {
        // After the end, outputs of the HTTP port may still unsubscribe.
        let _ = self.inbox.send(message);
    }
}

/// A subscription of one output. Unsubscribes when dropped.
#[derive(Debug)]
pub struct Subscription {
    streams: Handle,
    key: StreamKey,
    id: OutputId,
    _demand: Option<Demand>,
}

impl Subscription {
    /// Why the subscribed stream has no media.
    pub fn why_absent(&self, is_published: bool) -> Fault {
        self.streams.why_absent(&self.key, is_published)
    }

    /// See [`Handle::is_cut_off`].
    pub fn is_cut_off(&self) -> bool {
        self.streams.is_cut_off()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.streams.send(Message::Unsubscribe {
            key: self.key.clone(),
            id: self.id,
        });
    }
}

/// A handle, and the receiver for [`Task::new`].
pub fn channel() -> (Handle, mpsc::UnboundedReceiver<Message>) {
    let (inbox, receiver) = mpsc::unbounded_channel();
    let (last_output, is_cut_off) = Default::default();
    (
        Handle {
            inbox,
            last_output,
            is_cut_off,
            jobs: Directory::default(),
            charges: Charges::default(),
            tails: Arc::default(),
            is_for_viewers: true,
        },
        receiver,
    )
}

/// The task's sources of events.
pub struct Sources {
    /// Messages of outputs and publishers.
    pub inbox: mpsc::UnboundedReceiver<Message>,
    /// Events of the replicated log.
    pub log: mpsc::UnboundedReceiver<StreamEvent>,
    /// Addresses of origins.
    pub addresses: watch::Receiver<Addresses>,
}

/// The task.
pub struct Task {
    placement: Placement<Spans>,
    inbox: mpsc::UnboundedReceiver<Message>,
    log: mpsc::UnboundedReceiver<StreamEvent>,
    replica: replica::Handle,
    publishers: Arc<Publishers>,
    /// Spans of claims without a decision.
    claims: BTreeMap<PublicationId, Phase>,
    setup: LinkSetup,
    connections: PerAddress,
    link_ids: Arc<AtomicU64>,
    links: BTreeMap<LinkId, Link>,
    events: (
        mpsc::UnboundedSender<LinkEvent>,
        mpsc::UnboundedReceiver<LinkEvent>,
    ),
    reachable: watch::Sender<Reachable>,
    tails: Arc<Mutex<TailsWatch>>,
    /// The deadline of the shutdown, once it has begun.
    ends_by: Option<Instant>,
    /// Dropped when no stream passes to another edge any more.
    leaving: Option<oneshot::Sender<()>>,
}

struct Link {
    handle: LinkHandle,
    origin: OriginId,
}

impl Task {
    /// A task that connects to the addresses of `sources`, and reports the origins at which streams can
    /// be placed to `reachable`.
    pub fn new(
        handle: &Handle,
        settings: Settings,
        setup: LinkSetup,
        sources: Sources,
        replica: replica::Handle,
        publishers: Arc<Publishers>,
        reachable: watch::Sender<Reachable>,
    ) -> Self {
        Self {
            placement: Placement::new(settings),
            inbox: sources.inbox,
            log: sources.log,
            replica,
            publishers,
            claims: BTreeMap::new(),
            setup,
            connections: PerAddress::new(sources.addresses),
            link_ids: Arc::default(),
            links: BTreeMap::new(),
            events: mpsc::unbounded_channel(),
            reachable,
            tails: handle.tails.clone(),
            ends_by: None,
            leaving: None,
        }
    }

    /// Runs until [`Handle::end`].
    pub async fn run(mut self) {
        self.connect();
        loop {
            self.carry_out();
            self.leaving.take_if(|_| !self.placement.is_handing_over());
            if self.ends_by.is_some() && !self.placement.awaits_tail_answer() {
                break;
            }
            let deadline = self.placement.deadline().map(Instant::from);
            tokio::select! {
                message = self.inbox.recv() => match message {
                    None => break,
                    Some(message) => self.handle(message),
                },
                Some(event) = self.events.1.recv() => self.handle_link(event),
                Some(event) = self.log.recv() => self.handle_log(event),
                () = self.connections.changed() => self.connect(),
                () = sleep_until(deadline) => self.placement.handle_timeout(now()),
                () = sleep_until(self.ends_by) => break,
            }
        }
        self.placement.abandon_tails();
        self.carry_out();
    }

    /// Keeps a link to each listed address.
    fn connect(&mut self) {
        let receivers = link::Receivers {
            events: self.events.0.clone(),
            publishers: self.publishers.clone(),
        };
        let (setup, ids) = (&self.setup, &self.link_ids);
        self.connections.update(|address, listed| {
            link::keep(
                setup.clone(),
                address,
                listed,
                ids.clone(),
                receivers.clone(),
            )
        });
        self.placement
            .handle_absent(setup.origins.absent_at_start());
        self.placement
            .handle_addresses(self.connections.count(), now());
    }

    fn handle(&mut self, message: Message) {
        let now = now();
        match message {
            Message::Subscribe {
                key,
                reach,
                id,
                output,
                span,
            } => self
                .placement
                .subscribe_with((key, reach), (id, output), span, now),
            Message::Unsubscribe { key, id } => self.placement.unsubscribe(&key, id, now),
            Message::Publish(publication, request) => {
                let mut claim = Phase::child("fabric.claim", Kind::Client, request.span);
                claim.show("selvage.stream.key", &request.key);
                self.claims.insert(publication, claim);
                self.placement.publish(publication, request);
            }
            Message::Publisher(publication, message) => {
                self.placement.handle_publisher(publication, message, now);
            }
            Message::Tail(publication, tail) => self.placement.keep_tail(publication, tail, now),
            Message::Leave(done) => {
                self.leaving = Some(done);
                self.placement.leave(now);
            }
            Message::End => self.ends_by = Some((now + TAILS_TIMEOUT).into()),
        }
    }

    fn handle_link(&mut self, event: LinkEvent) {
        let now = now();
        match event {
            LinkEvent::Up { link, origin } => {
                let id = link.id();
                let (handle, name) = (link, origin.clone());
                self.links.insert(
                    id,
                    Link {
                        handle,
                        origin: name,
                    },
                );
                self.placement.handle_link_up(id, origin, now);
            }
            LinkEvent::Down { link } => {
                self.links.remove(&link);
                self.placement.handle_link_down(link, now);
            }
            LinkEvent::Draining { link } => self.placement.handle_draining(link, now),
            LinkEvent::Store { link, is_writable } => {
                self.placement.handle_store(link, is_writable, now);
            }
            LinkEvent::SegmentRefused { link, publication } => {
                self.placement
                    .handle_segment_refused(link, publication, now);
            }
            LinkEvent::Recording {
                at,
                publication,
                state,
            } => self.placement.handle_recording(at, publication, state, now),
            LinkEvent::Granted {
                link,
                id,
                publication,
                span,
            } => {
                let at = OnLink { link, id };
                self.placement.handle_granted(at, publication, span, now);
            }
            LinkEvent::Refused {
                link,
                id,
                publication,
                reason,
            } => {
                let at = OnLink { link, id };
                self.placement.handle_refused(at, publication, reason, now);
            }
            LinkEvent::Ended {
                link,
                id,
                publication,
                reason,
            } => {
                let at = OnLink { link, id };
                self.placement.handle_ended(at, publication, reason);
            }
            LinkEvent::TailAnswer { at, is_stored } => {
                self.placement.handle_tail_answer(at, is_stored, now);
            }
            LinkEvent::Published {
                link,
                subscription,
                epoch,
            } => {
                self.placement
                    .handle_published(link, subscription, epoch, now);
            }
            LinkEvent::Vacant {
                link,
                subscription,
                epoch,
                how,
            } => {
                self.placement
                    .handle_vacancy(link, subscription, epoch, how, now);
            }
        }
    }

    fn handle_log(&mut self, event: StreamEvent) {
        let now = now();
        match event {
            StreamEvent::Claim {
                publication,
                outcome,
            } => {
                if let Some(claim) = self.claims.remove(&publication) {
                    telemetry::end_claim(claim, &outcome);
                }
                self.placement.handle_claim(publication, outcome, now);
            }
            StreamEvent::Challenged { publication } => self.placement.handle_challenge(publication),
            StreamEvent::State { key, state } => {
                self.placement.handle_stream_state(&key, state, now);
            }
        }
    }

    fn carry_out(&mut self) {
        while let Some(action) = self.placement.poll_output() {
            match action {
                Action::ToLog(message) => self.send_to_log(message),
                Action::ToLink { link, command } => {
                    if let Some(link) = self.links.get(&link) {
                        link.handle.send(telemetry::traced(command, &link.origin));
                    }
                }
                Action::ToPublisher {
                    publication,
                    message,
                } => {
                    if let ToPublisher::Ended { .. } | ToPublisher::Standby = message {
                        self.claims.remove(&publication);
                    }
                    let event = (publication, PublishEvent::Placement(message));
                    self.publishers.send_to(publication.0, event);
                }
                Action::Recording(publication, state) => {
                    let event = (publication, PublishEvent::Recorded(state));
                    self.publishers.send_to(publication.0, event);
                }
                Action::Reachable(origins) => {
                    self.reachable.send_replace(origins);
                }
                Action::Notice(notice) => telemetry::report(&notice, &self.tails),
            }
        }
    }

    fn send_to_log(&mut self, message: ToLog) {
        let trace = match &message {
            ToLog::Claim { publication, .. } => {
                let claim = self.claims.get(publication);
                let place = claim.and_then(Phase::sampled);
                place.map_or_else(Bytes::new, |place| place.text().into())
            }
            ToLog::Release(publication) => {
                self.claims.remove(publication);
                Bytes::new()
            }
            ToLog::Affirm(_)
            | ToLog::Verify(..)
            | ToLog::Place(..)
            | ToLog::Follow(_)
            | ToLog::Unfollow(_) => Bytes::new(),
        };
        self.replica.send(replica::Request::Streams(message, trace));
    }
}
