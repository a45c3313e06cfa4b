//! Three origins with one recording. Each has a disk, and runs the real machines of the repair on it.

mod disk;
mod lanes;
mod steps;

use std::time::{Duration, Instant};

use model::{LogIndex, StreamKey};
use recording::repair::pass::{Row, Tally};
use recording::repair::schedule::{Settings, Ticket};
use recording::repair::{Fault, Pass, Schedule, unsettled};
use recording::{Recording, Segment};

pub(super) use self::disk::Disk;
pub(super) use self::lanes::Driver;
use super::Durable;
use super::log::ORIGINS;
use crate::dice::Dice;

pub(super) const NAMES: [&str; ORIGINS] = ["origin-0", "origin-1", "origin-2"];
pub(super) const COPIES: usize = 2;

/// The names of this Raft log, and of the cluster that may share the first folder.
pub(super) const THIS: u64 = 0xa;
pub(super) const NEIGHBOUR: u64 = 0xc;

/// The true wall time when a run begins.
pub(super) const START_MS: u64 = 1_766_000_000_000;

/// Longer than the pause between two regular sweeps.
pub(super) const RESCAN_MS: u64 = 61_000;

pub(super) struct Origins {
    pub(super) key: StreamKey,
    /// The true wall time.
    pub(super) now_ms: u64,
    zero: Instant,
    /// 0 keeps recordings of any age.
    pub(super) max_age_ms: u64,
    pub(super) disks: [Disk; ORIGINS],
    pub(super) schedules: [Schedule; ORIGINS],
    incarnations: [u64; ORIGINS],
    /// The work that each origin does step by step, while other events happen.
    slow: [Option<Running>; ORIGINS],
    /// Chooses how steps interleave, apart from the choice of faults.
    dice: Dice,
}

/// The work on the recording between [`Schedule::begin`] and [`Schedule::end`].
struct Running {
    ticket: Ticket,
    passes: Vec<Pass>,
    fault: Option<Fault>,
    /// Set if the origin treats the recording as a long one.
    tally: Option<Tally>,
}

/// Why an origin removes a file.
#[derive(Clone, Copy)]
pub(super) enum Cause {
    Verdict,
    Age,
}

/// The world around the origins: the network, the Raft log, and the rules.
pub(super) trait Cluster {
    fn origins(&self) -> &Origins;
    fn origins_mut(&mut self) -> &mut Origins;
    fn counts(&mut self) -> &mut Durable;
    fn note(&self, what: std::fmt::Arguments<'_>);

    /// Whether an origin's process runs.
    fn runs(&self, origin: usize) -> bool;
    /// Whether one origin gets an answer from another.
    fn reaches(&self, from: usize, to: usize) -> bool;

    /// The row in an origin's state.
    fn row(&self, origin: usize) -> Row;
    /// Returns false without a majority.
    fn barrier(&mut self, origin: usize) -> bool;
    /// Returns whether the row had this version; `None` if the origin does not learn the result.
    fn write(&mut self, origin: usize, version: LogIndex, row: Option<Recording>) -> Option<bool>;

    /// Judges the removal of a file.
    fn check_removal(&self, origin: usize, segment: &Segment, cause: Cause) -> Result<(), String>;
}

impl Origins {
    /// `dice` is the world's generator, which is left as it is.
    pub(super) fn new(key: StreamKey, dice: &Dice) -> Self {
        let (zero, mut dice) = (Instant::now(), dice.clone().split());
        let incarnations = [(); ORIGINS].map(|()| dice.draw());
        Self {
            key,
            now_ms: START_MS,
            zero,
            max_age_ms: 0,
            disks: Default::default(),
            schedules: incarnations.map(|it| schedule(it, zero)),
            incarnations,
            slow: Default::default(),
            dice,
        }
    }

    /// An origin forgets everything but its disk.
    pub(super) fn restart(&mut self, origin: usize) {
        self.incarnations[origin] = self.dice.draw();
        self.schedules[origin] = schedule(self.incarnations[origin], self.instant());
        self.slow[origin] = None;
    }

    /// The segments on all disks.
    pub(super) fn segments(&self) -> impl Iterator<Item = Segment> {
        self.disks.iter().flat_map(|it| it.files.keys().copied())
    }

    /// The wall clock of an origin.
    pub(super) const fn clock_ms(&self, origin: usize) -> u64 {
        self.now_ms
            .saturating_add_signed(self.disks[origin].ahead_ms)
    }

    fn instant(&self) -> Instant {
        self.zero + Duration::from_millis(self.now_ms - START_MS)
    }
}

fn schedule(incarnation: u64, now: Instant) -> Schedule {
    let settings = Settings {
        incarnation,
        ..Settings::default()
    };
    Schedule::new(settings, now)
}

/// An operator runs `selvage cluster wait` at the first origin, for one round. Returns whether the cluster is ready.
pub(super) fn wait(world: &mut dyn Cluster) -> Result<bool, String> {
    let audit = world.origins_mut().dice.draw() | 1;
    let before = world.row(0).catalog.recording.revision();
    for origin in 0..ORIGINS {
        Driver::new(world, origin).health(audit);
    }
    for origin in 0..ORIGINS {
        Driver::new(world, origin).repair()?;
    }
    // A change of the row makes the origins look again.
    if !world.runs(0) || world.row(0).catalog.recording.revision() != before {
        return Ok(false);
    }
    let mut first = Driver::new(world, 0);
    let (members, own) = (first.members(audit), first.health(audit));
    Ok(unsettled(&members.reports(own)).is_none())
}
