//! `selvage bench http`: players of HTTP-FLV and HLS, beside those of RTMP.

pub(super) mod low_latency;
mod players;

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::rc::Rc;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

use self::players::{Protocol, Tally};
use super::audience::{Crowd, Players};
use super::fanout::print;
use super::peer::{Kind, Observation, Other, Peer, this_program};
use super::report::middle;
use super::wait::Wait;
use super::{SETTLE, usage, wall_micros};
use crate::fanout::resident;
use cli_exit::{self as exit, Failure};

/// Measure players over HTTP beside those over RTMP.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Flags {
    /// Number of players.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=9_000))]
    players: u32,
    /// Number of streams that they are spread over.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    streams: u32,
    /// Measure players of low-latency HLS instead, each with a token, over HTTP/1.1 and HTTP/2.
    #[arg(long, conflicts_with = "streams")]
    low_latency: bool,
    /// Other servers to measure as well.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "none")]
    against: Vec<Other>,
    /// Program of SRS.
    #[arg(long, value_name = "FILE")]
    srs_bin: Option<PathBuf>,
    /// Duration of each measurement, in seconds.
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(2..=3600))]
    seconds: u64,
    /// How often all are measured, in turns. The table has the medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Bit rate of each stream, such as 800k or 10M.
    #[arg(long, default_value = "2500k", value_parser = super::fanout::bit_rate)]
    bitrate: u64,
    /// Players that start per second.
    #[arg(long, default_value_t = 250, value_parser = clap::value_parser!(u32).range(1..))]
    ramp: u32,
}

const HELP: &str = "\
Everything runs on this machine over the loopback, one measurement after the other. Selvage runs the whole path in one
process: the publishers' edge, an origin, and the edge of the players. With --low-latency it runs as an edge and an
origin, the stream has no audio, and the only other server is mediamtx, which must be in PATH. The floor only writes
prepared responses to the same players.";

/// From the first frames to the first player: HLS has some segments then, and keeps as many as it ever does.
const SEGMENTS: Duration = Duration::from_secs(14);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Server {
    Selvage,
    Nginx,
    Srs,
}

/// All measurements of one server and protocol.
#[derive(Debug)]
struct Row {
    server: Server,
    /// `None` is RTMP.
    protocol: Option<Protocol>,
    samples: Vec<Sample>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    /// CPU seconds per player and minute.
    cpu: f64,
    /// Resident bytes more than before the streams were published, per stream.
    memory: f64,
    /// Bits per second that a player gets.
    rate: f64,
    lost: usize,
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(LocalSet::new().run_until(run(flags)))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let is_fit =
        |other: &Other| *other == Other::None || (*other == Other::Mediamtx) == flags.low_latency;
    if !flags.against.iter().all(is_fit) {
        let why = "mediamtx is measured with --low-latency, and nginx and srs without it";
        return Err(Failure::Usage(why.to_owned()));
    }
    if flags.against.contains(&Other::Srs) {
        super::peer::srs_program(flags.srs_bin.as_deref())?;
    }
    print(&format!(
        "{} players, {} streams of {} kbit/s; {} s, {} rounds\nload of this machine before: {}\n",
        flags.players,
        flags.streams,
        flags.bitrate / 1000,
        flags.seconds,
        flags.rounds,
        usage::load().as_deref().unwrap_or("unknown"),
    ));
    if flags.low_latency {
        return Box::pin(low_latency::run(flags)).await;
    }
    let mut rows = plan(&flags.against);
    for round in 1..=flags.rounds {
        for row in &mut rows {
            let sample = measure(flags, row).await?;
            print(&format!(
                "  {round} {}: {:.4} CPU s/player/min\n",
                row.name(),
                sample.cpu
            ));
            row.samples.push(sample);
        }
    }
    print(&format!("\n{}", table(&rows)));
    Ok(())
}

fn plan(against: &[Other]) -> Vec<Row> {
    let row = |server, protocol| Row {
        server,
        protocol,
        samples: Vec::new(),
    };
    let ours = [None, Some(Protocol::Flv), Some(Protocol::Hls)];
    let mut rows: Vec<Row> = ours.map(|it| row(Server::Selvage, it)).into();
    for other in against {
        match other {
            Other::None | Other::Mediamtx => {}
            Other::Nginx => rows.push(row(Server::Nginx, Some(Protocol::Hls))),
            Other::Srs => {
                let all = [None, Some(Protocol::Flv), Some(Protocol::Hls)];
                rows.extend(all.map(|it| row(Server::Srs, it)));
            }
        }
    }
    rows
}

impl Row {
    fn name(&self) -> String {
        let server = match self.server {
            Server::Selvage => "selvage",
            Server::Nginx => "nginx-rtmp",
            Server::Srs => "srs",
        };
        let protocol = self.protocol.map_or("RTMP", Protocol::name);
        format!("{server} {protocol}")
    }
}

async fn measure(flags: &Flags, row: &Row) -> Result<Sample, Failure> {
    let (peer, http, _folder) = match row.server {
        Server::Selvage => {
            let kind = Kind::Selvage {
                wait: Wait::Picture,
                shards: 0,
                observed_by: Observation::default(),
            };
            let peer = Peer::start(&kind, flags.bitrate).await?;
            let addr = peer.addr;
            (peer, addr, None)
        }
        Server::Nginx => {
            let command = |folder: &Path, file: &Path| {
                let mut command = Command::new("nginx");
                command.arg("-p").arg(folder).arg("-c").arg(file);
                command
            };
            configured(nginx_config, command).await?
        }
        Server::Srs => {
            let program = super::peer::srs_program(flags.srs_bin.as_deref())?;
            let command = |folder: &Path, file: &Path| {
                let mut command = Command::new(program);
                command.current_dir(folder).arg("-c").arg(file);
                command
            };
            configured(srs_config, command).await?
        }
    };
    let before = resident(&peer)?;
    let _publishers = publish(flags, peer.addr)?;
    sleep(SEGMENTS).await;
    let sample = match row.protocol {
        None => watch_rtmp(flags, &peer).await?,
        Some(protocol) => {
            let has_files = row.server != Server::Selvage;
            watch(flags, &peer, (protocol, http, has_files)).await?
        }
    };
    let grown = resident(&peer)?.saturating_sub(before);
    peer.stop().await;
    Ok(Sample {
        memory: grown as f64 / f64::from(flags.streams),
        ..sample
    })
}

async fn watch_rtmp(flags: &Flags, peer: &Peer) -> Result<Sample, Failure> {
    let mut players = Players::start(&Crowd {
        addr: peer.addr,
        players: flags.players,
        streams: flags.streams,
        ramp: flags.ramp,
    })?;
    let patience = Duration::from_secs(30 + u64::from(flags.players / flags.ramp) * 2);
    players.answer("joined", patience).await?;
    sleep(SETTLE).await;
    let from = wall_micros();
    let to = from + flags.seconds * 1_000_000;
    players.tell(&format!("window {from} {to}")).await?;
    let cpu = spend(flags, peer).await?;
    let report = players.report().await?;
    let seconds = f64::from(flags.players) * flags.seconds as f64;
    Ok(Sample {
        cpu,
        rate: report.number("bytes") * 8.0 / seconds,
        lost: usize::from(report.number("lost") > 0.0),
        ..Sample::default()
    })
}

async fn watch(
    flags: &Flags,
    peer: &Peer,
    (protocol, http, has_files): (Protocol, SocketAddr, bool),
) -> Result<Sample, Failure> {
    let tally = Rc::new(Tally::new(http, has_files));
    let mut watching = Vec::new();
    let began = Instant::now();
    for index in 0..flags.players {
        let at = began + Duration::from_secs(1) * index / flags.ramp;
        tokio::time::sleep_until(at.into()).await;
        let (tally, stream) = (tally.clone(), index % flags.streams);
        watching.push(node::task::spawn_local(async move {
            // Only the server ends a connection.
            let _ = players::watch(&tally, protocol, stream).await;
            tally.lost.set(tally.lost.get() + 1);
        }));
    }
    sleep(SETTLE * 2).await;
    let before = tally.bytes.get();
    let from = Instant::now();
    let cpu = spend(flags, peer).await?;
    let bytes = tally.bytes.get() - before;
    let seconds = f64::from(flags.players) * from.elapsed().as_secs_f64();
    watching.iter().for_each(tokio::task::JoinHandle::abort);
    Ok(Sample {
        cpu,
        rate: bytes as f64 * 8.0 / seconds,
        lost: Cell::take(&tally.lost),
        ..Sample::default()
    })
}

/// CPU seconds of the server per player and minute.
async fn spend(flags: &Flags, peer: &Peer) -> Result<f64, Failure> {
    let ended = || Failure::Ended("the server has ended".to_owned());
    let (from, before) = (Instant::now(), usage::cpu(peer.pid).ok_or_else(ended)?);
    sleep(Duration::from_secs(flags.seconds)).await;
    let spent = usage::cpu(peer.pid)
        .ok_or_else(ended)?
        .saturating_sub(before);
    let minutes = from.elapsed().as_secs_f64() / 60.0;
    Ok(spent.as_secs_f64() / f64::from(flags.players) / minutes)
}

/// Starts the process of the publishers.
fn publish(flags: &Flags, to: SocketAddr) -> Result<Child, Failure> {
    Command::new(this_program()?)
        .args(["bench", "publishers", "--addr", &to.to_string()])
        .args(["--streams", &flags.streams.to_string()])
        .args(["--bits", &flags.bitrate.to_string()])
        .args(flags.low_latency.then_some("--no-audio"))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(|source| Failure::here("the publishers do not start", source))
}

/// Starts a server of others with a configuration file, which names its ports for RTMP and HTTP and the folder for segments.
async fn configured(
    config: fn(SocketAddr, SocketAddr, &Path) -> String,
    command: impl FnOnce(&Path, &Path) -> Command,
) -> Result<(Peer, SocketAddr, Option<TempDir>), Failure> {
    let prepare = || {
        let free = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr();
        let (rtmp, http) = (free()?, free()?);
        let folder = TempDir::new()?;
        std::fs::write(
            folder.path().join("server.conf"),
            config(rtmp, http, folder.path()),
        )?;
        Ok((rtmp, http, folder))
    };
    let (rtmp, http, folder) = prepare()
        .map_err(|source| Failure::here("cannot prepare a folder for the server", source))?;
    let command = command(folder.path(), &folder.path().join("server.conf"));
    let name = command
        .as_std()
        .get_program()
        .to_string_lossy()
        .into_owned();
    let peer = Peer::with_address(command, rtmp)?;
    let listens = async {
        while TcpStream::connect(http).await.is_err() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    let listens = timeout(Duration::from_secs(15), listens).await;
    listens.map_err(|_| {
        let what = format!("{name} does not listen; is its rtmp support installed?");
        Failure::here(&what, std::io::ErrorKind::TimedOut.into())
    })?;
    Ok((peer, http, Some(folder)))
}

/// One process, with the segments in a folder.
fn nginx_config(rtmp: SocketAddr, http: SocketAddr, folder: &Path) -> String {
    let folder = folder.display();
    format!(
        "load_module /usr/lib/nginx/modules/ngx_rtmp_module.so;
daemon off;
master_process off;
worker_rlimit_nofile 20000;
pid {folder}/nginx.pid;
error_log {folder}/error.log error;
events {{ worker_connections 19900; }}
rtmp {{ server {{ listen {rtmp}; application live {{
    live on; hls on; hls_path {folder}/live; hls_fragment 2s; hls_playlist_length 12s;
}} }} }}
http {{ access_log off; sendfile on; tcp_nopush on; keepalive_requests 1000000; server {{ listen {http}; root {folder}; }} }}
"
    )
}

/// Its defaults, and segments as the others have them.
fn srs_config(rtmp: SocketAddr, http: SocketAddr, folder: &Path) -> String {
    let (folder, rtmp, http) = (folder.display(), rtmp.port(), http.port());
    format!(
        "listen {rtmp};
max_connections 19000;
daemon off;
pid {folder}/srs.pid;
srs_log_tank console;
srs_log_level error;
http_server {{ enabled on; listen {http}; dir {folder}; }}
vhost __defaultVhost__ {{
    http_remux {{ enabled on; mount [vhost]/[app]/[stream].flv; }}
    hls {{ enabled on; hls_ctx off; hls_ts_ctx off; hls_path {folder}; hls_fragment 2; hls_window 12; hls_dispose 0; }}
}}
"
    )
}

/// The median of each column.
fn table(rows: &[Row]) -> String {
    let mut text = format!(
        "{:<20} {:>16} {:>7} {:>10} {:>15}\n",
        "server", "CPU s/player/min", "x RTMP", "MB/stream", "kbit/s/player"
    );
    let median = |row: &Row, what: fn(&Sample) -> f64| {
        let values: Vec<f64> = row.samples.iter().map(what).collect();
        middle(&values).0
    };
    let cpu = |row: &Row| median(row, |sample| sample.cpu);
    let rtmp = rows
        .iter()
        .find(|row| row.protocol.is_none())
        .map_or(0.0, cpu);
    for row in rows {
        text.push_str(&format!(
            "{:<20} {:>16.4} {:>7.2} {:>10.1} {:>15.0}\n",
            row.name(),
            cpu(row),
            cpu(row) / rtmp.max(f64::MIN_POSITIVE),
            median(row, |sample| sample.memory) / 1e6,
            median(row, |sample| sample.rate) / 1e3,
        ));
        let lost: usize = row.samples.iter().map(|sample| sample.lost).sum();
        if lost > 0 {
            text.push_str(&format!("{}: {lost} players were lost\n", row.name()));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_medians_and_compares_with_rtmp() {
        let mut rows = plan(&[Other::Nginx]);
        for (row, factor) in rows.iter_mut().zip([1.0, 0.5, 2.0, 3.0]) {
            row.samples = [0.01, 0.02, 0.9]
                .map(|cpu| Sample {
                    cpu: cpu * factor,
                    memory: 8e6,
                    rate: 2.5e6,
                    lost: 0,
                })
                .into();
        }
        let table = table(&rows);
        let lines: Vec<Vec<&str>> = table
            .lines()
            .map(|line| line.split_ascii_whitespace().collect())
            .collect();
        assert_eq!(
            lines[2],
            ["selvage", "HTTP-FLV", "0.0100", "0.50", "8.0", "2500"]
        );
        assert_eq!(lines[4][..4], ["nginx-rtmp", "HLS", "0.0600", "3.00"]);
    }
}
