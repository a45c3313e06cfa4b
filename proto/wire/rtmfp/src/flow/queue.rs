//! The queue of a sending flow: messages, and the fragments that they were split into.

use std::time::{Duration, Instant};

use super::{Payload, Priority};
use crate::chunk::Fragment;

/// A frame that others depend on may be completed this long after its deadline, if parts of it
/// were sent.
const FINISH_FOR: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Message {
    pub(super) payload: Payload,
    pub(super) len: usize,
    pub(super) priority: Priority,
    pub(super) deadline: Option<Instant>,
    /// The number of its first fragment, once it was split.
    pub(super) first: Option<u64>,
    /// Fragments that are not acknowledged.
    pub(super) open: usize,
    pub(super) wholly_cut: bool,
    pub(super) abandoned: bool,
}

impl Message {
    pub(super) fn is_over(&self) -> bool {
        self.abandoned || (self.wholly_cut && self.open == 0)
    }

    /// When it is abandoned. In a flow of video, that is later if parts were sent, because
    /// abandoning it also costs the rest of its group.
    pub(super) fn due(&self, pictures: bool) -> Option<Instant> {
        let grace = if pictures && self.first.is_some() {
            FINISH_FOR
        } else {
            Duration::ZERO
        };
        self.deadline.map(|deadline| deadline + grace)
    }

    pub(super) fn is_late(&self, now: Instant, pictures: bool) -> bool {
        !self.is_over() && self.due(pictures).is_some_and(|due| due <= now)
    }

    /// Its dependencies in a flow of video.
    pub(super) const fn role(&self) -> FrameRole {
        match (self.priority, self.deadline) {
            (Priority::Delta, _) => FrameRole::Dependent,
            (Priority::Key, Some(_)) => FrameRole::Key,
            _ => FrameRole::Independent,
        }
    }
}

/// The dependencies of a message in a flow of video.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameRole {
    /// A key frame: it depends on nothing before it.
    Key,
    /// It depends on all frames since the last key frame.
    Dependent,
    /// Neither, like a configuration, which is never abandoned.
    Independent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PieceState {
    /// To be sent or retransmitted.
    Waiting,
    /// Sent with this transmission.
    InFlight(u64),
    /// Acknowledged.
    Done,
}

#[derive(Debug)]
pub(super) struct Piece {
    pub(super) message: u64,
    pub(super) offset: u32,
    pub(super) len: u16,
    pub(super) fragment: Fragment,
    pub(super) state: PieceState,
    pub(super) ever_sent: bool,
    pub(super) abandoned: bool,
    pub(super) sent_abandoned: bool,
}

/// The state of a sending flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendState {
    Open,
    /// Closed, but not completely acknowledged.
    Closing,
    /// Everything is acknowledged. Flow numbers are never reused, so the flow is removed at
    /// once (§3.6.2.11 would keep a number for 130 seconds).
    Over,
}

impl Piece {
    /// A number for messages that were abandoned before they were split.
    pub(super) const fn gap() -> Self {
        Self {
            message: u64::MAX,
            offset: 0,
            len: 0,
            fragment: Fragment::Whole,
            state: PieceState::Waiting,
            ever_sent: false,
            abandoned: true,
            sent_abandoned: false,
        }
    }
}

/// The index of `number` in a list that starts with `first`.
pub(super) fn position(number: u64, first: u64) -> Option<usize> {
    number
        .checked_sub(first)
        .and_then(|at| usize::try_from(at).ok())
}
