//! Asks the origin whether the log is [extended](crate::Ledger::is_extended). An origin of 0.4.0 would skip the new requests.
//!
//! Last needed for release 0.4.0.

use std::time::Instant;

use super::interface::Output;
use super::readers::Interest;
use super::{Link, Replica};
use crate::name::LogName;
use crate::wire::{EXTENSIONS_PROBE, ToOrigin};

/// What the edge has found out.
#[derive(Debug, Default)]
pub(super) struct Extensions {
    /// Whether requests wait for the answer.
    is_wanted: bool,
    is_asking: bool,
    /// The log that is extended.
    extended: Option<LogName>,
}

impl Extensions {
    /// The attachment has ended.
    pub(super) const fn interrupted(&mut self) {
        self.is_asking = false;
    }
}

impl Replica {
    pub(super) fn is_extended(&self) -> bool {
        self.extensions.extended == Some(self.log)
    }

    /// A request waits for [`Self::handle_extensions`].
    pub(super) fn await_extensions(&mut self) {
        self.extensions.is_wanted = true;
        self.ask_for_extensions();
    }

    pub(super) fn ask_for_extensions(&mut self) {
        let state = &mut self.extensions;
        if self.link == Link::Attached && state.is_wanted && !state.is_asking {
            state.is_asking = true;
            let id = EXTENSIONS_PROBE;
            self.outputs
                .push_back(Output::ToOrigin(ToOrigin::Barrier { id }));
        }
    }

    /// Continues with the requests that have waited. Without the extensions, readers open objects as writers do, and
    /// the new operations are refused.
    pub(super) fn handle_extensions(&mut self, is_extended: bool, now: Instant) {
        self.extensions = Extensions {
            extended: is_extended.then_some(self.log),
            ..Extensions::default()
        };
        for (key, object) in &mut self.objects {
            if object.interest == Interest::Undecided {
                object.interest = if is_extended {
                    Interest::Reading
                } else {
                    Interest::Writing
                };
                self.unopened.push_back(key.clone());
            }
        }
        if !is_extended {
            self.refuse_extensions();
        }
        self.pump_own(now);
        self.pump_operations(now);
    }
}
