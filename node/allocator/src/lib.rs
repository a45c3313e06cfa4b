//! The allocator of the servers, and the two calls that make it return freed memory. No other crate has unsafe code.
//!
//! By default mimalloc keeps freed pages for a second and builds new objects in them, so a few small objects pin what large ones
//! have touched. After a flood of downloads, that was over half of 512 MB. Returning pages at once costs some CPU time, so a server
//! does it only if it has little memory.

use libmimalloc_sys::{mi_collect, mi_option_set_default, mi_option_t, mi_option_use_numa_nodes};
use node::budget::Budget;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// mimalloc's option `purge_delay`, in milliseconds. The bindings lack its name; a test checks its effect.
const PURGE_DELAY: mi_option_t = mi_option_use_numa_nodes - 1;

/// The largest memory limit of a small server.
const SMALL_LIMIT_BYTES: u64 = 2 << 30;

/// Sets the allocator up for a server. Call it before the process starts any thread.
pub fn configure() {
    node::budget::set_collector(collect);
    if Budget::system_limit() <= SMALL_LIMIT_BYTES {
        return_pages_at_once();
    }
}

/// The variable `MIMALLOC_PURGE_DELAY` takes precedence.
#[allow(
    unsafe_code,
    reason = "mimalloc has only a C interface for its options"
)]
fn return_pages_at_once() {
    // SAFETY: The function checks the number of the option, and stores an integer. Any value is valid at any time. The store is
    // not atomic, so `configure` runs before other threads exist.
    unsafe { mi_option_set_default(PURGE_DELAY, 0) }
}

/// Collects the heap of this thread, and returns the pages that have been free for the purge delay.
#[allow(unsafe_code, reason = "mimalloc has only a C interface for this")]
fn collect() {
    // SAFETY: The function takes no pointer, frees only unused memory, and may be called from any thread.
    unsafe { mi_collect(false) }
}

#[cfg(test)]
mod tests {
    use std::process::ExitCode;
    use std::time::Duration;

    use node::process::Setup;

    use super::*;

    #[test]
    fn without_a_delay_freed_memory_leaves_the_process_at_once() {
        let resident_pages = || {
            let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
            statm.split(' ').nth(1).unwrap().parse::<u64>().unwrap()
        };
        return_pages_at_once();
        let block = std::hint::black_box(vec![1_u8; 16 << 20]);
        let before = resident_pages();
        drop(block);
        assert!(resident_pages() + 3_000 < before);
    }

    #[test]
    fn an_idle_worker_returns_the_memory_that_another_thread_has_freed() {
        const LIMIT: u64 = 128 << 20;
        configure();
        let until = async |is_wanted: fn(u64) -> bool| {
            while !is_wanted(Budget::of_process(LIMIT).figures().measured) {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        // mimalloc gives a page back to the thread that has filled it, once that thread frees a part of it.
        let allocate = async {
            let frames = vec![vec![1_u8; 32 << 10]; 4096];
            frames.into_iter().step_by(2).collect::<Vec<_>>()
        };
        let peak = async {
            let frames = node::task::spawn(allocate).await.unwrap();
            until(|used| used > LIMIT).await;
            drop(frames);
            until(|used| used < LIMIT / 2).await;
        };
        let setup = Setup {
            service: "test",
            node: "test".into(),
            log: node::telemetry::Log::default(),
            trace: node::telemetry::Trace::default(),
            threads: Some(2),
        };
        let role = async { Ok(tokio::time::timeout(Duration::from_secs(60), peak).await?) };
        assert_eq!(node::process::run(&setup, role), ExitCode::SUCCESS);
    }
}
