//! `selvage bench joins`: what access control costs when players join.

use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::Router;
use client::Target;
use jsonwebtoken::{EncodingKey, Header, encode};
use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::process::Child;
use tokio::task::LocalSet;
use tokio::time::sleep;

use super::audience::{Crowd, Players};
use super::fanout::print;
use super::processes::{edge_in, listening, origin_in, spawn};
use super::publisher::{Log, publish};
use super::report::middle;
use super::{SETTLE, WARM_UP, stream, usage};
use cli_exit::{self as exit, Failure};

/// Measure how many players can join per CPU second, with and without access control.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Flags {
    /// Duration of each measurement, in seconds.
    #[arg(long, value_name = "S", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// How often all variants are measured, in turns. The table has the medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Players that join at a time.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=1000))]
    parallel: u32,
}

const HELP: &str = "\
Everything runs on this machine over the loopback: an origin, one edge after the other, and players that connect, play
until the first frame, and leave. The CPU time is that of the edge. The authorization webhook answers after 50 ms.";

/// How long the back end takes.
const BACK_END_TIME: Duration = Duration::from_millis(50);

/// How an edge decides about players.
struct Variant {
    name: &'static str,
    config: String,
    /// Behind the name of the stream.
    query: String,
    /// Joins per CPU second of the edge, by round.
    joins: Vec<f64>,
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(LocalSet::new().run_until(run(flags)))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let here = |source| Failure::here("cannot prepare the measurement", source);
    let folder = TempDir::new().map_err(here)?;
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.map_err(here)?;
    let back_end = listener.local_addr().map_err(here)?;
    let answer = async || {
        sleep(BACK_END_TIME).await;
        r#"{"allow":true}"#
    };
    let router = Router::new().fallback(answer);
    node::task::spawn_local(async move { axum::serve(listener, router).await });
    let mut variants = variants(folder.path(), back_end).map_err(here)?;

    let mut origin = origin_in(folder.path())?;
    origin.args(["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    origin.arg("--data").arg(folder.path().join("data"));
    let mut origin = spawn(origin)?;
    let origins = listening(&mut origin, "grpc").await?;
    print(&format!(
        "{} players at a time, {} s each, {} rounds in turns\nload of this machine before: {}\n",
        flags.parallel,
        flags.seconds,
        flags.rounds,
        usage::load().as_deref().unwrap_or("unknown"),
    ));
    for round in 0..flags.rounds as usize {
        let count = variants.len();
        for turn in 0..count {
            // The order rotates.
            let variant = &mut variants[(turn + round) % count];
            let config = folder.path().join("edge.toml");
            std::fs::write(&config, &variant.config).map_err(here)?;
            let joins = measure(flags, (origins, &config), &variant.query).await?;
            print(&format!(
                "  {} {}: {joins:.0} joins/CPU s\n",
                round + 1,
                variant.name
            ));
            variant.joins.push(joins);
        }
    }
    print(&format!("\n{}", table(&variants)));
    Ok(())
}

fn variants(folder: &Path, back_end: SocketAddr) -> std::io::Result<Vec<Variant>> {
    let secret = "the secret of this measurement";
    let key_file = folder.join("tokens.key");
    std::fs::write(&key_file, secret)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let ends = now.unwrap_or_default().as_secs() + 24 * 3600;
    let claims = json!({"on": "live", "exp": ends});
    let key = EncodingKey::from_secret(secret.as_bytes()).map_err(std::io::Error::other)?;
    let token = encode(&Header::default(), &claims, &key).map_err(std::io::Error::other)?;
    let key_file = key_file.display();
    let ask = format!("[access.ask]\nurl = 'http://{back_end}'\nabout = ['play']\n");
    let variant = |name, config: String, query: String| Variant {
        name,
        config,
        query,
        joins: Vec::new(),
    };
    Ok(vec![
        // Without a rule, an edge stays closed once another variant has guarded the cluster.
        variant(
            "everybody plays",
            "[[access.allow]]\nmay = ['play']\n".to_owned(),
            String::new(),
        ),
        variant(
            "with a key",
            "[[access.allow]]\nmay = ['play']\nkey = 'k-7Qm4vT'\n".to_owned(),
            "?key=k-7Qm4vT".to_owned(),
        ),
        variant(
            "with a token (HS256)",
            format!("[access.tokens]\nabout = ['play']\nkey_file = '{key_file}'\n"),
            format!("?token={token}"),
        ),
        variant(
            "asking a back end, remembered",
            format!("{ask}remember = '10s'\n"),
            String::new(),
        ),
        variant("asking a back end", ask, String::new()),
    ])
}

/// Joins per CPU second of an edge with this configuration.
async fn measure(
    flags: &Flags,
    (origins, config): (SocketAddr, &Path),
    query: &str,
) -> Result<f64, Failure> {
    let mut edge = edge_in(config.parent().unwrap_or(config))?;
    edge.args(["--id", "edge-0", "--origins", &origins.to_string()]);
    edge.args(["--rtmp", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    edge.arg("--config").arg(config);
    let mut edge = spawn(edge)?;
    let addr = listening(&mut edge, "rtmp").await?;
    let target: Target = format!("rtmp://{addr}/live/{}", stream::name(0))
        .parse()
        .map_err(|error| Failure::Client(client::Error::Url(error)))?;
    let log = Log::default();
    tokio::select! {
        joins = join(flags, addr, &edge, query) => joins,
        failed = publish(&target, 500_000, &log) => match failed {
            Ok(never) => match never {},
            Err(error) => Err(Failure::Client(error)),
        },
    }
}

async fn join(flags: &Flags, addr: SocketAddr, edge: &Child, query: &str) -> Result<f64, Failure> {
    sleep(WARM_UP).await;
    let mut players = Players::start(&Crowd {
        addr,
        players: 0,
        streams: 1,
        ramp: 1,
    })?;
    let patience = Duration::from_secs(10);
    players.answer("joined", patience).await?;
    sleep(SETTLE).await;
    let time = Duration::from_secs(flags.seconds);
    let pid = edge.id().unwrap_or_default();
    let cpu = || usage::cpu(pid).ok_or_else(|| Failure::Ended("the edge has ended".to_owned()));
    let before = cpu()?;
    let command = format!("joins {} {} {query}", flags.seconds, flags.parallel);
    players.tell(&command).await?;
    let joins = players.answer("joins", time + patience).await?;
    let spent = cpu()?.saturating_sub(before);
    let joins: f64 = joins.parse().unwrap_or_default();
    if joins == 0.0 {
        return Err(Failure::Ended("no player could join".to_owned()));
    }
    Ok(joins / spent.as_secs_f64().max(0.01))
}

/// Compares each variant with the first.
fn table(variants: &[Variant]) -> String {
    let mut text = format!(
        "{:<32} {:>11} {:>16} {:>8}\n",
        "players", "joins/CPU s", "least to most", "x first"
    );
    let first = variants.first().map_or(0.0, |first| middle(&first.joins).0);
    for variant in variants {
        let (joins, least, most) = middle(&variant.joins);
        text.push_str(&format!(
            "{:<32} {joins:>11.0} {:>16} {:>8.2}\n",
            variant.name,
            format!("{least:.0} to {most:.0}"),
            joins / first
        ));
    }
    text
}
