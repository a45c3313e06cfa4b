//! The messages of one client in the flows of its session.
//!
//! [`rtmfp::tc::flows`] chooses the flow of each message. This module decides how long media is worth
//! sending. While a message waits for room in its flow, no media is read for the client.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use model::{AppInstance, Class};
use node::telemetry::frames::wall_micros;
use rtmfp::crypto::identity::Fingerprint;
use rtmfp::endpoint::SessionId;
use rtmfp::flow::ReceiveId;
use rtmfp::session::{Event, Session};
use rtmfp::tc;
use rtmfp::tc::flows::Over;
use rtmp::{Message, StreamId};

use super::Listener;
use super::groups::{Joined, SERVER_CHANNEL};
use edge_cluster::peers::{Membership, Report, ToPeers};
use edge_config::limits::STRANGER_FLOWS_BYTES;
use edge_observe::tally::Messages;

/// How long a frame is worth sending, if `rtmfp.late_after` is `delta`. `None`: it is never dropped.
fn lifetime(class: Class, delta: Duration) -> Option<Duration> {
    match class {
        Class::Config | Class::Clear | Class::Data | Class::Cut => None,
        Class::Delta => Some(delta),
        // Audio is small, and its gaps are heard.
        Class::Audio => Some(delta * 3 / 2),
        // All video up to the next key frame depends on it.
        Class::Key => Some(delta * 5 / 2),
    }
}

/// Keepalive intervals of clients towards the server and towards peers, milliseconds: enough for usual
/// NATs.
const KEEPALIVE_MS: (u32, u32) = (15_000, 10_000);

/// The same for clients that play. If the address of a client changes while it has nothing to
/// acknowledge, it is unreachable until its next keepalive. RFC 7425 §5.3.4 allows no shorter interval.
const KEEPALIVE_PLAYING_MS: (u32, u32) = (5_000, 10_000);

/// What an event of the session means to the client.
#[derive(Debug, PartialEq, Eq)]
pub enum FlowEvent {
    /// Nothing.
    Ignored,
    /// A flow has room or has ended: its task must run.
    Ready,
    /// A message arrived.
    Message,
    /// The session is over, for this reason.
    Closed(&'static str),
}

/// The flows of one client.
#[derive(Debug)]
pub struct Flows {
    listener: Rc<Listener>,
    session: SessionId,
    inner: tc::flows::Flows,
    /// The client's peer ID.
    id: Fingerprint,
    /// Whether initiators are introduced to it.
    is_listed: Cell<bool>,
    /// The addresses that it reports.
    report: Report,
    groups: RefCell<Joined>,
    /// Packets that had arrived at the last [`Self::was_active`].
    packets: u64,
    /// Whether it was sent media.
    plays: bool,
    /// Bytes of all messages that were sent.
    sent: u64,
    pub messages: Messages,
}

impl Flows {
    pub(super) fn new(listener: Rc<Listener>, session: SessionId, id: Fingerprint) -> Self {
        if let Some(mut session) = listener.session(session) {
            session.limit_received(STRANGER_FLOWS_BYTES);
        }
        Self {
            listener,
            session,
            inner: tc::flows::Flows::server(),
            id,
            is_listed: Cell::new(false),
            report: Report::default(),
            groups: RefCell::default(),
            packets: 0,
            plays: false,
            sent: 0,
            messages: Messages::default(),
        }
    }

    /// The session's number.
    pub const fn session(&self) -> SessionId {
        self.session
    }

    /// The peer IDs of this edge and of the client, as texts.
    pub fn peer_ids(&self) -> [String; 2] {
        [self.listener.id, self.id].map(|id| client::PeerId(id).to_string())
    }

    // ----- introductions

    /// The client has connected to an application: initiators that know its peer ID are introduced.
    pub fn list(&self, at: &AppInstance) {
        let Some(observed) = self.listener.inspect(self.session, Session::far) else {
            return;
        };
        self.is_listed.set(true);
        self.listener.peers.send(ToPeers::Connected {
            location: self.listener.location(self.session),
            id: self.id,
            // The text of an instance does not contain its virtual host.
            app: format!("{}/{at}", at.vhost.as_str()),
            observed,
        });
    }

    /// The client reports its own addresses.
    pub fn report(&self, addresses: Vec<SocketAddr>) {
        if self.is_listed.get() && self.report.replace(addresses) {
            let location = self.listener.location(self.session);
            let report = self.report.clone();
            self.listener
                .peers
                .send(ToPeers::Reported { location, report });
        }
    }

    /// The client disconnects: it is no longer introduced.
    pub fn unlist(&self) {
        if self.is_listed.replace(false) {
            for flow in self.groups.borrow_mut().take() {
                self.listener.leave(self.session, flow);
                self.reject(flow);
            }
            let location = self.listener.location(self.session);
            self.listener.peers.send(ToPeers::Disconnected(location));
        }
    }

    /// Handles an event of a flow by which the client joins a group. Returns any other event.
    fn join_groups(&self, event: Event) -> Option<Event> {
        let mut groups = self.groups.borrow_mut();
        match &event {
            Event::FlowOpened { flow, metadata, .. } if metadata[..] == *SERVER_CHANNEL => {
                if !self.is_listed.get() || !groups.open(*flow) {
                    self.reject(*flow);
                }
            }
            Event::Message { flow, message } if groups.has(*flow) => {
                match groups.handle_message(*flow, &message.bytes) {
                    Ok(Some(group)) => self.listener.join(self.session, *flow, self.id, group),
                    Ok(None) => {}
                    Err(_) => {
                        groups.close(*flow);
                        self.reject(*flow);
                    }
                }
            }
            Event::FlowComplete { flow } | Event::FlowBroken { flow } if groups.has(*flow) => {
                if groups.close(*flow) {
                    self.listener.leave(self.session, *flow);
                    let location = self.listener.location(self.session);
                    let at = Membership {
                        location,
                        flow: *flow,
                    };
                    self.listener.peers.send(ToPeers::Left(at));
                }
            }
            Event::FlowOpened { .. }
            | Event::Message { .. }
            | Event::FlowComplete { .. }
            | Event::FlowBroken { .. }
            | Event::FlowRejected { .. }
            | Event::FlowFinished { .. }
            | Event::Writable { .. }
            | Event::Late { .. }
            | Event::ForwardedHello { .. }
            | Event::Moved { .. }
            | Event::Closed { .. } => return Some(event),
        }
        None
    }

    fn reject(&self, flow: ReceiveId) {
        if let Some(mut session) = self.listener.session(self.session) {
            session.reject(flow, 0);
        }
    }

    // ----- messages

    /// The client is accepted.
    pub fn begin(&mut self) {
        self.write_message(&tc::keepalive(KEEPALIVE_MS.0, KEEPALIVE_MS.1));
    }

    /// Bytes that wait for room in their flows.
    pub fn queued(&self) -> usize {
        self.inner.waiting()
    }

    /// The client's next message.
    pub fn poll_message(&mut self) -> Option<Message> {
        self.inner.poll_message()
    }

    /// When the first fragment of the last message arrived: microseconds since 1970, or 0 if there was no
    /// message.
    pub fn polled_stamp(&self) -> u64 {
        let began = self.inner.polled_began();
        began.map_or(0, |began| {
            let since = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
            wall_micros().saturating_sub(since)
        })
    }

    /// Bytes of all messages that were sent, without what packets and repetitions add.
    pub const fn sent(&self) -> u64 {
        self.sent
    }

    /// Sends a message.
    pub fn write_message(&mut self, message: &Message) {
        self.sent += message.payload.len() as u64;
        self.messages.sent += 1;
        if let Some(mut session) = self.listener.session(self.session) {
            self.inner.write(&mut session, message, Instant::now());
        }
    }

    /// Sends media. `depends` marks a picture that needs all pictures before it since a key frame.
    pub fn write_media(&mut self, message: &Message, class: Class, depends: bool, now: Instant) {
        self.sent += message.payload.len() as u64;
        self.messages.sent += 1;
        if !std::mem::replace(&mut self.plays, true) {
            let (server, peer) = KEEPALIVE_PLAYING_MS;
            self.write_message(&tc::keepalive(server, peer));
        }
        let deadline = lifetime(class, self.listener.late_after).map(|life| now + life);
        if let Some(mut session) = self.listener.session(self.session) {
            self.inner
                .write_media(&mut session, message, !depends, deadline, now);
        }
    }

    /// Whether media of a message stream was dropped since the last call.
    pub fn take_skipped(&mut self, stream: StreamId) -> bool {
        self.inner.take_skipped(stream)
    }

    /// Whether the flow of a message stream has room for media.
    pub fn has_room_for_media(&self, stream: StreamId) -> bool {
        self.inner.has_room_for_media(stream)
    }

    /// The client may publish, so its messages may be large.
    pub fn expect_media(&self) {
        if let Some(mut session) = self.listener.session(self.session) {
            session.limit_received(usize::MAX);
        }
    }

    /// Stops the client from sending, or lets it continue.
    pub fn hold(&mut self, is_held: bool) {
        // Called at every write; the state rarely changes.
        if is_held != self.inner.is_held()
            && let Some(mut session) = self.listener.session(self.session)
        {
            self.inner.hold(&mut session, is_held);
        }
    }

    // ----- session

    /// Whether packets have arrived since the last call.
    pub fn was_active(&mut self) -> bool {
        let packets = self
            .listener
            .inspect(self.session, |session| session.stats().packets_received)
            .unwrap_or(self.packets);
        std::mem::replace(&mut self.packets, packets) != packets
    }

    /// Handles an event of the session.
    pub fn handle_event(&mut self, event: Event, now: Instant) -> FlowEvent {
        let Some(event) = self.join_groups(event) else {
            return FlowEvent::Ignored;
        };
        let Some(mut session) = self.listener.session(self.session) else {
            return FlowEvent::Closed("closed");
        };
        match self.inner.handle_event(&mut session, event, now) {
            tc::flows::Outcome::Nothing => FlowEvent::Ignored,
            tc::flows::Outcome::Go => FlowEvent::Ready,
            tc::flows::Outcome::Message => FlowEvent::Message,
            tc::flows::Outcome::Over(over) => FlowEvent::Closed(match over {
                Over::Here => "closed",
                Over::There => "closed by the client",
                Over::Silent => "the client sends nothing",
                Over::Unacknowledged => "the client acknowledges nothing",
                Over::Rejected => "the client rejects commands",
            }),
        }
    }

    /// No message follows. Queued ones are still sent.
    pub fn finish(&mut self, now: Instant) {
        match self.listener.session(self.session) {
            Some(mut session) => self.inner.finish(&mut session, now),
            None => self.inner.drop_all(),
        }
    }

    /// Whether everything has arrived, after [`Self::finish`].
    pub fn is_finished(&self) -> bool {
        self.inner.is_finished()
    }

    /// Closes the session.
    pub fn close(&mut self, now: Instant) {
        if let Some(mut session) = self.listener.session(self.session) {
            session.close(now);
        }
        self.inner.drop_all();
    }
}
