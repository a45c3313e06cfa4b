//! Streams from encoders to viewers, through the machines that edges and origins run.
//!
//! ```text
//!  Encoder ─▶ Publisher ══ link ══▶ Hub ══ link ══▶ Stream ─▶ Viewer
//!  (client)   Placement           (origin)         Placement
//!              (edge)                               (edge)
//!                 └── Replica ══▶ Member (log) ══▶ Replica ──┘
//! ```
//!
//! Encoders are disconnected, fall silent and publish again, also at another edge; some have a spare
//! or a competitor. Origins are killed, drained and restarted. Links to origins and to the log break,
//! and either end detects it later than the other. Then all faults are repaired, and all streams end.
//!
//! The module `turns` plays the same world with sources that have priorities, and `trimmed` with origins that keep only what is unconfirmed.
//!
//! | rule | checked |
//! |---|---|
//! | A position of a stream has one frame, and the frames of an epoch are its publisher's, without a gap | at every frame that a viewer gets |
//! | A viewer gets each frame once and in order, and misses none that was kept for it | at every frame |
//! | A frame of an encoder has one position, also if its publish restarts under a new epoch | at every frame |
//! | A publisher loses its name only to another encoder | whenever a publish is ended |
//! | An epoch of a stream has one publisher | whenever frames are sent to an origin |
//! | Each stream is live again, at one origin, and each edge has one subscription to it | [`RECOVERY`] after the last fault |
//! | Viewers get the last frame of a stream, and then its end | after its publisher ended it |
//! | An origin has stored the last frame of each recorded publish that its client has left | at the end, once all disks work again |

mod edge;
mod encoders;
mod events;
mod faults;
mod links;
mod log;
mod origin;
mod trimmed;
mod turns;
mod viewers;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::{Epoch, Position, StreamKey, VhostName};
use relay::{LinkId, Parting, PublicationId, Reach};

use self::edge::{Edge, Effect, WAITS};
use self::encoders::Encoder;
use self::events::Event;
use self::links::Link;
use self::log::{LOG, Log};
use self::origin::Origin;
pub(super) use self::trimmed::run_trimmed;
pub(super) use self::turns::run_turns;
use self::viewers::{Shown, Viewer};
use crate::agenda::Agenda;
use crate::dice::Dice;
use crate::net::{Host, Net};

/// Time between two pictures of an encoder.
const PICTURE: Duration = Duration::from_millis(80);

/// After the last fault, every viewer gets new pictures within this time. By then a publish that no
/// origin carried is over, and its encoder has published again.
const RECOVERY: Duration = Duration::from_secs(15);

/// Events at one point in time. More of them are an endless loop.
const STEPS_MAX: u32 = 100_000;

type Outcome = Result<(), String>;

/// Statistics of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    /// Frames that viewers got.
    pub(super) frames: u64,
    /// Epochs in which frames were sent to an origin.
    pub(super) publishes: u64,
    /// Times that another origin continued a publish.
    pub(super) moves: u64,
    /// A hash of all events. The same seed gives the same one.
    pub(super) fingerprint: u64,
}

/// Plays one seed, with faults for this time.
///
/// # Errors
/// The rule that was broken, and when.
pub(super) fn run(seed: u64, trouble: Duration, trace: bool) -> Result<Counts, String> {
    let mut world = BroadcastSimulation::with(seed, trace, 2, encoders::of);
    let outcome = world.run(trouble);
    outcome.map_err(|error| format!("{:?}: {error}", world.now))?;
    Ok(world.counts)
}

struct BroadcastSimulation {
    trace: bool,
    base: Instant,
    now: Duration,
    dice: Dice,
    net: Net,
    agenda: Agenda<Event>,
    /// The last number that was given to a link, a publish or an output.
    last_number: u64,
    log: Log,
    origins: Vec<Origin>,
    edges: Vec<Edge>,
    links: BTreeMap<LinkId, Link>,
    /// Edges that cannot reach an origin, or the log.
    cuts: BTreeSet<(usize, Host)>,
    encoders: Vec<Encoder>,
    viewers: Vec<Viewer>,
    shown: Shown,
    /// The publisher of each epoch of a stream, and the link that carries its frames.
    holders: BTreeMap<(StreamKey, Epoch), (PublicationId, LinkId)>,
    is_healed: bool,
    /// The longest time between two faults.
    pause_max: Duration,
    counts: Counts,
}

impl BroadcastSimulation {
    fn with(
        seed: u64,
        trace: bool,
        streams_max: usize,
        encoders: impl FnOnce(&[StreamKey], &mut Dice) -> Vec<Encoder>,
    ) -> Self {
        let mut dice = Dice::new(seed ^ 0x0b5e_55ed_0b5e_55ed);
        let base = Instant::now();
        let origins = 1 + dice.below(3);
        let edges = 1 + dice.below(3);
        let streams: Vec<_> = (0..1 + dice.below(streams_max)).map(stream_key).collect();
        let viewers = (0..edges).flat_map(|edge| {
            let keys = streams.iter().cloned();
            keys.flat_map(move |key| {
                [Reach::Live, Reach::Past].map(|reach| Viewer::new(edge, key.clone(), reach))
            })
        });
        let mut world = Self {
            trace,
            base,
            now: Duration::ZERO,
            net: Net::new(dice.split()),
            agenda: Agenda::new(),
            last_number: 0,
            log: Log::new(dice.draw(), base),
            origins: (0..origins).map(Origin::new).collect(),
            edges: (0..edges)
                .map(|place| Edge::new(place, origins, dice.draw(), base))
                .collect(),
            links: BTreeMap::new(),
            cuts: BTreeSet::new(),
            encoders: encoders(&streams, &mut dice),
            viewers: viewers.collect(),
            shown: Shown::default(),
            holders: BTreeMap::new(),
            is_healed: false,
            pause_max: Duration::from_millis(1500),
            counts: Counts::default(),
            dice,
        };
        world.start();
        world
    }

    /// Schedules the first events.
    fn start(&mut self) {
        for edge in 0..self.edges.len() {
            self.at(Duration::from_millis(1), Event::Attach(edge));
            for origin in 0..self.origins.len() {
                self.at(Duration::from_millis(1), Event::Dial(edge, origin));
            }
        }
        for viewer in 0..self.viewers.len() {
            self.at(Duration::ZERO, Event::Join(viewer));
        }
        for encoder in 0..self.encoders.len() {
            let pause = self.dice.between(Duration::ZERO, Duration::from_secs(1));
            self.at(pause, Event::Connect(encoder));
            self.at(pause, Event::Picture(encoder));
        }
        self.at(Duration::from_secs(1), Event::Fault);
    }

    fn run(&mut self, trouble: Duration) -> Outcome {
        self.until(Duration::from_secs(1) + trouble)?;
        self.heal();
        self.until(self.now + RECOVERY)?;
        self.check_recovery()?;
        let last = self.last_frames();
        self.note(format_args!("all streams end"));
        for encoder in 0..self.encoders.len() {
            self.encoders[encoder].is_over = true;
            self.disconnect(encoder, Parting::Ended)?;
        }
        for origin in 0..self.origins.len() {
            self.change_disk(origin, true);
        }
        self.until(self.now + WAITS.interrupted + Duration::from_secs(2))?;
        self.check_end(&last)?;
        self.check_recordings()?;
        self.counts.frames = self.viewers.iter().map(|viewer| viewer.frames).sum();
        self.counts.publishes = self.holders.len() as u64;
        Ok(())
    }

    /// Repairs everything, and ends the faults.
    fn heal(&mut self) {
        self.note(format_args!("all faults are repaired"));
        self.is_healed = true;
        self.cuts.clear();
        for origin in 0..self.origins.len() {
            if self.origins[origin].is_draining() {
                self.kill(origin);
            }
            if !self.origins[origin].is_up {
                self.restart(origin);
            }
        }
    }

    // ----- rules at the end

    /// Each stream is live again, at one origin.
    fn check_recovery(&self) -> Outcome {
        for viewer in &self.viewers {
            let (edge, key, since) = (viewer.edge, &viewer.key, viewer.last_at);
            if self.now - since > PICTURE * 5 {
                return Err(format!(
                    "a viewer at e{edge} gets nothing of {key} since {since:?}"
                ));
            }
            let count = self.edges[edge].subscriptions(key);
            if count != 1 {
                return Err(format!("e{edge} has {count} subscriptions to {key}"));
            }
            let origins = self.origins.iter().enumerate();
            let owners: Vec<_> = origins
                .filter(|(_, origin)| origin.publishes(key))
                .map(|(place, _)| format!("o{place}"))
                .collect();
            if owners.len() != 1 {
                return Err(format!("{key} is published at {owners:?}"));
            }
        }
        Ok(())
    }

    /// The last frame of each stream until now.
    fn last_frames(&self) -> BTreeMap<StreamKey, Position> {
        let mut last = BTreeMap::new();
        for client in self.edges.iter().flat_map(|edge| edge.clients.values()) {
            let next = client.publisher.position();
            // One on standby has epoch 0.
            if let Some(seq) = next.seq.checked_sub(1)
                && next.epoch > Epoch::default()
            {
                last.insert(client.key.clone(), Position { seq, ..next });
            }
        }
        last
    }

    /// All viewers got the last frame and the end of their stream, and no publisher is left.
    fn check_end(&self, last: &BTreeMap<StreamKey, Position>) -> Outcome {
        for viewer in &self.viewers {
            let (edge, key) = (viewer.edge, &viewer.key);
            if viewer.is_live {
                return Err(format!(
                    "a viewer at e{edge} waits for {key}, which is over"
                ));
            }
            if viewer.last.as_ref() != last.get(key) {
                return Err(format!(
                    "a viewer at e{edge} got {key} up to {:?}, and its last frame is {:?}",
                    viewer.last,
                    last.get(key)
                ));
            }
        }
        if let Some(edge) = self.edges.iter().position(|edge| !edge.clients.is_empty()) {
            return Err(format!("e{edge} has a publisher that left"));
        }
        Ok(())
    }

    fn check_recordings(&self) -> Outcome {
        let mut ends = self.edges.iter().flat_map(|edge| &edge.ends);
        match ends.find(|end| !self.origins.iter().any(|it| it.stored.contains(end))) {
            Some((key, end)) => Err(format!(
                "the recording of {key} lacks its frames before {end:?}"
            )),
            None => Ok(()),
        }
    }

    // ----- time

    fn at(&mut self, after: Duration, event: Event) {
        self.agenda.add(self.now + after, event);
    }

    /// Schedules the arrival of a message. Messages between two hosts keep their order.
    fn send(&mut self, from: Host, to: Host, event: Event) {
        let at = self.net.in_order(from, to, self.now);
        self.at(at - self.now, event);
    }

    fn instant(&self) -> Instant {
        self.base + self.now
    }

    /// Plays all events and timeouts before this time.
    fn until(&mut self, end: Duration) -> Outcome {
        let mut steps = 0;
        loop {
            let event = self.agenda.next_time();
            let machines = self.edges.iter().filter_map(Edge::deadline);
            let machines = machines.chain(self.origins.iter().filter_map(Origin::deadline));
            let deadline = machines.chain([self.log.member.deadline()]).min();
            let deadline = deadline.map(|at| at.saturating_duration_since(self.base));
            let next = event.into_iter().chain(deadline).min().unwrap_or(end);
            if next >= end {
                self.now = end;
                return Ok(());
            }
            steps = if next > self.now { 0 } else { steps + 1 };
            if steps > STEPS_MAX {
                return Err("an endless loop of events".into());
            }
            self.now = self.now.max(next);
            let at = self.now.as_nanos() as u64;
            self.counts.fingerprint =
                (self.counts.fingerprint.rotate_left(5) ^ at).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            if event == Some(next)
                && let Some(event) = self.agenda.pop()
            {
                self.handle(event)?;
            } else {
                self.handle_timeouts()?;
            }
        }
    }

    fn handle_timeouts(&mut self) -> Outcome {
        let now = self.instant();
        if self.log.member.deadline() <= now {
            self.log.member.handle_timeout(now);
            self.drain_log();
        }
        for origin in 0..self.origins.len() {
            if self.origins[origin].deadline().is_some_and(|at| at <= now) {
                self.origins[origin].handle_timeout(now);
                self.drain_origin(origin);
            }
        }
        for edge in 0..self.edges.len() {
            if self.edges[edge].deadline().is_some_and(|at| at <= now) {
                self.edges[edge].handle_timeout(now);
                self.drain(edge)?;
            }
        }
        Ok(())
    }

    // ----- effects of an edge

    /// Carries out what an edge wants. Then its viewers take what they got.
    fn drain(&mut self, edge: usize) -> Outcome {
        let now = self.instant();
        for effect in self.edges[edge].drain(now) {
            match effect {
                Effect::ToOrigin(link, message) => {
                    if let Some(Link { origin, .. }) = self.links.get(&link) {
                        let (from, to) = (Host::Edge(edge), Host::Origin(*origin));
                        self.send(from, to, Event::ToOrigin(link, message));
                    }
                }
                Effect::ToLog(message) => {
                    if let Some(attachment) = self.log.attachment(edge) {
                        let event = Event::ToLog(attachment, message);
                        self.send(Host::Edge(edge), LOG, event);
                    }
                }
                Effect::Reattach => {
                    if let Some(attachment) = self.log.attachment(edge) {
                        self.at(Duration::from_millis(1), Event::Detach(attachment));
                    }
                }
                Effect::Ping(publication) => {
                    let (least, most) = (Duration::from_millis(1), Duration::from_millis(80));
                    let way = self.dice.between(least, most);
                    self.at(way, Event::Alive(edge, publication));
                }
                Effect::Over(publication, cause) => self.handle_over(edge, publication, cause)?,
                Effect::Carried {
                    key,
                    epoch,
                    publication,
                    link,
                } => self.check_holder(key, epoch, publication, link)?,
                Effect::Notice(notice) => self.note(format_args!("e{edge}: {notice}")),
            }
        }
        for viewer in &mut self.viewers {
            viewer.watch(&mut self.shown, self.now)?;
        }
        Ok(())
    }

    /// An epoch of a stream has one publisher.
    fn check_holder(
        &mut self,
        key: StreamKey,
        epoch: Epoch,
        publication: PublicationId,
        link: LinkId,
    ) -> Outcome {
        let (holder, carrier) = self
            .holders
            .entry((key.clone(), epoch))
            .or_insert((publication, link));
        if *holder != publication {
            return Err(format!(
                "{publication:?} publishes {key} in {epoch:?}, which belongs to {holder:?}"
            ));
        }
        if std::mem::replace(carrier, link) != link {
            self.counts.moves += 1;
        }
        Ok(())
    }

    /// A number that is used once.
    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn note(&self, what: std::fmt::Arguments<'_>) {
        if self.trace {
            println!("{:>12.6} {what}", self.now.as_secs_f64());
        }
    }
}

fn stream_key(number: usize) -> StreamKey {
    StreamKey::at_path(VhostName::default_vhost(), &format!("live/s{number}")).unwrap()
}
