//! Returns credit to publishers, unless they must wait for the recorder.

use std::sync::Arc;
use std::time::Instant;

use super::Hub;
use crate::stream::{OnLink, SharedStream};

impl Hub {
    /// Returns credit that a publication has used: at once, or in a later call of [`Self::release_credit`].
    pub fn return_credit(&self, stream: &Arc<SharedStream>, by: OnLink, bytes: u64, now: Instant) {
        stream.lock().withhold_credit(by, bytes);
        self.release_credit_of(stream, now);
    }

    /// Lets the publishers continue that need not wait any more. The recorder calls this after each round.
    pub fn release_credit(&self, now: Instant) {
        let slowed = std::mem::take(&mut *self.slowed.lock());
        for stream in slowed.values() {
            self.release_credit_of(stream, now);
        }
    }

    fn release_credit_of(&self, shared: &Arc<SharedStream>, now: Instant) {
        let must_wait = self.with(shared, |stream| {
            if let Some((by, bytes)) = stream.release_credit(now) {
                self.links.notify_credit(by, bytes);
            }
            stream.withholds_credit()
        });
        if must_wait {
            let (key, stream) = (shared.key().clone(), Arc::clone(shared));
            self.slowed.lock().insert(key, stream);
        }
    }
}
