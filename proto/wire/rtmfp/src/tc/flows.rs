//! The flows of one RTMP connection (RFC 7425 §5.3).
//!
//! A stream has three flows in each direction: commands and data, audio, video. The client's
//! first flow, for stream 0, is the control flow; all flows of the server respond to it, and
//! all other flows of the client respond to the server's first one. Flows are opened when they
//! are needed. A message waits here while its flow is full.

mod barrier;
mod sending;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use bytes::Bytes;
use rtmp::{Message, MessageKind, StreamId};

use super::Metadata;
use crate::flow::{ReceiveId, SendId};
use crate::session::{Closed, Event, Session};
use barrier::Barriers;
use sending::Sending;

/// The result of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Nothing for the owner.
    Nothing,
    /// A flow has room again, or has ended.
    Go,
    /// A message was received: see [`Flows::poll_message`].
    Message,
    /// The connection has ended.
    Over(Over),
}

/// Why a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Over {
    /// This end closed it.
    Here,
    /// The far end closed it.
    There,
    /// No packet arrived for too long.
    Silent,
    /// The far end does not acknowledge data.
    Unacknowledged,
    /// The far end rejected the flow for commands.
    Rejected,
}

/// The role of this end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Client,
    Server,
}

/// The kind of messages that a flow carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Commands, data and shared objects.
    Data,
    /// Audio.
    Audio,
    /// Video.
    Video,
}

impl Lane {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Data, Self::Audio, Self::Video];

    /// The lane for messages of a kind.
    #[must_use]
    pub fn of(kind: MessageKind, stream: StreamId) -> Self {
        match kind {
            _ if stream == StreamId::CONNECTION => Self::Data,
            MessageKind::Audio => Self::Audio,
            MessageKind::Video => Self::Video,
            MessageKind::UserControl
            | MessageKind::CommandAmf0
            | MessageKind::CommandAmf3
            | MessageKind::DataAmf0
            | MessageKind::DataAmf3
            | MessageKind::SharedObjectAmf0
            | MessageKind::SharedObjectAmf3 => Self::Data,
        }
    }
}

/// The flows of one connection.
#[derive(Debug)]
pub struct Flows {
    role: Role,
    /// The far end's first flow, for commands of the connection.
    control: Option<ReceiveId>,
    receiving: BTreeMap<ReceiveId, StreamId>,
    barriers: Barriers,
    /// Received messages, and when their first fragment arrived.
    incoming: VecDeque<(Message, Instant)>,
    /// When the first fragment of the last polled message arrived.
    polled_began: Option<Instant>,
    /// Boxed, because a node of the map has room for 11 values, and an idle connection has one.
    sending: BTreeMap<(StreamId, Lane), Box<Sending>>,
    /// Streams that have started to skip video, until the owner asks.
    skipped: BTreeSet<StreamId>,
    waiting: usize,
    /// Flows that are closed, but not yet acknowledged.
    finishing: BTreeSet<SendId>,
    held: bool,
}

impl Flows {
    /// The flows of a client.
    #[must_use]
    pub fn client() -> Self {
        Self::new(Role::Client)
    }

    /// The flows of a server.
    #[must_use]
    pub fn server() -> Self {
        Self::new(Role::Server)
    }

    fn new(role: Role) -> Self {
        Self {
            role,
            control: None,
            receiving: BTreeMap::new(),
            barriers: Barriers::default(),
            incoming: VecDeque::new(),
            polled_began: None,
            sending: BTreeMap::new(),
            skipped: BTreeSet::new(),
            waiting: 0,
            finishing: BTreeSet::new(),
            held: false,
        }
    }

    /// Returns the next received message.
    pub fn poll_message(&mut self) -> Option<Message> {
        let (message, began) = self.incoming.pop_front()?;
        self.polled_began = Some(began);
        if self.incoming.is_empty() {
            self.incoming = VecDeque::new();
        }
        Some(message)
    }

    /// When the first fragment of the last message from [`Self::poll_message`] arrived.
    #[must_use]
    pub const fn polled_began(&self) -> Option<Instant> {
        self.polled_began
    }

    /// Pauses or resumes receiving.
    pub fn hold(&mut self, session: &mut Session, held: bool) {
        if self.held == held {
            return;
        }
        self.held = held;
        for flow in self.receiving.keys() {
            session.suspend(*flow, held || self.barriers.holds(*flow));
        }
    }

    /// The far end's first flow, for commands of the connection.
    #[must_use]
    pub const fn control(&self) -> Option<ReceiveId> {
        self.control
    }

    /// Whether receiving is paused.
    #[must_use]
    pub const fn is_held(&self) -> bool {
        self.held
    }

    /// Handles an event of the session.
    pub fn handle_event(&mut self, session: &mut Session, event: Event, now: Instant) -> Outcome {
        let outcome = self.act_on(session, event, now);
        let came = self.pass_barriers(session, now);
        match outcome {
            Outcome::Nothing | Outcome::Go if came => Outcome::Message,
            Outcome::Nothing | Outcome::Go | Outcome::Message | Outcome::Over(_) => outcome,
        }
    }

    fn act_on(&mut self, session: &mut Session, event: Event, now: Instant) -> Outcome {
        match event {
            Event::FlowOpened {
                flow,
                metadata,
                association,
            } => {
                self.opened(session, flow, &metadata, association);
                Outcome::Nothing
            }
            Event::Message { flow, message } => {
                self.message(session, flow, message.bytes, message.began, now)
            }
            Event::FlowComplete { flow } | Event::FlowBroken { flow } => {
                self.complete(session, flow, now)
            }
            Event::FlowRejected { flow, .. } => self.rejected(flow),
            Event::FlowFinished { flow } => {
                self.finishing.remove(&flow);
                Outcome::Go
            }
            Event::Writable { flow } => {
                if let Some(lane) = self.lane_of(flow) {
                    self.flush(session, lane, now);
                }
                Outcome::Go
            }
            Event::Closed { why } => Outcome::Over(match why {
                Closed::Here => Over::Here,
                Closed::There => Over::There,
                Closed::Silent => Over::Silent,
                Closed::Unacknowledged => Over::Unacknowledged,
            }),
            Event::Late { flow, .. } => {
                self.late(flow);
                Outcome::Nothing
            }
            Event::ForwardedHello { .. } | Event::Moved { .. } => Outcome::Nothing,
        }
    }

    /// Drops all flows, because the session is gone.
    pub fn drop_all(&mut self) {
        self.sending.clear();
        self.skipped.clear();
        self.finishing.clear();
        self.waiting = 0;
    }

    fn opened(
        &mut self,
        session: &mut Session,
        flow: ReceiveId,
        metadata: &[u8],
        association: Option<SendId>,
    ) {
        let metadata = Metadata::parse(metadata).ok().filter(|it| match self.role {
            // A client's first flow must be the control flow.
            Role::Server => self.control.is_some() || it.stream == StreamId::CONNECTION,
            // Flows of other peers in the session do not belong to this connection.
            Role::Client => association.is_some() && association == self.near_control(),
        });
        let Some(metadata) = metadata else {
            session.reject(flow, 0);
            return;
        };
        if metadata.stream == StreamId::CONNECTION {
            self.control.get_or_insert(flow);
        }
        self.receiving.insert(flow, metadata.stream);
        if self.held {
            session.suspend(flow, true);
        }
    }

    fn message(
        &mut self,
        session: &mut Session,
        flow: ReceiveId,
        bytes: Bytes,
        began: Instant,
        now: Instant,
    ) -> Outcome {
        let Some(stream) = self.receiving.get(&flow).copied() else {
            return Outcome::Nothing;
        };
        if self.barriers.holds(flow) {
            self.barriers.keep(flow, bytes, began);
            return Outcome::Nothing;
        }
        match super::decode(stream, &bytes) {
            Ok(Some(message)) => {
                if let Some((id, count)) = super::read_flow_sync(&message) {
                    self.barriers.come(flow, id, count, now);
                    session.suspend(flow, true);
                    return Outcome::Nothing;
                }
                self.incoming.push_back((message, began));
                Outcome::Message
            }
            // The message is too short, or of a kind that is ignored.
            Ok(None) | Err(_) => Outcome::Nothing,
        }
    }

    /// Resumes flows whose barrier opens. Returns whether messages were received.
    fn pass_barriers(&mut self, session: &mut Session, now: Instant) -> bool {
        let before = self.incoming.len();
        while let Some(freed) = self.barriers.poll_opened(self.receiving.keys(), now) {
            for (flow, kept) in freed {
                session.suspend(flow, self.held);
                for (bytes, began) in kept {
                    // One of them may be the next barrier.
                    self.message(session, flow, bytes, began, now);
                }
            }
        }
        self.incoming.len() > before
    }

    fn complete(&mut self, session: &mut Session, flow: ReceiveId, now: Instant) -> Outcome {
        if self.control == Some(flow) {
            return Outcome::Over(Over::There);
        }
        // Either end may open and close flows at any time (§5.3.5.3). A client that has closed
        // all flows of a stream gets no more of it.
        if let Some(stream) = self.receiving.remove(&flow)
            && self.role == Role::Server
            && !self.receiving.values().any(|other| *other == stream)
        {
            self.finish_stream(session, stream, now);
        }
        Outcome::Nothing
    }

    fn rejected(&mut self, flow: SendId) -> Outcome {
        self.finishing.remove(&flow);
        match self.lane_of(flow) {
            Some((StreamId::CONNECTION, _)) => Outcome::Over(Over::Rejected),
            Some(lane) => {
                self.refuse(lane);
                Outcome::Go
            }
            None => Outcome::Go,
        }
    }
}

#[cfg(test)]
mod tests;
