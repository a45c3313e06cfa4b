//! A publish may go on under a new epoch: after the log has lost its edge for a while, or when a standby takes over.

use model::{Epoch, RecordMode};

/// How one epoch of a publish continues the recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    /// What the names of its segments say.
    pub mode: RecordMode,
    /// See [`Catalog::note_replaced`](crate::Catalog::note_replaced).
    pub replaces: Option<Epoch>,
}

impl Session {
    /// The publisher has asked for `wanted`. Viewers have seen one stream since the epoch `began`; 0 stands for any.
    #[must_use]
    pub fn of(wanted: RecordMode, epoch: Epoch, began: Epoch) -> Self {
        // It must not replace its own beginning.
        let continues = wanted == RecordMode::Replace && began != epoch;
        Self {
            mode: if continues {
                RecordMode::Append
            } else {
                wanted
            },
            replaces: continues.then_some(began),
        }
    }
}
