//! `selvage bench rtmfp`: one publisher and many players over RTMFP, handshakes, and idle sessions.

mod client;
pub(super) mod clients;
pub(super) mod floor;
mod socket;

use std::cell::{Cell, RefCell};
use std::fmt::Write as _;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::fanout::print;
use node::task::spawn_local;
use tokio::process::Command;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::sleep;

use self::client::{Client, Purpose, SharedState};
use self::socket::Socket;
use super::peer::{Peer, this_program};
use super::report::Spread;
use super::servers::{Cluster, Servers};
use super::stream::Synthetic;
use super::{SETTLE, usage, wall_micros};
use cli_exit::{self as exit, Failure};

/// Measure RTMFP: relaying, handshakes and idle sessions.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Flags {
    /// Number of players; 0 skips relaying.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(..=1000))]
    players: u16,
    /// Bit rate of the stream, such as 800k or 10M.
    #[arg(long, default_value = "10M", value_parser = super::fanout::bit_rate)]
    bitrate: u64,
    /// How often relaying is measured, all servers in turns. The table has the medians.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=100))]
    rounds: u16,
    /// Duration of each measurement of relaying, in seconds.
    #[arg(long, value_name = "S", default_value_t = 20, value_parser = clap::value_parser!(u64).range(2..=3600))]
    seconds: u64,
    /// Round trip between the players and the server in milliseconds, besides that of this machine.
    #[arg(long, value_name = "MS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=2000))]
    distance: u64,
    /// Measure relaying also with authenticated and numbered packets.
    #[arg(long)]
    secure: bool,
    /// Program of another server to measure: tcserver of rtmfp-cpp.
    #[arg(long, value_name = "FILE")]
    tcserver: Option<PathBuf>,
    /// Duration of the handshakes, in seconds; 0 skips them.
    #[arg(long, value_name = "S", default_value_t = 5)]
    handshakes: u64,
    /// Number of idle sessions; 0 skips them.
    #[arg(long, value_name = "N", default_value_t = 5000, value_parser = clap::value_parser!(u16).range(..=18_000))]
    idle: u16,
    /// Threads for connections; 0 is one per core.
    #[arg(long, default_value_t = 0)]
    shards: u16,
}

const HELP: &str = "\
Everything runs on this machine over the loopback, one server after the other. \"Floor\" encrypts the
same bytes and sends them. \"Edge\" is only the edge that serves the players: the origin and the edge of
the publisher are other processes. All clients share one thread, each with its own socket.";

/// The same for relaying: the server's backlog of a 10 Mbit/s stream has its full size, and
/// congestion windows are open.
const FILL: Duration = Duration::from_secs(15);

/// How long a client may take to connect.
const PATIENCE: Duration = Duration::from_secs(20);

/// Two keepalives of each session.
const KEEPALIVES: Duration = Duration::from_secs(30);

/// How many handshakes run concurrently.
const PARALLEL: usize = 16;

/// Longer than any measurement.
const LONG: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug)]
enum Kind<'a> {
    Floor,
    /// The whole path in one process.
    Selvage,
    /// The edge of the players.
    Edge,
    TcServer(&'a Path),
}

impl Kind<'_> {
    const fn name(self) -> &'static str {
        match self {
            Self::Floor => "floor",
            Self::Selvage => "selvage",
            Self::Edge => "edge",
            Self::TcServer(_) => "tcserver",
        }
    }
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(LocalSet::new().run_until(run(flags)))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let load = usage::load();
    print(&format!(
        "load of this machine before: {}\n",
        load.as_deref().unwrap_or("unknown")
    ));
    let servers: Vec<_> = std::iter::once(Kind::Selvage)
        .chain(flags.tcserver.as_deref().map(Kind::TcServer))
        .collect();
    if flags.players > 0 {
        relay(flags, &servers).await?;
    }
    if flags.handshakes > 0 {
        for kind in &servers {
            handshakes(flags, *kind).await?;
        }
    }
    if flags.idle > 0 {
        for kind in &servers {
            idle(flags, *kind).await?;
        }
    }
    Ok(())
}

async fn start(flags: &Flags, kind: Kind<'_>) -> Result<Peer, Failure> {
    match kind {
        Kind::Floor | Kind::Selvage | Kind::Edge => {
            let mut command = Command::new(this_program()?);
            command.args(["dev", "--origins", "1", "--edges", "1", "--rtmp-port", "0"]);
            command.args(["--rtmps-port", "0", "--http-port", "0"]);
            command.args(["--shards", &flags.shards.to_string()]);
            Peer::announced(command, "rtmfp").await
        }
        Kind::TcServer(program) => {
            let free = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|it| it.local_addr());
            let addr = free.map_err(|source| Failure::here("no free port", source))?;
            let mut command = Command::new(program);
            // This also allows clients that neither authenticate nor number their packets.
            command.args(["-H", "-S", "-B", &addr.to_string()]);
            Peer::with_address(command, addr)
        }
    }
}

// ----- relaying

struct Row {
    name: &'static str,
    secure: bool,
    /// Bytes of media per second, for all players together.
    rate: f64,
    cpu_per_gb: f64,
    /// CPU seconds per player and minute.
    cpu: f64,
    /// From 0 to 1.
    delivered: f64,
    latency: Spread,
}

async fn relay(flags: &Flags, servers: &[Kind<'_>]) -> Result<(), Failure> {
    print(&format!(
        "1 publisher of {} kbit/s, {} players, {} s each\n",
        flags.bitrate / 1000,
        flags.players,
        flags.seconds
    ));
    let mut rows = Vec::new();
    for secure in [false, true].into_iter().filter(|it| !it || flags.secure) {
        let mut rounds: Vec<Vec<Row>> = Vec::new();
        for _ in 0..flags.rounds {
            let mut round = vec![measure_floor(flags, secure).await?];
            for kind in servers {
                round.push(measure(flags, *kind, secure).await?);
                if matches!(kind, Kind::Selvage) {
                    round.push(measure(flags, Kind::Edge, secure).await?);
                }
            }
            rounds.push(round);
        }
        while let Some(median) = take_median(&mut rounds) {
            rows.push(median);
        }
    }
    print(&table(&rows));
    Ok(())
}

/// Takes the first row of each round, and returns the one with the median cost.
fn take_median(rounds: &mut [Vec<Row>]) -> Option<Row> {
    let first = rounds.iter_mut().filter(|round| !round.is_empty());
    let mut same: Vec<Row> = first.map(|round| round.remove(0)).collect();
    same.sort_by(|a, b| a.cpu_per_gb.total_cmp(&b.cpu_per_gb));
    let middle = same.len() / 2;
    (middle < same.len()).then(|| same.swap_remove(middle))
}

async fn measure(flags: &Flags, kind: Kind<'_>, secure: bool) -> Result<Row, Failure> {
    let servers = match kind {
        Kind::Edge => {
            let cluster = Cluster {
                has_one_edge: false,
                protocol: "rtmfp",
                origin_variables: &[],
                edge_variables: &[("SELVAGE_SHARDS", &flags.shards.to_string())],
            };
            Servers::cluster(cluster).await?
        }
        Kind::Floor | Kind::Selvage | Kind::TcServer(_) => Servers::one(start(flags, kind).await?),
    };
    let distance = Duration::from_millis(flags.distance);
    let shared = SharedState::new(servers.play, secure, distance);
    let publishing = SharedState::new(servers.publish, secure, Duration::ZERO);
    let mut tasks = JoinSet::new();
    let failed = Rc::new(RefCell::new(None));
    let mut publisher = client(&publishing, Purpose::Publish).await?;
    let (bits, note) = (flags.bitrate, Rc::clone(&failed));
    tasks.spawn_local(async move {
        let Err(error) = publish(&mut publisher, bits).await;
        note.replace(Some(format!("the publisher has failed: {error}")));
    });
    for _ in 0..flags.players {
        let mut player = client(&shared, Purpose::Play).await?;
        let note = Rc::clone(&failed);
        tasks.spawn_local(async move {
            if let Err(error) = player.run(Instant::now() + LONG).await {
                note.replace(Some(format!("a player has failed: {error}")));
            }
        });
    }
    let serving_players = servers.parts.last().map_or(0, |part| part.pid);
    let row = window(flags, serving_players, &shared, 1.0, (kind.name(), secure)).await?;
    if let Some(why) = failed.take() {
        return Err(Failure::Ended(format!("{}: {why}", kind.name())));
    }
    drop(tasks);
    drop(servers);
    Ok(row)
}

async fn measure_floor(flags: &Flags, secure: bool) -> Result<Row, Failure> {
    let wrap = |source| Failure::here("no socket", source);
    let unused = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let shared = SharedState::new(unused, secure, Duration::ZERO);
    let mut tasks = JoinSet::new();
    let mut to = Vec::new();
    for _ in 0..flags.players {
        let socket = Socket::new().map_err(wrap)?;
        to.push(socket.addr().map_err(wrap)?.to_string());
        let shared = Rc::clone(&shared);
        tasks.spawn_local(async move {
            let count = |_, datagram: &mut [u8]| {
                if shared.is_in_window() {
                    let bytes = &shared.bytes;
                    bytes.set(bytes.get() + datagram.len() as u64);
                }
            };
            while socket.receive(shared.room(), count).await.is_ok() {}
        });
    }
    let mut command = Command::new(this_program()?);
    command.args(["bench", "rtmfp-floor", "--to", &to.join(",")]);
    command.args(["--bits", &flags.bitrate.to_string()]);
    command.args(secure.then_some("--secure"));
    let peer = Peer::with_address(command, unused)?;
    let share = floor::share_of_media(flags.bitrate, secure);
    let row = window(
        flags,
        peer.pid,
        &shared,
        share,
        (Kind::Floor.name(), secure),
    )
    .await?;
    drop(tasks);
    peer.stop().await;
    Ok(row)
}

/// Measures for the requested time. `share` is the share of media in the counted bytes.
async fn window(
    flags: &Flags,
    pid: u32,
    shared: &SharedState,
    share: f64,
    (name, secure): (&'static str, bool),
) -> Result<Row, Failure> {
    sleep(FILL).await;
    let from = wall_micros();
    let to = from + flags.seconds * 1_000_000;
    shared.set_window(from, to);
    let before = cpu(pid)?;
    sleep(Duration::from_secs(flags.seconds)).await;
    let seconds = (wall_micros() - from) as f64 / 1e6;
    let spent = cpu(pid)?.saturating_sub(before).as_secs_f64();
    let bytes = shared.bytes.get() as f64 * share;
    let expected = flags.bitrate as f64 / 8.0 * seconds * f64::from(flags.players);
    let row = Row {
        name,
        secure,
        rate: bytes / seconds,
        cpu_per_gb: spent / bytes * 1e9,
        cpu: spent / f64::from(flags.players) / seconds * 60.0,
        delivered: bytes / expected,
        latency: Spread::of(&mut shared.latency.borrow_mut()),
    };
    print(&format!(
        "  {name}{}: {:.2} CPU s/GB\n",
        if secure { ", secure" } else { "" },
        row.cpu_per_gb
    ));
    Ok(row)
}

/// A client that has reached its purpose.
async fn client(shared: &Rc<SharedState>, purpose: Purpose) -> Result<Client, Failure> {
    let wrap = |source| Failure::here("a client cannot connect", source);
    let mut client = Client::new(shared, purpose).map_err(wrap)?;
    client.ready(PATIENCE).await.map_err(wrap)?;
    Ok(client)
}

async fn publish(client: &mut Client, bits: u64) -> std::io::Result<!> {
    for (kind, payload) in Synthetic::configs() {
        client.publish(kind, 0, payload);
    }
    let mut stream = Synthetic::new(bits);
    let began = Instant::now();
    loop {
        let due = stream.next();
        client
            .run(began + Duration::from_micros(due.at_micros))
            .await?;
        client.publish(due.kind, due.time(), due.payload(wall_micros()));
    }
}

fn table(rows: &[Row]) -> String {
    let mut text = format!(
        "\n{:<9} {:>6} {:>10} {:>8} {:>17} {:>8} {:>10} {:>12} {:>8}\n",
        "server",
        "secure",
        "CPU s/GB",
        "x floor",
        "CPU s/player/min",
        "MB/s",
        "delivered",
        "latency p50",
        "p99 ms"
    );
    for row in rows {
        let floor = rows
            .iter()
            .find(|other| other.name == Kind::Floor.name() && other.secure == row.secure)
            .map_or(f64::NAN, |floor| floor.cpu_per_gb);
        let millis = |micros: u64| micros as f64 / 1000.0;
        // Writing to a string does not fail.
        let _ = writeln!(
            text,
            "{:<9} {:>6} {:>10.2} {:>8.2} {:>17.3} {:>8.1} {:>8.2} % {:>12.1} {:>8.1}",
            row.name,
            if row.secure { "yes" } else { "no" },
            row.cpu_per_gb,
            row.cpu_per_gb / floor,
            row.cpu,
            row.rate / 1e6,
            row.delivered * 100.0,
            millis(row.latency.p50),
            millis(row.latency.p99),
        );
    }
    text
}

// ----- handshakes

async fn handshakes(flags: &Flags, kind: Kind<'_>) -> Result<(), Failure> {
    let peer = start(flags, kind).await?;
    let shared = SharedState::new(peer.addr, false, Duration::ZERO);
    for (purpose, what) in [
        (Purpose::Session, "sessions"),
        (Purpose::Connect, "sessions and connects"),
    ] {
        // The first client makes sure that the server is ready.
        client(&shared, purpose).await?.leave().await;
        sleep(SETTLE).await;
        let time = Duration::from_secs(flags.handshakes);
        let idle = cpu(peer.pid)?;
        sleep(time).await;
        let before = cpu(peer.pid)?;
        let idle = before.saturating_sub(idle);
        let until = Instant::now() + time;
        let done = Rc::new(Cell::new(0_u32));
        let mut workers = Vec::new();
        for _ in 0..PARALLEL {
            let (shared, done) = (Rc::clone(&shared), Rc::clone(&done));
            workers.push(spawn_local(async move {
                while Instant::now() < until {
                    if let Ok(client) = client(&shared, purpose).await {
                        done.set(done.get() + 1);
                        client.leave().await;
                    }
                }
            }));
        }
        for worker in workers {
            // A worker does not panic.
            let _ = worker.await;
        }
        let spent = cpu(peer.pid)?.saturating_sub(before).saturating_sub(idle);
        let count = f64::from(done.get());
        print(&format!(
            "{}: {:.0} {what} per CPU second ({:.0} per second of the clock)\n",
            kind.name(),
            count / spent.as_secs_f64().max(0.01),
            count / time.as_secs_f64(),
        ));
    }
    peer.stop().await;
    Ok(())
}

// ----- idle sessions

async fn idle(flags: &Flags, kind: Kind<'_>) -> Result<(), Failure> {
    let peer = start(flags, kind).await?;
    let shared = SharedState::new(peer.addr, false, Duration::ZERO);
    client(&shared, Purpose::Connect).await?.leave().await;
    sleep(SETTLE).await;
    let alone = cpu(peer.pid)?;
    sleep(KEEPALIVES).await;
    let alone = cpu(peer.pid)?.saturating_sub(alone).as_secs_f64();
    let gone = || Failure::Ended("the server has ended".to_owned());
    let before = usage::resident(peer.pid).ok_or_else(gone)?;
    let left = Rc::new(Cell::new(flags.idle));
    let (there, lost) = (Rc::new(Cell::new(0_u32)), Rc::new(Cell::new(0_u32)));
    let tasks = Rc::new(RefCell::new(JoinSet::new()));
    let mut workers = Vec::new();
    for _ in 0..PARALLEL {
        let (shared, left, there) = (Rc::clone(&shared), Rc::clone(&left), Rc::clone(&there));
        let (tasks, lost) = (Rc::clone(&tasks), Rc::clone(&lost));
        workers.push(spawn_local(async move {
            while let Some(rest) = left.get().checked_sub(1) {
                left.set(rest);
                let Ok(mut client) = client(&shared, Purpose::Connect).await else {
                    continue;
                };
                there.set(there.get() + 1);
                let lost = Rc::clone(&lost);
                tasks.borrow_mut().spawn_local(async move {
                    let _ = client.run(Instant::now() + LONG).await;
                    lost.set(lost.get() + 1);
                });
            }
        }));
    }
    for worker in workers {
        let _ = worker.await;
    }
    sleep(Duration::from_secs(flags.seconds)).await;
    let cpu_before = cpu(peer.pid)?;
    sleep(KEEPALIVES).await;
    let spent = cpu(peer.pid)?.saturating_sub(cpu_before).as_secs_f64();
    let grown = usage::resident(peer.pid)
        .ok_or_else(gone)?
        .saturating_sub(before);
    print(&format!(
        "{}: {} idle sessions ({} lost): {:.1} MB more ({:.1} kB each), {:.2} % of a core \
         ({:.2} % without them)\n",
        kind.name(),
        there.get(),
        lost.get(),
        grown as f64 / 1e6,
        grown as f64 / 1e3 / f64::from(there.get()).max(1.0),
        spent / KEEPALIVES.as_secs_f64() * 100.0,
        alone / KEEPALIVES.as_secs_f64() * 100.0,
    ));
    drop(tasks);
    peer.stop().await;
    Ok(())
}

fn cpu(pid: u32) -> Result<Duration, Failure> {
    usage::cpu(pid).ok_or_else(|| Failure::Ended("the server has ended".to_owned()))
}
