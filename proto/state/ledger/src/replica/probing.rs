//! Asks the origin whether operations are enabled, and how far its log is.
//!
//! The question is a barrier with a reserved ID, and the answer is [`ToEdge::Rooms`](crate::wire::ToEdge::Rooms).

use std::time::Instant;

use model::LogIndex;

use super::interface::Output;
use super::{Link, Replica};
use crate::name::LogName;
use crate::wire::{ROOMS_PROBE, ToOrigin};

/// What the edge has found out.
#[derive(Debug, Default)]
pub(super) struct Probe {
    /// Whether the current origin has answered.
    pub(super) is_answered: bool,
    is_asking: bool,
    /// The log in which operations are enabled.
    enabled_in: Option<LogName>,
}

impl Probe {
    /// The attachment has ended.
    pub(super) const fn interrupted(&mut self) {
        (self.is_answered, self.is_asking) = (false, false);
    }
}

impl Replica {
    pub(super) fn has_operations(&self) -> bool {
        self.probe.enabled_in == Some(self.log)
    }

    pub(super) fn probe(&mut self) {
        if self.link == Link::Attached && !std::mem::replace(&mut self.probe.is_asking, true) {
            let probe = ToOrigin::Barrier { id: ROOMS_PROBE };
            self.outputs.push_back(Output::ToOrigin(probe));
        }
    }

    /// Handles the origin's answer to the probe: whether operations are enabled, and the index of its newest entry.
    pub(super) fn probed(&mut self, is_enabled: bool, index: LogIndex, now: Instant) {
        (self.probe.is_answered, self.probe.is_asking) = (true, false);
        self.probe.enabled_in = is_enabled.then_some(self.log);
        if index > self.seen {
            self.seen = index;
            self.messages.clear();
        }
        if !is_enabled && self.operations.has_waiting_clients() {
            let enable = Output::ToOrigin(ToOrigin::EnableRooms);
            self.outputs.push_back(enable);
        }
        self.mark_all();
        self.recall_next();
        self.pump_operations(now);
    }
}
