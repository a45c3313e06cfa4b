//! An edge: its ingests, and its subscription with the packager.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use model::{Epoch, Position, StreamKey, VhostName};
use relay::publisher::{Action, Publisher, Settings, Uplink as _};
use relay::stream::{Item, Stream};
use relay::{
    Event, LinkId, Output, OutputId, Parting, Reach, SubscriptionId, ToPlacement, ToPublisher,
};
use segment::{Cut, Cutter, Packager};

use super::encoder::Encoder;
use super::link::{TO_EDGE, ToEdge, ToOrigin, Wire};
use super::listing::Listing;
use super::{HlsSimulation, Outcome};
use crate::dice::Dice;

/// The true time at the beginning of a run: milliseconds since 1970.
const START_MS: u64 = 1_766_000_000_000;

/// The timeouts of a publisher are not simulated.
const PUBLISHING: Settings = Settings {
    return_after: Duration::from_secs(3),
    wait: Duration::from_secs(3_600),
    keep: Duration::from_secs(3_600),
    timeout: Duration::from_secs(3_600),
    coalesce: None,
};

pub(super) struct Edge {
    pub(super) paused_until: Duration,
    /// The error of its wall clock.
    pub(super) skew_ms: i64,
    stream: Arc<Stream<()>>,
    packed: Arc<Packed>,
    pub(super) subscription: Option<Subscription>,
    /// When the stream counts as unpublished unless a frame arrives; `None` if it does already.
    pub(super) gives_up_at: Option<Duration>,
    /// The files that players have downloaded from this packager.
    pub(super) served: BTreeSet<String>,
    /// What this packager has listed without parts, and with them.
    pub(super) listings: [Listing; 2],
    /// The last message from an origin was a frame.
    is_flowing: bool,
}

pub(super) struct Subscription {
    id: u32,
    pub(super) origin: usize,
    /// The epoch that the origin reported last.
    epoch: Epoch,
}

/// One publish.
pub(super) struct Ingest {
    pub(super) edge: usize,
    pub(super) encoder: Encoder,
    epoch: Epoch,
    cutter: Cutter,
    publisher: Publisher<Wire>,
    is_accepted: bool,
    /// The origin that it asks if it can.
    pub(super) preferred: usize,
    /// The link on which it has asked an origin, or on which one carries it.
    pub(super) link: Option<LinkId>,
    /// The newest boundary of this epoch, and when it was made.
    pub(super) last_cut: Option<(Cut, Duration)>,
    /// When its edge learns that it is over.
    pub(super) ends_at: Option<Duration>,
}

/// Passes the events of the stream to the packager, as `edge_egress::segments` does.
#[derive(Default)]
struct Packed(Mutex<Packager>);

impl Output<()> for Packed {
    fn handle(&self, _: SubscriptionId, event: Event<()>) {
        let mut packager = self.0.lock().unwrap();
        match event {
            Event::Attached { backlog, .. } => packager.read(&backlog),
            Event::Media { items, .. } => {
                for item in items.iter() {
                    match item {
                        Item::InForce(at, frame) => packager.prime_at(*at, frame),
                        Item::Frame(frame) => packager.push(frame.at, &frame.frame),
                    }
                }
            }
            Event::Concluded => packager.stop_waiting(),
            Event::Unpublished => packager.end(),
            Event::Behind { next } => packager.wait_for(next),
            _ => {}
        }
    }
}

/// The error of a wall clock: none, or up to two minutes in either direction.
pub(super) const fn skew_ms(dice: &mut Dice) -> i64 {
    [0, -120_000, 120_000, -1_500, 7_000][dice.below(5)]
}

impl Edge {
    pub(super) fn new(dice: &mut Dice) -> Self {
        let key = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
        let mut edge = Self {
            paused_until: Duration::ZERO,
            skew_ms: skew_ms(dice),
            stream: Arc::new(Stream::with_reach(SubscriptionId(1), key, Reach::Past)),
            packed: Arc::default(),
            subscription: None,
            gives_up_at: None,
            served: BTreeSet::new(),
            listings: Default::default(),
            is_flowing: false,
        };
        edge.replace_packager();
        edge
    }

    /// The players have left, and a new one comes while the subscription lingers.
    pub(super) fn replace_packager(&mut self) {
        self.stream.detach(OutputId(1));
        self.packed = Arc::default();
        self.served.clear();
        self.listings = Default::default();
        self.attach();
    }

    /// Sends the backlog to the packager.
    pub(super) fn attach(&self) {
        self.stream.attach(OutputId(1), self.packed.clone());
    }

    pub(super) fn packager(&self) -> MutexGuard<'_, Packager> {
        self.packed.0.lock().unwrap()
    }

    /// The epoch of the subscription with this number, if it is the current one.
    fn epoch_of(&mut self, id: u32) -> Option<&mut Epoch> {
        let subscription = self.subscription.as_mut().filter(|it| it.id == id)?;
        Some(&mut subscription.epoch)
    }
}

impl Ingest {
    pub(super) fn lose(&mut self, link: LinkId, now: Instant) {
        self.link.take_if(|own| *own == link);
        self.publisher
            .handle_placement(ToPublisher::Detached { link }, now);
    }

    pub(super) fn end(mut self, how: Parting) {
        self.publisher.end(how);
    }
}

impl HlsSimulation {
    /// The encoder publishes at one of the edges.
    pub(super) fn connect(&mut self) {
        let (edge, number) = (self.dice.below(self.edges.len()), self.number());
        self.epoch.0 += 1;
        self.note(format_args!(
            "a publish begins at e{edge} in {:?}",
            self.epoch
        ));
        let ingest = Ingest {
            edge,
            encoder: Encoder::new(number, [5, 10, 20][self.dice.below(3)]),
            epoch: self.epoch,
            cutter: Cutter::default(),
            publisher: Publisher::new(PUBLISHING, self.instant()),
            is_accepted: false,
            preferred: self.owner,
            link: None,
            last_cut: None,
            ends_at: None,
        };
        self.ingests.insert(number.into(), ingest);
    }

    /// The Raft log has lost the claim of a publish, and grants it again.
    pub(super) fn restart(&mut self, number: u64) {
        let now = self.instant();
        let Some(ingest) = self.ingests.get_mut(&number).filter(|it| it.is_accepted) else {
            return;
        };
        self.epoch.0 += 1;
        let epoch = self.epoch;
        (ingest.epoch, ingest.link, ingest.last_cut) = (epoch, None, None);
        ingest
            .publisher
            .handle_placement(ToPublisher::Restart { epoch }, now);
        self.note(format_args!("the publish restarts in {epoch:?}"));
    }

    pub(super) fn run_ingests(&mut self) -> Outcome {
        for (number, mut ingest) in std::mem::take(&mut self.ingests) {
            if self.edges[ingest.edge].paused_until <= self.now {
                if ingest.ends_at.is_some_and(|at| at <= self.now) {
                    ingest.end(Parting::Lost);
                    continue;
                }
                self.place(number, &mut ingest);
                self.read_encoder(&mut ingest)?;
            }
            self.ingests.insert(number, ingest);
        }
        Ok(())
    }

    /// Asks an origin to carry a publish that has none.
    fn place(&mut self, number: u64, ingest: &mut Ingest) {
        if ingest.link.is_none()
            && let Some(origin) = self.route(ingest.edge, ingest.preferred)
        {
            let (id, epoch) = (self.number(), ingest.epoch);
            let sent = ingest.publisher.position().epoch;
            let link = &self.links[&(ingest.edge, origin)];
            link.send(ToOrigin::Publish {
                id,
                ingest: number,
                epoch,
                completes: (ingest.is_accepted && sent != epoch).then_some(sent),
            });
            ingest.link = Some(link.id);
        }
    }

    fn read_encoder(&self, ingest: &mut Ingest) -> Outcome {
        if !ingest.is_accepted {
            ingest.encoder.sent_until = self.now;
            return Ok(());
        }
        let true_ms = START_MS + self.now.as_millis() as u64;
        let wall_ms = true_ms.saturating_add_signed(self.edges[ingest.edge].skew_ms);
        for frame in ingest.encoder.frames(self.now) {
            for stamp in ingest.cutter.note(&frame, wall_ms) {
                if let Some(cut) = Cut::read(&stamp.payload)
                    && let Some((last, _)) = ingest.last_cut.replace((cut, self.now))
                    && (cut.number <= last.number || cut.wall_ms <= last.wall_ms)
                {
                    return Err(format!("{cut:?} follows {last:?} in {:?}", ingest.epoch));
                }
                ingest.publisher.push(stamp, 0);
            }
            ingest.publisher.push(frame, 0);
        }
        ingest.publisher.pump();
        while let Some(action) = ingest.publisher.poll_output() {
            if matches!(action, Action::ToPlacement(ToPlacement::Completed { .. })) {
                ingest.link = None;
            }
        }
        Ok(())
    }

    pub(super) fn run_edge(&mut self, edge: usize) -> Outcome {
        for origin in 0..self.origins.len() {
            if self.is_open((edge, origin), TO_EDGE)
                && let Some(link) = self.links.get_mut(&(edge, origin))
            {
                for message in std::mem::take(&mut link.to_edge) {
                    let is_frame = matches!(
                        message,
                        ToEdge::Item {
                            item: Item::Frame(_),
                            ..
                        }
                    );
                    self.handle((edge, origin), message);
                    // A request may come between any two frames, but the first one after a join is where frames are missing.
                    if !std::mem::replace(&mut self.edges[edge].is_flowing, is_frame) && is_frame {
                        self.check_listings(edge)?;
                    }
                }
            }
        }
        let this = &mut self.edges[edge];
        if this.gives_up_at.take_if(|at| *at <= self.now).is_some() {
            this.packed.handle(this.stream.id(), Event::Unpublished);
            self.note(format_args!("e{edge} gives up the stream"));
            self.check_listings(edge)?;
        }
        self.subscribe(edge);
        Ok(())
    }

    /// Moves the subscription to the origin that carries the stream.
    fn subscribe(&mut self, edge: usize) {
        let current = self.edges[edge].subscription.as_ref().map(|it| it.origin);
        let Some(origin) = self
            .route(edge, self.owner)
            .filter(|it| Some(*it) != current)
        else {
            return;
        };
        let id = self.number();
        let this = &mut self.edges[edge];
        let epoch = Epoch::default();
        if let Some(old) = this
            .subscription
            .replace(Subscription { id, origin, epoch })
        {
            self.links[&(edge, old.origin)].send(ToOrigin::Unsubscribe { id: old.id });
        }
        // A stream that was given up is joined again, in its past.
        let last = this.gives_up_at.and(this.stream.resume());
        self.links[&(edge, origin)].send(ToOrigin::Subscribe {
            id,
            resume: last.map(|last| Position {
                seq: last.seq + 1,
                ..last
            }),
            last_cut: this.stream.last_cut(),
        });
    }

    fn handle(&mut self, (edge, origin): (usize, usize), message: ToEdge) {
        let now = self.instant();
        let this = &mut self.edges[edge];
        match message {
            ToEdge::Granted {
                id,
                ingest,
                grant,
                last_cut,
            } => {
                let wire = self.links[&(edge, origin)].wire(id);
                let Some(ingest) = self.ingests.get_mut(&ingest) else {
                    return wire.unpublish(Parting::Lost);
                };
                // A request from before the completion does not count: the placement asks again.
                let is_stale =
                    grant.completes.is_some() && ingest.publisher.position().epoch == ingest.epoch;
                if grant.epoch == ingest.epoch && !is_stale {
                    ingest.link = Some(wire.link());
                }
                if grant.epoch == self.epoch && !is_stale {
                    self.owner = origin;
                }
                ingest.is_accepted = true;
                ingest.cutter.begin(grant.epoch, Cut::read(&last_cut));
                ingest.publisher.handle_grant(wire, grant, now);
                self.note(format_args!("o{origin} carries {:?}", grant.epoch));
            }
            ToEdge::Refused { ingest, epoch } => {
                if let Some(ingest) = self.ingests.get_mut(&ingest).filter(|it| it.epoch == epoch) {
                    ingest.ends_at = Some(self.now);
                }
            }
            ToEdge::Published { id, next } => {
                if let Some(epoch) = this.epoch_of(id) {
                    *epoch = next.epoch;
                    this.stream.handle_published(next.epoch, None, None);
                    this.stream.handle_behind(next);
                }
            }
            ToEdge::Vacant { id } => {
                if this.epoch_of(id).is_some() {
                    this.packed.handle(this.stream.id(), Event::Concluded);
                }
            }
            ToEdge::Item { id, mut item } => {
                let Some(epoch) = this.epoch_of(id) else {
                    return;
                };
                if let Item::InForce(at, _) = &mut item {
                    at.epoch = *epoch;
                }
                this.stream
                    .push(vec![item], Vec::new(), 0, &(Arc::new(()) as _), now);
                let wait = self
                    .dice
                    .between(Duration::from_secs(1), Duration::from_secs(8));
                this.gives_up_at = Some(self.now + wait);
            }
        }
    }
}
