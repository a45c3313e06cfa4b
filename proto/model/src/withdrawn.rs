//! The publishes whose past frames no audience may get any more.

use crate::Epoch;

/// The publishes of a stream with frames of a broadcast that an operator has hidden, trimmed or deleted. Epochs are positions in the
/// Raft log, so a publish that begins after the operator's change is never among them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Withdrawn {
    /// All publishes up to this epoch.
    pub publishes: Epoch,
    /// The publishes up to this epoch that replay a recording or another stream, as a fallback does.
    pub replays: Epoch,
}

impl Withdrawn {
    /// Whether a publish is withdrawn.
    #[must_use]
    pub fn covers(self, epoch: Epoch, is_replay: bool) -> bool {
        epoch <= self.publishes || is_replay && epoch <= self.replays
    }

    /// The publishes that one of the two covers.
    #[must_use]
    pub fn join(self, other: Self) -> Self {
        Self {
            publishes: self.publishes.max(other.publishes),
            replays: self.replays.max(other.replays),
        }
    }

    /// Keeps only the bounds that have grown since `known`.
    #[must_use]
    pub fn beyond(self, known: Self) -> Self {
        let grown = |now: Epoch, known: Epoch| if now > known { now } else { Epoch(0) };
        Self {
            publishes: grown(self.publishes, known.publishes),
            replays: grown(self.replays, known.replays),
        }
    }
}
