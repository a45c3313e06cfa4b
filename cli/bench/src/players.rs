//! The players of a measurement: one process with one thread.
//!
//! Every player reads as soon as data arrives. Some parse their messages and measure the time since
//! publishing. The others only read and count, so that this process costs less than any server. All
//! of them acknowledge what they receive, like real clients.
//!
//! The process reads commands from standard input (`window FROM TO`, `report`, `leave`, `joins
//! SECONDS PARALLEL QUERY`) and answers on standard output (`joined`, `report`, `left`, `joins`). Times
//! are microseconds of the wall clock.

mod viewer;

use std::cell::{Cell, RefCell};
use std::io::Write;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::{Duration, Instant};

use session::PlayStart;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::task::LocalSet;

use super::report::Spread;
use super::stream;
use cli_exit::{self as exit, Failure};

/// Run the players of a measurement.
#[derive(Clone, Debug, clap::Args)]
pub struct Flags {
    #[arg(long)]
    addr: SocketAddr,
    #[arg(long)]
    players: usize,
    /// Number of streams that they are spread over.
    #[arg(long)]
    streams: usize,
    /// Number of players that parse their messages.
    #[arg(long)]
    closely: usize,
    /// Players that start per second.
    #[arg(long)]
    ramp: u32,
    /// They play recordings, from points that are spread over this many seconds.
    #[arg(long)]
    recorded: Option<u32>,
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(LocalSet::new().run_until(run(flags)))
}

/// State shared by all players.
#[derive(Debug)]
struct Tally {
    addr: SocketAddr,
    /// The buffer that all players read into.
    scratch: RefCell<Vec<u8>>,
    window: Cell<(u64, u64)>,
    joined: Cell<usize>,
    /// Why players were lost.
    lost: RefCell<Vec<String>>,
    /// From `play` to the first coded frame, microseconds.
    first: RefCell<Vec<u64>>,
    /// In the window: bytes of all players, bytes of those that parse messages, and their video
    /// frames.
    bytes: Cell<u64>,
    close_bytes: Cell<u64>,
    close_pictures: Cell<usize>,
    /// From publishing to arrival, for video frames in the window, microseconds.
    latency: RefCell<Vec<u64>>,
}

/// The size of one read: more than the largest coalesced write.
const SCRATCH: usize = 512 * 1024;

async fn run(flags: &Flags) -> Result<(), Failure> {
    let tally = Rc::new(Tally {
        addr: flags.addr,
        scratch: RefCell::new(vec![0; SCRATCH]),
        window: Cell::new((u64::MAX, u64::MAX)),
        joined: Cell::new(0),
        lost: RefCell::default(),
        first: RefCell::default(),
        bytes: Cell::default(),
        close_bytes: Cell::default(),
        close_pictures: Cell::default(),
        latency: RefCell::default(),
    });
    let began = Instant::now();
    let mut watching = Vec::new();
    // They are spread over the start-up, so that they represent all players.
    let step = (flags.players / flags.closely.max(1)).max(1);
    for index in 0..flags.players {
        let turn = u32::try_from(index).unwrap_or(u32::MAX);
        let at = began + Duration::from_secs(1) * turn / flags.ramp.max(1);
        tokio::time::sleep_until(at.into()).await;
        let tally = Rc::clone(&tally);
        let closely = index % step == 0 && index / step < flags.closely;
        let stream = stream::name(index % flags.streams.max(1));
        let start = match flags.recorded {
            Some(seconds) => {
                PlayStart::Recorded(f64::from(seconds) * index as f64 / flags.players as f64)
            }
            None => PlayStart::LiveOrRecorded,
        };
        watching.push(node::task::spawn_local(async move {
            let error = viewer::watch(&tally, (&stream, start), closely).await;
            tally.lost.borrow_mut().push(error.to_string());
        }));
    }
    while tally.joined.get() + tally.lost.borrow().len() < flags.players {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    say(&format!("joined {}", tally.joined.get()));

    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let wrap = |source| Failure::here("the measuring process has ended", source);
    while let Some(line) = lines.next_line().await.map_err(wrap)? {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let number = |index: usize| {
            words
                .get(index)
                .and_then(|word| word.parse::<u64>().ok())
                .unwrap_or_default()
        };
        match words.first() {
            Some(&"window") => tally.window.set((number(1), number(2))),
            Some(&"report") => say(&tally.report()),
            Some(&"leave") => {
                watching.drain(..).for_each(|player| player.abort());
                say("left");
            }
            Some(&"joins") => {
                let joins = viewer::join_and_leave(
                    &tally,
                    Duration::from_secs(number(1)),
                    usize::try_from(number(2)).unwrap_or(1),
                    words.get(3).copied().unwrap_or_default(),
                )
                .await;
                say(&format!("joins {joins}"));
            }
            Some(_) | None => {}
        }
    }
    Ok(())
}

impl Tally {
    fn report(&self) -> String {
        let first = Spread::of(&mut self.first.borrow_mut());
        let latency = Spread::of(&mut self.latency.borrow_mut());
        let lost = self.lost.borrow();
        format!(
            "report bytes={} close_bytes={} close_pictures={} latency_p50={} latency_p99={} \
             first_p50={} first_p99={} lost={} why={}",
            self.bytes.get(),
            self.close_bytes.get(),
            self.close_pictures.get(),
            latency.p50,
            latency.p99,
            first.p50,
            first.p99,
            lost.len(),
            lost.first().map_or("-", String::as_str),
        )
    }
}

/// Writes a line to the measuring process; if that has ended, this process ends soon.
fn say(line: &str) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}
