//! A span of something that is delivered by several shards.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node::telemetry::Phase;
use parking_lot::Mutex;

/// A span that travels with a delivery to the shards, ends when the last of them is done, and says
/// how many clients were reached.
#[derive(derive_more::Debug)]
#[debug("DeliverySpan")]
pub struct DeliverySpan {
    phase: Mutex<Phase>,
    clients: AtomicU64,
    bytes: AtomicU64,
    /// Attribute with the number of clients.
    attribute: &'static str,
}

impl DeliverySpan {
    /// `None` if the span would not be exported.
    pub fn new(phase: Phase, attribute: &'static str) -> Option<Arc<Self>> {
        phase.is_wanted().then(|| {
            Arc::new(Self {
                phase: Mutex::new(phase),
                clients: AtomicU64::new(0),
                bytes: AtomicU64::new(0),
                attribute,
            })
        })
    }

    /// Adds what one shard delivered: to how many clients, and how many bytes in total.
    pub fn add(&self, clients: usize, bytes: usize) {
        self.clients.fetch_add(clients as u64, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl Drop for DeliverySpan {
    fn drop(&mut self) {
        let phase = self.phase.get_mut();
        phase.count(self.attribute, *self.clients.get_mut());
        let bytes = *self.bytes.get_mut();
        if bytes > 0 {
            phase.count("selvage.bytes", bytes);
        }
    }
}
