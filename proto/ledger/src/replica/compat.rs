//! Finds out whether the origin knows rooms.
//!
//! An origin of 0.3.0 ends an attachment that sends an unknown message. So the edge asks with a barrier that has a
//! reserved ID. A later origin answers it with
//! [`ToEdge::Rooms`](crate::wire::ToEdge::Rooms), and an origin of 0.3.0 like any barrier.
//!
//! Last needed for release 0.3.0.

use std::time::Instant;

use model::LogIndex;

use super::interface::Output;
use super::{Link, Replica};
use crate::name::LogName;
use crate::wire::{ROOMS_PROBE, ToOrigin};

/// What the edge has found out.
#[derive(Debug, Default)]
pub(super) struct Support {
    /// Whether the current origin knows rooms.
    pub(super) of_origin: Option<bool>,
    is_asking: bool,
    /// The log in which operations are enabled.
    enabled_in: Option<LogName>,
}

impl Support {
    /// The attachment has ended.
    pub(super) const fn interrupted(&mut self) {
        (self.of_origin, self.is_asking) = (None, false);
    }
}

impl Replica {
    pub(super) fn has_operations(&self) -> bool {
        self.support.enabled_in == Some(self.log)
    }

    /// Asks the origin what it supports, and how far its log is.
    pub(super) fn probe(&mut self) {
        if self.link == Link::Attached && !std::mem::replace(&mut self.support.is_asking, true) {
            let probe = ToOrigin::Barrier { id: ROOMS_PROBE };
            self.outputs.push_back(Output::ToOrigin(probe));
        }
    }

    /// Handles the origin's answer to the probe: whether operations are enabled, and the index of its newest entry.
    /// `answer` is `None` if the origin's release has no operations.
    pub(super) fn probed(&mut self, answer: Option<(bool, LogIndex)>, now: Instant) {
        self.support.is_asking = false;
        self.support.of_origin = Some(answer.is_some());
        if let Some((is_enabled, index)) = answer {
            self.support.enabled_in = is_enabled.then_some(self.log);
            if index > self.seen {
                self.seen = index;
                self.messages.clear();
            }
            if !is_enabled && self.operations.has_waiting_clients() {
                let enable = Output::ToOrigin(ToOrigin::EnableRooms);
                self.outputs.push_back(enable);
            }
        }
        self.mark_all();
        self.recall_next();
        self.pump_operations(now);
    }
}
