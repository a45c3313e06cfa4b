//! Who leads the cluster, and how far this origin takes part.

use model::NodeId;

/// The leader of the cluster, and the state of this member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, as far as this origin knows.
    pub leader: Option<NodeId>,
    /// Whether this origin leads.
    pub here: bool,
    /// How far this origin takes part.
    pub state: MemberState,
}

impl Leadership {
    /// Whether a majority may have committed entries that this origin lacks. The state alone
    /// tolerates five seconds without a majority, so that elections do not end the readiness. An
    /// origin that is cut off, also a leader, forgets the leader within two election timeouts.
    #[must_use]
    pub fn may_be_behind(&self) -> bool {
        self.state != MemberState::UpToDate || self.leader.is_none()
    }
}

/// How far an origin takes part in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    /// It has not joined a cluster yet.
    #[default]
    NotJoined,
    /// It was removed.
    Removed,
    /// It receives the log and does not vote.
    Learner,
    /// It votes, and has not applied the latest committed entries. Without a leader it cannot.
    Behind,
    /// It votes, and has applied the latest committed entries.
    UpToDate,
}
