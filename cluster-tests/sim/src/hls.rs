//! HLS from an encoder to players, through the machines that edges and origins run.
//!
//! ```text
//!  Encoder ─▶ Cutter ─▶ Publisher ══ link ══▶ Stream ══ link ══▶ Stream ─▶ Packager ─▶ player
//!                 (edge)                     (origin)                 (edge)
//! ```
//!
//! Edges and origins are paused and killed, links are cut in one or both directions, and origins drop their backlogs.
//! The encoder changes its configuration and its timestamps, and returns at other edges. Publishes move, and restart
//! under a new epoch. Wall clocks are up to two minutes wrong, and are set while they run. Every second seed is played again
//! with small backlogs at the origins, so that edges miss frames.
//!
//! Epochs and placement are modelled here; [`broadcast`](crate::broadcast) runs the machines that decide them.
//!
//! | rule | checked |
//! |---|---|
//! | The name of a segment, a part or an init segment has one content, in either spelling, at all edges and at all times | at every download |
//! | An edge serves the files that its playlists list | at every download |
//! | A playlist withdraws nothing: only its oldest segments and the parts of finished ones leave it | at every reload, and when frames go on after an interruption |
//! | Within an epoch the numbers and dates of segments increase | at every segment boundary |
//! | All edges have the same playlists, with the newest segments | [`RECOVERY`] after the last fault |

mod edge;
mod encoder;
mod faults;
mod link;
mod listing;
mod origin;
mod players;
#[cfg(test)]
mod scripts;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use media::Limits;
use model::Epoch;

use self::edge::{Edge, Ingest};
use self::link::Link;
use self::origin::Origin;
use self::players::Downloads;
use crate::dice::Dice;

/// One step of the simulation, and the time between two video frames.
const TICK: Duration = Duration::from_millis(100);

/// After the last fault, all edges receive the stream again within this time.
const RECOVERY: Duration = Duration::from_secs(14);

/// A link that carries nothing in one direction for this time is closed.
const LINK_TIMEOUT: Duration = Duration::from_secs(3);

/// Bytes of small backlogs. The stream has about 3 KiB a second.
const SMALL_BACKLOGS: [usize; 3] = [4 << 10, 12 << 10, 32 << 10];

type Outcome = Result<(), String>;

/// Statistics of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    /// Names that players downloaded.
    pub(super) files: u64,
    /// A hash of their contents. The same seed gives the same one.
    pub(super) fingerprint: u64,
}

/// Plays one seed. Faults last three times `trouble`, because a playlist spans 12 s.
///
/// # Errors
/// The rule that was broken, and when.
pub(super) fn run(seed: u64, trouble: Duration, trace: bool) -> Result<Counts, String> {
    let small = SMALL_BACKLOGS[(seed / 2) as usize % SMALL_BACKLOGS.len()];
    let small = seed.is_multiple_of(2).then_some(small);
    let mut counts = Counts::default();
    for bytes in std::iter::once(Limits::DEFAULT.bytes).chain(small) {
        let mut world = HlsSimulation::new(seed, bytes, trace);
        world.note(format_args!("backlogs have {bytes} bytes"));
        let outcome = world.run(3 * trouble);
        outcome
            .map_err(|error| format!("{:?} with backlogs of {bytes} bytes: {error}", world.now))?;
        let Counts { files, fingerprint } = world.downloads.counts();
        counts.files += files;
        counts.fingerprint = counts.fingerprint.rotate_left(1) ^ fingerprint;
    }
    Ok(counts)
}

struct HlsSimulation {
    trace: bool,
    base: Instant,
    now: Duration,
    dice: Dice,
    /// The limits of the backlogs at origins.
    limits: Limits,
    origins: Vec<Origin>,
    edges: Vec<Edge>,
    /// By edge and origin.
    links: BTreeMap<(usize, usize), Link>,
    /// By edge and origin: until when nothing reaches the origin, and until when nothing reaches the edge.
    cuts: BTreeMap<(usize, usize), [Duration; 2]>,
    /// By their numbers. All but the last have lost the name, and do not know it yet.
    ingests: BTreeMap<u64, Ingest>,
    /// The newest epoch in the Raft log.
    epoch: Epoch,
    /// The origin that the Raft log names for the stream.
    owner: usize,
    /// When the encoder publishes again.
    reconnect_at: Option<Duration>,
    /// The last number that was given to a link, an ingest or a request.
    last_number: u32,
    downloads: Downloads,
}

impl HlsSimulation {
    fn new(seed: u64, backlog_bytes: usize, trace: bool) -> Self {
        let limits = Limits {
            bytes: backlog_bytes,
            ..Limits::DEFAULT
        };
        let mut dice = Dice::new(seed ^ 0x0815_5e65_0815_5e65);
        let (origins, edges) = (1 + dice.below(3), 2 + dice.below(2));
        Self {
            trace,
            base: Instant::now(),
            now: Duration::ZERO,
            limits,
            origins: (0..origins).map(|_| Origin::new(limits)).collect(),
            edges: (0..edges).map(|_| Edge::new(&mut dice)).collect(),
            links: BTreeMap::new(),
            cuts: BTreeMap::new(),
            ingests: BTreeMap::new(),
            epoch: Epoch::default(),
            owner: 0,
            reconnect_at: Some(Duration::ZERO),
            last_number: 0,
            downloads: Downloads::default(),
            dice,
        }
    }

    fn run(&mut self, trouble: Duration) -> Outcome {
        let calm = Duration::from_secs(3);
        while self.now < calm + trouble {
            if self.now >= calm && self.dice.in_thousand(100) {
                self.fault();
            }
            self.step()?;
        }
        self.recover()
    }

    /// Ends all faults, and checks that the edges agree again.
    fn recover(&mut self) -> Outcome {
        self.heal();
        let healed = self.now;
        while self.now < healed + RECOVERY + self.window() {
            self.step()?;
        }
        self.check_recovery()
    }

    /// The time that a playlist spans. It grows with the target duration.
    fn window(&self) -> Duration {
        let last = self.ingests.values().next_back().and_then(|it| it.last_cut);
        Duration::from_millis(segment::window_ms(
            last.map_or(0, |(cut, _)| cut.longest_ms),
        ))
    }

    fn step(&mut self) -> Outcome {
        self.now += TICK;
        self.tend_links();
        if self.reconnect_at.take_if(|at| *at <= self.now).is_some() {
            self.connect();
        }
        self.run_ingests()?;
        for origin in 0..self.origins.len() {
            self.run_origin(origin);
        }
        for edge in 0..self.edges.len() {
            if self.edges[edge].paused_until <= self.now {
                self.run_edge(edge)?;
                self.play(edge)?;
            }
        }
        Ok(())
    }

    fn instant(&self) -> Instant {
        self.base + self.now
    }

    /// A number that is used once.
    const fn number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }

    fn note(&self, what: std::fmt::Arguments<'_>) {
        if self.trace {
            println!("{:>12.6} {what}", self.now.as_secs_f64());
        }
    }
}
