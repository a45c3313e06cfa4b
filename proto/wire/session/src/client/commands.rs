//! Commands of NetConnection and NetStream that a client sends.

use std::collections::btree_map::Entry;

use amf::Value;
use model::SessionId;
use rtmp::{Message, MessageKind, StreamId, UserControl};

use super::limits::{CALLS_OPEN_MAX, STREAMS_MAX};
use super::{CallId, ClientSession, Error, Misuse, Output, Phase, Purpose, StreamUse};
use crate::event::{ObjectEncoding, PlayStart, PublishMode, RequestId};
use crate::object::ObjectMessage;

/// The arguments of `play`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PlayRequest {
    /// The start position.
    pub start: PlayStart,
    /// Seconds to play; `None` plays to the end.
    pub seconds: Option<f64>,
    /// Whether it replaces the current play of the stream; otherwise it is appended.
    pub reset: bool,
}

impl Default for PlayRequest {
    fn default() -> Self {
        Self {
            start: PlayStart::LiveOrRecorded,
            seconds: None,
            reset: true,
        }
    }
}

impl ClientSession {
    /// `createStream`. The response is `Event::StreamReady`.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected, [`Error::LimitExceeded`] if too many streams or
    /// calls are open.
    pub fn create_stream(&mut self) -> Result<CallId, Error> {
        self.check_connected()?;
        if self.streams.len() >= STREAMS_MAX {
            return Err(Error::LimitExceeded("streams"));
        }
        let none: [Value; 0] = [];
        self.invoke(
            StreamId::CONNECTION,
            "createStream",
            Purpose::CreateStream,
            Value::Null,
            none,
        )
    }

    /// `releaseStream`, which encoders send before `publish`. The response is ignored.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub fn release_stream(&mut self, name: &str) -> Result<(), Error> {
        self.call_ignoring_response("releaseStream", name)
    }

    /// `FCPublish`, which encoders send before `publish`. The server may call `onFCPublish`.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub fn fc_publish(&mut self, name: &str) -> Result<(), Error> {
        self.call_ignoring_response("FCPublish", name)
    }

    /// `publish` on a message stream. The response is an `Event::Status`. `name` may have a
    /// type prefix and a query string.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected or the stream does not exist.
    pub fn publish(
        &mut self,
        stream: StreamId,
        name: &str,
        mode: PublishMode,
    ) -> Result<(), Error> {
        let mode = match mode {
            PublishMode::Live => "live",
            PublishMode::Record => "record",
            PublishMode::Append => "append",
            PublishMode::AppendWithGap => "appendWithGap",
        };
        *self.stream_mut(stream)? = StreamUse::Publishing {
            name: name.to_owned(),
        };
        self.command(
            stream,
            "publish",
            0.0,
            [Value::Null, name.into(), mode.into()],
        )
    }

    /// `play` on a message stream. The response is an `Event::Status`, followed by messages.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected or the stream does not exist.
    pub fn play(
        &mut self,
        stream: StreamId,
        name: &str,
        request: PlayRequest,
    ) -> Result<(), Error> {
        // RTMP 1.0 §7.2.2.1 specifies seconds, but Flash Player, librtmp and FFmpeg send
        // milliseconds, so servers expect them.
        let start = match request.start {
            PlayStart::LiveOrRecorded => -2000.0,
            PlayStart::Live => -1000.0,
            PlayStart::Recorded(second) => second * 1000.0,
        };
        *self.stream_mut(stream)? = StreamUse::Playing;
        let args = [
            Value::Null,
            name.into(),
            start.into(),
            request
                .seconds
                .map_or(-1000.0, |seconds| seconds * 1000.0)
                .into(),
            request.reset.into(),
        ];
        self.command(stream, "play", 0.0, args)
    }

    /// `closeStream`: ends the publish or play. The message stream can be used again.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected or the stream does not exist.
    pub fn close_stream(&mut self, stream: StreamId) -> Result<(), Error> {
        *self.stream_mut(stream)? = StreamUse::Idle;
        self.command(stream, "closeStream", 0.0, [Value::Null])
    }

    /// `FCUnpublish` if the stream publishes, then `deleteStream`.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected or the stream does not exist.
    pub fn delete_stream(&mut self, stream: StreamId) -> Result<(), Error> {
        self.check_connected()?;
        let Entry::Occupied(entry) = self.streams.entry(stream) else {
            return Err(Error::ApiMisuse(Misuse::NoSuchStream));
        };
        match entry.remove() {
            StreamUse::Publishing { name } => self.call_ignoring_response("FCUnpublish", &name)?,
            StreamUse::Idle | StreamUse::Playing => {}
        }
        let id = f64::from(stream.0).into();
        self.command(StreamId::CONNECTION, "deleteStream", 0.0, [Value::Null, id])
    }

    /// `pause`, or resume, at a position in milliseconds.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected or the stream does not exist.
    pub fn pause(&mut self, stream: StreamId, pause: bool, millis: f64) -> Result<(), Error> {
        self.stream_mut(stream)?;
        self.command(
            stream,
            "pause",
            0.0,
            [Value::Null, pause.into(), millis.into()],
        )
    }

    /// Announces the client's buffer length in milliseconds.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected or the stream does not exist.
    pub fn set_buffer_length(&mut self, stream: StreamId, millis: u32) -> Result<(), Error> {
        self.stream_mut(stream)?;
        self.control(UserControl::SetBufferLength(stream, millis));
        Ok(())
    }

    /// Calls a method of the server. The response is `Event::Result` or `Event::Failed`.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected, [`Error::LimitExceeded`] if too many calls are
    /// open, [`Error::Unwritable`] if AMF0 cannot represent a value.
    pub fn call(
        &mut self,
        name: &str,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<CallId, Error> {
        self.check_connected()?;
        self.invoke(StreamId::CONNECTION, name, Purpose::Call, Value::Null, args)
    }

    /// Calls a method of the server without a response.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub fn notify(
        &mut self,
        name: &str,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<(), Error> {
        self.check_connected()?;
        let args = std::iter::once(Value::Null).chain(args);
        self.command(StreamId::CONNECTION, name, 0.0, args)
    }

    /// Responds to a call of the server: `_result` with a value, or `_error` with
    /// `NetConnection.Call.Failed` and a description.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub fn answer(
        &mut self,
        request: RequestId,
        answer: Result<Value, String>,
    ) -> Result<(), Error> {
        self.check_connected()?;
        let (name, value) = match answer {
            Ok(value) => ("_result", value),
            Err(description) => (
                "_error",
                Value::object([
                    ("level", Value::from("error")),
                    ("code", "NetConnection.Call.Failed".into()),
                    ("description", description.into()),
                ]),
            ),
        };
        let transaction = f64::from_bits(request.0);
        self.command(
            StreamId::CONNECTION,
            name,
            transaction,
            [Value::Null, value],
        )
    }

    /// Sends audio, video or data unchanged, on the message's stream.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected or the stream does not exist.
    pub fn send(&mut self, message: Message) -> Result<(), Error> {
        self.stream_mut(message.stream)?;
        self.output.push_back(Output::Message(message));
        Ok(())
    }

    /// Sends a data message (`NetStream.send`): the handler's name and its arguments.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected or the stream does not exist,
    /// [`Error::Unwritable`] if AMF0 cannot represent a value.
    pub fn send_data(
        &mut self,
        stream: StreamId,
        time: u32,
        handler: &str,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<(), Error> {
        self.stream_mut(stream)?;
        let values: Vec<Value> = std::iter::once(handler.into()).chain(args).collect();
        let payload = amf::amf0::write_all(&values).map_err(Error::Unwritable)?;
        self.output.push_back(Output::Message(Message {
            kind: MessageKind::DataAmf0,
            stream,
            time,
            payload,
        }));
        Ok(())
    }

    /// Announces that the object requests of this connection continue a session that other
    /// connections share, at this sequence number (from 1). Only our servers support it. The
    /// response is that of a call.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub fn resume(&mut self, session: SessionId, next: u64) -> Result<CallId, Error> {
        #[allow(
            clippy::cast_precision_loss,
            reason = "numbers of requests stay far below 2^53"
        )]
        let next = next as f64;
        self.call(
            "selvage.resume",
            [session.to_string().into(), Value::from(next)],
        )
    }

    /// Sends a message about a shared object: type 16 on an AMF3 connection, otherwise type 19.
    /// [`RemoteObject`](super::RemoteObject) creates such messages.
    ///
    /// # Errors
    /// [`Error::ApiMisuse`] if not connected.
    pub fn send_object(&mut self, message: &ObjectMessage) -> Result<(), Error> {
        self.check_connected()?;
        let kind = match self.encoding {
            ObjectEncoding::Amf0 => MessageKind::SharedObjectAmf0,
            ObjectEncoding::Amf3 => MessageKind::SharedObjectAmf3,
        };
        self.output.push_back(Output::Message(Message {
            kind,
            stream: StreamId::CONNECTION,
            time: 0,
            payload: message.encode(self.encoding),
        }));
        Ok(())
    }

    fn call_ignoring_response(&mut self, method: &str, name: &str) -> Result<(), Error> {
        self.check_connected()?;
        let args = [Value::from(name)];
        self.invoke(
            StreamId::CONNECTION,
            method,
            Purpose::IgnoreResponse,
            Value::Null,
            args,
        )?;
        Ok(())
    }

    /// Sends a command that expects a response.
    pub(super) fn invoke(
        &mut self,
        stream: StreamId,
        name: &str,
        purpose: Purpose,
        object: Value,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<CallId, Error> {
        if self.calls.len() >= CALLS_OPEN_MAX {
            // Calls whose response is ignored are dropped first: some servers never respond to
            // them.
            let Some(oldest) = self
                .calls
                .iter()
                .find(|(_, p)| **p == Purpose::IgnoreResponse)
                .map(|(call, _)| *call)
            else {
                return Err(Error::LimitExceeded("calls"));
            };
            self.calls.remove(&oldest);
        }
        let call = CallId(self.next_call);
        let args = std::iter::once(object).chain(args);
        self.command(stream, name, f64::from(call.0), args)?;
        // 0 means that no response is expected.
        self.next_call = self.next_call.checked_add(1).unwrap_or(1);
        self.calls.insert(call, purpose);
        Ok(call)
    }

    pub(super) fn command(
        &mut self,
        stream: StreamId,
        name: &str,
        transaction: f64,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<(), Error> {
        let values: Vec<Value> = [name.into(), transaction.into()]
            .into_iter()
            .chain(args)
            .collect();
        let payload = amf::amf0::write_all(&values).map_err(Error::Unwritable)?;
        self.output.push_back(Output::Message(Message {
            kind: MessageKind::CommandAmf0,
            stream,
            time: 0,
            payload,
        }));
        Ok(())
    }

    pub(super) fn control(&mut self, control: UserControl) {
        self.output.push_back(Output::Message(Message {
            kind: MessageKind::UserControl,
            stream: StreamId::CONNECTION,
            time: 0,
            payload: control.encode(),
        }));
    }

    fn check_connected(&self) -> Result<(), Error> {
        match self.phase {
            Phase::Connected => Ok(()),
            Phase::Connecting { .. } => Err(Error::ApiMisuse(Misuse::NotConnected)),
            Phase::Closed => Err(Error::ApiMisuse(Misuse::Closed)),
        }
    }

    fn stream_mut(&mut self, stream: StreamId) -> Result<&mut StreamUse, Error> {
        self.check_connected()?;
        self.streams
            .get_mut(&stream)
            .ok_or(Error::ApiMisuse(Misuse::NoSuchStream))
    }
}
