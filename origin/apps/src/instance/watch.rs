//! Watches the threads of instances.

use std::collections::HashMap;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use model::AppInstance;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tracing::{error, warn};

use crate::{Apps, ClientRef, Inbox, ToInstance, WeakApps};

/// What others see of a thread.
#[derive(Default)]
pub(super) struct Seen {
    /// Since when it works on an event, in milliseconds of the instance's time plus 1; 0 if it waits.
    pub(super) busy: AtomicU64,
    clients: Mutex<HashMap<(u64, u64), ClientRef>>,
    /// Another thread has taken its place.
    is_given_up: AtomicBool,
}

impl Seen {
    pub(super) fn is_given_up(&self) -> bool {
        self.is_given_up.load(Ordering::Relaxed)
    }

    /// A long request of the script goes on: it does not hang.
    pub(super) fn note_progress(&self, since: Instant) {
        let now = u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.busy.store(now.saturating_add(1), Ordering::Relaxed);
    }

    pub(super) fn clients(&self) -> MutexGuard<'_, HashMap<(u64, u64), ClientRef>> {
        self.clients.lock()
    }
}

/// How much longer than allowed a script may take before its thread is given up. Some functions of the engine cannot be
/// interrupted.
const GRACE: Duration = Duration::from_secs(5);

/// How often threads are looked at.
const EVERY: Duration = Duration::from_secs(1);

/// A thread that is watched. It ends with this, and so with the runtime of its origin.
pub(crate) struct Watched {
    pub(super) at: AppInstance,
    pub(super) since: Instant,
    pub(super) seen: Weak<Seen>,
    pub(super) inbox: Inbox,
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.inbox.send(ToInstance::End);
    }
}

impl Watched {
    /// Whether the thread goes on. Gives the instance up if it does not come back: its clients are presented to a new one.
    fn goes_on(&self, apps: &Apps) -> bool {
        let Some(seen) = self.seen.upgrade() else {
            return false;
        };
        let refused = self.inbox.load.take_refused();
        if refused > 0 {
            let text = format!("{refused} events are refused: the script does not keep up");
            warn!(target: "app", instance = %self.at, text);
            apps.0.journal.note(&self.at, text, false);
        }
        let busy = match seen.busy.load(Ordering::Relaxed) {
            0 => return true,
            busy => self.since + Duration::from_millis(busy - 1),
        };
        if busy.elapsed() <= apps.0.settings.event_time + GRACE {
            return true;
        }
        error!(instance = %self.at, "the script hangs: the application is started again");
        seen.is_given_up.store(true, Ordering::Relaxed);
        apps.end(&self.at);
        for client in seen.clients().values() {
            client.moved(apps.origin());
        }
        false
    }
}

/// Watches all threads of an origin. Sleeps while there are none.
pub(crate) async fn watch(apps: WeakApps, mut begun: mpsc::UnboundedReceiver<Watched>) {
    let mut watched: Vec<Watched> = Vec::new();
    let mut turn = tokio::time::interval(EVERY);
    turn.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            new = begun.recv() => match new {
                Some(new) => watched.push(new),
                None => return,
            },
            _ = turn.tick(), if !watched.is_empty() => {
                let Some(apps) = apps.upgrade() else {
                    return;
                };
                watched.retain(|thread| thread.goes_on(&apps));
            }
        }
    }
}
