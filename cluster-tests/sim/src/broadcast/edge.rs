//! An edge: the machines that its process runs, and what connects them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ledger::replica::{Output as FromLog, Replica, Setup};
use messages::v1::{self, refused, source};
use messages::{Arrival, convert};
use model::{EdgeId, EdgeLife, Epoch, OriginId, Position, Sequenced, StreamKey};
use relay::placement::{self, Action, Command, Placement};
use relay::publisher::{self, Grant, Publisher, Uplink as _};
use relay::stream::{Item, Stream};
use relay::{LinkId, OnLink, Parting, PublicationId, Reach, Reason, SubscriptionId, Vacancy};

use super::wire::{Outbox, ToEdge, ToOrigin, Wire, by_id, unpublish};

/// Much shorter than in production, so that a run includes all waits.
pub(super) const WAITS: placement::Settings = placement::Settings {
    linger: Duration::from_secs(1),
    interrupted: Duration::from_secs(8),
    republish: Duration::from_secs(1),
    join: Duration::from_secs(10),
};

const PUBLISHING: publisher::Settings = publisher::Settings {
    return_after: Duration::from_secs(3),
    wait: Duration::from_secs(4),
    keep: Duration::from_secs(6),
    timeout: Duration::from_secs(2),
    coalesce: None,
};

/// How long a link's reports about streams wait for the placement, which is another task in a real edge.
const REPORT_DELAY: Duration = Duration::from_millis(20);

/// A link's report that a subscribed stream is vacant, or published.
struct Report {
    due: Instant,
    link: LinkId,
    stream: SubscriptionId,
    epoch: Epoch,
    vacancy: Option<Vacancy>,
}

pub(super) struct Edge {
    pub(super) life: EdgeLife,
    pub(super) replica: Replica,
    pub(super) placement: Placement<()>,
    links: BTreeMap<LinkId, Link>,
    pub(super) clients: BTreeMap<PublicationId, Client>,
    outbox: Outbox,
    reports: Vec<Report>,
    /// How often an origin has let a publisher drop frames early.
    pub(super) releases: u64,
    /// Whether publishers use local delivery. Real edges do only in `selvage serve`, which has fewer kinds of faults.
    pub(super) delivers_locally: bool,
    /// Where recorded publishes have ended. A recording must have the frames before each of these positions.
    pub(super) ends: Vec<(StreamKey, Position)>,
}

#[derive(Default)]
struct Link {
    publications: BTreeMap<u32, PublicationId>,
    /// With the epoch that the origin reported last.
    subscriptions: BTreeMap<u32, (Arc<Stream<()>>, Epoch)>,
}

/// A client that publishes.
pub(super) struct Client {
    pub(super) key: StreamKey,
    pub(super) publisher: Publisher<Wire>,
    pub(super) is_accepted: bool,
    /// Its connection is dead, and the edge has not detected it.
    pub(super) is_dead: bool,
    is_recorded: bool,
}

/// What the world does for an edge.
#[derive(Debug)]
pub(super) enum Effect {
    /// Send a message on a link.
    ToOrigin(LinkId, ToOrigin),
    /// Send a message to the log.
    ToLog(Bytes),
    /// The replica wants another attachment.
    Reattach,
    /// Ask a client for a sign of life.
    Ping(PublicationId),
    /// A client was refused, or its publish is over.
    Over(PublicationId, publisher::Cause),
    /// Frames of a publish were sent to an origin.
    Carried {
        key: StreamKey,
        epoch: Epoch,
        publication: PublicationId,
        link: LinkId,
    },
    /// For the trace.
    Notice(String),
}

impl Edge {
    pub(super) fn new(place: usize, origins: usize, seed: u64, now: Instant) -> Self {
        let edge = EdgeId::new(&format!("edge-{place}")).unwrap();
        let mut placement = Placement::new(WAITS);
        placement.handle_addresses(origins, now);
        Self {
            replica: Replica::new(Setup::new(edge.clone(), seed), now),
            life: EdgeLife {
                edge,
                incarnation: 1,
            },
            placement,
            links: BTreeMap::new(),
            clients: BTreeMap::new(),
            outbox: Outbox::default(),
            reports: Vec::new(),
            releases: 0,
            delivers_locally: false,
            ends: Vec::new(),
        }
    }

    // ----- clients

    pub(super) fn publish(
        &mut self,
        publication: PublicationId,
        request: placement::Request<()>,
        now: Instant,
    ) {
        let client = Client {
            key: request.key.clone(),
            publisher: Publisher::new(PUBLISHING, now),
            is_accepted: false,
            is_dead: false,
            is_recorded: false,
        };
        self.clients.insert(publication, client);
        self.placement.publish(publication, request);
    }

    /// A client answers a ping.
    pub(super) fn handle_alive(&mut self, publication: PublicationId, now: Instant) {
        let client = self.clients.get_mut(&publication);
        if let Some(client) = client.filter(|client| !client.is_dead) {
            client.publisher.handle_traffic(now);
        }
    }

    /// A client ends its publish, or the edge detects that its connection is lost.
    pub(super) fn leave(&mut self, publication: PublicationId, how: Parting, now: Instant) {
        if let Some(mut client) = self.clients.remove(&publication) {
            let end = client.publisher.position();
            if client.is_recorded && end.epoch > Epoch::default() && end.seq > 0 {
                self.ends.push((client.key, end));
            }
            client.publisher.end(how);
            while let Some(tail) = client.publisher.poll_tail() {
                self.placement.keep_tail(publication, tail, now);
            }
            while let Some(action) = client.publisher.poll_output() {
                if let publisher::Action::ToPlacement(message) = action {
                    self.placement.handle_publisher(publication, message, now);
                }
            }
        }
    }

    // ----- links

    /// How often its links deliver a stream.
    pub(super) fn subscriptions(&self, key: &StreamKey) -> usize {
        let all = self.links.values().flat_map(|it| it.subscriptions.values());
        all.filter(|(stream, _)| stream.key() == key).count()
    }

    pub(super) fn link_up(&mut self, link: LinkId, origin: OriginId, now: Instant) {
        self.links.insert(link, Link::default());
        self.placement.handle_link_up(link, origin, now);
    }

    pub(super) fn link_down(&mut self, link: LinkId, now: Instant) {
        self.pass_reports(now);
        if self.links.remove(&link).is_some() {
            self.placement.handle_link_down(link, now);
        }
    }

    /// Handles a message of an origin.
    pub(super) fn handle(&mut self, link: LinkId, message: ToEdge, now: Instant) {
        let Some(from) = self.links.get_mut(&link) else {
            return;
        };
        match message {
            ToEdge::Granted(granted) => self.handle_granted(link, &granted, now),
            ToEdge::Refused(refused) => {
                let (id, reason) = (refused.id, reason(refused.reason()));
                if let Some(publication) = from.publications.remove(&id) {
                    let at = OnLink { link, id };
                    self.placement.handle_refused(at, publication, reason, now);
                }
            }
            ToEdge::Ended(ended) => {
                let (id, reason) = (ended.id, reason(ended.reason()));
                if let Some(publication) = from.publications.remove(&id) {
                    let at = OnLink { link, id };
                    self.placement.handle_ended(at, publication, reason);
                }
            }
            ToEdge::Credit(v1::Credit { id, bytes, .. }) => {
                let client = from.publications.get(&id);
                if let Some(client) = client.and_then(|id| self.clients.get_mut(id)) {
                    client.publisher.handle_credit(link, bytes);
                }
            }
            ToEdge::Demand(wire) => {
                let client = from.publications.get(&wire.id);
                if let Some(client) = client.and_then(|id| self.clients.get_mut(id)) {
                    client.publisher.handle_demand(link, wire.into());
                    let local = wire.only_subscription.filter(|_| self.delivers_locally);
                    let local =
                        local.and_then(|id| Some(from.subscriptions.get(&id)?.0.clone() as _));
                    client.publisher.handle_local_stream(link, local);
                    self.releases += u64::from(wire.seq > 0);
                }
            }
            ToEdge::Source(source) => self.handle_source(link, &source, now),
            ToEdge::Frames(batch) => {
                for (id, frames) in by_id(batch) {
                    if let Some((stream, epoch)) = from.subscriptions.get(&id) {
                        let items = frames.into_iter().map(|frame| item(*epoch, frame));
                        let items: Vec<_> = items.collect();
                        if let Some(boundary) = items.iter().rev().find_map(Item::boundary) {
                            let confirmation =
                                ToOrigin::Credit(v1::Credit::confirming(id, boundary));
                            self.outbox.borrow_mut().push_back((link, confirmation));
                        }
                        stream.push(items, Vec::new(), 0, &(Arc::new(()) as _), now);
                    }
                }
            }
            ToEdge::Draining(_) => self.placement.handle_draining(link, now),
            ToEdge::Store(store) => self.placement.handle_store(link, store.is_writable, now),
            ToEdge::TailAnswer(v1::TailAnswer { id, is_stored }) => {
                self.placement
                    .handle_tail_answer(OnLink { link, id }, is_stored, now);
            }
            ToEdge::Recorded(v1::Recorded { id, .. }) => {
                if let Some(&publication) = from.publications.get(&id) {
                    let at = OnLink { link, id };
                    self.placement
                        .handle_recording(at, publication, relay::Recording::On, now);
                }
            }
            ToEdge::Welcome(_)
            | ToEdge::Members(_)
            | ToEdge::SegmentRefused(_)
            | ToEdge::Count(_) => {}
        }
    }

    fn handle_granted(&mut self, link: LinkId, granted: &v1::Granted, now: Instant) {
        let id = granted.id;
        let from = self.links.get(&link);
        let Some(publication) = from.and_then(|from| from.publications.get(&id).copied()) else {
            return;
        };
        let wire = Wire::new(link, id, &self.outbox);
        let grant = Grant {
            epoch: Epoch(granted.epoch),
            completes: (granted.completes != 0).then_some(Epoch(granted.completes)),
            next: granted.next,
            credit: granted.credit,
        };
        match self.clients.get_mut(&publication) {
            Some(client) => client.publisher.handle_grant(wire, grant, now),
            None => wire.unpublish(Parting::Lost),
        }
        let at = OnLink { link, id };
        self.placement.handle_granted(at, publication, None, now);
    }

    fn handle_source(&mut self, link: LinkId, source: &v1::Source, now: Instant) {
        let from = self.links.get_mut(&link);
        let Some(subscriptions) = from.map(|from| &mut from.subscriptions) else {
            return;
        };
        let Some((stream, epoch)) = subscriptions.get_mut(&source.id) else {
            return;
        };
        let vacancy = match source.state() {
            source::State::Published => {
                *epoch = Epoch(source.epoch);
                if source.granted > source.epoch {
                    stream.handle_completion(*epoch, Epoch(source.granted));
                }
                stream.handle_published(*epoch, None, None);
                stream.handle_behind(Position {
                    epoch: *epoch,
                    seq: source.frames,
                });
                None
            }
            source::State::Waiting => Some(Vacancy::Waiting),
            source::State::Unpublished if source.lost => Some(Vacancy::Lost),
            source::State::Unpublished => Some(Vacancy::Unpublished),
            source::State::Moved => Some(Vacancy::Moved),
            source::State::Refused => Some(Vacancy::Refused),
            source::State::Unspecified => return,
        };
        let (stream, epoch) = (stream.id(), *epoch);
        if vacancy == Some(Vacancy::Refused) {
            subscriptions.remove(&source.id);
        }
        self.reports.push(Report {
            due: now + REPORT_DELAY,
            link,
            stream,
            epoch,
            vacancy,
        });
    }

    fn pass_reports(&mut self, now: Instant) {
        let placement = &mut self.placement;
        for it in self.reports.drain(..) {
            match it.vacancy {
                Some(how) => placement.handle_vacancy(it.link, it.stream, it.epoch, how, now),
                None => placement.handle_published(it.link, it.stream, it.epoch, now),
            }
        }
    }

    // ----- time and output

    pub(super) fn deadline(&self) -> Option<Instant> {
        let clients = self.clients.values();
        clients
            .filter_map(|client| client.publisher.deadline())
            .chain(self.placement.deadline())
            .chain(self.reports.first().map(|it| it.due))
            .chain(self.replica.deadline())
            .min()
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        let due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if due(self.reports.first().map(|it| it.due)) {
            self.pass_reports(now);
        }
        if due(self.replica.deadline()) {
            self.replica.handle_timeout(now);
        }
        if due(self.placement.deadline()) {
            self.placement.handle_timeout(now);
        }
        for client in self.clients.values_mut() {
            if due(client.publisher.deadline()) {
                client.publisher.handle_timeout(publisher::Input::Read, now);
            }
        }
    }

    /// Carries out the actions of the machines, until there are none.
    pub(super) fn drain(&mut self, now: Instant) -> Vec<Effect> {
        let mut effects = Vec::new();
        loop {
            // First, since a publisher leaves an origin before it reports to the placement.
            while let Some((link, message)) = { self.outbox.borrow_mut().pop_front() } {
                self.send(link, message, &mut effects);
            }
            if let Some(action) = self.placement.poll_output() {
                self.handle_placement(action, now, &mut effects);
            } else if let Some(output) = self.replica.poll_output() {
                self.handle_log(output, now, &mut effects);
            } else if let Some((publication, tail)) = (self.clients.iter_mut())
                .find_map(|(id, it)| Some((*id, it.publisher.poll_tail()?)))
            {
                self.placement.keep_tail(publication, tail, now);
            } else {
                let mut clients = self.clients.iter_mut();
                let next =
                    clients.find_map(|(id, client)| Some((*id, client.publisher.poll_output()?)));
                let Some((publication, action)) = next else {
                    return effects;
                };
                self.handle_publisher(publication, action, now, &mut effects);
            }
        }
    }

    fn handle_placement(&mut self, action: Action<()>, now: Instant, effects: &mut Vec<Effect>) {
        match action {
            Action::ToLog(message) => message.apply(&mut self.replica, Bytes::new(), now),
            Action::ToPublisher {
                publication,
                message,
            } => {
                if let Some(client) = self.clients.get_mut(&publication) {
                    client.publisher.handle_placement(message, now);
                }
            }
            Action::ToLink { link, command } => {
                if let Some(to) = self.links.get_mut(&link) {
                    for message in to.messages(command) {
                        self.send(link, message, effects);
                    }
                }
            }
            Action::Recording(publication, _) => {
                if let Some(client) = self.clients.get_mut(&publication) {
                    client.is_recorded = true;
                    client.publisher.handle_recording();
                }
            }
            Action::Reachable(origins) => {
                effects.push(Effect::Notice(format!("reaches {origins:?}")));
            }
            Action::Notice(notice) => effects.push(Effect::Notice(format!("{notice:?}"))),
        }
    }

    fn handle_log(&mut self, output: FromLog, now: Instant, effects: &mut Vec<Effect>) {
        match output {
            FromLog::ToOrigin(message) => effects.push(Effect::ToLog(message.encode())),
            FromLog::Claim {
                publication,
                outcome,
            } => {
                let publication = PublicationId(publication);
                effects.push(Effect::Notice(format!("{publication:?}: {outcome:?}")));
                self.placement.handle_claim(publication, outcome, now);
            }
            FromLog::Challenged { publication } => {
                self.placement.handle_challenge(PublicationId(publication));
            }
            FromLog::Stream { key, state } => self.placement.handle_stream_state(&key, state, now),
            FromLog::Reattach => effects.push(Effect::Reattach),
            FromLog::Update { .. }
            | FromLog::Limited { .. }
            | FromLog::CallAnswer { .. }
            | FromLog::Dismiss(_)
            | FromLog::Mark { .. }
            | FromLog::Operated { .. }
            | FromLog::SessionLost(_) => {}
        }
    }

    fn handle_publisher(
        &mut self,
        publication: PublicationId,
        action: publisher::Action,
        now: Instant,
        effects: &mut Vec<Effect>,
    ) {
        match action {
            publisher::Action::Accept => {
                if let Some(client) = self.clients.get_mut(&publication) {
                    client.is_accepted = true;
                }
            }
            publisher::Action::Refuse(cause) | publisher::Action::End(cause) => {
                let notice = format!("{publication:?} is over: {cause:?}");
                effects.push(Effect::Notice(notice));
                effects.push(Effect::Over(publication, cause));
                self.clients.remove(&publication);
            }
            publisher::Action::Ping => effects.push(Effect::Ping(publication)),
            publisher::Action::ToPlacement(message) => {
                self.placement.handle_publisher(publication, message, now);
            }
            publisher::Action::Notice(notice) => {
                effects.push(Effect::Notice(format!("{publication:?}: {notice:?}")));
            }
        }
    }

    fn send(&mut self, link: LinkId, message: ToOrigin, effects: &mut Vec<Effect>) {
        let Some(to) = self.links.get_mut(&link) else {
            return;
        };
        if let ToOrigin::Unpublish(v1::Unpublish { id, .. }) = &message {
            to.publications.remove(id);
        }
        if let ToOrigin::Frames(batch) = &message
            && let Some(frame) = batch.frames.first()
            && let Some(publication) = to.publications.get(&frame.id)
            && let Some(client) = self.clients.get(publication)
        {
            effects.push(Effect::Carried {
                key: client.key.clone(),
                epoch: client.publisher.position().epoch,
                publication: *publication,
                link,
            });
        }
        effects.push(Effect::ToOrigin(link, message));
    }
}

impl Link {
    /// A command of the placement as messages. What the answer needs is noted.
    fn messages(&mut self, command: Command<()>) -> Vec<ToOrigin> {
        let message = match command {
            Command::Tail { id, of, frames } => {
                let messages = messages::tail::messages(id, &of, frames.as_deref());
                return messages.into_iter().map(ToOrigin::Tail).collect();
            }
            Command::Publish {
                id,
                publication,
                key,
                epoch,
                completes,
                next,
                began,
                ..
            } => {
                self.publications.insert(id, publication);
                let epoch = epoch.0;
                ToOrigin::Publish(v1::Publish {
                    id,
                    key: Some((&key).into()),
                    resume: Some(v1::Resume { epoch, next }),
                    began: began.0,
                    completes: completes.unwrap_or_default().0,
                    ..v1::Publish::default()
                })
            }
            Command::Unpublish { id, how } => unpublish(id, how),
            Command::Subscribe {
                id, stream, join, ..
            } => {
                let subscribe = v1::Subscribe {
                    id,
                    key: Some(stream.key().into()),
                    // Credits for subscriptions are not simulated.
                    credit: u64::MAX >> 1,
                    resume: stream.resume().map(|last| v1::Resume {
                        epoch: last.epoch.0,
                        next: last.seq + 1,
                    }),
                    join_ms: join.as_millis() as u32,
                    past_ms: if stream.reach() == Reach::Past {
                        relay::limits::PAST_MS
                    } else {
                        0
                    },
                    ..v1::Subscribe::default()
                };
                self.subscriptions.insert(id, (stream, Epoch::default()));
                ToOrigin::Subscribe(subscribe)
            }
            Command::Unsubscribe { id } => {
                self.subscriptions.remove(&id);
                ToOrigin::Unsubscribe(v1::Unsubscribe { id })
            }
        };
        vec![message]
    }
}

/// A frame of a subscription to the publish of this epoch.
fn item(epoch: Epoch, frame: v1::Frame) -> Item {
    match convert::arrival(frame).unwrap() {
        Arrival::InForce { seq, frame } => Item::InForce(Position { epoch, seq }, frame),
        Arrival::Numbered { seq, frame } => {
            let at = Position { epoch, seq };
            Item::Frame(Sequenced { at, frame })
        }
    }
}

const fn reason(reason: refused::Reason) -> Reason {
    match reason {
        refused::Reason::Unspecified => Reason::Unspecified,
        refused::Reason::InUse => Reason::InUse,
        refused::Reason::Superseded => Reason::Superseded,
        refused::Reason::Limit => Reason::Limit,
        refused::Reason::Draining => Reason::Draining,
        refused::Reason::Invalid => Reason::Invalid,
    }
}
