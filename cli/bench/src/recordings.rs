//! `selvage bench recordings`: how long players wait for a recording, and what they cost beside those of a live stream.

mod film;
mod player;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use client::Target;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Child;
use tokio::task::LocalSet;
use tokio::time::sleep;

use self::film::Film;
use self::player::Player;
use super::audience::{Crowd, Players};
use super::fanout::print;
use super::publisher::{Log, publish};
use super::{SETTLE, TAIL, WARM_UP, stream, usage, wall_micros};
use crate::processes;
use cli_exit::{self as exit, Failure};

/// Measure players of a recording: how long they wait, and what they cost beside those of a live stream.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Flags {
    /// Length of the recording. Several lengths are measured one after the other.
    #[arg(long, value_delimiter = ',', default_value = "107", value_parser = clap::value_parser!(u64).range(2..=6_000))]
    minutes: Vec<u64>,
    /// Bit rate of the recording, such as 800k or 10M.
    #[arg(long, default_value = "2500k", value_parser = super::fanout::bit_rate)]
    bitrate: u64,
    /// How many players begin somewhere in the recording and then seek.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    seeks: u32,
    /// Also load the beginning of the recording as .mp4, for which all of it is read.
    #[arg(long)]
    file: bool,
    /// Players at as many different points, and then as many of a live stream; 0 leaves this out.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=9_000))]
    players: u32,
    /// How long these are measured, in seconds.
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(2..=3600))]
    seconds: u64,
    /// Players that start per second.
    #[arg(long, default_value_t = 250, value_parser = clap::value_parser!(u32).range(1..))]
    ramp: u32,
    /// Folder on the disk to measure [default: that of temporary files].
    #[arg(long, value_name = "DIR")]
    folder: Option<PathBuf>,
}

const HELP: &str = "\
An origin and an edge run on this machine. Before each play and each seek the kernel forgets what it has read of the
recording, so it comes from the disk. The default recording has 2 GB.";

/// Players do not reach the end of the recording.
const REST: u64 = 90;

/// An origin with a recording, and an edge.
struct Servers {
    addr: SocketAddr,
    edge: Child,
    origin: Child,
    film: Film,
    _folder: TempDir,
}

/// How long players waited, sorted.
struct Waits(Vec<Duration>);

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(LocalSet::new().run_until(run(flags)))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let load = usage::load();
    print(&format!(
        "{} kbit/s, {} plays and seeks\nload of this machine before: {}\n\n\
         {:>8} {:>6} {:>7} {:>10} {:>8} {:>7} {:>8} {:>7} {:>11} {:>8} {:>10}\n",
        flags.bitrate / 1000,
        flags.seeks,
        load.as_deref().unwrap_or("unknown"),
        "minutes",
        "MB",
        "segments",
        "first ms",
        "play p50",
        "p95 ms",
        "seek p50",
        "p95 ms",
        "playlist ms",
        "edge MB",
        "origin MB",
    ));
    for minutes in &flags.minutes {
        let mut servers = Servers::start(flags, minutes * 60).await?;
        wait(flags, minutes * 60, &servers).await?;
        if flags.players > 0 {
            compare(flags, minutes * 60, &servers).await?;
        }
        let _ = (servers.edge.kill().await, servers.origin.kill().await);
    }
    Ok(())
}

impl Servers {
    async fn start(flags: &Flags, seconds: u64) -> Result<Self, Failure> {
        let folder = match &flags.folder {
            Some(folder) => TempDir::new_in(folder),
            None => TempDir::new(),
        };
        let folder = folder.map_err(|source| Failure::here("cannot make a folder", source))?;
        let recordings = folder.path().join("recordings");
        let variables = [("SELVAGE_RECORD__FOLDER", &*recordings.to_string_lossy())];
        let (origin, link) = processes::origin(folder.path(), &variables).await?;
        let (edge, addr) = processes::edge("edge-0", link, "rtmp", &[]).await?;
        let (file, name) = (folder.path().join("film.flv"), stream::name(0));
        let failed = |source| Failure::here("cannot write the recording", source);
        film::write(&file, seconds, flags.bitrate).map_err(failed)?;
        processes::import(link, &file, &format!("live/{name}")).await?;
        std::fs::remove_file(file).map_err(failed)?;
        let film = Film::find(&recordings, &name).map_err(failed)?;
        Ok(Self {
            addr,
            edge,
            origin,
            film,
            _folder: folder,
        })
    }

    /// The CPU time of both processes.
    fn cpu(&self) -> Result<Duration, Failure> {
        Ok(self.of(usage::cpu_in_ticks)?.into_iter().sum())
    }

    /// The edge, and the origin.
    fn of<T>(&self, what: fn(u32) -> Option<T>) -> Result<[T; 2], Failure> {
        let of = |child: &Child| {
            let found = child.id().and_then(what);
            found.ok_or_else(|| Failure::Ended("a server has ended".to_owned()))
        };
        Ok([of(&self.edge)?, of(&self.origin)?])
    }
}

/// Measures how long players wait for the first media.
async fn wait(flags: &Flags, seconds: u64, servers: &Servers) -> Result<(), Failure> {
    let failed = |source| Failure::here("a player gets nothing", source);
    let name = stream::name(0);
    let mut first = None;
    let (mut plays, mut seeks) = (Vec::new(), Vec::new());
    for index in 0..flags.seeks {
        let forget = || servers.film.forget().map_err(failed);
        forget()?;
        let mut player = Player::connect(servers.addr).await.map_err(failed)?;
        let waited = player.play(&name, point(2 * index, seconds)).await;
        let waited = waited.map_err(failed)?;
        first.get_or_insert(waited);
        plays.push(waited);
        forget()?;
        let waited = player.seek(point(2 * index + 1, seconds)).await;
        seeks.push(waited.map_err(failed)?);
    }
    let (playlist, _) = load(servers.addr, &format!("{name}/index.m3u8")).await?;
    let [edge, origin] = servers.of(usage::resident)?;
    let (plays, seeks) = (Waits::of(plays), Waits::of(seeks));
    print(&format!(
        "{:>8} {:>6} {:>7} {:>10.1} {:>8.1} {:>7.1} {:>8.1} {:>7.1} {:>11.1} {:>8} {:>10}\n",
        seconds / 60,
        servers.film.bytes / 1_000_000,
        servers.film.segments(),
        millis(first.unwrap_or_default()),
        plays.millis(50),
        plays.millis(95),
        seeks.millis(50),
        seeks.millis(95),
        millis(playlist),
        edge / 1_000_000,
        origin / 1_000_000,
    ));
    if flags.file {
        let (first, _) = load(servers.addr, &format!("{name}.mp4")).await?;
        let (again, _) = load(servers.addr, &format!("{name}.mp4")).await?;
        let [edge, _] = servers.of(usage::resident)?;
        print(&format!(
            "  as .mp4: first request {:.0} ms, another one {:.1} ms, edge {} MB\n",
            millis(first),
            millis(again),
            edge / 1_000_000,
        ));
    }
    Ok(())
}

/// Another place of the recording each time, evenly spread whatever their number is.
fn point(index: u32, seconds: u64) -> f64 {
    const GOLDEN: f64 = 0.618_033_988_749_894_9;
    (f64::from(index + 1) * GOLDEN).fract() * (seconds as f64 - 1.0)
}

/// Loads a file of the recordings, or its first bytes. Returns how long it took, and how many bytes there were.
async fn load(addr: SocketAddr, path: &str) -> Result<(Duration, usize), Failure> {
    let began = Instant::now();
    let load = async {
        let mut tcp = TcpStream::connect(addr).await?;
        let request = format!(
            "GET /recordings/live/{path} HTTP/1.1\r\nHost: {addr}\r\nRange: bytes=0-65535\r\nConnection: close\r\n\r\n"
        );
        tcp.write_all(request.as_bytes()).await?;
        let mut answer = Vec::new();
        tcp.read_to_end(&mut answer).await?;
        match answer.starts_with(b"HTTP/1.1 20") {
            true => Ok(answer.len()),
            false => {
                let answer = String::from_utf8_lossy(&answer);
                let why = answer.lines().last().unwrap_or_default();
                Err(std::io::Error::other(why.to_owned()))
            }
        }
    };
    let len = load
        .await
        .map_err(|source| Failure::here(format!("{path} cannot be loaded"), source))?;
    Ok((began.elapsed(), len))
}

/// Compares players at different points of the recording with those of a live stream.
async fn compare(flags: &Flags, seconds: u64, servers: &Servers) -> Result<(), Failure> {
    let spread = seconds.saturating_sub(REST + flags.seconds).max(1);
    let (recorded, delivered) = crowd(flags, Some(spread), servers).await?;
    let target: Target = format!("rtmp://{}/live/{}", servers.addr, stream::name(0))
        .parse()
        .map_err(|error| Failure::Client(client::Error::Url(error)))?;
    let log = Log::default();
    let live = async {
        sleep(WARM_UP).await;
        crowd(flags, None, servers).await
    };
    let (live, live_delivered) = tokio::select! {
        live = live => live?,
        failed = publish(&target, flags.bitrate, &log) => match failed {
            Ok(never) => match never {},
            Err(error) => return Err(Failure::Client(error)),
        },
    };
    print(&format!(
        "  {} players at different points: {recorded:.4} CPU s/player/min, {:.2} times that of live ones ({live:.4}); \
         they got {:.0} % and {:.0} % of the bit rate\n",
        flags.players,
        recorded / live,
        delivered * 100.0,
        live_delivered * 100.0,
    ));
    Ok(())
}

/// CPU seconds for each player and minute, and the share of the bit rate that they got.
async fn crowd(
    flags: &Flags,
    recorded: Option<u64>,
    servers: &Servers,
) -> Result<(f64, f64), Failure> {
    let crowd = Crowd {
        addr: servers.addr,
        players: flags.players,
        streams: 1,
        ramp: flags.ramp,
    };
    let mut players = match recorded {
        Some(seconds) => Players::start_recorded(&crowd, seconds)?,
        None => Players::start(&crowd)?,
    };
    let joined = players.joined().await?;
    sleep(SETTLE).await;
    let from = wall_micros();
    let to = from + flags.seconds * 1_000_000;
    players.tell(&format!("window {from} {to}")).await?;
    let before = servers.cpu()?;
    sleep(Duration::from_secs(flags.seconds)).await;
    let spent = servers.cpu()?.saturating_sub(before);
    let minutes = (wall_micros() - from) as f64 / 60e6;
    sleep(TAIL).await;
    let report = players.report().await?;
    let lost = report.number("lost");
    if lost > 0.0 {
        print(&format!(
            "{lost:.0} players were lost: {}\n",
            report.rest("why")
        ));
    }
    let expected = flags.bitrate as f64 / 8.0 * flags.seconds as f64 * joined;
    let cpu = spent.as_secs_f64() / joined / minutes;
    Ok((cpu, report.number("bytes") / expected))
}

impl Waits {
    fn of(mut waits: Vec<Duration>) -> Self {
        waits.sort();
        Self(waits)
    }

    /// The nearest rank.
    fn millis(&self, percent: usize) -> f64 {
        let index = (self.0.len() * percent).div_ceil(100).saturating_sub(1);
        millis(self.0.get(index).copied().unwrap_or_default())
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_points_of_a_recording_are_far_from_each_other() {
        let mut points: Vec<f64> = (0..200).map(|index| point(index, 6_400)).collect();
        points.sort_by(f64::total_cmp);
        assert!(points[0] >= 0.0 && points[199] < 6_400.0);
        let nearest = points.windows(2).map(|pair| pair[1] - pair[0]);
        // Segments have 6 s.
        assert!(nearest.fold(f64::MAX, f64::min) > 12.0);
    }

    #[test]
    fn threads_that_have_ended_count() {
        let before = usage::cpu_in_ticks(std::process::id()).unwrap();
        let used = move || {
            usage::cpu_in_ticks(std::process::id())
                .unwrap()
                .saturating_sub(before)
        };
        let work = Duration::from_millis(100);
        std::thread::spawn(move || {
            let began = Instant::now();
            while used() < work {
                assert!(began.elapsed() < Duration::from_secs(60));
            }
        })
        .join()
        .unwrap();
        assert!(used() >= work);
    }

    #[test]
    fn percentiles_are_nearest_ranks() {
        let waits = Waits::of((1..=20).rev().map(Duration::from_millis).collect());
        assert_eq!([waits.millis(50), waits.millis(95)], [10.0, 19.0]);
    }
}
