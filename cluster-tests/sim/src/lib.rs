//! A cluster in one process and one thread: the machines that origins and edges run, with a network,
//! disks, a clock and clients that follow from one seed. There are several simulations, and each seed runs all.
//!
//! # The ledger
//!
//! ```text
//!   Client ─request─▶ Replica ═ net ═▶ Member ── net ── Member
//!          ◀─answer──  (edge)         (origin)│
//!             │                             Disk: synced, or not yet
//!             ▼                               ▼ applied
//!      what the client saw ──compared with── Truth
//! ```
//!
//! Clients write, remove and clear shared objects and send messages, under both policies. They lock
//! objects and let leases expire, and some return at another edge with their session. Publishers claim
//! names and take over from each other.
//!
//! Meanwhile processes are killed and paused. Disks are slow, lose what was not synced, or are lost.
//! Clocks run at different speeds. The network delays and loses messages, and is partitioned in one or
//! both directions. Leadership is transferred; members are added, removed and replaced. Then all faults
//! are repaired, everything must become quiet, and these rules must hold:
//!
//! * A majority has every applied entry on disk, and the votes of the leader. A term has one leader.
//! * All origins apply the same entries, and end with the same digest.
//! * Equal versions of an object have equal slots, everywhere and at all times.
//! * A client sees only states that existed, and versions never decrease. A client that opens an object
//!   sees every write that was reported to any client before.
//! * Each request has one answer. Accepted changes are there, refused ones are not, and with the policy
//!   "last writer wins" none is refused.
//! * Messages arrive at most once and in one order. None is missing while an edge can resume.
//! * A lock has one holder, with the whole lease. Other clients change nothing meanwhile, and it ends.
//! * A name has one holder in each epoch, and epochs increase. In the end it has none.
//! * A temporary object is removed when no client uses it.
//! * An edge that then loses power is lost one lease after its last heartbeat, although its link stays open.
//!
//! # Rooms
//!
//! The ledger's world once more, with guests that increment, append, are present and follow messages while they change
//! edges. The module `rooms` has the rules.
//!
//! # Broadcasts
//!
//! Streams go from encoders to viewers, through the machines of edges (`relay`) and the hub of origins.
//! Encoders, links and origins fail. A viewer must get each frame once and in order, and all that was
//! kept; a stream must have one publisher; no wait may last for ever. The module `broadcast` has the
//! rules.
//!
//! # Channels
//!
//! The leader is killed during a request that changes a channel. The channel must be entirely old or entirely new. The module
//! `channels` has the rules.
//!
//! # Privacy
//!
//! Encoders come and go while operators hide, trim, end and delete broadcasts, and the Raft log is restored or lost. A model says which
//! frames a stranger, a holder of a link and an operator may get. The module [`privacy`] has the rules.
//!
//! # HLS
//!
//! Edges cut a stream into segments and pack it, while processes pause, links fail in one direction and wall
//! clocks are wrong. A file name must have one content everywhere, and playlists must go on. The module `hls` has
//! the rules.
//!
//! # Leases and recordings
//!
//! The same faults, and lost disks. A lease must have at most one holder; a recording must have every frame once and in
//! order, stay deleted, and get its copies back. The module `durable` has the rules.
//!
//! ```text
//! cargo test -p selvage-sim                                    200 seeds, with few faults
//! cargo run --release -p selvage-sim -- --seeds 10000          many seeds, with more faults
//! cargo run --release -p selvage-sim -- --seed N --trace       one failure, event by event
//! cluster-tests/mutants/run                                    faults in the code are found
//! ```

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    clippy::wildcard_enum_match_arm,
    clippy::cast_possible_truncation,
    reason = "a simulator: a failure is a panic, and events are printed"
)]

mod agenda;
mod broadcast;
mod channels;
mod client;
mod clock;
mod dice;
mod disk;
mod durable;
mod guest;
mod hls;
pub mod index;
mod locks;
mod net;
pub mod privacy;
mod publisher;
mod rooms;
mod truth;
mod world;

use std::time::Duration;

pub use channels::{ChannelCounts, every_step as channel_requests};
pub use client::Tally;
pub use dice::Dice;
pub use durable::Durable;
pub use rooms::RoomCounts;
pub use world::LedgerSimulation;

/// What is simulated.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Everything follows from it.
    pub seed: u64,
    /// Which worlds are played.
    pub worlds: Worlds,
    /// Origins of the ledger's world.
    pub origins: usize,
    /// Its edges.
    pub edges: usize,
    /// Its clients.
    pub clients: usize,
    /// For how long there are faults, in simulated time.
    pub trouble: Duration,
    /// Print every event.
    pub trace: bool,
}

/// Which worlds a seed plays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Worlds {
    /// All of them, one after the other.
    #[default]
    All,
    /// Only the ledger.
    Ledger,
    /// Only rooms.
    Rooms,
    /// Only broadcasts.
    Broadcast,
    /// Only channels.
    Channels,
    /// Only privacy.
    Privacy,
    /// Only HLS.
    Hls,
    /// Only leases and recordings.
    Durable,
}

impl std::str::FromStr for Worlds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "all" => Ok(Self::All),
            "ledger" => Ok(Self::Ledger),
            "rooms" => Ok(Self::Rooms),
            "broadcast" => Ok(Self::Broadcast),
            "channels" => Ok(Self::Channels),
            "privacy" => Ok(Self::Privacy),
            "hls" => Ok(Self::Hls),
            "durable" => Ok(Self::Durable),
            other => Err(format!(
                "unknown world {other:?}: use all, ledger, rooms, broadcast, channels, privacy, hls or durable"
            )),
        }
    }
}

impl Options {
    /// Options that follow from the seed.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let mut dice = Dice::new(seed ^ 0x5e1f_a6e5);
        Self {
            seed,
            worlds: Worlds::All,
            origins: [1, 3, 3, 3, 5][dice.below(5)],
            edges: 1 + dice.below(3),
            clients: 3 + dice.below(8),
            trouble: Duration::from_secs([3, 5, 8, 20][dice.below(4)]),
            trace: false,
        }
    }

    /// The same with few faults, for `cargo test`.
    #[must_use]
    pub fn short(seed: u64) -> Self {
        Self {
            trouble: SHORT_TROUBLE,
            ..Self::of(seed)
        }
    }
}

/// For how long there are faults in the short form.
const SHORT_TROUBLE: Duration = Duration::from_secs(2);

/// Statistics of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    /// Entries of the log that had an effect.
    pub entries: usize,
    /// Updates that clients received.
    pub updates: u64,
    /// Outcomes of the clients' requests.
    pub tally: Tally,
    /// Publishes that the log granted.
    pub granted: u64,
    /// Processes that were killed.
    pub kills: u64,
    /// Edges that lost power, and then their lease.
    pub power_losses: u64,
    /// Changes of the leader.
    pub elections: u64,
    /// Partitions of the network.
    pub partitions: u64,
    /// Changes of the membership.
    pub memberships: u64,
    /// Requests to transfer leadership.
    pub transfers: u64,
    /// Disks that were lost.
    pub disks_lost: u64,
    /// Publishes that an origin carried.
    pub publishes: u64,
    /// Times that a publish continued at another origin, or on another link.
    pub moves: u64,
    /// Frames that viewers got.
    pub frames: u64,
    /// Files of HLS that players downloaded.
    pub hls_files: u64,
    /// Leases and recordings.
    pub durable: Durable,
    /// Rooms.
    pub rooms: RoomCounts,
    /// A hash of all events: the same for the same seed.
    pub fingerprint: u64,
}

/// Plays one seed.
///
/// # Errors
/// The rule that was broken, when, and how to play it again.
pub fn run(options: Options) -> Result<Report, String> {
    let mut report = Report::default();
    if matches!(options.worlds, Worlds::All | Worlds::Ledger) {
        report = play(LedgerSimulation::new(options), options, "ledger")?;
    }
    // Presence takes many seconds to end, so only some seeds play rooms beside the other worlds.
    if options.worlds == Worlds::Rooms || (options.worlds == Worlds::All && options.seed % 4 == 1) {
        let options = Options {
            clients: 0,
            ..options
        };
        let played = play(
            LedgerSimulation::new(options).with_guests(),
            options,
            "rooms",
        )?;
        report.rooms = played.rooms;
        report.fingerprint ^= played.fingerprint;
    }
    if matches!(options.worlds, Worlds::All | Worlds::Broadcast) {
        let counts = broadcast::run(options.seed, options.trouble, options.trace);
        // The variants take four times as long, so only some seeds play them.
        let variant = || match options.seed % 4 {
            0 => broadcast::run_turns(options.seed, options.trouble, options.trace),
            2 => broadcast::run_trimmed(options.seed, options.trouble, options.trace),
            _ => Ok(()),
        };
        let counts = counts.and_then(|counts| variant().map(|()| counts));
        let counts = counts.map_err(|error| {
            let again = again(options, "broadcast");
            format!("seed {} (broadcast), at {error} -- {again}", options.seed)
        })?;
        report.publishes = counts.publishes;
        report.moves = counts.moves;
        report.frames = counts.frames;
        report.fingerprint ^= counts.fingerprint;
    }
    if matches!(options.worlds, Worlds::All | Worlds::Channels) {
        channels::run(options.seed).map_err(|error| {
            let again = again(options, "channels");
            format!("seed {} (channels), at {error} -- {again}", options.seed)
        })?;
    }
    if matches!(options.worlds, Worlds::All | Worlds::Privacy) {
        privacy::run(options.seed, &mut privacy::Counts::default()).map_err(|error| {
            let again = again(options, "privacy");
            format!("seed {} (privacy), at {error} -- {again}", options.seed)
        })?;
    }
    if matches!(options.worlds, Worlds::All | Worlds::Hls) {
        let counts = hls::run(options.seed, options.trouble, options.trace).map_err(|error| {
            let again = again(options, "hls");
            format!("seed {} (hls), at {error} -- {again}", options.seed)
        })?;
        report.hls_files = counts.files;
        report.fingerprint ^= counts.fingerprint;
    }
    if matches!(options.worlds, Worlds::All | Worlds::Durable) {
        let counts = durable::run(options.seed, options.trouble, options.trace);
        report.durable = counts.map_err(|error| {
            let again = again(options, "durable");
            format!("seed {} (durable), at {error} -- {again}", options.seed)
        })?;
    }
    Ok(report)
}

fn play(mut world: LedgerSimulation, options: Options, name: &str) -> Result<Report, String> {
    world.run().map_err(|error| {
        format!(
            "seed {} ({} origins, {} edges, {} clients), at {:?}: {error} -- {}",
            options.seed,
            options.origins,
            options.edges,
            options.clients,
            world.time(),
            again(options, name),
        )
    })
}

/// The command that plays a seed again.
fn again(options: Options, world: &str) -> String {
    format!(
        "again: cargo run --release -p selvage-sim -- --world {world} --seed {} --seconds {} --trace",
        options.seed,
        options.trouble.as_secs(),
    )
}

impl Report {
    /// Adds the statistics of another run.
    pub fn add(&mut self, other: &Self) {
        self.entries += other.entries;
        self.updates += other.updates;
        self.tally.accepted += other.tally.accepted;
        self.tally.refused += other.tally.refused;
        self.tally.undecided += other.tally.undecided;
        self.tally.lost += other.tally.lost;
        self.tally.sent += other.tally.sent;
        self.granted += other.granted;
        self.tally.locked += other.tally.locked;
        self.kills += other.kills;
        self.power_losses += other.power_losses;
        self.elections += other.elections;
        self.partitions += other.partitions;
        self.memberships += other.memberships;
        self.transfers += other.transfers;
        self.disks_lost += other.disks_lost;
        self.publishes += other.publishes;
        self.moves += other.moves;
        self.frames += other.frames;
        self.hls_files += other.hls_files;
        self.durable.add(&other.durable);
        self.rooms.add(&other.rooms);
        self.fingerprint ^= other.fingerprint;
    }
}
