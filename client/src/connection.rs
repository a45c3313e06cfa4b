//! One connection: a socket, a carrier and a session, driven together.

mod datagrams;
mod dial;
mod ip_multicast;
mod open;
mod pipe;
mod rejoin;
mod requests;
mod udp;
mod wire;

use std::cell::LazyCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rtmfp::endpoint::Endpoint;
use rtmp::{Message, MessageKind, UserControl};
use session::ClientSession;
use session::client::{Closed, Event, Output, Welcome};
use tokio::time::timeout;

pub use self::dial::dial_with;
use self::pipe::{Moved, Reading};
use self::rejoin::Servers;
pub use self::udp::{PeerKeys, UdpOptions, random_bytes};
use self::wire::Wire;
use crate::limits::EVENTS_WAITING_MAX;
use crate::peers::Peers;
use crate::traces::{Traced, Traces};
use crate::{Error, PeerId, Scheme, Target, What};

/// A connection after the server accepted `connect`.
///
/// [`Connection::publish`] and [`Connection::play`] turn it into a [`Publisher`](crate::Publisher)
/// or a [`Player`](crate::Player). For anything else (several streams, calls in both directions)
/// use [`Connection::session`], and then await [`Connection::next_event`] or [`Connection::flush`].
#[derive(derive_more::Debug)]
#[debug("Connection({session:?}, over: {end:?})")]
pub struct Connection {
    wire: Wire,
    scheme: Scheme,
    fell_back: Option<Box<FellBack>>,
    session: ClientSession,
    events: VecDeque<(Event, Instant)>,
    end: Option<EndReason>,
    welcome: Option<Box<Welcome>>,
    pongs: u64,
    heard: Instant,
    patience: Duration,
    encoder_manners: bool,
    /// The other servers, if it may use some.
    servers: Option<Box<Servers>>,
    /// Creates spans for requests.
    traces: Traces,
}

/// A message and when it was read from the socket.
#[derive(Clone, Debug, PartialEq)]
pub struct Arrival {
    /// The message.
    pub message: Message,
    /// When.
    pub at: Instant,
}

/// Why a connection does not use UDP, though its address asked for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FellBack {
    /// The address that is used instead.
    pub to: Target,
    /// Why RTMFP failed.
    pub why: String,
}

/// Why a connection ended.
#[derive(Clone, Debug)]
pub(crate) enum EndReason {
    Session(Closed),
    Disconnected,
    Io(io::ErrorKind, String),
    Carrier(rtmp::Error),
    Misbehaved(session::client::Error),
}

impl Connection {
    /// Begins the span of a request.
    pub(crate) fn trace(&mut self, what: What, name: &str) -> Traced {
        self.traces.begin(&mut self.session, what, name)
    }

    /// The session, for direct use. Its messages are sent while a method of the connection is
    /// awaited.
    pub fn session(&mut self) -> &mut ClientSession {
        &mut self.session
    }

    /// The next event and when it was read from the socket.
    ///
    /// # Errors
    /// Why the connection ended; every later call returns the same.
    pub async fn next_event(&mut self) -> Result<(Event, Instant), Error> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            self.progress().await?;
        }
    }

    /// The next event, if one has already arrived.
    pub fn poll_event(&mut self) -> Option<(Event, Instant)> {
        self.events.pop_front()
    }

    /// Writes everything that is queued, and reads meanwhile.
    ///
    /// # Errors
    /// Why the connection failed.
    pub async fn flush(&mut self) -> Result<(), Error> {
        self.flush_to(0).await
    }

    /// Writes until at most `rest` bytes are queued.
    pub(crate) async fn flush_to(&mut self, rest: usize) -> Result<(), Error> {
        self.collect();
        while self.wire.unsent() > rest || (rest == 0 && self.wire.is_unflushed()) {
            self.progress().await?;
        }
        Ok(())
    }

    /// Bytes that are not sent yet; with RTMFP, not acknowledged yet.
    pub fn unsent(&mut self) -> usize {
        self.collect();
        self.wire.unsent()
    }

    /// The protocol in use.
    #[must_use]
    pub const fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Why it does not use UDP, though its address asked for it.
    #[must_use]
    pub fn fell_back(&self) -> Option<&FellBack> {
        self.fell_back.as_deref()
    }

    /// The server's answer to `connect`.
    #[must_use]
    pub fn welcome(&self) -> Option<&Welcome> {
        self.welcome.as_deref()
    }

    /// Sends a PingRequest, which servers answer whatever their application does (RTMP 1.0 §7.1.7).
    /// [`Self::pongs`] counts the answers.
    pub fn ping(&mut self, stamp: u32) {
        self.collect();
        let ping = Message::user_control(UserControl::PingRequest(stamp));
        self.wire.write_message(&ping);
    }

    pub(crate) const fn patience(&self) -> Duration {
        self.patience
    }

    /// How many pings were answered.
    #[must_use]
    pub const fn pongs(&self) -> u64 {
        self.pongs
    }

    /// When the last data arrived from the server.
    #[must_use]
    pub const fn heard(&self) -> Instant {
        self.heard
    }

    /// Bytes received so far, including the RTMP handshake.
    #[must_use]
    pub fn bytes_received(&self) -> u64 {
        self.wire.bytes_received()
    }

    /// Closes every stream, sends everything that is queued and closes the connection.
    ///
    /// # Errors
    /// Why the close was not graceful; the connection is closed anyway.
    pub async fn close(mut self) -> Result<(), Error> {
        timeout(self.patience, self.close_gracefully())
            .await
            .map_err(|_| Error::Timeout {
                step: "closing",
                patience: self.patience,
            })?
    }

    /// Drops the connection without closing its streams. TCP is reset, and an RTMFP session ended.
    pub fn close_abruptly(mut self) {
        self.wire.abandon();
    }

    async fn close_gracefully(&mut self) -> Result<(), Error> {
        if let Wire::Flows(_) = self.wire {
            // The commands that close streams must not overtake media in other flows.
            self.flush().await?;
        }
        self.session.close();
        self.collect();
        self.wire.finish().await.map_err(Error::Io)
    }

    /// Our peer ID (`nearID`). `None` without RTMFP.
    #[must_use]
    pub fn near_id(&self) -> Option<PeerId> {
        match &self.wire {
            Wire::Chunks(_) => None,
            Wire::Flows(datagrams) => Some(datagrams.near_id()),
        }
    }

    /// The server's peer ID (`farID`). `None` without RTMFP, or without a server.
    #[must_use]
    pub fn far_id(&self) -> Option<PeerId> {
        match &self.wire {
            Wire::Chunks(_) => None,
            Wire::Flows(datagrams) => datagrams.far_id(),
        }
    }

    /// Calls `act` with the peers and the server's address. `None` without RTMFP.
    pub(crate) fn with_peers<T>(
        &mut self,
        act: impl FnOnce(&mut Peers, &mut Endpoint, &[SocketAddr]) -> T,
    ) -> Option<T> {
        match &mut self.wire {
            Wire::Chunks(_) => None,
            Wire::Flows(datagrams) => Some(datagrams.with_peers(act)),
        }
    }

    fn peer_events(&mut self) -> usize {
        self.with_peers(|peers, _, _| peers.events())
            .unwrap_or_default()
    }

    /// Why the connection ended, if it has.
    pub(crate) const fn ending(&self) -> Option<&EndReason> {
        self.end.as_ref()
    }

    /// Writes and reads until something was transferred.
    pub(crate) async fn progress(&mut self) -> Result<(), Error> {
        if let Some(over) = &self.end {
            return Err(over.to_error());
        }
        let waiting = self.events.len();
        self.collect();
        if self.events.len() > waiting {
            return Ok(());
        }
        if let Err(over) = self.move_bytes().await {
            self.end = Some(over);
        }
        self.collect();
        // Events that arrived with the end are delivered before the end is reported.
        match &self.end {
            Some(over) if self.events.len() == waiting => Err(over.to_error()),
            _ => Ok(()),
        }
    }

    async fn move_bytes(&mut self) -> Result<(), EndReason> {
        let deadline = self.session.deadline();
        let waiting = self.events.len() + self.peer_events();
        let reading = if waiting < EVENTS_WAITING_MAX {
            Reading::Wanted
        } else {
            Reading::Paused
        };
        let moved = poll_fn(|cx| self.wire.poll_move(cx, reading));
        let moved = match deadline {
            None => moved.await,
            Some(at) => match tokio::time::timeout_at(at.into(), moved).await {
                Ok(moved) => moved,
                Err(_) => {
                    self.session.handle_timeout(Instant::now());
                    return Ok(());
                }
            },
        };
        match moved? {
            Moved::Read => self.heard = Instant::now(),
            Moved::Written => {}
            Moved::End => return Err(EndReason::Disconnected),
        }
        Ok(())
    }

    /// Passes messages from the wire to the session, and its answers to the wire.
    fn collect(&mut self) {
        // A publisher calls this for each frame, and rarely has an event.
        let now: LazyCell<Instant> = LazyCell::new(Instant::now);
        self.connect_found();
        while let Some(message) = self.wire.poll_message() {
            if is_pong(&message) {
                self.pongs += 1;
            }
            if let Err(error) = self.session.handle_message(message) {
                self.end.get_or_insert(EndReason::Misbehaved(error));
                break;
            }
            self.collect_session(&now);
        }
        self.collect_session(&now);
        self.wire.collect();
    }

    fn collect_session(&mut self, now: &LazyCell<Instant>) {
        while let Some(output) = self.session.poll_output() {
            match output {
                Output::Message(message) => self.wire.write_message(&message),
                Output::Event(event) => {
                    if let Event::Closed { reason } = &event {
                        self.end.get_or_insert(EndReason::Session(reason.clone()));
                    }
                    if let Event::Connected(welcome) = &event {
                        self.reconnected(welcome);
                    }
                    self.events.push_back((event, **now));
                }
            }
        }
    }

    pub(crate) fn send(&mut self, message: Message) -> Result<(), Error> {
        Ok(self.session.send(message)?)
    }
}

fn is_pong(message: &Message) -> bool {
    message.kind == MessageKind::UserControl
        && matches!(
            UserControl::decode(&message.payload),
            Ok(UserControl::PingResponse(_))
        )
}

impl EndReason {
    pub(crate) fn to_error(&self) -> Error {
        match self {
            Self::Session(reason) => Error::Closed(reason.clone()),
            Self::Disconnected => Error::Disconnected,
            Self::Io(kind, text) => Error::Io(io::Error::new(*kind, text.clone())),
            Self::Carrier(error) => Error::Carrier(*error),
            Self::Misbehaved(error) => Error::Session(error.clone()),
        }
    }
}
