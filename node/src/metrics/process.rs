//! The `process_*` metrics that Prometheus defines for every program, from Linux's `/proc`.

use std::fs;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use rustix::process::{Resource, getrlimit};

use super::{Counter, Gauge, catch_up};

/// Reads the values at each scrape. A value that cannot be read stays as it was.
#[derive(Clone)]
pub(super) struct Process {
    cpu: Counter,
    gauges: Vec<(Gauge, Reading)>,
}

type Reading = fn(&Stat) -> Option<u64>;

/// Name, help text and source of each gauge.
const GAUGES: [(&str, &str, Reading); 6] = [
    (
        "process_open_fds",
        "Number of open file descriptors.",
        |_| open_files(),
    ),
    (
        "process_max_fds",
        "Maximum number of open file descriptors.",
        |_| getrlimit(Resource::Nofile).current,
    ),
    (
        "process_virtual_memory_bytes",
        "Virtual memory size in bytes.",
        |stat| stat.field(23),
    ),
    (
        "process_resident_memory_bytes",
        "Resident memory size in bytes.",
        |stat| Some(stat.field(24)? * rustix::param::page_size() as u64),
    ),
    (
        "process_start_time_seconds",
        "Start time of the process since unix epoch in seconds.",
        |stat| Some(boot_time()? + seconds(stat.field(22)?)),
    ),
    (
        "process_threads",
        "Number of OS threads in the process.",
        |stat| stat.field(20),
    ),
];

impl Process {
    pub(super) fn new() -> prometheus::Result<Self> {
        let help = "Total user and system CPU time spent in seconds.";
        let gauges = GAUGES.map(|(name, help, reading)| Ok((Gauge::new(name, help)?, reading)));
        Ok(Self {
            cpu: Counter::new("process_cpu_seconds_total", help)?,
            gauges: gauges.into_iter().collect::<prometheus::Result<_>>()?,
        })
    }
}

impl Collector for Process {
    fn desc(&self) -> Vec<&Desc> {
        let gauges = self.gauges.iter().flat_map(|(gauge, _)| gauge.desc());
        gauges.chain(self.cpu.desc()).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let stat = fs::read("/proc/self/stat").unwrap_or_default();
        let stat = Stat(String::from_utf8_lossy(&stat).into_owned());
        if let (Some(user), Some(system)) = (stat.field(14), stat.field(15)) {
            catch_up(&self.cpu, seconds(user + system));
        }
        let mut families = self.cpu.collect();
        for (gauge, reading) in &self.gauges {
            if let Some(value) = reading(&stat) {
                gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
            }
            families.extend(gauge.collect());
        }
        families
    }
}

/// The text of `/proc/self/stat`.
struct Stat(String);

impl Stat {
    /// A field by its number in proc_pid_stat(5). Field 2 is the program's name in parentheses, which may
    /// itself contain spaces and parentheses.
    fn field(&self, number: usize) -> Option<u64> {
        let (_, rest) = self.0.rsplit_once(')')?;
        rest.split_whitespace().nth(number - 3)?.parse().ok()
    }
}

fn seconds(ticks: u64) -> u64 {
    ticks / rustix::param::clock_ticks_per_second()
}

fn boot_time() -> Option<u64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    let line = stat.lines().find_map(|line| line.strip_prefix("btime "))?;
    line.trim().parse().ok()
}

/// Since Linux 6.2 the size of the folder is the count, which saves listing thousands of sockets.
fn open_files() -> Option<u64> {
    const FOLDER: &str = "/proc/self/fd";
    match fs::metadata(FOLDER).ok()?.len() {
        0 => Some(fs::read_dir(FOLDER).ok()?.count() as u64),
        count => Some(count),
    }
}

#[cfg(test)]
mod tests {
    use std::time::{SystemTime, UNIX_EPOCH};

    use super::*;

    #[test]
    fn fields_are_counted_after_the_name_of_the_program() {
        let stat = Stat("7 (a) 1 (b) S 40 50\n".to_owned());
        assert_eq!((stat.field(4), stat.field(5)), (Some(40), Some(50)));
        assert_eq!((stat.field(3), stat.field(6)), (None, None));
    }

    #[test]
    fn every_gauge_has_a_plausible_value() {
        let process = Process::new().unwrap();
        assert_eq!(process.collect().len(), 7);
        let values: Vec<i64> = process
            .gauges
            .iter()
            .map(|(gauge, _)| gauge.get())
            .collect();
        let [open, max, mapped, resident, started, threads] = values[..] else {
            panic!("{values:?}");
        };
        assert!((3..=max).contains(&open), "{values:?}");
        assert!((1 << 20..mapped).contains(&resident), "{values:?}");
        assert!((1..1_000).contains(&threads), "{values:?}");
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        assert!(
            now.as_secs().abs_diff(started.unsigned_abs()) < 3_600,
            "{values:?}"
        );
    }
}
