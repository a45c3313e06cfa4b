//! The first command of a client, `connect`, and the reply to it.

use std::collections::VecDeque;
use std::time::Instant;

use amf::Value;
use rtmp::{Message, MessageKind, StreamId, UserControl};

use super::{Phase, ServerSession, is_object};
use crate::command::{Command, Transaction, is_command};
use crate::connect;
use crate::connection::Connection;
use crate::error::{Error, Limit, Misbehaviour};
use crate::event::{Capabilities, CloseReason, Connect, Event, Refusal, RequestId};
use crate::limits::{WAITING_BYTES_MAX, WAITING_MESSAGES_MAX};
use crate::numbered::{CLUSTER, Cause};
use crate::ping::Ping;
use crate::refusal;
use crate::requests::Pending;
use crate::status::{Code, Status};

#[derive(Debug)]
pub(super) struct Connecting {
    pub(super) request: RequestId,
    pub(super) transaction: Transaction,
    pub(super) at: model::AppInstance,
    pub(super) query: String,
    pub(super) capabilities: Capabilities,
    /// Commands, user control and object requests that arrived before the reply to `connect`.
    pub(super) waiting: VecDeque<Message>,
    pub(super) waiting_bytes: usize,
    pub(super) has_application: bool,
    pub(super) calls_bandwidth_done: bool,
    /// The value of [`CLUSTER`].
    pub(super) cluster: Option<String>,
}

impl Connecting {
    pub(super) fn queue(&mut self, message: Message) -> Result<(), Error> {
        self.waiting_bytes += message.payload.len();
        if self.waiting.len() >= WAITING_MESSAGES_MAX || self.waiting_bytes > WAITING_BYTES_MAX {
            return Err(Error::LimitExceeded(Limit::WaitingForConnect));
        }
        self.waiting.push_back(message);
        Ok(())
    }
}

impl ServerSession {
    /// Handles the first message. User control is ignored, because some clients announce their
    /// buffer before they connect.
    pub(super) fn handle_connect(&mut self, message: &Message) -> Result<(), Error> {
        if message.kind == MessageKind::UserControl {
            return Ok(());
        }
        let before = |what: String| Error::PeerMisbehaved(Misbehaviour::BeforeConnect { what });
        if !is_command(message.kind) {
            return Err(before(format!("{:?}", message.kind)));
        }
        let command = Command::read(message)?;
        if command.name != "connect" {
            return Err(before(crate::status::cut(&command.name).to_owned()));
        }
        let transaction = command.transaction.unwrap_or(Transaction::CONNECT);
        let app = command
            .object
            .get("app")
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned();
        match connect::parse(command) {
            Ok(connect) => self.request_connect(transaction, connect),
            Err(_) => {
                let status = Status::connection(Code::ConnectInvalidApp)
                    .describe(Code::ConnectInvalidApp.description(&app));
                self.reject(transaction, status);
            }
        }
        Ok(())
    }

    fn request_connect(&mut self, transaction: Transaction, connect: Connect) {
        self.out.encoding = connect.encoding;
        let request = self.requests.open(Pending::Connect);
        self.phase = Phase::Connecting(Box::new(Connecting {
            request,
            transaction,
            at: connect.at.clone(),
            query: connect.query.clone(),
            capabilities: connect.capabilities.clone(),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            has_application: false,
            calls_bandwidth_done: true,
            cluster: None,
        }));
        self.out.event(Event::Connect {
            request,
            connect: Box::new(connect),
        });
    }

    /// Lets an application answer commands such as `FCPublish`: they become [`Event::Command`]. Call it before `connect`
    /// is accepted.
    pub fn offer_commands(&mut self) {
        if let Phase::Connecting(connecting) = &mut self.phase {
            connecting.has_application = true;
        }
    }

    /// Leaves `onBWDone` to the application. Call it before `connect` is accepted.
    pub fn omit_bandwidth_done(&mut self) {
        if let Phase::Connecting(connecting) = &mut self.phase {
            connecting.calls_bandwidth_done = false;
        }
    }

    /// Sets the Raft log that the edge follows, which the client gets as part of [`CLUSTER`]. Call it before `connect` is accepted.
    pub fn name_log(&mut self, log: u64) {
        if let Phase::Connecting(connecting) = &mut self.phase {
            connecting.cluster = Some(format!("{log:016x}/{}", connecting.at));
        }
    }

    /// The script has rejected or disconnected the client. Call it before the refusal of `connect` or [`Self::close`].
    pub const fn mark_dismissed(&mut self) {
        self.is_dismissed = true;
    }

    pub(super) fn with_dismissal(&self, status: Status) -> Status {
        match self.is_dismissed {
            true => status.with(Cause::PROPERTY, Cause::Dismissed.code()),
            false => status,
        }
    }

    /// Answers a command with the application's result. Without one, the session answers as it does without applications.
    pub fn settle_offer(
        &mut self,
        offer: &crate::offer::Offer,
        result: Option<Value>,
        _now: Instant,
    ) {
        if let Phase::Connected(connection) = &self.phase {
            connection.settle_offer(offer, result, &mut self.out, &mut self.requests);
        }
    }

    /// Sends the response in the order of Flash Media Server. The carrier sends what precedes
    /// StreamBegin: window, bandwidth, chunk size.
    pub(super) fn accept_connect(&mut self, now: Instant) -> Result<(), Error> {
        let connecting = match std::mem::replace(&mut self.phase, Phase::Closed) {
            Phase::Connecting(connecting) => connecting,
            other @ (Phase::AwaitingConnect { .. } | Phase::Connected(_) | Phase::Closed) => {
                self.phase = other;
                return Ok(());
            }
        };
        let (properties, status) = connect::accepted(
            &self.setup.version,
            self.out.encoding,
            &connecting.capabilities,
            self.setup.traceparent,
        );
        let status = match connecting.cluster {
            Some(cluster) => status.with(CLUSTER, cluster),
            None => status,
        };
        self.out
            .control(UserControl::StreamBegin(StreamId::CONNECTION));
        let info = status.info(self.out.client_id());
        self.out.result(
            StreamId::CONNECTION,
            Some(connecting.transaction),
            properties,
            info,
        );
        if connecting.calls_bandwidth_done {
            self.out.command(StreamId::CONNECTION, "onBWDone", []);
        }
        let ping = Ping::new(self.setup.ping_interval, self.setup.ping_timeout, now);
        let mut connection = Connection::new(
            connecting.at,
            connecting.query,
            connecting.capabilities,
            self.setup.sample_access,
            ping,
            now,
        );
        connection.takes_reserved = self.setup.takes_reserved;
        connection.has_application = connecting.has_application;
        self.phase = Phase::Connected(Box::new(connection));
        for message in connecting.waiting {
            self.handle_message(message, now)?;
        }
        Ok(())
    }

    pub(super) fn refuse_connect(&mut self, request: RequestId, refusal: Refusal) {
        let (transaction, app) = match &self.phase {
            Phase::Connecting(connecting) if connecting.request == request => {
                (connecting.transaction, connecting.at.to_string())
            }
            Phase::AwaitingConnect { .. }
            | Phase::Connecting(_)
            | Phase::Connected(_)
            | Phase::Closed => return,
        };
        let status = self.with_dismissal(refusal::connect(refusal, &app));
        self.reject(transaction, status);
    }

    /// Sends `_error` and a `close` command, and ends the session.
    fn reject(&mut self, transaction: Transaction, status: Status) {
        self.out
            .error(StreamId::CONNECTION, Some(transaction), Value::Null, status);
        self.send_close();
        self.finish(CloseReason::Refused);
    }
}

/// Whether a message may be queued until `connect` is decided. Media may not: a client knows
/// its message stream only from the response to createStream.
pub(super) fn waits_for_connect(kind: MessageKind) -> bool {
    is_command(kind) || is_object(kind) || kind == MessageKind::UserControl
}
