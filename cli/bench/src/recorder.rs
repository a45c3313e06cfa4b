//! `selvage bench recorder`: what recording costs, beside the same streams without it, and beside nginx.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use tokio::process::Command;
use tokio::task::LocalSet;
use tokio::time::sleep;

use super::cores::{Cores, Pinning};
use super::fanout::print;
use super::peer::{Other, Peer, this_program};
use super::processes::spawn;
use super::report::middle;
use super::servers::{Cluster, Servers};
use super::{usage, wall_micros};
use cli_exit::{self as exit, Failure};

/// Measure what recording costs.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Flags {
    /// Number of streams.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    streams: u32,
    /// Bit rate of each stream, such as 800k or 10M.
    #[arg(long, default_value = "2500k", value_parser = super::fanout::bit_rate)]
    bitrate: u64,
    /// Duration of each measurement, in seconds.
    #[arg(long, value_name = "S", default_value_t = 18, value_parser = clap::value_parser!(u64).range(6..=3600))]
    seconds: u64,
    /// How often all are measured, in turns. The table has the medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Other servers to measure as well.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "none")]
    against: Vec<Other>,
    #[command(flatten)]
    pinning: Pinning,
}

const HELP: &str = "\
Selvage runs as an edge and an origin, which records, and as one process (selvage-1). nginx is one process. There are no players.";

/// From the first frames to the window: recordings have some parts then.
const PARTS: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Server {
    Selvage,
    /// `selvage serve`.
    Single,
    Nginx,
}

/// All measurements of a server that records, or does not.
#[derive(Debug)]
struct Row {
    server: Server,
    records: bool,
    /// CPU seconds per GB.
    cpu: Vec<f64>,
    /// Resident MB of each stream.
    memory: Vec<f64>,
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(LocalSet::new().run_until(run(flags)))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let cores = Cores::split(&flags.pinning)?;
    print(&format!(
        "{} streams of {} kbit/s; {} s, {} rounds\n{cores}\nload of this machine before: {}\n",
        flags.streams,
        flags.bitrate / 1000,
        flags.seconds,
        flags.rounds,
        usage::load().as_deref().unwrap_or("unknown"),
    ));
    let mut servers = vec![Server::Selvage, Server::Single];
    for other in &flags.against {
        match other {
            Other::None => {}
            Other::Nginx => servers.push(Server::Nginx),
            Other::Srs | Other::Mediamtx => {
                return Err(Failure::Usage("only nginx is measured here".to_owned()));
            }
        }
    }
    let rows = servers.into_iter().flat_map(|server| {
        [false, true].map(|records| Row {
            server,
            records,
            cpu: Vec::new(),
            memory: Vec::new(),
        })
    });
    let mut rows: Vec<Row> = rows.collect();
    for round in 1..=flags.rounds {
        for row in &mut rows {
            let (cpu, memory) = measure(flags, &cores, row).await?;
            print(&format!("  {round} {}: {cpu:.2} CPU s/GB\n", row.name()));
            row.cpu.push(cpu);
            row.memory.push(memory);
        }
    }
    print(&format!("\n{}", table(&rows)));
    Ok(())
}

async fn measure(flags: &Flags, cores: &Cores, row: &Row) -> Result<(f64, f64), Failure> {
    let start = async {
        match row.server {
            Server::Selvage => {
                let recorded =
                    (row.records).then_some(("SELVAGE_RECORD__STREAMS", r#"["live/*"]"#));
                let cluster = Cluster {
                    has_one_edge: true,
                    protocol: "rtmp",
                    origin_variables: recorded.as_slice(),
                    edge_variables: &[],
                };
                Servers::cluster(cluster).await
            }
            Server::Single => Servers::single(row.records).await,
            Server::Nginx => {
                let config = |port, folder: &Path| nginx_config(port, folder, row.records);
                Peer::nginx(config).await.map(Servers::one)
            }
        }
    };
    let servers = cores.start_server(start).await?;
    let before = servers.resident()?;
    let mut publishers = Command::new(this_program()?);
    publishers
        .args([
            "bench",
            "publishers",
            "--addr",
            &servers.publish.to_string(),
        ])
        .args(["--streams", &flags.streams.to_string()])
        .args(["--bits", &flags.bitrate.to_string()]);
    let _publishers = spawn(publishers)?;
    sleep(PARTS).await;
    let cpu = || Ok::<Duration, Failure>(servers.each(usage::cpu)?.into_iter().sum());
    let (from, spent) = (wall_micros(), cpu()?);
    let mut memory = Vec::new();
    for _ in 0..flags.seconds {
        sleep(Duration::from_secs(1)).await;
        memory.push(servers.resident()?.saturating_sub(before) as f64);
    }
    let spent = cpu()?.saturating_sub(spent).as_secs_f64();
    let seconds = (wall_micros() - from) as f64 / 1e6;
    let gigabytes = flags.bitrate as f64 / 8e9 * seconds * f64::from(flags.streams);
    let memory = middle(&memory).0 / 1e6 / f64::from(flags.streams);
    Ok((spent / gigabytes, memory))
}

fn nginx_config(port: u16, folder: &Path, records: bool) -> String {
    let folder = folder.display();
    let record = match records {
        true => format!("record all; record_path {folder}; record_unique on;"),
        false => String::new(),
    };
    format!(
        "load_module /usr/lib/nginx/modules/ngx_rtmp_module.so;
daemon off;
master_process off;
user root;
pid {folder}/nginx.pid;
error_log {folder}/error.log error;
events {{ worker_connections 4096; }}
rtmp {{ server {{ listen 127.0.0.1:{port}; application live {{ live on; {record} }} }} }}
"
    )
}

impl Row {
    fn name(&self) -> String {
        let server = match self.server {
            Server::Selvage => "selvage",
            Server::Single => "selvage-1",
            Server::Nginx => "nginx-rtmp",
        };
        let does = if self.records { "recorded" } else { "live" };
        format!("{server} {does}")
    }
}

/// The medians, and what recording adds to them.
fn table(rows: &[Row]) -> String {
    let mut text = format!(
        "{:<20} {:>9} {:>8} {:>10} {:>8}\n",
        "server", "CPU s/GB", "more", "MB/stream", "more"
    );
    for pair in rows.chunks(2) {
        let all = pair
            .iter()
            .map(|row| (middle(&row.cpu).0, middle(&row.memory).0));
        let all: Vec<(f64, f64)> = all.collect();
        for (row, (cpu, memory)) in pair.iter().zip(&all) {
            let (live_cpu, live_memory) = all[0];
            text.push_str(&format!(
                "{:<20} {cpu:>9.2} {:>8.2} {memory:>10.2} {:>8.2}\n",
                row.name(),
                cpu - live_cpu,
                memory - live_memory,
            ));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_says_what_recording_adds() {
        let row = |records, cpu: f64| Row {
            server: Server::Selvage,
            records,
            cpu: vec![cpu, 9.0 * cpu, 0.5 * cpu],
            memory: vec![cpu * 2.0],
        };
        let table = table(&[row(false, 1.0), row(true, 1.5)]);
        let last: Vec<&str> = table.lines().last().unwrap().split_whitespace().collect();
        assert_eq!(
            last,
            ["selvage", "recorded", "1.50", "0.50", "3.00", "1.00"]
        );
    }
}
