//! `selvage bench so`: writes to shared objects compared with etcd, and one writer with many
//! subscribers.

mod etcd;
mod floor;
pub(super) mod ours;

use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use crate::fanout::print;
use bytes::Bytes;
use tokio::task::JoinSet;

use super::report::Spread;
use super::usage;
use cli_exit::{self as exit, Failure};

/// Measure writes to shared objects, compared with etcd.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Flags {
    /// Numbers of clients that write concurrently.
    #[arg(long, value_delimiter = ',', default_value = "1,64,512")]
    writers: Vec<usize>,
    /// Bytes of a value.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..))]
    value: u16,
    /// Duration of each measurement, in seconds.
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Do not measure etcd.
    #[arg(long)]
    without_etcd: bool,
    /// Clients that receive the changes of one writer; 0 leaves this out.
    #[arg(long, default_value_t = 1000)]
    subscribers: usize,
    /// Number of those changes.
    #[arg(long, default_value_t = 100)]
    writes: usize,
}

const HELP: &str = "\
Three origins and two edges run as processes on this machine, with their logs in the folder for temporary
files. etcd has three members with its defaults, on the same disk. Each writer has one pending write.
The floor of the fan-out is a bare loop that sends a value into each subscriber's socket.";

/// Connections, first elections and caches are not measured.
const WARM_UP: Duration = Duration::from_secs(2);

/// Between two writes of the fan-out.
const EVERY: Duration = Duration::from_millis(100);

/// The time in which writes and CPU time are counted.
#[derive(Clone, Copy, Debug)]
struct Window {
    from: Instant,
    until: Instant,
}

impl Window {
    /// Begins after the warm-up.
    fn new(length: Duration) -> Self {
        let from = Instant::now() + WARM_UP;
        let until = from + length;
        Self { from, until }
    }

    /// Waits for the end, and returns the CPU time of these processes within the window.
    async fn cpu(self, pids: Vec<u32>) -> Duration {
        tokio::time::sleep_until(self.from.into()).await;
        let before = cpu_of(&pids);
        tokio::time::sleep_until(self.until.into()).await;
        cpu_of(&pids).saturating_sub(before)
    }
}

/// Answered writes.
#[derive(Clone, Debug, Default)]
struct Sample {
    /// Microseconds of each.
    times: Vec<u64>,
    /// The CPU time of the servers.
    cpu: Duration,
}

impl Sample {
    /// Records a write that is answered now, if that is within the window.
    fn note(&mut self, begun: Instant, window: Window) {
        let now = Instant::now();
        if (window.from..=window.until).contains(&now) {
            let time = now.duration_since(begun).as_micros();
            self.times.push(u64::try_from(time).unwrap_or(u64::MAX));
        }
    }

    /// Waits for all writers, and measures the processes of the servers meanwhile.
    async fn collect(
        mut writers: JoinSet<Result<Self, Failure>>,
        window: Window,
        pids: Vec<u32>,
    ) -> Result<Self, Failure> {
        let times = async {
            let mut times = Vec::new();
            while let Some(done) = writers.join_next().await {
                let sample = done.map_err(|error| Failure::Ended(error.to_string()))??;
                times.extend(sample.times);
            }
            Ok::<_, Failure>(times)
        };
        let (times, cpu) = tokio::try_join!(times, async { Ok(window.cpu(pids).await) })?;
        Ok(Self { times, cpu })
    }
}

struct Row {
    server: &'static str,
    writers: usize,
    rate: f64,
    spread: Spread,
    /// CPU microseconds of the servers for each write.
    cpu: f64,
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(run(flags))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    print(&format!(
        "values of {} bytes, {} s each; three nodes and their disks on this machine\n\
         load of this machine before: {}\n",
        flags.value,
        flags.seconds,
        usage::load().as_deref().unwrap_or("unknown"),
    ));
    let value = usize::from(flags.value);
    let seconds = Duration::from_secs(flags.seconds);
    let mut rows = Vec::new();
    {
        let ours = ours::Selvage::start().await?;
        // First, because closing the objects of many writers would count as its cost.
        if flags.subscribers > 0 {
            fan_out(&ours, flags).await?;
        }
        for &writers in &flags.writers {
            let sample = ours.write(writers, value, seconds).await?;
            rows.push(row("selvage", writers, seconds, sample));
        }
    }
    if !flags.without_etcd {
        let etcd = etcd::Etcd::start().await?;
        for &writers in &flags.writers {
            let sample = etcd.write(writers, value, seconds).await?;
            rows.push(row("etcd", writers, seconds, sample));
        }
    }
    print(&table(&rows));
    Ok(())
}

/// Measures one writer without subscribers, with them, and the floor.
async fn fan_out(ours: &ours::Selvage, flags: &Flags) -> Result<(), Failure> {
    let (subscribers, value, writes) = (flags.subscribers, usize::from(flags.value), flags.writes);
    let alone = ours.fan_out(0, value, writes, EVERY).await?;
    let mut fanout = ours.fan_out(subscribers, value, writes, EVERY).await?;
    let floor = move || floor::fan_out(subscribers, value, writes, EVERY);
    let floor = node::task::spawn_blocking(floor)
        .await
        .map_err(|error| Failure::Ended(error.to_string()))?
        .map_err(|source| Failure::here("cannot measure the floor", source))?;
    let each = |cpu: Duration| cpu.as_secs_f64() * 1e6 / (subscribers * writes).max(1) as f64;
    let committed = Spread::of(&mut fanout.committed);
    let last = Spread::of(&mut fanout.last);
    print(&format!(
        "fan-out: 1 writer, {subscribers} subscribers on 2 edges, {writes} writes: {:.2} CPU us per \
         delivered change; write to own answer p50 {:.2} ms, p99 {:.2} ms; write to the last \
         subscriber p50 {:.2} ms, p99 {:.2} ms\n  \
         {:.2} us of it are also spent without subscribers; the floor is {:.2} us\n",
        each(fanout.cpu),
        millis(committed.p50),
        millis(committed.p99),
        millis(last.p50),
        millis(last.p99),
        each(alone.cpu),
        each(floor),
    ));
    Ok(())
}

fn row(server: &'static str, writers: usize, seconds: Duration, mut sample: Sample) -> Row {
    let count = sample.times.len();
    let row = Row {
        server,
        writers,
        rate: count as f64 / seconds.as_secs_f64(),
        spread: Spread::of(&mut sample.times),
        cpu: sample.cpu.as_secs_f64() * 1e6 / count.max(1) as f64,
    };
    print(&format!(
        "  {server} {writers} writers: {:.0} writes/s\n",
        row.rate
    ));
    row
}

fn table(rows: &[Row]) -> String {
    let mut text = String::from(
        "\n| server | writers | writes/s | x etcd | p50 ms | p99 ms | CPU us per write |\n|---|---|---|---|---|---|---|\n",
    );
    for row in rows {
        let beside = rows
            .iter()
            .find(|other| other.server == "etcd" && other.writers == row.writers);
        let ratio = beside.map_or_else(
            || "-".to_owned(),
            |etcd| format!("{:.2}", row.rate / etcd.rate.max(1e-9)),
        );
        let _ = writeln!(
            text,
            "| {} | {} | {:.0} | {ratio} | {:.2} | {:.2} | {:.0} |",
            row.server,
            row.writers,
            row.rate,
            millis(row.spread.p50),
            millis(row.spread.p99),
            row.cpu
        );
    }
    text
}

fn millis(micros: u64) -> f64 {
    micros as f64 / 1000.0
}

/// The total CPU time of several processes.
pub(super) fn cpu_of(pids: &[u32]) -> Duration {
    pids.iter().filter_map(|pid| usage::cpu(*pid)).sum()
}

/// A text of this length that differs from turn to turn.
fn text(len: usize, turn: u64) -> String {
    let mut text = "x".repeat(len.max(16));
    text.replace_range(..16, &format!("{turn:016x}"));
    text.truncate(len.max(1));
    text
}

fn value(len: usize, turn: u64) -> Bytes {
    text(len, turn).into()
}
