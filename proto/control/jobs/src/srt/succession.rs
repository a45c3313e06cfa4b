//! Decides about a further caller of a listener that has a connection. A restarted encoder takes the place of its silent
//! predecessor, and a second encoder is refused.

use std::time::{Duration, Instant};

/// A caller sends a keep-alive each second. One that is silent for this long loses its place to the next.
const SILENT: Duration = Duration::from_millis(1_500);

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Succession {
    /// The socket ID of the last further caller, and the time of its first request.
    called: Option<(u32, Instant)>,
}

/// What becomes of a further caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Newcomer {
    /// The caller gets no answer yet, and repeats its request.
    Waits,
    /// The present caller is alive.
    Refused,
    /// The caller replaces the present one, if its passphrase is right.
    TakesOver,
}

impl Succession {
    /// Handles one request. `last_heard` is the time of the present caller's last packet.
    pub fn handle_call(&mut self, socket_id: u32, last_heard: Instant, now: Instant) -> Newcomer {
        if now.saturating_duration_since(last_heard) >= SILENT {
            return Newcomer::TakesOver;
        }
        // Only a packet after the first request shows that the present caller is alive.
        let called = self.called.filter(|(id, _)| *id == socket_id);
        let (_, since) = *self.called.insert(called.unwrap_or((socket_id, now)));
        if last_heard > since {
            Newcomer::Refused
        } else {
            Newcomer::Waits
        }
    }
}
