//! A client of a measurement: the RTMFP endpoint with a socket and commands.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rtmfp::crypto::Group;
use rtmfp::crypto::identity::{Discriminator, Identity};
use rtmfp::crypto::keying::{Policy, Wish};
use rtmfp::endpoint::{Config, Endpoint, Event, Output, SessionId};
use rtmfp::session::Session;
use rtmfp::startup::Cookies;
use rtmfp::tc::flows::{Flows, Outcome};
use rtmp::{Message, MessageKind, StreamId};
use session::client::{Event as SessionEvent, Output as SessionOutput, PlayRequest, Setup};
use session::{ClientSession, PublishMode};

use super::socket::{ReceiveBuffers, Socket};
use crate::{stream, wall_micros};

/// State shared by all clients of a measurement.
#[derive(Debug)]
pub(super) struct SharedState {
    /// The server.
    pub(super) addr: SocketAddr,
    /// Whether packets are authenticated and numbered, in both directions.
    pub(super) secure: bool,
    /// The round trip between players and the server, besides that of this machine.
    distance: Duration,
    room: RefCell<ReceiveBuffers>,
    window: Cell<(u64, u64)>,
    /// In the window: bytes of media, and video frames.
    pub(super) bytes: Cell<u64>,
    pub(super) pictures: Cell<u64>,
    /// From publishing to arrival, for video frames in the window, microseconds.
    pub(super) latency: RefCell<Vec<u64>>,
    seed: Cell<u64>,
}

impl SharedState {
    pub(super) fn new(addr: SocketAddr, secure: bool, distance: Duration) -> Rc<Self> {
        Rc::new(Self {
            addr,
            secure,
            distance,
            room: RefCell::default(),
            window: Cell::new((u64::MAX, u64::MAX)),
            bytes: Cell::default(),
            pictures: Cell::default(),
            latency: RefCell::default(),
            seed: Cell::new(wall_micros()),
        })
    }

    /// Sets the measured time, in microseconds of the wall clock.
    pub(super) fn set_window(&self, from: u64, to: u64) {
        self.window.set((from, to));
    }

    pub(super) fn is_in_window(&self) -> bool {
        let (from, to) = self.window.get();
        // Avoids reading the clock before the window is set.
        from != u64::MAX && (from..to).contains(&wall_micros())
    }

    /// The shared receive buffers.
    pub(super) const fn room(&self) -> &RefCell<ReceiveBuffers> {
        &self.room
    }

    fn look_at(&self, message: &Message) {
        if !self.is_in_window() {
            return;
        }
        self.bytes
            .set(self.bytes.get() + message.payload.len() as u64);
        if message.kind == MessageKind::Video
            && let Some(stamp) = stream::stamp_of(message.kind, &message.payload)
        {
            self.pictures.set(self.pictures.get() + 1);
            self.latency
                .borrow_mut()
                .push(wall_micros().saturating_sub(stamp));
        }
    }
}

/// The purpose of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Only open a session.
    Session,
    /// Open a session and connect to an application.
    Connect,
    Play,
    Publish,
}

/// A client with its own session and socket.
pub(super) struct Client {
    shared: Rc<SharedState>,
    purpose: Purpose,
    socket: Socket,
    /// Half of the round trip, and the datagrams that are on their way in each direction.
    delay: Duration,
    arriving: VecDeque<Delayed>,
    leaving: VecDeque<Delayed>,
    endpoint: Endpoint,
    id: Option<SessionId>,
    flows: Flows,
    session: ClientSession,
    stream: Option<StreamId>,
    is_ready: bool,
    over: Option<String>,
}

/// A datagram that is on its way.
struct Delayed {
    at: Instant,
    /// The other end.
    peer: SocketAddr,
    bytes: Vec<u8>,
}

const NAME: &str = "bench";

impl Client {
    /// Begins to open a session.
    pub(super) fn new(shared: &Rc<SharedState>, purpose: Purpose) -> io::Result<Self> {
        let addr = shared.addr;
        let socket = Socket::new()?;
        let now = Instant::now();
        // The keys of a measurement need not be secret.
        let mut seed = shared.seed.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
        shared.seed.set(seed);
        let mut chance = move |out: &mut [u8]| {
            for byte in out {
                seed = seed
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1_442_695_040_888_963_407);
                *byte = seed.to_be_bytes()[0];
            }
        };
        let groups = [Group::Modp1024, Group::Modp2048];
        let identity =
            Identity::ephemeral(&groups, false, None, &mut chance).map_err(io::Error::other)?;
        let wanted = if shared.secure {
            Wish::Always
        } else {
            Wish::Never
        };
        let mut config = Config::new(identity);
        let policy = Policy {
            hmac: wanted,
            hmac_len: 16,
            sequence: wanted,
        };
        config.begin = (Group::Modp1024, policy);
        let cookies = Cookies::new([1; 32], now);
        let mut endpoint = Endpoint::new(config, cookies, Box::new(chance), now);
        let url = format!("rtmfp://{addr}/live");
        endpoint.open(&Discriminator::server(url.as_bytes()), &[addr], now);
        let setup = Setup::new("live", url);
        let session = ClientSession::new(&setup, now).map_err(io::Error::other)?;
        Ok(Self {
            shared: Rc::clone(shared),
            purpose,
            socket,
            delay: match purpose {
                Purpose::Play => shared.distance / 2,
                Purpose::Session | Purpose::Connect | Purpose::Publish => Duration::ZERO,
            },
            arriving: VecDeque::new(),
            leaving: VecDeque::new(),
            endpoint,
            id: None,
            flows: Flows::client(),
            session,
            stream: None,
            is_ready: false,
            over: None,
        })
    }

    /// Runs until the client's purpose is reached.
    pub(super) async fn ready(&mut self, patience: Duration) -> io::Result<()> {
        let until = Instant::now() + patience;
        while !self.is_ready {
            if Instant::now() >= until {
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.turn(until).await?;
        }
        Ok(())
    }

    /// Runs until `until`.
    pub(super) async fn run(&mut self, until: Instant) -> io::Result<()> {
        while Instant::now() < until {
            self.turn(until).await?;
        }
        Ok(())
    }

    /// Ends the session and notifies the server once.
    pub(super) async fn leave(mut self) {
        if let Some(session) = self.session_of_id() {
            session.abort();
        }
        // Errors do not matter any more.
        let _ = self.drain().await;
    }

    /// Publishes a message.
    pub(super) fn publish(&mut self, kind: MessageKind, time: u32, payload: Bytes) {
        let (Some(stream), Some(id)) = (self.stream, self.id) else {
            return;
        };
        let message = Message {
            kind,
            stream,
            time,
            payload,
        };
        if let Some(session) = self.endpoint.session_mut(id) {
            self.flows.write(session, &message, Instant::now());
        }
    }

    /// Handles everything that is due, and waits until `until` at most.
    async fn turn(&mut self, until: Instant) -> io::Result<()> {
        let due = self.drain().await?;
        let delayed = [self.arriving.front(), self.leaving.front()];
        let delayed = delayed.into_iter().flatten().map(|it| it.at);
        let wake = delayed.chain(due).fold(until, Instant::min);
        let (endpoint, arriving, delay) = (&mut self.endpoint, &mut self.arriving, self.delay);
        let take = |peer, datagram: &mut [u8]| {
            let now = Instant::now();
            if delay.is_zero() {
                endpoint.handle_datagram(peer, datagram, now);
            } else {
                let (at, bytes) = (now + delay, datagram.to_vec());
                arriving.push_back(Delayed { at, peer, bytes });
            }
        };
        tokio::select! {
            biased;
            received = self.socket.receive(&self.shared.room, take) => received?,
            () = tokio::time::sleep_until(wake.into()) => {}
        }
        let now = Instant::now();
        while let Some(mut it) = self.arriving.pop_front_if(|it| it.at <= now) {
            self.endpoint.handle_datagram(it.peer, &mut it.bytes, now);
        }
        while let Some(it) = self.leaving.pop_front_if(|it| it.at <= now) {
            self.socket.send(it.peer, &it.bytes).await;
        }
        self.drain().await.map(drop)
    }

    async fn drain(&mut self) -> io::Result<Option<Instant>> {
        let mut buffer = [0; rtmfp::limits::STARTUP_DATAGRAM_MAX];
        loop {
            let now = Instant::now();
            match self.endpoint.poll_output(now, &mut buffer) {
                Output::Transmit { to, len } if self.delay.is_zero() => {
                    self.socket.send(to, &buffer[..len]).await;
                }
                Output::Transmit { to, len } => self.leaving.push_back(Delayed {
                    at: now + self.delay,
                    peer: to,
                    bytes: buffer[..len].to_vec(),
                }),
                Output::Event(event) => self.act(event)?,
                Output::Timeout(due) => match &self.over {
                    Some(why) => return Err(io::Error::other(why.clone())),
                    None => return Ok(due),
                },
            }
        }
    }

    fn session_of_id(&mut self) -> Option<&mut Session> {
        self.endpoint.session_mut(self.id?)
    }

    fn act(&mut self, event: Event) -> io::Result<()> {
        match event {
            Event::Opened { session, .. } => {
                self.id = Some(session);
                if self.purpose == Purpose::Session {
                    self.is_ready = true;
                    return Ok(());
                }
                self.settle()
            }
            Event::OpenFailed { .. } => Err(io::ErrorKind::TimedOut.into()),
            Event::Introduce { .. } => Ok(()),
            Event::Session { session, event } => {
                let Some(open) = self.endpoint.session_mut(session) else {
                    return Ok(());
                };
                let told = self.flows.handle_event(open, event, Instant::now());
                if let Outcome::Over(over) = told {
                    self.over = Some(format!("{over:?}"));
                }
                while let Some(message) = self.flows.poll_message() {
                    if matches!(message.kind, MessageKind::Audio | MessageKind::Video) {
                        self.shared.look_at(&message);
                    } else {
                        self.session
                            .handle_message(message)
                            .map_err(io::Error::other)?;
                    }
                }
                self.settle()
            }
        }
    }

    /// Handles the outputs of the command session.
    fn settle(&mut self) -> io::Result<()> {
        while let Some(output) = self.session.poll_output() {
            match output {
                SessionOutput::Message(message) => {
                    if let Some(id) = self.id
                        && let Some(session) = self.endpoint.session_mut(id)
                    {
                        self.flows.write(session, &message, Instant::now());
                    }
                }
                SessionOutput::Event(SessionEvent::Connected(_)) => {
                    if self.purpose == Purpose::Connect {
                        self.is_ready = true;
                    } else {
                        self.session.create_stream().map_err(io::Error::other)?;
                    }
                }
                SessionOutput::Event(SessionEvent::StreamReady { stream, .. }) => {
                    self.stream = Some(stream);
                    let asked = if self.purpose == Purpose::Publish {
                        self.session.publish(stream, NAME, PublishMode::Live)
                    } else {
                        self.session.play(stream, NAME, PlayRequest::default())
                    };
                    asked.map_err(io::Error::other)?;
                }
                SessionOutput::Event(SessionEvent::Status { status, .. }) => {
                    self.is_ready |= status.code.ends_with(".Start");
                }
                SessionOutput::Event(SessionEvent::Closed { reason }) => {
                    self.over = Some(format!("{reason:?}"));
                }
                SessionOutput::Event(_) => {}
            }
        }
        Ok(())
    }
}
