//! The client role of a session: connect, publish, play, call, share objects.
//!
//! [`ClientSession`] is driven like the server session: after every other method, drain
//! [`ClientSession::poll_output`], and call [`ClientSession::handle_timeout`] at
//! [`ClientSession::deadline`].
//!
//! ```text
//!   new ─────────────▶ connect ··· Connected ─▶ create_stream ··· StreamReady{stream}
//!                              └·· Rejected, Closed        │
//!                                                          ├─▶ publish(stream, ..) ··· Status Publish.Start
//!                                                          │      send(message) ...
//!                                                          └─▶ play(stream, ..) ··· Status Play.Start, Message ...
//!   close ─▶ FCUnpublish, deleteStream, Closed
//! ```
//!
//! Commands are not queued: before [`Event::Connected`], methods that need a connection fail
//! with [`Misuse::NotConnected`]. After it, calls may be pipelined; responses arrive in any
//! order and carry the [`CallId`].

pub mod calls;
mod commands;
mod error;
mod event;
pub mod limits;
pub mod object;
pub mod operations;
mod response;
mod setup;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use amf::Value;
use bytes::Bytes;
use rtmp::{Message, MessageKind, StreamId, UserControl};

pub use commands::PlayRequest;
pub use error::{Error, Misbehaviour, Misuse};
pub use event::{CallId, Closed, Event, Output, Progress, Rejection, Status, Welcome};
pub use object::RemoteObject;
use response::Response;
pub use setup::{MOD_EX, MULTITRACK, RECONNECT, Setup};

use crate::event::{ObjectEncoding, RequestId};
use crate::object::{Bounds, ObjectMessage};

/// The NetConnection and NetStreams of one connection, in the client role.
#[derive(Debug)]
pub struct ClientSession {
    phase: Phase,
    check_bandwidth: bool,
    encoding: ObjectEncoding,
    next_call: u32,
    calls: BTreeMap<CallId, Purpose>,
    streams: BTreeMap<StreamId, StreamUse>,
    /// Number of bandwidth checks by the server. Responses to them carry the count.
    checks: u32,
    output: VecDeque<Output>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// `connect` awaits its response.
    Connecting {
        call: CallId,
        until: Instant,
    },
    Connected,
    Closed,
}

/// The purpose of an open call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Connect,
    CreateStream,
    /// The caller gets the response.
    Call,
    /// The response is ignored.
    IgnoreResponse,
}

/// The state of a message stream.
#[derive(Clone, Debug, PartialEq, Eq)]
enum StreamUse {
    Idle,
    Publishing { name: String },
    Playing,
}

impl ClientSession {
    /// Creates a session. `connect` is its first output.
    ///
    /// # Errors
    /// [`Error::Unwritable`] if a value of the setup cannot be encoded.
    pub fn new(setup: &Setup, now: Instant) -> Result<Self, Error> {
        let mut session = Self {
            phase: Phase::Closed,
            check_bandwidth: setup.check_bandwidth,
            encoding: setup.encoding,
            next_call: 1,
            calls: BTreeMap::new(),
            streams: BTreeMap::new(),
            checks: 0,
            output: VecDeque::new(),
        };
        let object = setup.command_object();
        // RTMP 1.0 §7.2.1.1: the transaction id of connect is always 1.
        let call = session.invoke(
            StreamId::CONNECTION,
            "connect",
            Purpose::Connect,
            object,
            setup.args.iter().cloned(),
        )?;
        session.phase = Phase::Connecting {
            call,
            until: now + setup.patience,
        };
        Ok(session)
    }

    /// Handles a message of the server.
    ///
    /// # Errors
    /// [`Error::PeerMisbehaved`]: close the connection.
    pub fn handle_message(&mut self, message: Message) -> Result<(), Error> {
        if self.phase == Phase::Closed {
            return Ok(());
        }
        match message.kind {
            MessageKind::CommandAmf0 => self.handle_command(message.stream, &message.payload),
            MessageKind::CommandAmf3 => {
                // Skips the encoding selector; 0 is the only one in use.
                let body = message.payload.slice(1.min(message.payload.len())..);
                self.handle_command(message.stream, &body)
            }
            MessageKind::UserControl => self.handle_control(&message.payload),
            MessageKind::DataAmf0 | MessageKind::DataAmf3 => {
                self.extract_play_status(&message);
                self.event(Event::Message(message));
                Ok(())
            }
            MessageKind::Audio | MessageKind::Video => {
                self.event(Event::Message(message));
                Ok(())
            }
            MessageKind::SharedObjectAmf0 => {
                self.handle_object(&message.payload, ObjectEncoding::Amf0)
            }
            MessageKind::SharedObjectAmf3 => {
                self.handle_object(&message.payload, ObjectEncoding::Amf3)
            }
        }
    }

    /// When to call [`Self::handle_timeout`].
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::Connecting { until, .. } => Some(until),
            Phase::Connected | Phase::Closed => None,
        }
    }

    /// Handles the passing of time.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.deadline().is_some_and(|until| until <= now) {
            self.end(Closed::ConnectTimeout);
        }
    }

    /// Returns the next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.output.pop_front()
    }

    /// Whether `connect` was accepted and the session is not over.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.phase == Phase::Connected
    }

    /// Ends the session: closes every stream, then emits `Closed`.
    pub fn close(&mut self) {
        if self.phase == Phase::Connected {
            let streams: Vec<StreamId> = self.streams.keys().copied().collect();
            for stream in streams {
                // Cannot fail: the streams exist, and their ids can be encoded.
                let _ = self.delete_stream(stream);
            }
        }
        self.end(Closed::Here);
    }

    fn handle_command(&mut self, stream: StreamId, body: &[u8]) -> Result<(), Error> {
        let values = amf::command::read(body)
            .map_err(|cause| Error::PeerMisbehaved(Misbehaviour::Command(cause)))?;
        let mut values = values.into_iter();
        let name = values.next();
        let Some(name) = name.as_ref().and_then(Value::as_str) else {
            return Err(Error::PeerMisbehaved(Misbehaviour::NamelessCommand));
        };
        // Some servers omit the transaction id of onStatus.
        let transaction = values
            .next()
            .and_then(|value| value.as_f64())
            .unwrap_or(0.0);
        let object = values.next().unwrap_or_default();
        let args: Vec<Value> = values.collect();
        match name {
            "_result" => self.handle_response(transaction, object, args, Response::Result),
            "_error" => self.handle_response(transaction, object, args, Response::Error),
            "onStatus" => {
                self.handle_status(stream, Status::of(first(args)));
                Ok(())
            }
            "close" => {
                self.end(Closed::ByServer("NetConnection.Connect.Closed".to_owned()));
                Ok(())
            }
            "onBWDone" if self.check_bandwidth && self.phase == Phase::Connected => {
                self.check_bandwidth = false;
                let none: [Value; 0] = [];
                self.invoke(
                    StreamId::CONNECTION,
                    "_checkbw",
                    Purpose::IgnoreResponse,
                    Value::Null,
                    none,
                )?;
                Ok(())
            }
            // The server measures the bandwidth: it sends payload and expects a number.
            "onBWCheck" | "_onbwcheck" => {
                self.checks = self.checks.wrapping_add(1);
                self.command(
                    StreamId::CONNECTION,
                    "_result",
                    transaction,
                    [Value::Null, f64::from(self.checks).into()],
                )
            }
            _ => {
                let request = (transaction != 0.0).then(|| RequestId(transaction.to_bits()));
                self.event(Event::Call {
                    request,
                    name: name.to_owned(),
                    args,
                });
                Ok(())
            }
        }
    }

    fn handle_status(&mut self, stream: StreamId, status: Status) {
        let over = matches!(
            status.code.as_str(),
            "NetConnection.Connect.Closed"
                | "NetConnection.Connect.AppShutdown"
                | "NetConnection.Connect.IdleTimeout"
        );
        let code = status.code.clone();
        self.event(Event::Status {
            stream,
            status: Box::new(status),
        });
        if over && stream == StreamId::CONNECTION {
            self.end(Closed::ByServer(code));
        }
    }

    /// Extracts `onPlayStatus`, which is sent as a data message. Other data messages are not
    /// decoded, and invalid ones are ignored.
    fn extract_play_status(&mut self, message: &Message) {
        // A string marker and a length of twelve. AMF3 data begin with a selector byte.
        const START: &[u8] = b"\x02\x00\x0conPlayStatus";
        let body = match message.payload.first() {
            Some(0) => message.payload.get(1..).unwrap_or_default(),
            _ => &message.payload,
        };
        if !body.starts_with(START) {
            return;
        }
        let Ok(values) = amf::command::read(body) else {
            return;
        };
        if let Some(info) = values
            .into_iter()
            .skip(1)
            .find(|value| value.pairs().is_some())
        {
            self.handle_status(message.stream, Status::of(info));
        }
    }

    fn handle_control(&mut self, payload: &Bytes) -> Result<(), Error> {
        let control = UserControl::decode(payload)
            .map_err(|cause| Error::PeerMisbehaved(Misbehaviour::UserControl(cause)))?;
        let (stream, progress) = match control {
            UserControl::StreamBegin(stream) => (stream, Progress::Begin),
            UserControl::StreamEof(stream) => (stream, Progress::Eof),
            UserControl::StreamDry(stream) => (stream, Progress::Dry),
            UserControl::StreamIsRecorded(stream) => (stream, Progress::Recorded),
            UserControl::PingRequest(stamp) => {
                self.control(UserControl::PingResponse(stamp));
                return Ok(());
            }
            UserControl::SetBufferLength(..)
            | UserControl::PingResponse(_)
            | UserControl::BufferEmpty(_)
            | UserControl::BufferReady(_)
            | UserControl::Other(_) => return Ok(()),
        };
        self.event(Event::Progress { stream, progress });
        Ok(())
    }

    fn handle_object(&mut self, body: &Bytes, encoding: ObjectEncoding) -> Result<(), Error> {
        let message = ObjectMessage::decode(body, encoding, Bounds::UPDATES)
            .map_err(|cause| Error::PeerMisbehaved(Misbehaviour::Object(cause)))?;
        self.event(Event::Object(Box::new(message)));
        Ok(())
    }

    fn end(&mut self, reason: Closed) {
        if self.phase != Phase::Closed {
            self.phase = Phase::Closed;
            self.calls.clear();
            self.streams.clear();
            self.event(Event::Closed { reason });
        }
    }

    fn event(&mut self, event: Event) {
        self.output.push_back(Output::Event(event));
    }
}

fn first(args: Vec<Value>) -> Value {
    args.into_iter().next().unwrap_or_default()
}
