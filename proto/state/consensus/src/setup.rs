//! What a node starts with.

use std::time::Duration;

use model::{LogIndex, NodeId};

use crate::membership::Membership;
use crate::output::{Entry, HardState, SnapshotMeta};

/// A node's identity and timeouts.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Its number. It belongs to one data folder.
    pub id: NodeId,
    /// The seed of its randomness: the same seed, inputs and times give the same outputs. It must
    /// differ in every life of the node, since it also identifies the life.
    pub seed: u64,
    /// The resolution of its time.
    pub tick: Duration,
    /// How often a leader sends heartbeats: at least one `tick`.
    pub heartbeat: Duration,
    /// A follower without contact for between one and two of these starts an election. A leader
    /// without a majority for one steps down.
    pub election: Duration,
}

impl Setup {
    /// The usual times: a lost leader is replaced after half a second to a second.
    #[must_use]
    pub fn new(id: NodeId, seed: u64) -> Self {
        Self {
            id,
            seed,
            tick: Duration::from_millis(50),
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(500),
        }
    }

    /// Ticks of a time, at least one.
    pub(crate) fn ticks(&self, time: Duration) -> usize {
        let ticks = time.as_nanos().div_ceil(self.tick.as_nanos().max(1));
        usize::try_from(ticks).unwrap_or(usize::MAX).max(1)
    }
}

/// The content of the disk. The default is a new node, which waits for a leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// The newest that was written.
    pub hard_state: HardState,
    /// The newest whose state was saved.
    pub snapshot: Option<SnapshotMeta>,
    /// In order. They may begin before the snapshot, which helps slow followers.
    pub entries: Vec<Entry>,
}

impl Restored {
    /// A founding node of a new cluster. All founders must get the same membership; later nodes
    /// start with [`Default`] and are added.
    ///
    /// The founding is entry 1: an empty state with this membership. It must be saved like a
    /// snapshot before the node runs.
    #[must_use]
    pub fn founding(membership: Membership) -> Self {
        Self {
            hard_state: HardState {
                term: 1,
                vote: None,
                commit: LogIndex(1),
            },
            snapshot: Some(SnapshotMeta {
                index: LogIndex(1),
                term: 1,
                membership,
            }),
            entries: Vec::new(),
        }
    }
}
