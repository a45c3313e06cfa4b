//! The ledger's world: its hosts and clients, and the order of events.

mod clients;
mod edges;
mod events;
mod faults;
mod guests;
mod heartbeats;
mod operator;
mod origins;
mod safety;

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::{About, Membership};
use ledger::replica::{Pace, Pacer, Replica, SubscriberId};
use member::{Member, Restored};
use model::{
    AppInstance, Epoch, LogIndex, NodeId, ObjectKey, ObjectKind, ObjectName, Policy, StreamKey,
    StreamName,
};

use super::agenda::Agenda;
use super::client::{Client, Habits, Subject, Verdict};
use super::clock::Clock;
use super::dice::Dice;
use super::disk::{Disk, Saved};
use super::guest::{Call, Guest};
use super::net::{Host, Net};
use super::publisher::Publisher;
use super::rooms::Rooms;
use super::truth::Truth;
use super::{Options, Report};

/// After the last fault, everything must become quiet within this time.
const QUIET_WITHIN: Duration = Duration::from_secs(60);

/// Shorter than the longest pause of an edge.
const EDGE_LEASE: Duration = Duration::from_secs(3);

/// The longest time between two faults.
const FAULTS_EVERY: Duration = Duration::from_millis(1500);

/// Pacing begins at two guests, and a second group at three.
const PACE: Pace = Pace {
    crowd: 2,
    group: 2,
    per_subscriber: Duration::from_millis(20),
    longest: Duration::from_millis(120),
};

/// Steps at one point in time: more than the events that wait for a paused process.
const STILL_MAX: u32 = 100_000;

/// The ledger's hosts, clients and events for one seed.
pub struct LedgerSimulation {
    options: Options,
    base: Instant,
    now: Duration,
    dice: Dice,
    net: Net,
    agenda: Agenda<Event>,
    origins: Vec<Origin>,
    edges: Vec<Edge>,
    clients: Vec<Client>,
    guests: Vec<Guest>,
    rooms: Rooms,
    conns: BTreeMap<u64, Conn>,
    next_conn: u64,
    next_subscriber: u64,
    objects: Vec<Subject>,
    streams: Vec<StreamKey>,
    truth: Truth,
    verdicts: Vec<Verdict>,
    report: Report,
    hasher: DefaultHasher,
    healed: bool,
    /// Pending changes of the membership.
    tasks: VecDeque<operator::Task>,
    /// The leader of each term.
    leaders: BTreeMap<u64, NodeId>,
    /// The publisher of each epoch: the edge, its life, and its number for the publish.
    grants: BTreeMap<(StreamKey, Epoch), (usize, u64, u64)>,
    /// When the membership changed last.
    changed: Duration,
    /// Entries between two saved states, and entries that are kept with a state.
    saves: (u64, u64),
    /// Steps at the current time.
    still: u32,
}

struct Origin {
    id: NodeId,
    member: Option<Member>,
    disk: Disk,
    life: u64,
    /// Set while it is paused: the events that wait for it.
    paused: Option<VecDeque<Event>>,
    sync: (Duration, Duration),
    syncing: bool,
    leader_seen: Option<NodeId>,
    clock: Clock,
    /// The stamp of its data folder.
    stamp: u64,
    /// Its disk was lost, with its votes and entries.
    disk_lost: bool,
    /// It was removed from the cluster.
    gone: bool,
    membership: Option<Membership>,
    /// It can resend all entries after this one.
    remembers: Option<LogIndex>,
}

struct Edge {
    replica: Option<Replica>,
    life: u64,
    conn: Option<u64>,
    dialling: bool,
    paused: Option<VecDeque<Event>>,
    /// The connected clients, by their places in the world.
    subscribers: BTreeMap<SubscriberId, usize>,
    publishers: Vec<Publisher>,
    clock: Clock,
    /// Possible gaps in the messages that it received.
    holes: u64,
    /// The newest entry that it had seen when it attached.
    seen: LogIndex,
    /// Holds the updates for guests.
    pacer: Pacer,
    /// When the Raft log last counted an incarnation of this edge as lost.
    lost_at: Duration,
}

/// One attachment of an edge to an origin.
struct Conn {
    edge: usize,
    origin: usize,
    /// The lives of edge and origin.
    lives: (u64, u64),
    /// Messages in this direction (up, down) are lost, and the attachment breaks soon.
    doomed: (bool, bool),
}

#[derive(Clone, Debug)]
enum Event {
    /// A message between origins arrives.
    Peer {
        from: usize,
        to: usize,
        message: Bytes,
        /// A state of the ledger, and the sender's life.
        state: Option<(Bytes, u64)>,
    },
    /// The sender of a state learns whether it arrived.
    StateSent {
        origin: usize,
        life: u64,
        to: NodeId,
        arrived: bool,
    },
    /// A sync of a disk is done.
    Synced { origin: usize, life: u64 },
    /// A state is saved.
    StateSaved {
        origin: usize,
        life: u64,
        saved: Saved,
    },
    /// An origin accepts an attachment.
    Accepted { conn: u64 },
    /// An edge sends its next heartbeat.
    Heartbeat { conn: u64 },
    /// A message of an edge arrives at its origin. `None` is a heartbeat.
    Up { conn: u64, message: Option<Bytes> },
    /// A message of an origin arrives at its edge.
    Down { conn: u64, message: Bytes },
    /// A connection breaks, for both sides.
    Break { conn: u64 },
    /// An edge tries to attach.
    Dial { edge: usize, life: u64 },
    /// A client connects.
    Connect { client: usize },
    /// A client acts.
    Act { client: usize },
    /// A guest acts.
    Guest { guest: usize },
    /// A guest's call arrives at an edge.
    Call { line: guests::Line, call: Box<Call> },
    /// Publishers begin and end.
    Publishers,
    /// The operator continues the changes of the membership.
    Operate,
    /// The next fault.
    Fault,
    /// The end of a fault.
    Repair(Repair),
}

#[derive(Clone, Copy, Debug)]
enum Repair {
    Restart(Host),
    /// An origin that drains ends, if it is still in this life.
    Stop(usize, u64),
    Resume(Host),
    Heal,
    Disk(usize),
}

type Outcome = Result<(), String>;

impl LedgerSimulation {
    /// The world of a seed.
    #[must_use]
    pub fn new(options: Options) -> Self {
        let mut dice = Dice::new(options.seed);
        let at: AppInstance = AppInstance {
            vhost: model::VhostName::default_vhost(),
            app: "sim".parse().unwrap(),
            instance: model::InstanceName::default_instance(),
        };
        let objects: Vec<_> = (0..2 + dice.below(3))
            .map(|number| {
                let name = ObjectName::new(&format!("object{number}")).unwrap();
                let kind = [ObjectKind::Temporary, ObjectKind::Persistent][number % 2];
                let at = at.clone();
                let key = ObjectKey { at, name };
                let policy = match dice.below(3) {
                    0 => Policy::LastWriterWins,
                    _ => Policy::Optimistic,
                };
                Subject { key, kind, policy }
            })
            .collect();
        let streams = (0..2)
            .map(|number| StreamKey {
                at: at.clone(),
                name: StreamName::new(&format!("stream{number}")).unwrap(),
            })
            .collect();
        let founders: Vec<_> = (0..options.origins)
            .map(|place| {
                let about = About {
                    stamp: stamp(place),
                    text: Bytes::new(),
                };
                (node(place), about)
            })
            .collect();
        let base = Instant::now();
        let origins = (0..options.origins)
            .map(|place| {
                let restored = Restored::founding(founders.clone());
                Origin::new(place, restored, Clock::new(base, &mut dice))
            })
            .collect();
        let edges = (0..options.edges)
            .map(|_| Edge::new(Clock::new(base, &mut dice)))
            .collect();
        let clients = (0..options.clients)
            .map(|number| {
                let habits = Habits {
                    pause: (Duration::from_millis(1), Duration::from_millis(60)),
                    durable: number % 3 == 2,
                    slots: 4,
                };
                let mut uses = objects.clone();
                while uses.len() > 1 && dice.in_thousand(400) {
                    uses.remove(dice.below(uses.len()));
                }
                Client::new(format!("c{number}"), dice.split(), habits, uses)
            })
            .collect();
        let net = Net::new(dice.split());
        let saves = [(40, 5), (120, 20), (300, 50)][dice.below(3)];
        let mut world = Self {
            options,
            base,
            now: Duration::ZERO,
            dice,
            net,
            agenda: Agenda::new(),
            origins,
            edges,
            clients,
            guests: Vec::new(),
            rooms: Rooms::new(&at),
            conns: BTreeMap::new(),
            next_conn: 0,
            next_subscriber: 0,
            objects,
            streams,
            truth: Truth::default(),
            verdicts: Vec::new(),
            report: Report::default(),
            hasher: DefaultHasher::new(),
            healed: false,
            tasks: VecDeque::new(),
            leaders: BTreeMap::new(),
            grants: BTreeMap::new(),
            changed: Duration::ZERO,
            saves,
            still: 0,
        };
        for place in 0..options.origins {
            world.start_origin(place);
        }
        for place in 0..options.edges {
            world.start_edge(place);
        }
        for client in 0..options.clients {
            let pause = world
                .dice
                .between(Duration::ZERO, Duration::from_millis(300));
            world.at(pause, Event::Connect { client });
        }
        world.at(Duration::from_secs(1), Event::Operate);
        let peace = match options.trouble > Duration::from_secs(2) {
            true => Duration::from_secs(2),
            false => Duration::from_millis(400),
        };
        world.at(peace, Event::Fault);
        world.at(Duration::from_millis(500), Event::Publishers);
        world
    }

    /// The simulated time.
    #[must_use]
    pub const fn time(&self) -> Duration {
        self.now
    }

    /// Plays the faults, repairs them, waits until everything is quiet, and checks the result.
    ///
    /// # Errors
    /// The rule that was broken.
    pub fn run(&mut self) -> Result<Report, String> {
        while self.now < self.options.trouble {
            self.step()?;
        }
        self.heal();
        let until = self.now + QUIET_WITHIN;
        // Clients make no more requests. All pending ones must be answered.
        let mut quiet_since = None;
        loop {
            self.step()?;
            let disquiet = self.disquiet();
            match (&disquiet, quiet_since) {
                (Ok(()), None) => quiet_since = Some(self.now),
                (Ok(()), Some(since)) if self.now > since + Duration::from_secs(2) => break,
                (Ok(()), Some(_)) => {}
                (Err(_), _) => quiet_since = None,
            }
            if self.now > until {
                return Err(format!(
                    "not quiet {QUIET_WITHIN:?} after the last fault: {}",
                    disquiet.err().unwrap_or_default()
                ));
            }
        }
        self.judge()?;
        if self.guests.is_empty() {
            self.check_power_loss()?;
        }
        self.report.rooms = self.rooms.counts;
        self.report.entries = self.truth.entries();
        for client in &self.clients {
            let (all, one) = (&mut self.report.tally, client.tally);
            all.accepted += one.accepted;
            all.refused += one.refused;
            all.undecided += one.undecided;
            all.lost += one.lost;
            all.sent += one.sent;
            all.locked += one.locked;
        }
        self.report.fingerprint = self.hasher.finish();
        Ok(self.report)
    }

    fn judge(&mut self) -> Outcome {
        for verdict in &self.verdicts {
            verdict.check(&self.truth)?;
        }
        let mut digests = BTreeMap::new();
        for place in self.present() {
            let Some(member) = &self.origins[place].member else {
                continue;
            };
            let ledger = member.ledger();
            digests.insert(place, (ledger.applied(), ledger.digest()));
        }
        digests.hash(&mut self.hasher);
        if digests
            .values()
            .any(|digest| Some(digest) != digests.values().next())
        {
            return Err(format!(
                "the origins end with different digests: {digests:?}"
            ));
        }
        for client in &mut self.clients {
            client.check_seen(&self.truth)?;
            for (key, version, slots) in client.sees() {
                let Some((newest, right)) = self.truth.newest(key) else {
                    continue;
                };
                if (newest, right) != (version, slots) {
                    return Err(format!(
                        "{} ends with {key} at version {version} as {slots:?}, and it is {newest}, {right:?}",
                        client.name()
                    ));
                }
            }
        }
        Ok(())
    }

    fn disquiet(&self) -> Outcome {
        for client in &self.clients {
            if client.connection.is_none() {
                return Err(format!("{} is not connected", client.name()));
            }
            client.check_quiet()?;
        }
        self.check_settled()?;
        for (place, edge) in self.edges.iter().enumerate() {
            let replica = edge.replica.as_ref();
            if !replica.is_some_and(Replica::is_connected) {
                return Err(format!("e{place} is not attached"));
            }
        }
        let mut applied = None;
        for place in self.present() {
            let Some(member) = &self.origins[place].member else {
                return Err(format!("o{place} does not run"));
            };
            let here = member.ledger().applied();
            if applied.is_some_and(|there| there != here) {
                return Err(format!("o{place} has applied up to {here}"));
            }
            applied = Some(here);
            if let Some((key, token, _)) = member.ledger().locks().next() {
                return Err(format!("lock {token} of {key} does not end"));
            }
            for Subject { key, kind, .. } in &self.objects {
                let used = self.clients.iter().any(|client| client.uses(key));
                let exists = member.ledger().sync(key, None).is_some();
                if exists && !used && *kind == ObjectKind::Temporary {
                    return Err(format!("{key} still exists, and no client uses it"));
                }
            }
            let mut streams = member.ledger().streams();
            if let Some((key, state)) = streams.find(|(_, state)| state.holder.is_some()) {
                return Err(format!("{key} is held without a publisher: {state:?}"));
            }
        }
        self.check_guests()
    }

    fn heal(&mut self) {
        self.trace(format_args!("all faults are repaired"));
        self.healed = true;
        self.net.heal();
        for place in 0..self.origins.len() {
            self.origins[place].sync = (Duration::from_micros(100), Duration::from_micros(900));
            self.repair(Repair::Resume(Host::Origin(place)));
            self.repair(Repair::Restart(Host::Origin(place)));
        }
        for place in 0..self.edges.len() {
            self.repair(Repair::Resume(Host::Edge(place)));
            self.repair(Repair::Restart(Host::Edge(place)));
        }
    }

    // ----- time

    fn at(&mut self, after: Duration, event: Event) {
        self.agenda.add(self.now + after, event);
    }

    /// The time on a host's clock.
    fn instant(&self, host: Host) -> Instant {
        self.clock(host).at(self.now)
    }

    fn clock(&self, host: Host) -> &Clock {
        match host {
            Host::Origin(place) => &self.origins[place].clock,
            Host::Edge(place) => &self.edges[place].clock,
        }
    }

    /// Plays the next event or timeout.
    fn step(&mut self) -> Outcome {
        let before = self.now;
        self.next()?;
        self.still = if self.now == before {
            self.still + 1
        } else {
            0
        };
        if self.still > STILL_MAX {
            return Err("an endless loop of events".into());
        }
        Ok(())
    }

    fn next(&mut self) -> Outcome {
        let event = self.agenda.next_time();
        let mut due: Option<(Duration, Host)> = None;
        for (place, origin) in self.origins.iter().enumerate() {
            if let (Some(member), None) = (&origin.member, &origin.paused) {
                let at = origin.clock.when(member.deadline());
                if due.is_none_or(|(first, _)| at < first) {
                    due = Some((at, Host::Origin(place)));
                }
            }
        }
        for (place, edge) in self.edges.iter().enumerate() {
            if let (Some(replica), None) = (&edge.replica, &edge.paused)
                && let Some(deadline) = replica
                    .deadline()
                    .into_iter()
                    .chain(edge.pacer.deadline())
                    .min()
            {
                let at = edge.clock.when(deadline);
                if due.is_none_or(|(first, _)| at < first) {
                    due = Some((at, Host::Edge(place)));
                }
            }
        }
        match (event, due) {
            (Some(at), due) if due.is_none_or(|(other, _)| at <= other) => {
                self.now = self.now.max(at);
                if let Some(event) = self.agenda.pop() {
                    self.handle(event)?;
                }
            }
            (_, Some((at, host))) => {
                self.now = self.now.max(at);
                let now = self.instant(host);
                match host {
                    Host::Origin(place) => {
                        if let Some(member) = &mut self.origins[place].member {
                            member.handle_timeout(now);
                        }
                        self.drain_origin(place)?;
                    }
                    Host::Edge(place) => {
                        if let Some(replica) = &mut self.edges[place].replica {
                            replica.handle_timeout(now);
                        }
                        self.edges[place].pacer.handle_timeout(now);
                        self.drain_edge(place)?;
                    }
                }
            }
            _ => return Err("there is no next event".into()),
        }
        Ok(())
    }

    fn trace(&mut self, what: std::fmt::Arguments<'_>) {
        self.now.hash(&mut self.hasher);
        if self.options.trace {
            let text = what.to_string();
            println!("{:>12.6} {text}", self.now.as_secs_f64());
        }
    }
}

impl Origin {
    fn new(place: usize, restored: Restored, clock: Clock) -> Self {
        Self {
            id: node(place),
            member: None,
            disk: Disk::new(restored),
            life: 0,
            paused: None,
            sync: (Duration::from_micros(100), Duration::from_micros(900)),
            syncing: false,
            leader_seen: None,
            clock,
            stamp: stamp(place),
            disk_lost: false,
            gone: false,
            membership: None,
            remembers: None,
        }
    }
}

impl Edge {
    fn new(clock: Clock) -> Self {
        Self {
            replica: None,
            life: 0,
            conn: None,
            dialling: false,
            paused: None,
            subscribers: BTreeMap::new(),
            publishers: Vec::new(),
            clock,
            holes: 0,
            seen: LogIndex(0),
            pacer: Pacer::new(PACE),
            lost_at: Duration::ZERO,
        }
    }
}

fn node(place: usize) -> NodeId {
    NodeId(NonZeroU64::MIN.saturating_add(place as u64))
}

const fn stamp(place: usize) -> u64 {
    1000 + place as u64
}
