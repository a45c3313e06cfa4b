//! The faults of the matrix, and which nodes can still work together under each.
//!
//! Every origin carries streams of both edges, runs an application instance and stores recordings, so a fault of any
//! origin hits all of these. Both edges have publishers and viewers. `edge-1` always runs.

use std::time::Duration;

use selvage_cluster_tests::lab::disk::Disk;
use selvage_cluster_tests::lab::field::Field;

/// Each cell makes this origin the leader before its fault.
pub(super) const LEADER: &str = "origin-0";
const FOLLOWER: &str = "origin-1";
const FOLLOWERS: &[&str] = &[FOLLOWER, "origin-2"];
const ORIGINS: &[&str] = &[LEADER, FOLLOWER, "origin-2"];
const EDGE: &str = "edge-0";
pub(super) const EDGES: [&str; 2] = [EDGE, "edge-1"];

type Nodes = &'static [&'static str];

/// A fault, and for how long it lasts at least.
pub(super) struct Cell {
    pub(super) name: &'static str,
    pub(super) fault: Fault,
    pub(super) lasts: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// SIGKILL, and a restart at the end.
    Kill(Nodes),
    /// SIGSTOP, and SIGCONT at the end.
    Freeze(Nodes),
    /// These nodes reach only each other.
    Partition(Nodes),
    /// Packets from the first nodes to the second are lost.
    OneWay(Nodes, Nodes),
    /// An edge and an origin do not reach each other.
    Link(&'static str, &'static str),
    /// SIGKILL, and a restart with an empty data folder.
    EmptyDisk(&'static str),
    /// The disk with an origin's recordings is full. Its Raft log is on another disk.
    FullDisk(&'static str),
    /// A node's wall clock is off by these seconds, from its start on.
    Skew(&'static str, i64),
}

const fn cell(name: &'static str, seconds: u64, fault: Fault) -> Cell {
    let lasts = Duration::from_secs(seconds);
    Cell { name, fault, lasts }
}

/// Pauses and partitions outlast the detection of a dead link (5 s) and the lease of an edge (5 s). A fault that
/// leaves a publisher's edge without any origin is shorter than what the edge buffers of a recorded stream.
#[rustfmt::skip]
pub(super) const CELLS: &[Cell] = &[
    cell("kill leader",                 8, Fault::Kill(&[LEADER])),
    cell("kill follower",               8, Fault::Kill(&[FOLLOWER])),
    cell("kill majority",              12, Fault::Kill(FOLLOWERS)),
    cell("kill all origins",            6, Fault::Kill(ORIGINS)),
    cell("kill edge",                   8, Fault::Kill(&[EDGE])),
    cell("freeze leader",              20, Fault::Freeze(&[LEADER])),
    cell("freeze follower",            20, Fault::Freeze(&[FOLLOWER])),
    cell("freeze majority",            12, Fault::Freeze(FOLLOWERS)),
    cell("freeze edge",                12, Fault::Freeze(&[EDGE])),
    cell("partition leader",           12, Fault::Partition(&[LEADER])),
    cell("partition leader and edge",  15, Fault::Partition(&[LEADER, EDGE])),
    cell("partition follower and edge", 15, Fault::Partition(&[FOLLOWER, EDGE])),
    cell("partition edge",             11, Fault::Partition(&[EDGE])),
    cell("one-way from leader",        12, Fault::OneWay(&[LEADER], FOLLOWERS)),
    cell("one-way to leader",          12, Fault::OneWay(FOLLOWERS, &[LEADER])),
    cell("one-way to follower",        12, Fault::OneWay(&[LEADER, "origin-2", EDGE, EDGES[1]], &[FOLLOWER])),
    cell("one-way from edge",          11, Fault::OneWay(&[EDGE], ORIGINS)),
    cell("one-way to edge",            11, Fault::OneWay(ORIGINS, &[EDGE])),
    cell("link edge to leader",        12, Fault::Link(EDGE, LEADER)),
    cell("link edge to follower",      12, Fault::Link(EDGE, FOLLOWER)),
    cell("empty disk of leader",        4, Fault::EmptyDisk(LEADER)),
    cell("empty disk of follower",      4, Fault::EmptyDisk(FOLLOWER)),
    cell("full disk of follower",       8, Fault::FullDisk(FOLLOWER)),
    cell("skew edge behind",            4, Fault::Skew(EDGE, -120)),
    cell("skew edge ahead",             4, Fault::Skew(EDGE, 120)),
    cell("skew leader ahead",           4, Fault::Skew(LEADER, 120)),
    cell("skew follower behind",        4, Fault::Skew(FOLLOWER, -120)),
];

impl Fault {
    /// Changes the nodes before they start. Returns the disk of [`Self::FullDisk`].
    pub(super) fn prepare(self, field: &mut Field) -> Option<Disk> {
        if let Self::Skew(id, seconds) = self {
            field.post(id).clock_offset = seconds;
        }
        let Self::FullDisk(id) = self else {
            return None;
        };
        let disk = Disk::memory();
        let folder = disk.path().join("recordings");
        field.post(id).set("record.folder", folder.to_str()?);
        Some(disk)
    }

    pub(super) fn begin(self, field: &mut Field, disk: Option<&Disk>) {
        match self {
            Self::Kill(ids) => ids.iter().for_each(|id| field.post(id).kill()),
            Self::Freeze(ids) => ids.iter().for_each(|id| field.post(id).freeze()),
            Self::Partition(side) => field.partition(side),
            Self::OneWay(from, to) => field.cut_one_way(from, to),
            Self::Link(edge, origin) => field.cut_link(edge, origin),
            Self::EmptyDisk(id) => field.post(id).lose_data(),
            Self::FullDisk(_) => disk.unwrap().fill(),
            Self::Skew(..) => {}
        }
    }

    pub(super) fn end(self, field: &mut Field, disk: Option<&Disk>) {
        match self {
            Self::Kill(ids) => ids.iter().for_each(|id| field.post(id).start()),
            Self::Freeze(ids) => ids.iter().for_each(|id| field.post(id).thaw()),
            Self::Partition(_) | Self::OneWay(..) | Self::Link(..) => field.heal(),
            Self::EmptyDisk(id) => field.post(id).start(),
            Self::FullDisk(_) => disk.unwrap().empty(),
            Self::Skew(..) => {}
        }
    }

    pub(super) fn kills(self, id: &str) -> bool {
        matches!(self, Self::Kill(ids) if ids.contains(&id))
            || matches!(self, Self::EmptyDisk(origin) if origin == id)
    }

    /// Whether the node runs during the fault.
    pub(super) fn runs(self, id: &str) -> bool {
        !self.kills(id) && !matches!(self, Self::Freeze(ids) if ids.contains(&id))
    }

    /// Whether both nodes run, and packets pass between them in both directions.
    fn connects(self, one: &str, other: &str) -> bool {
        let drops = |from: &str, to: &str| match self {
            Self::Partition(side) => side.contains(&from) != side.contains(&to),
            Self::OneWay(senders, receivers) => senders.contains(&from) && receivers.contains(&to),
            Self::Link(edge, origin) => (edge, origin) == (from, to),
            Self::Kill(_)
            | Self::Freeze(_)
            | Self::EmptyDisk(_)
            | Self::FullDisk(_)
            | Self::Skew(..) => false,
        };
        self.runs(one) && self.runs(other) && !drops(one, other) && !drops(other, one)
    }

    /// The origins that a node reaches. An origin reaches itself.
    fn reached_by(self, id: &str) -> impl Iterator<Item = &'static str> {
        let origins = ORIGINS.iter().copied();
        origins.filter(move |origin| self.connects(id, origin))
    }

    /// Whether an edge reaches an origin that belongs to a majority.
    pub(super) fn has_majority(self, edge: &str) -> bool {
        let mut reached = self.reached_by(edge);
        reached.any(|origin| self.reached_by(origin).count() > ORIGINS.len() / 2)
    }

    /// Whether both edges reach the same origins, and at least one.
    pub(super) fn edges_share_origins(self) -> bool {
        let [one, other] = EDGES.map(|edge| self.reached_by(edge).collect::<Vec<_>>());
        one == other && !one.is_empty()
    }

    /// Whether two edges, which may be the same, reach an origin in common.
    pub(super) fn share_an_origin(self, one: &str, other: &str) -> bool {
        let mut reached = self.reached_by(one);
        reached.any(|origin| self.connects(other, origin))
    }

    /// How many origins `edge-1` does not reach.
    pub(super) fn origins_lost(self) -> usize {
        ORIGINS.len() - self.reached_by(EDGES[1]).count()
    }
}
