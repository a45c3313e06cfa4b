//! An origin's message to the publisher's edge about the frames that it still needs.

use model::Position;

/// What an origin needs of a publish. Before the first demand, the publisher sends each frame at once and keeps its whole replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// All subscribers of the origin have the frames before this position.
    pub from: Position,
    /// Whether the stream has no viewers. The publisher then collects frames before it sends them.
    pub is_unwatched: bool,
    /// The origin ends with this edge, so no other origin will need the replay for a recording.
    pub is_only_origin: bool,
}
