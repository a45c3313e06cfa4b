//! Leases, jobs and recordings, while processes pause, links fail in one direction, disks are lost and wall clocks are wrong.
//!
//! All run on a [log](log::Log) that never fails: the ledger's world shows how the log itself survives. Each origin applies
//! it in its own time, and its proposals may be late or lost.
//!
//! * [`leases`]: at most one node may use a lease at any moment, and the ledger refuses the requests of earlier holders.
//! * [`jobs`]: only the holder of a lease opens a connection, a former holder stops when it learns of its successor, and exactly
//!   one worker works on each job once the faults are over.
//! * [`pulls`]: a pull does not stay on a source that stands, and reads the first URL once the faults are over.
//! * [`recordings`]: every recorded frame is played once and in order, a deletion is final, and copies return to their number.
//! * [`disks`]: no file is removed without proof, no damaged byte is served, and a ready cluster has verified copies.
//!
//! The last two run the real repair at their [`origins`].

mod disks;
mod jobs;
mod leases;
mod log;
mod origins;
mod pulls;
mod recordings;

use std::time::Duration;

use crate::dice::Dice;

/// What happened in a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Durable {
    /// Times that a lease passed to another node.
    pub takeovers: u64,
    /// Requests that the ledger refused for an earlier epoch.
    pub fenced: u64,
    /// Times that a job passed to another worker.
    pub moves: u64,
    /// Times that a pull changed to its probe.
    pub switches: u64,
    /// Frames of recordings that were checked.
    pub recorded: u64,
    /// Recordings that were deleted.
    pub deletions: u64,
    /// Copies that the repair made.
    pub repaired: u64,
    /// Files that were damaged.
    pub damaged: u64,
    /// Segments that were adopted after a deletion.
    pub adopted: u64,
    /// Times that the cluster was ready for the loss of a disk.
    pub ready: u64,
}

impl Durable {
    pub(crate) const fn add(&mut self, other: &Self) {
        self.takeovers += other.takeovers;
        self.fenced += other.fenced;
        self.moves += other.moves;
        self.switches += other.switches;
        self.recorded += other.recorded;
        self.deletions += other.deletions;
        self.repaired += other.repaired;
        self.damaged += other.damaged;
        self.adopted += other.adopted;
        self.ready += other.ready;
    }
}

/// Plays a seed. Returns the rule that was broken.
pub(crate) fn run(seed: u64, trouble: Duration, trace: bool) -> Result<Durable, String> {
    let mut dice = Dice::new(seed ^ 0xd07a_b1e5);
    let mut counts = Durable::default();
    // Leases last seconds and segments longer, so both need more time than messages do.
    leases::run(dice.split(), 5 * trouble, trace, &mut counts)?;
    recordings::run(dice.split(), 30 * trouble, trace, &mut counts)?;
    jobs::run(dice.split(), 5 * trouble, trace, &mut counts)?;
    disks::run(dice.split(), trouble, trace, &mut counts)?;
    pulls::run(dice.split(), 10 * trouble, trace, &mut counts)?;
    Ok(counts)
}
