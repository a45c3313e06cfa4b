//! Where the open frames of a live stream begin.

use crate::{Epoch, Position};

/// Separates the frames that a stream has sent while it was closed, as in a rehearsal, from those that audiences may get. A frame keeps
/// its position when an origin or an edge sends it late or again, so no delay opens it.
///
/// Of two floors of a stream, the greater one is newer. The default covers nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Floor {
    /// The entry of the Raft log that has opened the stream. The publishes that began before that entry are closed.
    pub opening: Epoch,
    /// The first open frame of the encoder that was on air then, once its origin has stored that frame's number.
    pub first: Option<Position>,
}

impl Floor {
    /// Whether the frame at this position is closed.
    #[must_use]
    pub fn covers(self, at: Position) -> bool {
        let is_open = |first: Position| first.epoch == at.epoch && first.seq <= at.seq;
        at.epoch < self.opening && !self.first.is_some_and(is_open)
    }
}
