//! `selvage bench http --low-latency`: players that wait for each part of one stream.

pub(crate) mod floor;
mod frames;
mod http1;
mod http2;
mod player;

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::rc::Rc;
use std::time::{Duration, Instant};

use jsonwebtoken::{EncodingKey, Header, encode};
use node::tls::{Trust, client_config};
use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use self::player::Audience;
use super::{Flags, SEGMENTS, publish};
use crate::fanout::print;
use crate::peer::{Other, mediamtx_config, this_program};
use crate::report::{Spread, middle};
use crate::{SETTLE, usage, wall_micros};
use cli_exit::Failure;

/// Signs the tokens.
const SECRET: &str = "the secret of this measurement";

/// How long a server may take to listen.
const PATIENCE: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Server {
    Selvage,
    Floor,
    /// The responses of the floor through Selvage's HTTP server. Only for HTTP/2.
    Hyper,
    Mediamtx,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Case {
    server: Server,
    /// With TLS, as browsers have it. HTTP/1.1 is without.
    is_http2: bool,
}

/// CPU microseconds per part, parts per player and second, p50 and p99 of their delay in milliseconds, MB, and lost players.
type Sample = [f64; 6];

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let has_other = flags.against.contains(&Other::Mediamtx);
    let servers = [
        Server::Selvage,
        Server::Floor,
        Server::Hyper,
        Server::Mediamtx,
    ];
    let cases = [false, true].map(|is_http2| servers.map(|server| Case { server, is_http2 }));
    let cases = cases
        .into_iter()
        .flatten()
        .filter(|it| it.server != Server::Mediamtx || has_other)
        .filter(|it| it.server != Server::Hyper || it.is_http2);
    let mut rows: Vec<(Case, Vec<Sample>)> = cases.map(|case| (case, Vec::new())).collect();
    for round in 1..=flags.rounds {
        for (case, samples) in &mut rows {
            let sample = measure(flags, *case).await;
            let sample = sample.map_err(|source| {
                Failure::here(format!("cannot measure {}", case.name()), source)
            })?;
            print(&format!(
                "  {round} {}: {:.0} CPU µs/part, p99 {:.0} ms\n",
                case.name(),
                sample[0],
                sample[3]
            ));
            samples.push(sample);
        }
    }
    print(&format!("\n{}", table(&rows)));
    Ok(())
}

impl Case {
    fn name(self) -> String {
        let server = match self.server {
            Server::Selvage => "selvage",
            Server::Floor => "floor",
            Server::Hyper => "hyper",
            Server::Mediamtx => "mediamtx",
        };
        let protocol = if self.is_http2 { "HTTP/2" } else { "HTTP/1.1" };
        format!("{server} {protocol}")
    }
}

async fn measure(flags: &Flags, case: Case) -> io::Result<Sample> {
    let folder = TempDir::new()?;
    let (servers, rtmp, http) = start(case, flags.bitrate, folder.path()).await?;
    let publisher =
        matches!(case.server, Server::Selvage | Server::Mediamtx).then(|| publish(flags, rtmp));
    let publisher = publisher
        .transpose()
        .map_err(|why| io::Error::other(why.to_string()))?;
    if publisher.is_some() {
        sleep(SEGMENTS).await;
    }
    let tls = Trust::from_file(&folder.path().join("cert.pem"))
        .and_then(|it| client_config(&it, None, &[b"h2"]));
    let tls = TlsConnector::from(tls.map_err(io::Error::other)?);
    let audience = Rc::new(Audience::new(http, case.is_http2.then_some(tls)));
    let (mut players, began) = (JoinSet::new(), Instant::now());
    for index in 0..flags.players {
        let at = began + Duration::from_secs(1) * index / flags.ramp;
        tokio::time::sleep_until(at.into()).await;
        // MediaMTX repeats the token in its playlists, and does not check it.
        let claims = json!({"on": "live", "sub": format!("viewer-{index}"), "exp": wall_micros() / 1_000_000 + 86_400});
        let token = EncodingKey::from_secret(SECRET.as_bytes())
            .and_then(|key| encode(&Header::default(), &claims, &key));
        players.spawn_local(audience.clone().watch(token.map_err(io::Error::other)?));
    }
    sleep(SETTLE * 2).await;
    let all = |of: &dyn Fn(u32) -> Option<f64>| {
        let sum: Option<f64> = servers.iter().map(|it| of(it.id()?)).sum();
        sum.ok_or_else(|| io::Error::other("the server has ended"))
    };
    let cpu = || all(&|pid| Some(usage::cpu(pid)?.as_secs_f64()));
    audience.delays.take();
    let (from, before) = (Instant::now(), cpu()?);
    sleep(Duration::from_secs(flags.seconds)).await;
    let (spent, seconds, mut delays) = (
        cpu()? - before,
        from.elapsed().as_secs_f64(),
        audience.delays.take(),
    );
    let lost = audience.lost.take();
    if let Some(why) = lost.first() {
        print(&format!(
            "  {} players were lost, the first: {why}\n",
            lost.len()
        ));
    }
    if delays.is_empty() {
        return Err(io::Error::other("no player got a part"));
    }
    let (parts, delay) = (delays.len() as f64, Spread::of(&mut delays));
    Ok([
        spent * 1e6 / parts,
        parts / f64::from(flags.players) / seconds,
        delay.p50 as f64 / 1e3,
        delay.p99 as f64 / 1e3,
        all(&|pid| Some(usage::resident(pid)? as f64 / 1e6))?,
        lost.len() as f64,
    ])
}

/// Starts the processes of a server. Returns them, and its addresses for RTMP and for the players.
async fn start(
    case: Case,
    bits: u64,
    folder: &Path,
) -> io::Result<(Vec<Child>, SocketAddr, SocketAddr)> {
    let bind = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    // No server gets port 0, because the system could give it a port that another one is about to bind.
    let held = [bind()?, bind()?, bind()?, bind()?, bind()?];
    let [rtmp, other, link, origin_health, edge_health] = held.map(|it| it.local_addr());
    let (rtmp, other, link) = (rtmp?, other?, link?);
    let write = |name: &str, text: &str| std::fs::write(folder.join(name), text);
    let made = rcgen::generate_simple_self_signed(vec![other.ip().to_string()])
        .map_err(io::Error::other)?;
    write("cert.pem", &made.cert.pem())?;
    write("key.pem", &made.signing_key.serialize_pem())?;
    let log = std::fs::File::create(folder.join("log"))?;
    let spawn = |program: &Path, words: &str| {
        let mut command = Command::new(program);
        command
            .args(words.split(' '))
            .current_dir(folder)
            .kill_on_drop(true);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.try_clone()?)
            .spawn()
    };
    let program = this_program().map_err(|why| io::Error::other(why.to_string()))?;
    let (servers, http) = match case.server {
        Server::Selvage => {
            write("tokens.key", SECRET)?;
            write("origin.toml", "record.streams = []")?;
            write(
                "edge.toml",
                "tls = { cert = 'cert.pem', key = 'key.pem' }\naccess.tokens = { about = ['play'], key_file = 'tokens.key' }\n\
             access.trust_loopback = true\n\
             limits = { connections = 19000, connections_per_address = 19000 }",
            )?;
            let origin = spawn(
                &program,
                &format!(
                    "origin --config origin.toml --listen {link} --http {} --data data",
                    origin_health?
                ),
            )?;
            let edge = format!(
                "edge --config edge.toml --origins {link} --rtmp {rtmp} --rtmps {other} --http {}",
                edge_health?
            );
            (
                vec![origin, spawn(&program, &edge)?],
                if case.is_http2 { other } else { rtmp },
            )
        }
        Server::Floor => {
            let http2 = if case.is_http2 { " --http2" } else { "" };
            let floor = format!("bench hls-floor --listen {rtmp} --bits {bits}{http2}");
            (vec![spawn(&program, &floor)?], rtmp)
        }
        Server::Hyper => {
            let floor = format!("bench hls-floor --listen {rtmp} --bits {bits} --http2 --hyper");
            (vec![spawn(&program, &floor)?], rtmp)
        }
        Server::Mediamtx => {
            let hls = format!(
                "hlsAddress: {other}\nhlsAlwaysRemux: yes\nhlsSegmentDuration: 2s\nhlsPartDuration: 500ms\n\
             hlsEncryption: {}\nhlsServerCert: cert.pem\nhlsServerKey: key.pem",
                case.is_http2
            );
            write("mediamtx.yml", &mediamtx_config(rtmp.port(), &hls))?;
            (vec![spawn(Path::new("mediamtx"), "mediamtx.yml")?], other)
        }
    };
    let listens = async {
        while TcpStream::connect(rtmp).await.is_err() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    if timeout(PATIENCE, listens).await.is_err() {
        let log = std::fs::read_to_string(folder.join("log"))?;
        return Err(io::Error::other(format!(
            "the server does not listen. Its log:\n{log}"
        )));
    }
    Ok((servers, rtmp, http))
}

/// The median of each column.
fn table(rows: &[(Case, Vec<Sample>)]) -> String {
    let mut text = format!(
        "{:<18} {:>11} {:>10} {:>14} {:>12} {:>8} {:>6} {:>5}\n",
        "server",
        "CPU µs/part",
        "x mediamtx",
        "parts/player/s",
        "delay p50 ms",
        "p99 ms",
        "MB",
        "lost"
    );
    let medians = |samples: &[Sample]| -> Sample {
        std::array::from_fn(|column| {
            middle(&samples.iter().map(|it| it[column]).collect::<Vec<_>>()).0
        })
    };
    for (case, samples) in rows {
        let [cpu, parts, p50, p99, memory, lost] = medians(samples);
        let theirs = rows
            .iter()
            .find(|(it, _)| it.server == Server::Mediamtx && it.is_http2 == case.is_http2);
        let ratio = theirs.map_or_else(
            || "-".to_owned(),
            |(_, it)| format!("{:.2}", cpu / medians(it)[0]),
        );
        text.push_str(&format!(
            "{:<18} {cpu:>11.1} {ratio:>10} {parts:>14.2} {p50:>12.1} {p99:>8.1} {memory:>6.0} {lost:>5.0}\n",
            case.name()
        ));
    }
    text
}
