//! Runs the process of a role: runtime, telemetry, exit code.

use std::error::Error;
use std::fmt::Display;
use std::io::Write as _;
use std::process::ExitCode;

use crate::check::Findings;
use crate::task::Boxed;
use crate::telemetry::{self, Log, Trace};

pub use crate::failure::{Failure, chain};

/// The configuration is refused (`EX_USAGE` of sysexits).
pub const BAD_CONFIG: u8 = 64;

/// The name, telemetry and threads of a process.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The service name in traces, such as `selvage-edge`.
    pub service: &'static str,
    /// The name of this process, such as `edge-0`.
    pub node: String,
    /// The table `log`.
    pub log: Log,
    /// The table `trace`.
    pub trace: Trace,
    /// Threads of the runtime; `None` is one per core.
    ///
    /// Tasks on the same thread wake each other without a system call. One thread is best for a
    /// process with its own media threads, whose runtime only serves links: it transfers about 1
    /// GB/s.
    pub threads: Option<usize>,
}

/// Where a process runs. Several may share it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Machine {
    /// The same for all processes on a machine, until it starts again. Empty if it is not known.
    pub id: String,
    /// The processors that this process may use.
    pub cpus: u32,
    /// Bytes of memory; 0 if it is not known.
    pub memory: u64,
}

/// The machine that this process runs on.
#[must_use]
pub fn machine() -> Machine {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let about = read("/proc/meminfo");
    let total = about
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"));
    let kib = total.and_then(|total| total.split_whitespace().next()?.parse::<u64>().ok());
    let cpus = std::thread::available_parallelism().map_or(1, std::num::NonZeroUsize::get);
    Machine {
        id: read("/proc/sys/kernel/random/boot_id").trim().to_owned(),
        cpus: u32::try_from(cpus).unwrap_or(u32::MAX),
        memory: kib.unwrap_or_default() << 10,
    }
}

/// Prints why a configuration is refused on standard error, and returns exit code 64.
pub fn refuse(error: &dyn Error) -> ExitCode {
    complain("configuration refused", &chain(error));
    ExitCode::from(BAD_CONFIG)
}

/// Runs `--check`: prints the settings and the warnings, or what `try_out` finds unusable.
#[allow(clippy::print_stderr, reason = "there is no log")]
pub fn check(
    settings: &dyn Display,
    warnings: Vec<String>,
    try_out: &dyn for<'a> Fn(&'a mut Findings) -> Boxed<'a, Result<(), Failure>>,
) -> ExitCode {
    crate::tls::install_provider();
    let mut findings = Findings {
        warnings,
        ..Findings::default()
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let tried = runtime.map_err(Failure::from).and_then(|runtime| {
        let tried = runtime.block_on(try_out(&mut findings));
        // Reading has started tasks that watch files or ask servers.
        runtime.shutdown_background();
        tried
    });
    findings
        .errors
        .extend(tried.err().map(|error| chain(&*error)));
    if !findings.errors.is_empty() {
        for error in &findings.errors {
            complain("configuration refused", error);
        }
        return ExitCode::from(BAD_CONFIG);
    }
    // The reader of a pipe may have left.
    let _ = writeln!(std::io::stdout(), "{settings}");
    for warning in &findings.warnings {
        complain("warning", warning);
    }
    eprintln!("the configuration is valid");
    ExitCode::SUCCESS
}

/// Prints the result of parsing the command line. Help and version are no failure; an invalid flag
/// is an invalid configuration.
pub fn usage(error: &clap::Error) -> ExitCode {
    let redacted = crate::arguments::redact_usage(error);
    // Only the parser's own output has colours.
    let _ = match redacted == error.to_string() || !error.use_stderr() {
        true => error.print(),
        false => write!(std::io::stderr(), "{redacted}"),
    };
    if error.use_stderr() {
        ExitCode::from(BAD_CONFIG)
    } else {
        ExitCode::SUCCESS
    }
}

/// Runs `role` on a new runtime with telemetry. Exit code 1 is a failure.
pub fn run(setup: &Setup, role: impl Future<Output = Result<(), Failure>>) -> ExitCode {
    crate::tls::install_provider();
    crate::descriptors::raise();
    let runtime = match crate::moderation::runtime(setup.threads) {
        Ok(runtime) => runtime,
        Err(error) => {
            complain("cannot start the runtime", &error);
            return ExitCode::FAILURE;
        }
    };
    let code = runtime.block_on(async {
        let Setup {
            service,
            node,
            log,
            trace,
            threads: _,
        } = setup;
        let guard = match telemetry::init(log, trace, service, node) {
            Ok(guard) => guard,
            Err(error) => return refuse(&error),
        };
        for _ in 0..runtime.metrics().num_workers() {
            crate::task::spawn(crate::budget::collect_heap_on_demand());
        }
        let outcome = role.await;
        let code = match outcome {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                complain(service, &chain(&*error));
                ExitCode::FAILURE
            }
        };
        guard.shutdown().await;
        code
    });
    // Does not wait for name lookups, which may take seconds. All necessary writes are complete.
    runtime.shutdown_background();
    code
}

/// Writes past the log, because telemetry may be what failed. Standard error may be a file on a full disk.
fn complain(what: &str, why: &dyn Display) {
    let why = why.to_string();
    let _ = writeln!(
        std::io::stderr(),
        "{what}: {}",
        crate::arguments::redact(&why)
    );
}
