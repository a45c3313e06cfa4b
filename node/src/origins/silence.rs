//! Finds out whether an origin is silent, or only slow with one call.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::debug;

use super::{SLOW_CALL, Shared};
use crate::link::{self, Address};

/// How long calls wait for a silence to end. The origin may just have returned, or this process may have been paused itself.
const WAIT: Duration = Duration::from_millis(100);

/// The time between two such waits. A backup makes thousands of calls in a row, which must not all wait.
const WAIT_AGAIN: Duration = Duration::from_secs(1);

/// What a process knows about the origin at one address.
#[derive(Debug)]
pub(super) struct Silence {
    pub(super) shared: Arc<Shared>,
    pub(super) address: Address,
    is_silent: watch::Sender<bool>,
    /// How often a silence has begun.
    outages: AtomicU64,
    /// Whether the origin has answered anything since the current probe began.
    has_answered: AtomicBool,
    is_probing: AtomicBool,
    /// The end of the latest [`WAIT`].
    wait_end: Mutex<Option<Instant>>,
}

impl Silence {
    pub(super) fn new(shared: Arc<Shared>, address: Address) -> Self {
        Self {
            shared,
            address,
            is_silent: watch::Sender::new(false),
            outages: AtomicU64::new(0),
            has_answered: AtomicBool::new(false),
            is_probing: AtomicBool::new(false),
            wait_end: Mutex::default(),
        }
    }

    pub(super) fn is_silent(&self) -> bool {
        *self.is_silent.borrow()
    }

    pub(super) fn outages(&self) -> u64 {
        self.outages.load(Ordering::Relaxed)
    }

    /// Returns whether the silence ends within the time that a call may wait.
    pub(super) async fn ends_soon(&self) -> bool {
        let end = {
            let (mut end, now) = (self.wait_end.lock(), Instant::now());
            end.take_if(|end| now >= *end + WAIT_AGAIN);
            *end.get_or_insert(now + WAIT)
        };
        let mut is_silent = self.is_silent.subscribe();
        let ended = tokio::time::timeout_at(end, is_silent.wait_for(|it| !it));
        ended.await.is_ok()
    }

    pub(super) fn handle_answer(&self) {
        self.has_answered.store(true, Ordering::Relaxed);
        self.set(false);
    }

    /// Probes the origin until it answers or refuses, or until no connection to its address is left.
    pub(super) fn handle_slow_call(self: &Arc<Self>) {
        if self.is_probing.swap(true, Ordering::Relaxed) {
            return;
        }
        let _runtime = self.shared.runtime.as_ref().map(Handle::enter);
        let weak = Arc::downgrade(self);
        crate::task::spawn(async move {
            while let Some(this) = weak.upgrade() {
                let is_silent = this.probe().await;
                this.set(is_silent);
                if !is_silent {
                    return this.is_probing.store(false, Ordering::Relaxed);
                }
            }
        });
    }

    /// Returns whether the origin is silent. A quick refusal is no silence: it delays no call, and a restarted origin must be
    /// usable at once.
    async fn probe(&self) -> bool {
        let Shared { settings, tls, .. } = &*self.shared;
        self.has_answered.store(false, Ordering::Relaxed);
        let began = Instant::now();
        let dialled = link::dial(&self.address, settings, tls.as_ref()).await;
        // The kernel may give up before the timeout, when ARP gets no answer.
        let has_waited = began.elapsed() >= SLOW_CALL.min(settings.connect_timeout);
        dialled.is_err() && has_waited && !self.has_answered.load(Ordering::Relaxed)
    }

    fn set(&self, is_silent: bool) {
        self.is_silent.send_if_modified(|before| {
            let is_changed = std::mem::replace(before, is_silent) != is_silent;
            if is_changed {
                self.outages.fetch_add(is_silent.into(), Ordering::Relaxed);
                debug!(address = %self.address, is_silent, "the state of an origin has changed");
            }
            is_changed
        });
    }
}
