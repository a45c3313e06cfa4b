//! What clients may still ask of the Raft log while the origins lack memory or disk space.
//!
//! The [limits](crate::limits) of the ledger are the same everywhere, but origins differ in their resources. So a shortage is enforced
//! before an entry is proposed: edges refuse their clients, and origins stop the requests that were already under way.

use model::SlotOp;

use crate::room::Action;

/// What the origins lack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
    /// Nothing.
    #[default]
    None,
    /// Shared objects have used their share of the memory. Clients can still read objects, and remove slots.
    Memory,
    /// As [`Self::Memory`], and no further object is opened, because even empty ones take memory.
    Objects,
    /// The Raft log lives on its reserve, which is for encoders and operators. Clients can change nothing.
    Disk,
}

impl Shortage {
    /// The reason for a refusal.
    #[must_use]
    pub const fn why(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Memory | Self::Objects => {
                "shared objects have used their share of the origins' memory"
            }
            Self::Disk => "the disk of the Raft log is full",
        }
    }

    /// Whether a client's request is refused. `may_grow`: the request may add to the state.
    #[must_use]
    pub const fn refuses(self, may_grow: bool) -> bool {
        match self {
            Self::None => false,
            Self::Memory | Self::Objects => may_grow,
            Self::Disk => true,
        }
    }

    pub(crate) fn refuses_opening(self) -> bool {
        self >= Self::Objects
    }

    /// The number in messages between nodes.
    #[must_use]
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// Reverses [`Self::number`]. An unknown number is the worst shortage.
    #[must_use]
    pub const fn from_number(number: u32) -> Self {
        match number {
            0 => Self::None,
            1 => Self::Memory,
            2 => Self::Objects,
            _ => Self::Disk,
        }
    }
}

/// Whether these changes may add to the state.
#[must_use]
pub fn may_grow(ops: &[SlotOp]) -> bool {
    ops.iter().any(|op| matches!(op, SlotOp::Set { .. }))
}

impl Action {
    pub(crate) const fn may_grow(&self) -> bool {
        match self {
            Self::Increment { .. } | Self::Append { .. } | Self::Vote { .. } | Self::Enter(_) => {
                true
            }
            Self::Put { value, .. } => value.is_some(),
            Self::Remove { .. } | Self::EndPoll(_) | Self::Leave | Self::Depart | Self::Adopt => {
                false
            }
        }
    }
}
