//! Tracks whether a connection waits for its client, and since when.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// The state of one connection, shared by its socket, its requests and its listener.
#[derive(Debug)]
pub(super) struct Activity(Mutex<State>);

#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    /// Known from the first request on.
    pub(super) protocol: Option<Protocol>,
    /// Requests whose response has not ended.
    pub(super) open: u32,
    /// Open requests that wait for the client to send or to read.
    pub(super) waiting: u32,
    /// Whether the socket refused the last write.
    pub(super) is_blocked: bool,
    /// The last progress of a request. Pings and incomplete heads do not count.
    pub(super) since: Instant,
    /// Whether anybody reads `since`.
    pub(super) is_timed: bool,
}

impl State {
    fn progress(&mut self) {
        if self.is_timed {
            self.since = Instant::now();
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Http1,
    Http2,
}

impl Activity {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new(State {
            protocol: None,
            open: 0,
            waiting: 0,
            is_blocked: false,
            since: Instant::now(),
            is_timed: true,
        })))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    pub(super) fn begin(self: &Arc<Self>) -> Work {
        let mut state = self.state();
        state.open += 1;
        state.progress();
        Work {
            activity: self.clone(),
            is_waiting: AtomicBool::new(false),
        }
    }

    /// Records whether the socket accepted a write.
    pub(super) fn wrote(&self, is_accepted: bool) {
        let mut state = self.state();
        state.is_blocked = !is_accepted;
        // HTTP/2 also writes to answer pings.
        if is_accepted && state.protocol == Some(Protocol::Http1) {
            state.progress();
        }
    }
}

/// A request, or a session of another protocol. A full listener does not close its connection, unless it has been
/// waiting for the client for some time.
#[derive(Debug)]
pub struct Work {
    activity: Arc<Activity>,
    is_waiting: AtomicBool,
}

impl Work {
    /// Sets whether the next step is the client's.
    pub fn set_waiting(&self, is_waiting: bool) {
        if self.is_waiting.swap(is_waiting, Ordering::Relaxed) != is_waiting {
            let change = if is_waiting { 1 } else { -1 };
            let mut state = self.activity.state();
            state.waiting = state.waiting.wrapping_add_signed(change);
        }
    }

    pub(super) fn progressed(&self) {
        self.activity.state().progress();
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        let mut state = self.activity.state();
        state.open -= 1;
        state.waiting -= u32::from(*self.is_waiting.get_mut());
        state.progress();
    }
}
