//! The publishers of a measurement: one process with one thread.
//!
//! They are spread evenly over a frame's time, and write either at their own times or together at each tick. The process
//! writes `publishing N` when all of them publish, and goes on until it is killed.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{self, Read as _, Write as _};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use bytes::{Buf as _, BytesMut};
use rtmp::{Carrier, Message, StreamId};
use session::client::{Event, Output, Setup};
use session::{ClientSession, PublishMode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::stream::none_if_full;
use crate::stream::{Due, Synthetic, Tracks, name};
use crate::wall_micros;
use cli_exit::{self as exit, Failure};

/// Run the publishers of a measurement.
#[derive(Clone, Debug, clap::Args)]
pub struct Flags {
    #[arg(long)]
    addr: SocketAddr,
    #[arg(long)]
    streams: usize,
    #[arg(long)]
    bits: u64,
    /// Milliseconds between the times at which publishers write; with 0, each frame has its own time.
    #[arg(long, default_value_t = 0)]
    tick: u64,
    #[command(flatten)]
    tracks: Tracks,
}

/// The chunk size of OBS Studio.
const CHUNK_SIZE: u32 = 4096;

/// How often the input of a publisher is read: pings must be answered, and buffers stay empty.
const READ_EVERY: u64 = 64;

/// Unsent bytes at which a publisher begins to drop frames.
const REST_MAX: usize = 1024 * 1024;

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(run(flags))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let mut publishers = Vec::new();
    for index in 0..flags.streams {
        let opened = Publisher::open(flags, index).await;
        publishers.push(opened.map_err(|source| {
            Failure::here(format!("{} cannot be published", name(index)), source)
        })?);
    }
    let mut out = std::io::stdout();
    let _ = writeln!(out, "publishing {}", publishers.len()).and_then(|()| out.flush());
    publish(&mut publishers);
    Ok(())
}

/// Publishes without end.
fn publish(publishers: &mut [Publisher]) {
    let began = wall_micros();
    let mut dues: BinaryHeap<_> = (0..publishers.len())
        .map(|index| Reverse((publishers[index].at(), index)))
        .collect();
    while let Some(Reverse((at, index))) = dues.pop() {
        let pause = Duration::from_micros((began + at).saturating_sub(wall_micros()));
        if !pause.is_zero() {
            std::thread::sleep(pause);
        }
        let publisher = &mut publishers[index];
        // A publisher that the server disconnects is missed by its players.
        if publisher.send(began).is_ok() {
            dues.push(Reverse((publisher.at(), index)));
        }
    }
}

struct Publisher {
    tcp: std::net::TcpStream,
    carrier: Carrier,
    session: ClientSession,
    id: StreamId,
    stream: Synthetic,
    due: Due,
    /// How much later than the first publisher it sends each frame, microseconds.
    offset: u64,
    /// Frames are due at multiples of so many microseconds.
    tick: u64,
    sent: u64,
    rest: BytesMut,
}

impl Publisher {
    async fn open(flags: &Flags, index: usize) -> io::Result<Self> {
        let mut tcp = TcpStream::connect(flags.addr).await?;
        tcp.set_nodelay(true)?;
        let setup = Setup::publisher("live", format!("rtmp://{}/live", flags.addr));
        let mut session = ClientSession::new(&setup, Instant::now()).map_err(io::Error::other)?;
        let mut carrier = Carrier::client(index as u64);
        let mut input = BytesMut::new();
        let id = loop {
            let published = advance(&mut session, &mut carrier, &name(index))?;
            while let Some(bytes) = carrier.poll_transmit() {
                tcp.write_all(&bytes).await?;
            }
            if let Some(id) = published {
                break id;
            }
            if tcp.read_buf(&mut input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            handle(&mut session, &mut carrier, &mut input)?;
        };
        carrier.set_chunk_size(CHUNK_SIZE);
        for (kind, payload) in Synthetic::configs() {
            carrier.write_message(&Message {
                kind,
                stream: id,
                time: 0,
                payload,
            });
        }
        let mut stream = Synthetic::with_tracks(flags.bits, flags.tracks);
        let due = stream.next();
        Ok(Self {
            tcp: tcp.into_std()?,
            carrier,
            session,
            id,
            stream,
            due,
            offset: index as u64 * 1_000_000 / flags.tracks.fps / flags.streams as u64,
            tick: flags.tick.saturating_mul(1000).max(1),
            sent: 0,
            rest: BytesMut::new(),
        })
    }

    /// When its next frame is due: microseconds since the beginning.
    fn at(&self) -> u64 {
        (self.due.at_micros + self.offset).next_multiple_of(self.tick)
    }

    /// Sends all frames that are due, in one write. Each has the time at which it was due, so a machine that
    /// is too slow for the load shows as latency.
    fn send(&mut self, began: u64) -> io::Result<()> {
        self.sent += 1;
        if self.sent.is_multiple_of(READ_EVERY) {
            self.read()?;
        }
        let now = wall_micros();
        while began + self.at() <= now {
            if self.rest.len() < REST_MAX {
                self.carrier.write_message(&Message {
                    kind: self.due.kind,
                    stream: self.id,
                    time: self.due.time(),
                    payload: self.due.payload(began + self.at()),
                });
            }
            self.due = self.stream.next();
        }
        while let Some(bytes) = self.carrier.poll_transmit() {
            self.rest.extend_from_slice(&bytes);
        }
        if !self.rest.is_empty() {
            let written = none_if_full(self.tcp.write(&self.rest))?;
            self.rest.advance(written);
        }
        Ok(())
    }

    fn read(&mut self) -> io::Result<()> {
        let mut buffer = [0; 4096];
        let read = match self.tcp.read(&mut buffer) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => none_if_full(read)?,
        };
        let mut input = BytesMut::from(&buffer[..read]);
        handle(&mut self.session, &mut self.carrier, &mut input)?;
        advance(&mut self.session, &mut self.carrier, "").map(drop)
    }
}

/// Passes what was read to the session.
fn handle(
    session: &mut ClientSession,
    carrier: &mut Carrier,
    input: &mut BytesMut,
) -> io::Result<()> {
    carrier.handle_bytes(input).map_err(io::Error::other)?;
    while let Some(message) = carrier.poll_message() {
        session.handle_message(message).map_err(io::Error::other)?;
    }
    Ok(())
}

/// Handles the session's outputs. Returns the message stream once the server has accepted the publish.
fn advance(
    session: &mut ClientSession,
    carrier: &mut Carrier,
    name: &str,
) -> io::Result<Option<StreamId>> {
    let mut published = None;
    while let Some(output) = session.poll_output() {
        match output {
            Output::Message(message) => carrier.write_message(&message),
            Output::Event(Event::Connected(_)) => {
                session.create_stream().map_err(io::Error::other)?;
            }
            Output::Event(Event::StreamReady { stream, .. }) => {
                session
                    .publish(stream, name, PublishMode::Live)
                    .map_err(io::Error::other)?;
            }
            Output::Event(Event::Status { stream, status }) => {
                if status.is_error() {
                    return Err(io::Error::other(status.code.clone()));
                }
                if status.code == "NetStream.Publish.Start" {
                    published = Some(stream);
                }
            }
            Output::Event(Event::Closed { reason }) => {
                return Err(io::Error::other(format!("{reason:?}")));
            }
            Output::Event(_) => {}
        }
    }
    Ok(published)
}
