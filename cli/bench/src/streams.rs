//! `selvage bench streams`: many streams with few players each, as rooms, cameras and classes have.

pub(super) mod publishers;

use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::LocalSet;
use tokio::time::{Instant, interval_at, sleep, timeout};

use super::audience::{Crowd, Players};
use super::cores::{Cores, Pinning};
use super::fanout::print;
use super::peer::{Kind, Other, Peer, this_program};
use super::report::{Spread, middle};
use super::servers::{Cluster, Servers};
use super::stream::Tracks;
use super::{SETTLE, TAIL, WARM_UP, usage, wall_micros};
use cli_exit::{self as exit, Failure};

/// Measure many streams with few players each over RTMP.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Flags {
    /// Number of streams.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=19_000))]
    streams: u32,
    /// Players of each stream.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=19_000))]
    players: u32,
    /// Other servers to measure as well.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "none")]
    against: Vec<Other>,
    /// Program of SRS.
    #[arg(long, value_name = "FILE")]
    srs_bin: Option<PathBuf>,
    /// The setting of SRS, in ms; 0 is its mode for low latency.
    #[arg(long, value_name = "MS", default_value_t = 350)]
    srs_wait: u64,
    /// `play.coalesce` of Selvage [default: its own].
    #[arg(long, value_name = "TIME")]
    coalesce: Option<String>,
    /// `publish.coalesce` of Selvage [default: its own].
    #[arg(long, value_name = "TIME")]
    publish_coalesce: Option<String>,
    /// Duration of each measurement, in seconds.
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(2..=3600))]
    seconds: u64,
    /// How often all servers are measured, in turns. The table has the medians.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Bit rate of each stream, such as 800k or 10M.
    #[arg(long, default_value = "500k", value_parser = super::fanout::bit_rate)]
    bitrate: u64,
    #[command(flatten)]
    tracks: Tracks,
    /// The publishers write together every so many ms, as load generators do. With 0, their writes are spread evenly.
    #[arg(long, value_name = "MS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(0..=1000))]
    tick: u64,
    /// Let one edge take in the publishers and serve the players.
    #[arg(long)]
    one_edge: bool,
    /// Do not measure the floor, a bare relay in one thread.
    #[arg(long)]
    without_floor: bool,
    /// Players that start per second.
    #[arg(long, default_value_t = 250, value_parser = clap::value_parser!(u32).range(1..))]
    ramp: u32,
    #[command(flatten)]
    pinning: Pinning,
}

const HELP: &str = "\
Everything runs on this machine over the loopback, one server after the other. Selvage runs as three
processes: the edge that takes in the publishers, an origin, and the edge that serves the players. Unless a
wait is set, it also runs as one process (selvage-1).";

/// From the last join until the backlogs are full. Memory grows until then.
const FILLED: Duration = Duration::from_secs(8);

/// Memory is read this often, because it rises from one key frame to the next.
const MEMORY_EVERY: Duration = Duration::from_millis(100);

/// One measurement of one server.
#[derive(Clone, Debug, Default)]
struct Sample {
    /// CPU seconds of each process per player and minute.
    cpu: Vec<f64>,
    /// Resident bytes of all processes, on average.
    memory: f64,
    peak_memory: f64,
    delivered: f64,
    latency: Spread,
    lost: Option<String>,
}

/// All measurements of one server.
struct Row {
    server: Server,
    parts: Vec<&'static str>,
    samples: Vec<Sample>,
}

/// A server to measure.
#[derive(Clone, Debug)]
enum Server {
    /// An origin and one or two edges, with this `play.coalesce` and `publish.coalesce`, or the defaults.
    Cluster {
        has_one_edge: bool,
        coalesce: Option<String>,
        publish_coalesce: Option<String>,
    },
    /// `selvage serve`, without recordings.
    Single,
    /// A bare relay in one thread.
    Floor,
    /// Another server.
    Peer(Kind),
}

impl Server {
    fn name(&self) -> &'static str {
        match self {
            Self::Cluster { .. } => "selvage",
            Self::Floor => "floor",
            Self::Single => "selvage-1",
            Self::Peer(kind) => kind.name(),
        }
    }

    async fn start(&self, bits: u64) -> Result<Servers, Failure> {
        match self {
            Self::Cluster {
                has_one_edge,
                coalesce,
                publish_coalesce,
            } => {
                let play = (coalesce.as_deref()).map(|time| ("SELVAGE_PLAY__COALESCE", time));
                let publish =
                    (publish_coalesce.as_deref()).map(|time| ("SELVAGE_PUBLISH__COALESCE", time));
                let cluster = Cluster {
                    has_one_edge: *has_one_edge,
                    protocol: "rtmp",
                    origin_variables: &[],
                    edge_variables: &Vec::from_iter(play.into_iter().chain(publish)),
                };
                Servers::cluster(cluster).await
            }
            Self::Single => Servers::single(false).await,
            Self::Floor => {
                let mut command = Command::new(this_program()?);
                command.args(["bench", "streams-floor"]);
                Peer::announced(command, "rtmp").await.map(Servers::one)
            }
            Self::Peer(kind) => Peer::start(kind, bits).await.map(Servers::one),
        }
    }
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(LocalSet::new().run_until(run(flags)))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let cores = Cores::split(&flags.pinning)?;
    print(&format!(
        "{} streams of {} kbit/s, {} players each; {} s, {} rounds\n\
         {cores}\n\
         load of this machine before: {}\n",
        flags.streams,
        flags.bitrate / 1000,
        flags.players,
        flags.seconds,
        flags.rounds,
        usage::load().as_deref().unwrap_or("unknown"),
    ));
    let mut rows = plan(flags)?;
    for round in 1..=flags.rounds {
        for row in &mut rows {
            let (parts, sample) = measure(flags, &cores, &row.server).await?;
            row.parts = parts;
            print(&format!(
                "  {round} {}: {:.4} CPU s/player/min, {:.0} MB\n",
                row.server.name(),
                sample.cpu.iter().sum::<f64>(),
                sample.memory / 1e6
            ));
            row.samples.push(sample);
        }
    }
    print(&format!("\n{}", table(&rows, flags.streams)));
    Ok(())
}

fn plan(flags: &Flags) -> Result<Vec<Row>, Failure> {
    let mut servers = vec![Server::Cluster {
        has_one_edge: flags.one_edge,
        coalesce: flags.coalesce.clone(),
        publish_coalesce: flags.publish_coalesce.clone(),
    }];
    if flags.coalesce.is_none() && flags.publish_coalesce.is_none() {
        servers.push(Server::Single);
    }
    servers.extend((!flags.without_floor).then_some(Server::Floor));
    for other in &flags.against {
        match other {
            Other::None => {}
            Other::Nginx => servers.push(Server::Peer(Kind::Nginx)),
            Other::Mediamtx => servers.push(Server::Peer(Kind::Mediamtx)),
            Other::Srs => {
                let srs = Kind::srs(flags.srs_bin.as_deref(), flags.srs_wait)?;
                servers.push(Server::Peer(srs));
            }
        }
    }
    let row = |server| Row {
        server,
        parts: Vec::new(),
        samples: Vec::new(),
    };
    Ok(servers.into_iter().map(row).collect())
}

async fn measure(
    flags: &Flags,
    cores: &Cores,
    server: &Server,
) -> Result<(Vec<&'static str>, Sample), Failure> {
    let servers = cores.start_server(server.start(flags.bitrate)).await?;
    let _publishers = publish(flags, &servers).await?;
    sleep(WARM_UP).await;
    let count = flags.streams.saturating_mul(flags.players);
    let mut players = Players::start(&Crowd {
        addr: servers.play,
        players: count,
        streams: flags.streams,
        ramp: flags.ramp,
    })?;
    let joined = players.joined().await?;
    sleep(match server {
        Server::Cluster { .. } | Server::Single => FILLED,
        Server::Floor | Server::Peer(_) => SETTLE,
    })
    .await;

    let from = wall_micros();
    let to = from + flags.seconds * 1_000_000;
    players.tell(&format!("window {from} {to}")).await?;
    let before = servers.each(usage::cpu)?;
    let mut ticks = interval_at(Instant::now() + MEMORY_EVERY, MEMORY_EVERY);
    let mut memory = Vec::new();
    for _ in 0..Duration::from_secs(flags.seconds).as_millis() / MEMORY_EVERY.as_millis() {
        ticks.tick().await;
        memory.push(servers.resident()? as f64);
    }
    let minutes = (wall_micros() - from) as f64 / 60e6;
    let after = servers.each(usage::cpu)?;
    sleep(TAIL).await;
    let report = players.report().await?;
    let spent = before.iter().zip(&after);
    let lost = report.number("lost");
    let sample = Sample {
        cpu: spent
            .map(|(before, after)| after.saturating_sub(*before).as_secs_f64() / joined / minutes)
            .collect(),
        memory: memory.iter().sum::<f64>() / memory.len() as f64,
        peak_memory: memory.into_iter().fold(0.0, f64::max),
        delivered: report.delivered(f64::from(count), (flags.seconds * flags.tracks.fps) as f64),
        latency: report.spread("latency"),
        lost: (lost > 0.0).then(|| format!("{lost:.0} players were lost: {}", report.rest("why"))),
    };
    Ok((servers.parts.iter().map(|part| part.name).collect(), sample))
}

/// Starts the process of the publishers, and waits until all of them publish.
async fn publish(flags: &Flags, servers: &Servers) -> Result<Child, Failure> {
    let failed = |source| Failure::here("the publishers do not publish", source);
    let mut child = Command::new(this_program()?)
        .args([
            "bench",
            "publishers",
            "--addr",
            &servers.publish.to_string(),
        ])
        .args(["--streams", &flags.streams.to_string()])
        .args(["--bits", &flags.bitrate.to_string()])
        .args(["--tick", &flags.tick.to_string()])
        .args(["--fps", &flags.tracks.fps.to_string()])
        .args(flags.tracks.no_audio.then_some("--no-audio"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(failed)?;
    let patience = Duration::from_secs(30 + u64::from(flags.streams) / 20);
    let output = child.stdout.take();
    let ready = async { BufReader::new(output?).lines().next_line().await.ok()? };
    let ready = timeout(patience, ready).await.ok().flatten();
    ready.ok_or_else(|| failed(std::io::ErrorKind::UnexpectedEof.into()))?;
    Ok(child)
}

/// The median of each column.
fn table(rows: &[Row], streams: u32) -> String {
    let mut text = format!(
        "{:<11} {:>16} {:>7} {:>8} {:>9} {:>10} {:>12} {:>8} {:>8}  {}\n",
        "server",
        "CPU s/player/min",
        "x nginx",
        "MB",
        "kB/stream",
        "delivered",
        "latency p50",
        "p99 ms",
        "peak MB",
        "CPU of each process"
    );
    let cpu = |row: &Row| median(row.samples.iter().map(|sample| sample.cpu.iter().sum()));
    let nginx = rows
        .iter()
        .find(|row| matches!(row.server, Server::Peer(Kind::Nginx)));
    let nginx = nginx.map(cpu).filter(|cpu| *cpu > 0.0);
    for row in rows {
        let of = |what: fn(&Sample) -> f64| median(row.samples.iter().map(what));
        let memory = of(|sample| sample.memory);
        let parts: Vec<String> = row
            .parts
            .iter()
            .enumerate()
            .map(|(at, name)| {
                let each = row.samples.iter().filter_map(|sample| sample.cpu.get(at));
                format!("{name} {:.4}", median(each.copied()))
            })
            .collect();
        text.push_str(&format!(
            "{:<11} {:>16.4} {:>7} {:>8.0} {:>9.0} {:>8.2} % {:>12.1} {:>8.1} {:>8.0}  {}\n",
            row.server.name(),
            cpu(row),
            nginx.map_or_else(
                || "-".to_owned(),
                |nginx| format!("{:.2}", cpu(row) / nginx)
            ),
            memory / 1e6,
            memory / 1e3 / f64::from(streams),
            of(|sample| sample.delivered) * 100.0,
            of(|sample| sample.latency.p50 as f64) / 1e3,
            of(|sample| sample.latency.p99 as f64) / 1e3,
            of(|sample| sample.peak_memory) / 1e6,
            parts.join(", ")
        ));
    }
    for row in rows {
        for lost in row.samples.iter().filter_map(|sample| sample.lost.as_ref()) {
            text.push_str(&format!("{}: {lost}\n", row.server.name()));
        }
    }
    text
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    middle(&values.collect::<Vec<_>>()).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_medians_and_compares_with_nginx() {
        let sample = |cpu: f64| Sample {
            cpu: vec![cpu / 2.0, cpu / 2.0],
            memory: 5e8,
            peak_memory: 6e8,
            ..Sample::default()
        };
        let row = |server, cpu: [f64; 3]| Row {
            server,
            parts: vec!["in", "out"],
            samples: cpu.map(sample).into(),
        };
        let ours = Server::Cluster {
            has_one_edge: false,
            coalesce: None,
            publish_coalesce: None,
        };
        let rows = [
            row(ours, [0.9, 0.03, 0.02]),
            row(Server::Peer(Kind::Nginx), [0.02, 0.01, 0.03]),
        ];
        let table = table(&rows, 1000);
        let words: Vec<&str> = table
            .lines()
            .nth(1)
            .unwrap()
            .split_ascii_whitespace()
            .collect();
        assert_eq!(words[..5], ["selvage", "0.0300", "1.50", "500", "500"]);
        assert!(table.contains("600  in 0.0150, out 0.0150"), "{table}");
    }
}
