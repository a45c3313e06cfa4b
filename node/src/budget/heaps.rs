//! Makes the allocator return freed memory to the system. Otherwise that memory would count as used, and an idle server would go on
//! refusing viewers after a peak.
//!
//! mimalloc has a heap for each thread. Only that thread can collect what other threads have freed in it, and by itself it does so only
//! while it allocates.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::sync::Notify;

/// The least time between two collections by one task.
const PAUSE: Duration = Duration::from_secs(1);

static WANTED: Notify = Notify::const_new();

static COLLECTOR: OnceLock<fn()> = OnceLock::new();

/// Names the function that collects the calling thread's heap. The program chooses the allocator, so this crate cannot call it directly.
pub fn set_collector(collect: fn()) {
    COLLECTOR.get_or_init(|| collect);
}

fn collect() {
    COLLECTOR.get().inspect(|collect| collect());
}

/// Wakes all tasks of [`collect_heap_on_demand`], and returns the pages that have been free for a second.
pub(super) fn release_freed() {
    WANTED.notify_waiters();
    collect();
}

/// Collects the heap of the polling thread while the process uses much of its memory. Never returns.
///
/// Spawn one task for each thread of a runtime that handles media. The tasks wake together, so a runtime spreads them over its workers.
pub async fn collect_heap_on_demand() {
    loop {
        WANTED.notified().await;
        collect();
        tokio::time::sleep(PAUSE).await;
    }
}
