//! The server role of a session, from the first message to the end.

mod connecting;
mod object;
mod setup;

use std::time::Instant;

use amf::Value;
use model::prefetch::Footprint;
use rtmp::{Message, MessageKind, StreamId};

use crate::command::{Transaction, is_command};
use crate::connection::Connection;
use crate::error::{Error, Limit, Misuse};
use crate::event::{CloseReason, Event, Notice, Output, Refusal, Reply, RequestId};
use crate::limits::{ASKED_MAX, COMMAND_BYTES_MAX};
use crate::numbered::Cause;
use crate::refusal;
use crate::requests::{Pending, Requests};
use crate::status::{Code, Status};
pub use crate::stream::SampleAccess;
use connecting::{Connecting, waits_for_connect};
pub use setup::ServerSetup;

/// The NetConnection of one client and its message streams, as the server sees them.
///
/// The crate's documentation describes how to drive it.
#[derive(Debug)]
pub struct ServerSession {
    setup: ServerSetup,
    out: crate::outbox::Outbox,
    requests: Requests,
    phase: Phase,
    objects: object::Objects,
    dropped: u64,
    /// The status that ends the session names [`Cause::Dismissed`].
    is_dismissed: bool,
}

#[derive(Debug)]
enum Phase {
    /// Only `connect` is accepted.
    AwaitingConnect { until: Option<Instant> },
    /// `connect` awaits the shell's reply.
    Connecting(Box<Connecting>),
    /// `connect` was accepted.
    Connected(Box<Connection>),
    /// The session is over; all input is ignored.
    Closed,
}

impl ServerSession {
    /// Creates a session. The carrier's handshake must be complete.
    #[must_use]
    pub fn new(setup: ServerSetup, now: Instant) -> Self {
        let out = crate::outbox::Outbox::new(setup.client_id());
        let until = now.checked_add(setup.connect_timeout);
        Self {
            setup,
            out,
            requests: Requests::default(),
            phase: Phase::AwaitingConnect { until },
            objects: object::Objects::default(),
            dropped: 0,
            is_dismissed: false,
        }
    }

    /// Adds the heap memory that a media message of a publisher touches.
    pub fn footprint(&self, into: &mut Footprint) {
        self.out.footprint(into);
        if let Phase::Connected(connection) = &self.phase {
            connection.footprint(into);
        }
    }

    /// The `clientid` in status messages.
    #[must_use]
    pub fn client_id(&self) -> &str {
        self.out.client_id()
    }

    /// The number of messages that were dropped: media without a publish, undecodable data,
    /// unsupported message kinds.
    #[must_use]
    pub const fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Whether `connect` was accepted and the session is not over.
    #[must_use]
    pub const fn is_connected(&self) -> bool {
        match self.phase {
            Phase::Connected(_) => true,
            Phase::AwaitingConnect { .. } | Phase::Connecting(_) | Phase::Closed => false,
        }
    }

    /// Whether the session is over.
    #[must_use]
    pub const fn is_closed(&self) -> bool {
        match self.phase {
            Phase::Closed => true,
            Phase::AwaitingConnect { .. } | Phase::Connecting(_) | Phase::Connected(_) => false,
        }
    }

    /// Whether the buffered media of undecided publishes have reached
    /// [`EARLY_MEDIA_BYTES`](crate::limits::EARLY_MEDIA_BYTES). Stop reading from the peer
    /// while this holds; media beyond the limit are dropped.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        match &self.phase {
            Phase::Connected(connection) => connection.early_budget.is_full(),
            Phase::AwaitingConnect { .. } | Phase::Connecting(_) | Phase::Closed => false,
        }
    }

    /// Returns the next output. Drain it after every other call.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.out.pop()
    }

    /// When to call [`Self::handle_timeout`].
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        match &self.phase {
            Phase::AwaitingConnect { until } => *until,
            Phase::Connected(connection) => connection.deadline(),
            Phase::Connecting(_) | Phase::Closed => None,
        }
    }

    /// Handles a message of the peer.
    ///
    /// # Errors
    /// The peer violated the protocol or exceeded a limit. The session is over, without an
    /// [`Event::Closed`]. Write what is queued, which contains the reason, then close the
    /// connection.
    pub fn handle_message(&mut self, message: Message, now: Instant) -> Result<(), Error> {
        let result = self.dispatch(message, now);
        if let Err(error) = &result {
            self.report_violation(error);
        }
        result
    }

    /// Handles the reply to a request. It is ignored if the request was answered or withdrawn,
    /// since a withdrawal may cross it.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`]: the request was never made or does not take this reply; nothing
    /// has changed. Any other error is as for [`Self::handle_message`], caused by a message
    /// that was queued until this reply.
    pub fn handle_reply(
        &mut self,
        request: RequestId,
        reply: Reply,
        now: Instant,
    ) -> Result<(), Error> {
        if self.is_closed() {
            return Ok(());
        }
        let Some(pending) = self.requests.get(request).map_err(Error::ApiMisuse)? else {
            return Ok(());
        };
        if !accepts_reply(pending, &reply) {
            return Err(Error::ApiMisuse(Misuse::WrongReply(request)));
        }
        self.requests.close(request);
        match (pending, reply) {
            (Pending::Connect, Reply::Accept) => return self.accept_connect(now),
            (Pending::Connect, Reply::Refuse(refusal)) => self.refuse_connect(request, refusal),
            (Pending::Call(stream, transaction), Reply::Result(value)) => {
                let transaction = Some(transaction);
                if !self.out.result(stream, transaction, Value::Null, value) {
                    let why = "The result cannot be written.".to_owned();
                    self.call_failed(stream, transaction, why);
                }
            }
            (Pending::Call(stream, transaction), Reply::Failed(description)) => {
                self.call_failed(stream, Some(transaction), description);
            }
            (Pending::Call(stream, transaction), Reply::FailedBy(cause, description)) => {
                let mut status = Status::connection(Code::CallFailed).describe(description);
                if self.objects.is_numbered {
                    status = status.with(Cause::PROPERTY, cause.code());
                }
                self.out
                    .error(stream, Some(transaction), Value::Null, status);
            }
            (Pending::Publish(stream) | Pending::Play(stream), reply) => {
                if let Phase::Connected(connection) = &mut self.phase {
                    let (out, requests) = (&mut self.out, &mut self.requests);
                    connection.handle_reply(stream, request, reply, out, requests, now);
                }
            }
            // Excluded by `accepts_reply`.
            (
                Pending::Connect,
                Reply::AcceptRecorded | Reply::Result(_) | Reply::Failed(_) | Reply::FailedBy(..),
            )
            | (Pending::Call(..), Reply::Accept | Reply::AcceptRecorded | Reply::Refuse(_)) => {}
        }
        Ok(())
    }

    /// Handles a change of a stream that is published or played.
    pub fn handle_notice(&mut self, stream: StreamId, notice: Notice, now: Instant) {
        if let Phase::Connected(connection) = &mut self.phase {
            connection.handle_notice(stream, notice, &mut self.out, &mut self.requests, now);
        }
    }

    /// What a player waits for cannot be played. This ends the play; no `Finished` follows.
    pub fn fail_play(&mut self, stream: StreamId, why: String) {
        if let Phase::Connected(connection) = &mut self.phase {
            connection.fail_play(stream, why, &mut self.out, &mut self.requests);
        }
    }

    /// Records that bytes arrived from the peer, even if they do not complete a message: the
    /// peer is alive.
    pub fn handle_traffic(&mut self, now: Instant) {
        if let Phase::Connected(connection) = &mut self.phase {
            connection.ping.record_activity(now);
        }
    }

    /// Handles the passing of time.
    pub fn handle_timeout(&mut self, now: Instant) {
        match &mut self.phase {
            Phase::AwaitingConnect { until } => {
                if until.is_some_and(|until| until <= now) {
                    self.finish(CloseReason::ConnectTimeout);
                }
            }
            Phase::Connected(connection) => {
                if connection.handle_timeout(&mut self.out, now) {
                    self.finish(CloseReason::PingTimeout);
                }
            }
            Phase::Connecting(_) | Phase::Closed => {}
        }
    }

    /// Ends the session: the peer gets a status with the reason, and [`Event::Closed`] follows.
    /// Its streams get no [`Event::Finished`].
    ///
    /// Of the refusals, `AppShutdown` means that the application or the process ends,
    /// `Redirected` names another address, and `Failed` is sent as
    /// `NetConnection.Connect.Closed` with its description.
    pub fn close(&mut self, reason: Refusal, _now: Instant) {
        match &self.phase {
            Phase::Closed => return,
            Phase::AwaitingConnect { .. } => {}
            Phase::Connecting(connecting) => {
                let status = refusal::connect(reason, &connecting.at.to_string());
                let status = self.with_dismissal(status);
                let transaction = Some(connecting.transaction);
                self.out
                    .error(StreamId::CONNECTION, transaction, Value::Null, status);
                self.send_close();
            }
            Phase::Connected(connection) => {
                let status = match reason {
                    Refusal::Failed { description } => Status::connection(Code::ConnectClosed)
                        .describe(description)
                        .as_error(),
                    reason @ (Refusal::Rejected { .. }
                    | Refusal::Redirected { .. }
                    | Refusal::InvalidApp
                    | Refusal::AppShutdown
                    | Refusal::BadName
                    | Refusal::StreamNotFound) => {
                        refusal::connect(reason, &connection.at.to_string())
                    }
                };
                let status = self.with_dismissal(status);
                self.out.status(StreamId::CONNECTION, status);
                self.send_close();
            }
        }
        self.finish(CloseReason::Closed);
    }

    /// Requests that the client reconnect, to another address or to the same one, when it suits
    /// the client (enhanced RTMP v2, "Reconnect Request"). The session continues until the
    /// client leaves.
    ///
    /// Returns false, and sends nothing, if the client has not announced support.
    pub fn request_reconnect(&mut self, tc_url: Option<&str>, _now: Instant) -> bool {
        let Phase::Connected(connection) = &self.phase else {
            return false;
        };
        if !connection.capabilities.reconnect() {
            return false;
        }
        let mut status = Status::connection(Code::ConnectReconnectRequest);
        if let Some(url) = tc_url {
            status = status.with("tcUrl", url);
        }
        self.out.status(StreamId::CONNECTION, status);
        true
    }

    /// Measures how fast the client gets data: calls its `onBWCheck` some times, and then `onBWDone` with the figures, or
    /// without if it does not answer.
    pub fn measure_bandwidth(&mut self, now: Instant) {
        if let Phase::Connected(connection) = &mut self.phase {
            connection.measure_bandwidth(&mut self.out, now);
        }
    }

    /// Calls a method of the client, without a response.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`]: the session is not connected, or an argument cannot be encoded.
    pub fn call(
        &mut self,
        name: &str,
        args: impl IntoIterator<Item = Value>,
        _now: Instant,
    ) -> Result<(), Error> {
        if !self.is_connected() {
            return Err(Error::ApiMisuse(Misuse::NotConnected));
        }
        if !self.out.command(StreamId::CONNECTION, name, args) {
            return Err(Error::ApiMisuse(Misuse::Unwritable));
        }
        Ok(())
    }

    /// Calls a method of the client, and expects a response: [`Event::Answer`] has this number, which must not be 0.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`]: the session is not connected, or an argument cannot be encoded.
    pub fn ask(
        &mut self,
        call: u32,
        name: &str,
        args: impl IntoIterator<Item = Value>,
        _now: Instant,
    ) -> Result<(), Error> {
        let Phase::Connected(connection) = &mut self.phase else {
            return Err(Error::ApiMisuse(Misuse::NotConnected));
        };
        if connection.asked.len() >= ASKED_MAX {
            let why = format!("More than {ASKED_MAX} calls of this client have no answer.");
            let status = Status::connection(Code::CallFailed).describe(why);
            let value = status.info(self.out.client_id());
            self.out.event(Event::Answer {
                call,
                is_result: false,
                value,
            });
            return Ok(());
        }
        if !self.out.ask(name, call, args) {
            return Err(Error::ApiMisuse(Misuse::Unwritable));
        }
        connection.asked.insert(call);
        Ok(())
    }

    fn dispatch(&mut self, message: Message, now: Instant) -> Result<(), Error> {
        if is_command(message.kind) && message.payload.len() > COMMAND_BYTES_MAX {
            let len = message.payload.len();
            return Err(Error::LimitExceeded(Limit::CommandBytes { len }));
        }
        match &mut self.phase {
            Phase::AwaitingConnect { .. } => self.handle_connect(&message),
            Phase::Connecting(connecting) => {
                if waits_for_connect(message.kind) {
                    return connecting.queue(message);
                }
                self.dropped += 1;
                Ok(())
            }
            Phase::Connected(_) if is_object(message.kind) => {
                let done = self.handle_object_message(&message, now)?;
                self.dropped += u64::from(!done);
                Ok(())
            }
            Phase::Connected(connection) => {
                let done =
                    connection.handle_message(message, &mut self.out, &mut self.requests, now)?;
                self.dropped += u64::from(!done);
                Ok(())
            }
            Phase::Closed => Ok(()),
        }
    }

    /// Ends the session after a protocol violation and sends the reason. A peer that has not
    /// sent `connect` probably speaks another protocol, and gets nothing.
    fn report_violation(&mut self, error: &Error) {
        let why = match error {
            Error::PeerMisbehaved(what) => what.to_string(),
            Error::LimitExceeded(what) => what.to_string(),
            Error::ApiMisuse(_) => return,
        };
        match std::mem::replace(&mut self.phase, Phase::Closed) {
            Phase::Connecting(connecting) => {
                let status = Status::connection(Code::ConnectRejected).describe(why);
                let transaction = Some(connecting.transaction);
                self.out
                    .error(StreamId::CONNECTION, transaction, Value::Null, status);
                self.send_close();
            }
            Phase::Connected(_) => {
                let status = Status::connection(Code::ConnectClosed).describe(why);
                self.out.status(StreamId::CONNECTION, status.as_error());
                self.send_close();
            }
            Phase::AwaitingConnect { .. } | Phase::Closed => {}
        }
    }

    fn call_failed(&mut self, stream: StreamId, transaction: Option<Transaction>, why: String) {
        let status = Status::connection(Code::CallFailed).describe(why);
        self.out.error(stream, transaction, Value::Null, status);
    }

    fn send_close(&mut self) {
        self.out.command(StreamId::CONNECTION, "close", []);
    }

    fn finish(&mut self, reason: CloseReason) {
        self.phase = Phase::Closed;
        self.out.event(Event::Closed { reason });
    }
}

const fn is_object(kind: MessageKind) -> bool {
    matches!(
        kind,
        MessageKind::SharedObjectAmf0 | MessageKind::SharedObjectAmf3
    )
}

/// Whether a request takes this kind of reply.
const fn accepts_reply(pending: Pending, reply: &Reply) -> bool {
    match pending {
        Pending::Connect | Pending::Publish(_) => {
            matches!(reply, Reply::Accept | Reply::Refuse(_))
        }
        Pending::Play(_) => matches!(
            reply,
            Reply::Accept | Reply::AcceptRecorded | Reply::Refuse(_)
        ),
        Pending::Call(..) => matches!(
            reply,
            Reply::Result(_) | Reply::Failed(_) | Reply::FailedBy(..)
        ),
    }
}
