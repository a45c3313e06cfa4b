//! A publication on a link.

use std::sync::Arc;

use fabric::Owed;
use node::telemetry::Phase;

use hub::stream::{PublishEnd, SharedStream};

pub(super) struct Publication {
    pub(super) stream: Arc<SharedStream>,
    pub(super) owed: Owed,
    /// From the grant to the first frame.
    pub(super) first_frame: Option<Phase>,
}

impl Publication {
    /// The first frames have arrived: `frames` with `bytes` of payload.
    pub(super) fn frames_arrived(&mut self, frames: u64, bytes: usize) {
        if let Some(mut phase) = self.first_frame.take() {
            phase.count("selvage.frames", frames);
            phase.count("selvage.bytes", bytes as u64);
            phase.end();
        }
    }

    /// The publication has ended.
    pub(super) fn ended(&mut self, how: PublishEnd) {
        // A publish that continues at another origin may have frames there.
        let is_empty = matches!(how, PublishEnd::Unpublished | PublishEnd::Lost);
        self.no_frame(how.as_str(), is_empty);
    }

    /// The link is lost. The edge may return.
    pub(super) fn link_lost(&mut self) {
        self.no_frame("link_lost", false);
    }

    fn no_frame(&mut self, reason: &'static str, is_failure: bool) {
        let Some(mut phase) = self.first_frame.take() else {
            return;
        };
        phase.count("selvage.frames", 0);
        phase.count("selvage.bytes", 0);
        phase.set("selvage.reason", reason);
        if is_failure {
            phase.set("error.type", reason);
            phase.fail("the publish ended without a frame");
        }
        phase.end();
    }
}
