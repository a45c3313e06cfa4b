//! The floor: the least possible cost of a fan-out over TCP that copies the bytes for each player.
//!
//! A separate thread accepts the players with the real server session. Then a bare loop writes the
//! chunks of a synthetic stream to all sockets: each message with one write, or all messages of the
//! coalescing time with one vectored write. There is no publisher, no cache and no reading.

mod client;
pub(super) mod relay;

use std::io::IoSlice;
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use rtmp::MessageKind;
use tokio::net::TcpListener;

use self::client::{Admitted, STREAM, Socket, admit, chunk_size};
use super::stream::Synthetic;
use super::wait::Wait;
use super::wall_micros;
use cli_exit::{self as exit, Failure};

/// Run the floor of a measurement.
#[derive(Clone, Debug, clap::Args)]
pub struct Flags {
    #[arg(long)]
    wait: Wait,
    #[arg(long)]
    bits: u64,
}

/// Slices of one vectored write; Linux takes at most 1024.
const SLICES_MAX: usize = 1024;

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::report(run(flags))
}

fn run(flags: &Flags) -> Result<(), Failure> {
    let here = |what: &str| {
        let what = what.to_owned();
        move |source| Failure::Here { what, source }
    };
    let (joined, joins) = mpsc::channel();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(here("cannot start the runtime"))?;
    let listener = runtime
        .block_on(TcpListener::bind("127.0.0.1:0"))
        .map_err(here("cannot listen"))?;
    let addr = listener.local_addr().map_err(here("cannot listen"))?;
    std::thread::spawn(move || runtime.block_on(accept(listener, joined)));
    node::announce::listening("floor", "rtmp", addr);
    fan_out(flags, &joins);
    Ok(())
}

async fn accept(listener: TcpListener, joined: mpsc::Sender<Socket>) {
    while let Ok((tcp, _)) = listener.accept().await {
        let joined = joined.clone();
        node::task::spawn(async move {
            // A player that fails to join is reported by the players' process.
            if let Ok(Some((_, Admitted::Player(socket)))) = admit(tcp).await {
                let _ = joined.send(socket);
            }
        });
    }
}

fn fan_out(flags: &Flags, joins: &mpsc::Receiver<Socket>) {
    let mut sockets: Vec<Socket> = Vec::new();
    let mut stream = Synthetic::new(flags.bits);
    let chunk_size = chunk_size();
    let began = Instant::now();
    let mut waiting: Vec<Bytes> = Vec::new();
    let mut write_at = None;
    let mut due = stream.next();
    loop {
        let due_at = began + Duration::from_micros(due.at_micros);
        let next = write_at.map_or(due_at, |at: Instant| at.min(due_at));
        std::thread::sleep(next.saturating_duration_since(Instant::now()));
        if due_at <= Instant::now() {
            let payload = due.payload(wall_micros());
            let mut image = BytesMut::new();
            rtmp::chunk::image(
                due.kind,
                STREAM,
                due.time(),
                &payload,
                chunk_size,
                &mut image,
            );
            waiting.push(image.freeze());
            write_at = match flags.wait {
                Wait::Ms(ms) | Wait::AtPublisher(ms) => {
                    write_at.or(Some(due_at + Duration::from_millis(ms)))
                }
                Wait::Picture if due.kind == MessageKind::Video => Some(due_at),
                Wait::Picture => None,
            };
            due = stream.next();
        }
        if write_at.is_some_and(|at| at <= Instant::now()) {
            write_at = None;
            sockets.extend(joins.try_iter());
            let slices: Vec<IoSlice<'_>> = waiting
                .iter()
                .take(SLICES_MAX)
                .map(|image| IoSlice::new(image))
                .collect();
            sockets.retain_mut(|socket| socket.write(&slices).is_ok());
            waiting.clear();
        }
    }
}
