//! An origin: the hub of its process, and the links to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub::Hub;
use hub::limits::{LAST_FRAMES_GRACE, Limits, QUANTUM, SUPERSEDED_GRACE};
use hub::outbox::{Next, Outbox};
use hub::stream::{
    Claimed, LinkId as HubLink, OnLink, PublishEnd, SharedStream, Sink, SubscribeRequest, Turn,
};
use ledger::Ledger;
use media::Cursor;
use messages::tail::Received;
use messages::v1::{self, source};
use messages::{Arrival, Owed, convert};
use model::trace::SpanPlace;
use model::{EdgeLife, Epoch, Frame, LogIndex, OriginId, Position, Sequenced, StreamKey};
use relay::LinkId;

use super::log::Changes;
use super::wire::{ToEdge, ToOrigin, by_id};

/// Bytes of payload that a publisher may have in flight: a few frames, so that credits matter.
const CREDIT: u64 = 200;

/// How long a publish whose link is lost keeps its name.
const GRACE: Duration = Duration::from_secs(3);

/// Control messages of a link, more than a run has.
const CONTROL_MAX: usize = 10_000;

pub(super) struct Origin {
    pub(super) name: OriginId,
    pub(super) is_up: bool,
    /// Counts its processes.
    pub(super) life: u64,
    hub: Hub,
    links: BTreeMap<LinkId, Link>,
    /// When grace periods end.
    graces: BTreeSet<Instant>,
    /// Stands in for the disk: the ends of the publishes whose last frames are recorded here.
    pub(super) stored: BTreeSet<(StreamKey, Position)>,
}

struct Link {
    edge: EdgeLife,
    /// Its number in the hub.
    id: HubLink,
    outbox: Arc<Outbox>,
    publications: BTreeMap<u32, Publication>,
    subscriptions: BTreeMap<u32, Arc<SharedStream>>,
    tails: messages::tail::Receiver,
}

struct Publication {
    stream: Arc<SharedStream>,
    owed: Owed,
    /// The position after the newest frame that has arrived.
    next: Position,
}

impl Origin {
    pub(super) fn new(place: usize) -> Self {
        Self {
            name: OriginId::new(&format!("origin-{place}")).unwrap(),
            is_up: true,
            life: 0,
            hub: Hub::new(Limits::default(), GRACE),
            links: BTreeMap::new(),
            graces: BTreeSet::new(),
            stored: BTreeSet::new(),
        }
    }

    /// Lets a new origin treat its streams as many.
    pub(super) fn assume_many_streams(&mut self) {
        let limits = Limits {
            many_streams: 0,
            ..Limits::default()
        };
        self.hub = Hub::new(limits, GRACE);
    }

    // ----- the process

    pub(super) fn kill(&mut self) {
        self.is_up = false;
        self.life += 1;
        self.hub = Hub::new(self.hub.limits().clone(), GRACE);
        self.links.clear();
        self.graces.clear();
    }

    pub(super) fn start(&mut self, ledger: &Ledger, now: Instant) {
        self.is_up = true;
        self.life += 1;
        self.hub
            .ledger_restored(ledger.applied(), ledger.streams(), now);
    }

    /// The process begins to shut down.
    pub(super) fn drain(&self) {
        self.hub.drain();
    }

    /// Its folder for recordings fails, or recovers.
    pub(super) fn set_writable(&self, is_writable: bool) {
        self.hub.links().set_writable(is_writable);
    }

    pub(super) fn is_draining(&self) -> bool {
        self.hub.is_draining()
    }

    /// Whether a stream is published here.
    pub(super) fn publishes(&self, key: &StreamKey) -> bool {
        let streams = self.hub.each_stream();
        let mut streams = streams.iter();
        streams.any(|(other, stats)| other == key && stats.published)
    }

    /// Applies an entry of the log.
    pub(super) fn apply(&mut self, index: LogIndex, changes: &Changes, now: Instant) {
        for (key, state) in changes {
            self.hub.ledger_changed(key, state, now);
            self.graces
                .extend([now + SUPERSEDED_GRACE, now + LAST_FRAMES_GRACE]);
        }
        self.hub.ledger_reached(index);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.graces.first().copied()
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.hub.expire(now);
        self.graces.retain(|until| *until > now);
    }

    // ----- links

    pub(super) fn connect(&mut self, link: LinkId, edge: EdgeLife) {
        let outbox = Arc::new(Outbox::new(CONTROL_MAX));
        let id = self.hub.links().add(Arc::clone(&outbox)).unwrap();
        self.hub.links().follow_store(id);
        if self.hub.is_draining() {
            outbox.push(ToEdge::Draining(v1::Draining {}));
        }
        self.links.insert(
            link,
            Link {
                edge,
                id,
                outbox,
                publications: BTreeMap::new(),
                subscriptions: BTreeMap::new(),
                tails: messages::tail::Receiver::default(),
            },
        );
    }

    pub(super) fn has(&self, link: LinkId) -> bool {
        self.links.contains_key(&link)
    }

    /// The origin detects that a link is broken.
    pub(super) fn disconnect(&mut self, link: LinkId, now: Instant) {
        let Some(link) = self.links.remove(&link) else {
            return;
        };
        for (id, publication) in &link.publications {
            let until = self.hub.link_lost(&publication.stream, link.on(*id), now);
            self.graces.extend(until);
        }
        for (id, stream) in &link.subscriptions {
            self.hub.unsubscribe(stream, link.on(*id).into());
        }
        self.hub.links().remove(link.id);
    }

    /// Handles a message of an edge.
    ///
    /// # Errors
    /// The edge broke a rule of the link.
    pub(super) fn handle(&mut self, link: LinkId, message: ToOrigin) -> Result<(), String> {
        let Some(link) = self.links.get_mut(&link) else {
            return Ok(());
        };
        match message {
            ToOrigin::Publish(publish) => link.publish(&self.hub, publish),
            ToOrigin::Frames(batch) => {
                for (id, frames) in by_id(batch) {
                    link.append(&self.hub, id, frames)?;
                }
                Ok(())
            }
            ToOrigin::Unpublish(v1::Unpublish { id, moved, lost }) => {
                if let Some(publication) = link.publications.remove(&id) {
                    let how = match (moved, lost) {
                        (true, _) => PublishEnd::Moved,
                        (false, true) => PublishEnd::Lost,
                        (false, false) => PublishEnd::Unpublished,
                    };
                    if self.hub.unpublish(&publication.stream, link.on(id), how) {
                        self.stored
                            .insert((publication.stream.key().clone(), publication.next));
                    }
                }
                Ok(())
            }
            ToOrigin::Tail(part) => {
                if let Some(Received { id, of, frames }) =
                    link.tails.push(part).map_err(|it| it.to_string())?
                {
                    if let Some(Arrival::Numbered { seq, .. }) = frames.last() {
                        let seq = seq + 1;
                        self.stored
                            .insert((of.key.clone(), Position { seq, ..of.end }));
                    }
                    let is_stored = self.stored.contains(&(of.key, of.end));
                    self.hub.links().answer_tail(link.on(id), is_stored);
                }
                Ok(())
            }
            ToOrigin::Subscribe(subscribe) => link.subscribe(&self.hub, subscribe),
            ToOrigin::Unsubscribe(v1::Unsubscribe { id }) => {
                if let Some(stream) = link.subscriptions.remove(&id) {
                    self.hub.unsubscribe(&stream, link.on(id).into());
                }
                Ok(())
            }
            ToOrigin::Credit(v1::Credit { id, received, .. }) => {
                if let Some((stream, received)) = link.subscriptions.get(&id).zip(received) {
                    self.hub
                        .confirm(stream, link.on(id).into(), received.into());
                }
                Ok(())
            }
            ToOrigin::Hello(_) | ToOrigin::Load(_) | ToOrigin::Count(_) => Ok(()),
        }
    }

    /// Takes everything that the links have for their edges.
    pub(super) fn drain_output(&self) -> Vec<(LinkId, ToEdge)> {
        let mut all = Vec::new();
        for (number, link) in &self.links {
            let mut messages = Messages::default();
            loop {
                match link.outbox.next() {
                    Next::Control(message) => messages.0.push(message),
                    Next::Read(id, stream) => {
                        let by = link.on(id).into();
                        while self.hub.read(&stream, by, QUANTUM, &mut messages) == Turn::More {}
                    }
                    Next::End(end) => panic!("a link ends: {end:?}"),
                    Next::Nothing => break,
                }
            }
            all.extend(messages.0.into_iter().map(|message| (*number, message)));
        }
        all
    }
}

impl Link {
    const fn on(&self, id: u32) -> OnLink {
        OnLink { link: self.id, id }
    }

    fn publish(&mut self, hub: &Hub, publish: v1::Publish) -> Result<(), String> {
        let id = publish.id;
        let key = convert::key(publish.key, "Publish.key").map_err(|error| error.to_string())?;
        let resume = publish.resume.ok_or("Publish.resume is missing")?;
        let claimed = Claimed {
            life: self.edge.clone(),
            epoch: Epoch(resume.epoch),
            completes: (publish.completes != 0).then_some(Epoch(publish.completes)),
            next: resume.next,
            trace: None,
            shares_payloads: false,
        };
        let epoch = claimed.frame_epoch();
        let answer = match hub.publish(self.on(id), key, claimed) {
            Ok((stream, grant)) => {
                let owed = Owed::new(CREDIT);
                let next = Position {
                    epoch,
                    seq: grant.next,
                };
                self.publications
                    .insert(id, Publication { stream, owed, next });
                ToEdge::Granted(v1::Granted {
                    id,
                    epoch: grant.epoch.0,
                    next: grant.next,
                    credit: CREDIT,
                    traceparent: String::new(),
                    last_cut: Vec::new().into(),
                    completes: publish.completes,
                })
            }
            Err(refusal) => ToEdge::Refused(v1::Refused {
                id,
                reason: refusal.reason.into(),
                text: refusal.text.into(),
            }),
        };
        self.outbox.push(answer);
        // Every second publish is recorded.
        if self.publications.contains_key(&id) && resume.epoch % 2 == 0 {
            let state = v1::recorded::State::Recording;
            hub.links().notify_recorded(self.on(id), state);
        }
        Ok(())
    }

    fn append(&mut self, hub: &Hub, id: u32, frames: Vec<v1::Frame>) -> Result<(), String> {
        let by = self.on(id);
        // An unknown one ended here while the frames were in flight.
        let Some(publication) = self.publications.get_mut(&id) else {
            return Ok(());
        };
        let bytes = convert::payload_bytes(&frames);
        if publication.owed.receive(bytes).is_err() {
            return Err(format!("{} exceeds its credit", self.edge.edge));
        }
        if let Some(last) = frames.iter().rfind(|it| !it.in_force) {
            publication.next.seq = last.seq + 1;
        }
        let frames: Result<Vec<_>, _> = frames.into_iter().map(convert::arrival).collect();
        let frames = frames.map_err(|error| error.to_string())?;
        if hub.append(&publication.stream, by, frames, 0).is_err() {
            self.publications.remove(&id);
        } else if let Some(bytes) = publication.owed.take_due() {
            let credit = ToEdge::Credit(v1::Credit::of(id, bytes));
            self.outbox.push(credit);
        }
        Ok(())
    }

    fn subscribe(&mut self, hub: &Hub, subscribe: v1::Subscribe) -> Result<(), String> {
        let id = subscribe.id;
        let key = convert::key(subscribe.key, "Subscribe.key");
        let request = SubscribeRequest {
            resume: subscribe.resume.map(Into::into),
            join: match subscribe.past_ms {
                0 => Cursor::join_within(subscribe.join_ms),
                _ => Cursor::from_tail(),
            },
            credit: subscribe.credit,
            past_ms: subscribe.past_ms.into(),
        };
        let (key, output) = (key.map_err(|error| error.to_string())?, self.outbox.clone());
        let stream = hub.subscribe(self.on(id).into(), key, &request, output);
        let stream = stream.map_err(|refusal| refusal.text)?;
        self.subscriptions.insert(id, stream);
        Ok(())
    }
}

/// What subscriptions read, as messages.
#[derive(Default)]
struct Messages(Vec<ToEdge>);

impl Messages {
    fn push(&mut self, frame: v1::Frame) {
        if let Some(ToEdge::Frames(batch)) = self.0.last_mut() {
            batch.frames.push(frame);
        } else {
            self.0.push(ToEdge::Frames(v1::Frames {
                frames: vec![frame],
                ..v1::Frames::default()
            }));
        }
    }
}

impl Sink for Messages {
    fn published(&mut self, id: u32, next: Position, _: Option<SpanPlace>) {
        self.0.push(ToEdge::Source(v1::Source {
            id,
            state: source::State::Published.into(),
            epoch: next.epoch.0,
            frames: next.seq,
            ..v1::Source::default()
        }));
    }

    fn completes(&mut self, _: u32, granted: Epoch) {
        if let Some(ToEdge::Source(source)) = self.0.last_mut() {
            source.granted = granted.0;
        }
    }

    fn source(&mut self, id: u32, state: source::State, epoch: Epoch, lost: bool) {
        self.0.push(ToEdge::Source(v1::Source {
            id,
            state: state.into(),
            epoch: epoch.0,
            lost,
            ..v1::Source::default()
        }));
    }

    fn in_force(&mut self, id: u32, seq: u64, frame: &Frame) {
        self.push(convert::in_force(id, seq, frame));
    }

    fn frame(&mut self, id: u32, frame: &Sequenced, _: u64) {
        self.push(convert::sequenced(id, frame));
    }

    fn skipped(&mut self, _: u32, _: u64) {}
}
