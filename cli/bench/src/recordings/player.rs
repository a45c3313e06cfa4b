//! A player that seeks, and measures how long it waits for media.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use amf::Value;
use bytes::BytesMut;
use rtmp::{Carrier, Message, MessageKind, StreamId};
use session::client::{Event, Output, PlayRequest, Setup};
use session::{ClientSession, PlayStart};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::stream;

/// How long media may take. Longer is a failure, not a measurement.
const PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Player {
    tcp: TcpStream,
    carrier: Carrier,
    session: ClientSession,
    id: StreamId,
    input: BytesMut,
}

impl Player {
    /// Connects, and is ready to play.
    pub(super) async fn connect(addr: SocketAddr) -> io::Result<Self> {
        let tcp = TcpStream::connect(addr).await?;
        tcp.set_nodelay(true)?;
        let setup = Setup::new("live", format!("rtmp://{addr}/live"));
        let mut player = Self {
            tcp,
            carrier: Carrier::client(1),
            session: ClientSession::new(&setup, Instant::now()).map_err(io::Error::other)?,
            id: StreamId::CONNECTION,
            input: BytesMut::new(),
        };
        while player.id == StreamId::CONNECTION {
            player.step(|_| false, "").await?;
        }
        Ok(player)
    }

    /// Plays from this second on. Returns how long the first media took.
    pub(super) async fn play(&mut self, name: &str, second: f64) -> io::Result<Duration> {
        let request = PlayRequest {
            start: PlayStart::Recorded(second),
            ..PlayRequest::default()
        };
        let played = self.session.play(self.id, name, request);
        played.map_err(io::Error::other)?;
        self.media_after("NetStream.Play.Start").await
    }

    /// Seeks to this second. Returns how long the first media from there took.
    pub(super) async fn seek(&mut self, second: f64) -> io::Result<Duration> {
        let to = Value::Number(second * 1_000.0);
        let command = ["seek".into(), Value::Number(0.0), Value::Null, to];
        self.carrier.write_message(&Message {
            kind: MessageKind::CommandAmf0,
            stream: self.id,
            time: 0,
            payload: amf::amf0::write_all(&command).map_err(io::Error::other)?,
        });
        self.media_after("NetStream.Seek.Notify").await
    }

    async fn media_after(&mut self, status: &str) -> io::Result<Duration> {
        let began = Instant::now();
        let mut is_begun = false;
        let waits = async {
            loop {
                let is_media =
                    |message: &Message| stream::stamp_of(message.kind, &message.payload).is_some();
                match self
                    .step(|message| is_begun && is_media(message), status)
                    .await?
                {
                    Step::Found => return Ok(began.elapsed()),
                    Step::Status => is_begun = true,
                    Step::Nothing => {}
                }
            }
        };
        tokio::time::timeout(PATIENCE, waits).await?
    }

    /// Handles one message, or reads. Tells whether it was the wanted one, or this status.
    async fn step(&mut self, is_it: impl Fn(&Message) -> bool, status: &str) -> io::Result<Step> {
        let mut step = Step::Nothing;
        match self.carrier.poll_message() {
            Some(message) if is_it(&message) => step = Step::Found,
            Some(message) => {
                let handled = self.session.handle_message(message);
                handled.map_err(io::Error::other)?;
            }
            None => {
                self.send(&mut step, status).await?;
                if self.tcp.read_buf(&mut self.input).await? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                let handled = self.carrier.handle_bytes(&mut self.input);
                handled.map_err(io::Error::other)?;
            }
        }
        self.send(&mut step, status).await?;
        Ok(step)
    }

    async fn send(&mut self, step: &mut Step, status: &str) -> io::Result<()> {
        while let Some(output) = self.session.poll_output() {
            match output {
                Output::Message(message) => self.carrier.write_message(&message),
                Output::Event(Event::Connected(_)) => {
                    self.session.create_stream().map_err(io::Error::other)?;
                }
                Output::Event(Event::StreamReady { stream, .. }) => self.id = stream,
                Output::Event(Event::Status { status: said, .. }) if said.code == status => {
                    *step = Step::Status;
                }
                Output::Event(Event::Status { status: said, .. }) if said.is_error() => {
                    return Err(io::Error::other(said.code));
                }
                Output::Event(Event::Closed { reason }) => {
                    return Err(io::Error::other(format!("{reason:?}")));
                }
                Output::Event(_) => {}
            }
        }
        while let Some(bytes) = self.carrier.poll_transmit() {
            self.tcp.write_all(&bytes).await?;
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The wanted message.
    Found,
    /// The wanted status.
    Status,
    Nothing,
}
