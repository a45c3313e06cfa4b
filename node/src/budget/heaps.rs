//! Makes the allocator return freed memory to the system. Otherwise that memory would count as used, and an idle server would go on
//! refusing viewers after a peak.
//!
//! mimalloc has a heap for each thread. Only that thread can collect what other threads have freed in it, and it does so only while it
//! allocates or when it ends. mimalloc's function that collects at once needs unsafe code.

use std::hint::black_box;
use std::time::Duration;

use tokio::sync::Notify;

/// A thread collects its heap after so many slow allocations: mimalloc's option `generic_collect`.
const SLOW_ALLOCATIONS: usize = 10_000;

/// mimalloc's fast path serves up to 1 KiB.
const SLOW_BYTES: usize = 2048;

/// The least time between two collections by one task.
const PAUSE: Duration = Duration::from_secs(1);

static WANTED: Notify = Notify::const_new();

/// Wakes all tasks of [`collect_heap_on_demand`], and returns the pages that have been free for a second.
pub(super) fn release_freed() {
    WANTED.notify_waiters();
    let allocate = || drop(black_box(Box::new(0_u8)));
    if let Ok(thread) = std::thread::Builder::new().spawn(allocate) {
        let _ = thread.join();
    }
}

/// Collects the heap of the polling thread while the process uses much of its memory. Never returns.
///
/// Spawn one task for each thread of a runtime that handles media. The tasks wake together, so a runtime spreads them over its workers.
pub async fn collect_heap_on_demand() {
    loop {
        WANTED.notified().await;
        for _ in 0..SLOW_ALLOCATIONS {
            drop(black_box(Vec::<u8>::with_capacity(SLOW_BYTES)));
        }
        tokio::time::sleep(PAUSE).await;
    }
}
