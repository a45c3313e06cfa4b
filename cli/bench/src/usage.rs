//! CPU and memory usage of a process, from /proc.

use std::time::Duration;

use procfs::process::Process;
use procfs::{Current as _, LoadAverage};

fn process(pid: u32) -> Option<Process> {
    Process::new(pid.cast_signed()).ok()
}

/// The CPU time of all threads of a process: from the scheduler in nanoseconds, or in ticks if it
/// has no statistics.
pub(super) fn cpu(pid: u32) -> Option<Duration> {
    // Threads that have ended are missing; those of servers are permanent.
    let threads = process(pid)?.tasks().ok()?;
    let spent = threads.map(|thread| Some(thread.ok()?.schedstat().ok()?.sum_exec_runtime));
    let spent = spent.sum::<Option<u64>>().map(Duration::from_nanos);
    spent.or_else(|| cpu_in_ticks(pid))
}

/// The CPU time of a process in steps of a tick, also of threads that have ended.
pub(super) fn cpu_in_ticks(pid: u32) -> Option<Duration> {
    let stat = process(pid)?.stat().ok()?;
    let ms = (stat.utime + stat.stime) * 1000 / procfs::ticks_per_second();
    Some(Duration::from_millis(ms))
}

/// The CPU time of the calling thread.
pub(super) fn thread_cpu() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    time.try_into().unwrap_or_default()
}

/// The resident memory of a process, bytes. Kernel memory (socket buffers) is not in it.
pub(super) fn resident(pid: u32) -> Option<u64> {
    Some(process(pid)?.statm().ok()?.resident * procfs::page_size())
}

/// The load average of the last minute. Measurements on a busy machine are unreliable.
pub(super) fn load() -> Option<String> {
    Some(format!("{:.2}", LoadAverage::current().ok()?.one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_uses_memory() {
        assert!(resident(std::process::id()).unwrap() > 100_000);
        assert!(cpu(std::process::id()).is_some());
        assert!(cpu_in_ticks(std::process::id()).is_some());
    }
}
