//! Lets the allocator return freed memory at once.
//!
//! By default mimalloc keeps freed pages for a second and builds new objects in them, so a few small objects pin what large ones
//! have touched. After a flood of downloads, that was over half of 512 MB. Returning pages at once costs some CPU time, so a server
//! does it only if it has little memory.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use node::budget::Budget;

/// The variable with mimalloc's delay in milliseconds. It is read before `main`, and the function that sets it needs unsafe code.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// The largest memory limit of a small server.
const SMALL: u64 = 2 << 30;

/// If the system gives this process little memory, starts the program again in the same process with the variable set. If that
/// fails, the server runs with the default.
pub(crate) fn return_pages_if_small() {
    if Budget::of_process(0).figures().limit > SMALL || std::env::var_os(PURGE_DELAY).is_some() {
        return;
    }
    let mut arguments = std::env::args_os();
    if let (Ok(program), Some(name)) = (std::env::current_exe(), arguments.next()) {
        let mut again = Command::new(program);
        let _failed = again
            .arg0(name)
            .args(arguments)
            .env(PURGE_DELAY, "0")
            .exec();
    }
}

#[cfg(test)]
mod tests {
    use std::process::ExitCode;
    use std::time::Duration;

    use node::process::Setup;

    use super::*;

    /// This test is here because it needs the program's allocator.
    #[test]
    fn an_idle_worker_returns_the_memory_that_another_thread_has_freed() {
        const LIMIT: u64 = 128 << 20;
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
