//! The output queue of a session.

use std::collections::VecDeque;
use std::sync::Arc;

use amf::Value;
use model::prefetch::Footprint;
use rtmp::{Message, MessageKind, StreamId, UserControl};

use crate::command::{self, Transaction};
use crate::event::{Event, ObjectEncoding, Output};
use crate::status::Status;

/// The queue behind `poll_output`, with a method for each kind of message.
#[derive(Debug)]
pub(crate) struct Outbox {
    queue: VecDeque<Output>,
    client_id: Arc<str>,
    /// The client's AMF version, from `connect`.
    pub(crate) encoding: ObjectEncoding,
}

impl Outbox {
    pub(crate) fn new(client_id: Arc<str>) -> Self {
        Self {
            queue: VecDeque::new(),
            client_id,
            encoding: ObjectEncoding::Amf0,
        }
    }

    pub(crate) fn footprint(&self, into: &mut Footprint) {
        into.add_slots(&self.queue, 1);
    }

    pub(crate) fn pop(&mut self) -> Option<Output> {
        if self.queue.is_empty() {
            // The next output uses the first slot, which `footprint` names.
            self.queue.clear();
        }
        self.queue.pop_front()
    }

    pub(crate) fn client_id(&self) -> &str {
        &self.client_id
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.queue.push_back(Output::Event(event));
    }

    /// Logs a refused request: it exceeded a limit, or its name is invalid.
    pub(crate) fn limited(&mut self, why: &str) {
        self.event(Event::Limited { why: why.into() });
    }

    /// Queues an encoded message.
    pub(crate) fn message(&mut self, message: Message) {
        self.queue.push_back(Output::Message(message));
    }

    /// Queues a user control message; those travel on stream 0 (RTMP 1.0 §6.2).
    pub(crate) fn control(&mut self, event: UserControl) {
        self.queue.push_back(Output::Message(Message {
            kind: MessageKind::UserControl,
            stream: StreamId::CONNECTION,
            time: 0,
            payload: event.encode(),
        }));
    }

    /// Queues a command without command object that expects no response. Returns false if an
    /// argument cannot be encoded.
    pub(crate) fn command(
        &mut self,
        stream: StreamId,
        name: &str,
        args: impl IntoIterator<Item = Value>,
    ) -> bool {
        self.write(stream, name, 0.0, Value::Null, args)
    }

    /// Queues a call whose response has this number. Returns false if an argument cannot be encoded.
    pub(crate) fn ask(
        &mut self,
        name: &str,
        call: u32,
        args: impl IntoIterator<Item = Value>,
    ) -> bool {
        self.write(StreamId::CONNECTION, name, call.into(), Value::Null, args)
    }

    /// Queues `onStatus`. Values of the application that cannot be encoded are omitted.
    pub(crate) fn status(&mut self, stream: StreamId, status: Status) {
        let plain = status.plain();
        let info = status.info(&self.client_id);
        if !self.command(stream, "onStatus", [info]) {
            let info = plain.info(&self.client_id);
            self.command(stream, "onStatus", [info]);
        }
    }

    /// Queues `_result`, if a response is expected. Returns false if the value cannot be
    /// encoded.
    pub(crate) fn result(
        &mut self,
        stream: StreamId,
        transaction: Option<Transaction>,
        object: Value,
        value: Value,
    ) -> bool {
        transaction.is_none_or(|t| self.write(stream, "_result", t.number(), object, [value]))
    }

    /// Queues `_error`, if a response is expected. Values are handled as in [`Self::status`].
    pub(crate) fn error(
        &mut self,
        stream: StreamId,
        transaction: Option<Transaction>,
        object: Value,
        status: Status,
    ) {
        if let Some(transaction) = transaction {
            let number = transaction.number();
            let plain = status.plain();
            let info = status.info(&self.client_id);
            if !self.write(stream, "_error", number, object.clone(), [info]) {
                let info = plain.info(&self.client_id);
                self.write(stream, "_error", number, object, [info]);
            }
        }
    }

    /// Queues a data message.
    pub(crate) fn data(&mut self, stream: StreamId, values: &[Value]) {
        if let Some(message) = command::data(stream, values) {
            self.queue.push_back(Output::Message(message));
        }
    }

    fn write(
        &mut self,
        stream: StreamId,
        name: &str,
        transaction: f64,
        object: Value,
        args: impl IntoIterator<Item = Value>,
    ) -> bool {
        let message = command::command(stream, self.encoding, name, transaction, object, args);
        let written = message.is_some();
        self.queue.extend(message.map(Output::Message));
        written
    }
}
