//! `selvage bench fanout`: one publisher, many players.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use client::Target;
use tokio::task::LocalSet;
use tokio::time::sleep;

use super::audience::{Crowd, Players};
use super::cores::{Cores, Pinning};
use super::observed;
use super::peer::{Kind, Observation, Other, Peer};
use super::publisher::{Log, publish};
use super::report::{Row, table};
use super::wait::Wait;
use super::{SETTLE, TAIL, WARM_UP, stream, usage, wall_micros};
use cli_exit::{self as exit, Failure};

/// Measure one publisher and many players over RTMP.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Flags {
    /// Number of players.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=19_000))]
    pub(super) players: u32,
    /// Other servers to measure as well.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "none")]
    against: Vec<Other>,
    /// Program of SRS.
    #[arg(long, value_name = "FILE")]
    srs_bin: Option<PathBuf>,
    /// Values of `play.coalesce` to measure: picture, or milliseconds. With publish:MS, most of that time is
    /// `publish.coalesce`.
    #[arg(
        long,
        value_name = "WAIT",
        value_delimiter = ',',
        default_value = "picture,0,40,350"
    )]
    pub(super) coalesce: Vec<Wait>,
    /// Settings of SRS to measure, in ms; 0 is its mode for low latency.
    #[arg(long, value_name = "MS", value_delimiter = ',', default_value = "350")]
    srs_wait: Vec<u64>,
    /// Duration of each measurement, in seconds.
    #[arg(long, value_name = "S", default_value_t = 20, value_parser = clap::value_parser!(u64).range(2..=3600))]
    pub(super) seconds: u64,
    /// Bit rate of the stream, such as 800k or 10M.
    #[arg(long, default_value = "2500k", value_parser = bit_rate)]
    pub(super) bitrate: u64,
    /// Also measure how many players can connect, play and leave per second.
    #[arg(long)]
    join_rate: bool,
    /// Threads for connections; 0 is one per core.
    #[arg(long, default_value_t = 0)]
    pub(super) shards: u16,
    /// Players that start per second.
    #[arg(long, default_value_t = 250, value_parser = clap::value_parser!(u32).range(1..))]
    ramp: u32,
    /// Measure the cost of tracing one in N key frames instead; 0 exports nothing.
    #[arg(long, value_name = "N", value_delimiter = ',')]
    pub(super) frame_traces: Vec<u32>,
    /// Rounds of that measurement.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(super) rounds: u32,
    #[command(flatten)]
    pinning: Pinning,
}

const HELP: &str = "\
Everything runs on this machine over the loopback, one server after the other. \"Floor\" is a bare loop
that writes the same bytes. All players share one process with one thread, which reads as soon as data
arrives.";

/// How long joins are measured, and with how many concurrent players.
const JOIN_SECONDS: u64 = 5;
const JOIN_PARALLEL: usize = 32;

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(LocalSet::new().run_until(run(flags)))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let cores = Cores::split(&flags.pinning)?;
    if !flags.frame_traces.is_empty() {
        return observed::run(flags, &cores).await;
    }
    let plan = plan(flags)?;
    print(&format!(
        "{} players, {} kbit/s, {} s each; prompt readers (epoll, one thread); 1 publisher\n\
         {cores}\n\
         load of this machine before: {}\n",
        flags.players,
        flags.bitrate / 1000,
        flags.seconds,
        usage::load().as_deref().unwrap_or("unknown"),
    ));
    let mut rows: Vec<Row> = Vec::new();
    for kind in plan {
        rows.push(measure(flags, &cores, &kind).await?);
        // Each result is printed at once, and the whole table at the end.
        if let Some(row) = rows.last() {
            print(&format!(
                "  {} {}: {:.4} CPU s/player/min\n",
                row.server,
                row.wait.map_or_else(String::new, |wait| wait.to_string()),
                row.cpu
            ));
        }
    }
    print(&format!("\n{}", table(&rows)));
    Ok(())
}

fn plan(flags: &Flags) -> Result<Vec<Kind>, Failure> {
    let mut plan = Vec::new();
    for &wait in &flags.coalesce {
        plan.push(Kind::Floor { wait });
        plan.push(Kind::Selvage {
            wait,
            shards: flags.shards,
            observed_by: Observation::default(),
        });
    }
    for other in &flags.against {
        match other {
            Other::None => {}
            Other::Nginx => plan.push(Kind::Nginx),
            Other::Mediamtx => plan.push(Kind::Mediamtx),
            Other::Srs => {
                for wait_ms in &flags.srs_wait {
                    plan.push(Kind::srs(flags.srs_bin.as_deref(), *wait_ms)?);
                }
            }
        }
    }
    Ok(plan)
}

/// Measures one server.
pub(super) async fn measure(flags: &Flags, cores: &Cores, kind: &Kind) -> Result<Row, Failure> {
    let peer = cores.start_server(Peer::start(kind, flags.bitrate)).await?;
    let target: Target = format!("rtmp://{}/live/{}", peer.addr, stream::name(0))
        .parse()
        .map_err(|error| Failure::Client(client::Error::Url(error)))?;
    let log = Log::default();
    let publishing = async {
        if kind.relays() {
            match publish(&target, flags.bitrate, &log).await? {}
        }
        std::future::pending().await
    };
    let row = tokio::select! {
        row = watch(flags, kind, &peer, &log) => row,
        never = observed::scrape(kind, &peer) => match never {},
        failed = publishing => match failed {
            Ok(never) => never,
            Err(error) => Err(Failure::Client(error)),
        },
    };
    peer.stop().await;
    row
}

async fn watch(flags: &Flags, kind: &Kind, peer: &Peer, log: &Log) -> Result<Row, Failure> {
    sleep(WARM_UP).await;
    let before = resident(peer)?;
    let mut players = Players::start(&Crowd {
        addr: peer.addr,
        players: flags.players,
        streams: 1,
        ramp: flags.ramp,
    })?;
    let joined = players.joined().await?;
    sleep(SETTLE).await;

    let from = wall_micros();
    let to = from + flags.seconds * 1_000_000;
    players.tell(&format!("window {from} {to}")).await?;
    let cpu_before = cpu(peer)?;
    sleep(Duration::from_secs(flags.seconds)).await;
    let seconds = (wall_micros() - from) as f64 / 1e6;
    let spent = cpu(peer)?.saturating_sub(cpu_before);
    let after = resident(peer)?;
    sleep(TAIL).await;
    let report = players.report().await?;

    let joins = if flags.join_rate && kind.relays() {
        Some(join_rate(peer, &mut players).await?)
    } else {
        None
    };
    let pictures = if kind.relays() {
        log.between(from, to)
    } else {
        // The floor generates 30 per second.
        usize::try_from(flags.seconds * 30).unwrap_or(usize::MAX)
    };
    let lost = report.number("lost");
    Ok(Row {
        server: kind.name(),
        wait: kind.wait(),
        cpu: spent.as_secs_f64() / joined / seconds * 60.0,
        memory: after.saturating_sub(before) as f64 / joined,
        delivered: report.delivered(f64::from(flags.players), pictures as f64),
        latency: report.spread("latency"),
        first: report.spread("first"),
        joins,
        lost: (lost > 0.0).then(|| {
            #[allow(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "a count of players, at most 19,000"
            )]
            let lost = lost as u64;
            (lost, report.rest("why"))
        }),
    })
}

/// How many players connect, play and leave per CPU second of the server, and per second. There are
/// no other players meanwhile.
async fn join_rate(peer: &Peer, players: &mut Players) -> Result<(f64, f64), Failure> {
    players.tell("leave").await?;
    players.answer("left", Duration::from_secs(10)).await?;
    sleep(SETTLE).await;
    let before = cpu(peer)?;
    let time = Duration::from_secs(JOIN_SECONDS);
    sleep(time).await;
    let idle = cpu(peer)?.saturating_sub(before);
    let before = cpu(peer)?;
    players
        .tell(&format!("joins {JOIN_SECONDS} {JOIN_PARALLEL}"))
        .await?;
    let joins = players
        .answer("joins", time + Duration::from_secs(10))
        .await?;
    let joins: f64 = joins.parse().unwrap_or_default();
    let spent = cpu(peer)?.saturating_sub(before).saturating_sub(idle);
    Ok((
        joins / spent.as_secs_f64().max(0.01),
        joins / time.as_secs_f64(),
    ))
}

fn cpu(peer: &Peer) -> Result<Duration, Failure> {
    usage::cpu(peer.pid).ok_or_else(|| Failure::Ended("the server has ended".to_owned()))
}

pub(crate) fn resident(peer: &Peer) -> Result<u64, Failure> {
    usage::resident(peer.pid).ok_or_else(|| Failure::Ended("the server has ended".to_owned()))
}

pub(super) fn bit_rate(text: &str) -> Result<u64, String> {
    let (digits, unit) = match text.strip_suffix(['k', 'K']) {
        Some(digits) => (digits, 1000),
        None => text
            .strip_suffix('M')
            .map_or((text, 1), |digits| (digits, 1_000_000)),
    };
    let range = 50_000..=100_000_000;
    digits
        .parse::<u64>()
        .ok()
        .and_then(|number| number.checked_mul(unit))
        .filter(|rate| range.contains(rate))
        .ok_or_else(|| "a bit rate from 50k to 100M is needed".to_owned())
}

pub(super) fn print(text: &str) {
    let mut out = std::io::stdout().lock();
    // The reader of the pipe may have closed it.
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bit_rates_have_units() {
        assert_eq!(bit_rate("2500k"), Ok(2_500_000));
        assert_eq!(bit_rate("4M"), Ok(4_000_000));
        assert_eq!(bit_rate("300000"), Ok(300_000));
        assert!(bit_rate("1").is_err());
        assert!(bit_rate("k").is_err());
        assert!(bit_rate("99999999999999999999M").is_err());
    }

    #[test]
    fn srs_is_only_measured_if_its_program_is_given() {
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            flags: Flags,
        }
        let parse = |line: &[&str]| <Line as clap::Parser>::try_parse_from(line).unwrap().flags;
        let flags = parse(&["x", "--against", "nginx", "--coalesce", "0,40"]);
        let names: Vec<_> = plan(&flags).unwrap().iter().map(Kind::name).collect();
        assert_eq!(
            names,
            ["floor", "selvage", "floor", "selvage", "nginx-rtmp"]
        );
        assert!(plan(&parse(&["x", "--against", "srs"])).is_err());
    }
}
