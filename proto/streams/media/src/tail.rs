//! The tail of a recorded publish is its replay at the moment when the publish ends.

use model::{Epoch, Position, RecordMode, StreamKey};

/// The publish that a tail belongs to. Any origin can record the tail with these facts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TailOf {
    /// The stream.
    pub key: StreamKey,
    /// The position after the last frame.
    pub end: Position,
    /// When the edge read the last frame, in microseconds since 1970.
    pub read_micros: u64,
    /// The first epoch of what viewers have seen as one continuous stream.
    pub began: Epoch,
    /// The recording that the client has asked for.
    pub record: Option<RecordMode>,
    /// Set if the last frames arrived on standby, after a stall: the epoch in which the publisher is on air again.
    /// These frames are recorded only if no other encoder was on air meanwhile.
    pub resumed_in: Option<Epoch>,
}
