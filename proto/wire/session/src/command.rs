//! The format of a command message: name, transaction, command object, arguments (RTMP 1.0
//! §7.1.1). `connection` and `stream` handle the commands.

use amf::Value;
use bytes::{BufMut, BytesMut};
use rtmp::{Message, MessageKind, StreamId};

use crate::encoding::ObjectEncoding;
use crate::error::{Error, Misbehaviour};

/// A decoded command.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Command {
    pub(crate) name: String,
    /// `None` if it is no finite number.
    pub(crate) transaction: Option<Transaction>,
    pub(crate) object: Value,
    pub(crate) args: Vec<Value>,
}

/// A transaction id. It is only echoed, so any finite number is valid.
///
/// 0 means that no response is expected (RTMP 1.0 §7.1.1), but librtmp sends createStream with
/// it. Commands that are useless without their response therefore get one under id 0, too
/// ([`Command::transaction_or_zero`]); others do not ([`Command::expected_reply`]).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Transaction(f64);

impl Transaction {
    /// The transaction id of `connect` (RTMP 1.0 §7.2.1.1).
    pub(crate) const CONNECT: Self = Self(1.0);

    const NONE: Self = Self(0.0);

    pub(crate) fn new(number: f64) -> Option<Self> {
        number.is_finite().then_some(Self(number))
    }

    pub(crate) const fn number(self) -> f64 {
        self.0
    }
}

impl Command {
    /// Decodes the body of a command message of either kind.
    pub(crate) fn read(message: &Message) -> Result<Self, Error> {
        Self::decode(message).map_err(|cause| {
            Error::PeerMisbehaved(Misbehaviour::MalformedCommand {
                stream: message.stream,
                cause,
            })
        })
    }

    fn decode(message: &Message) -> Result<Self, String> {
        let body = behind_selector(message.kind, &message.payload);
        let mut values = amf::command::read(body)
            .map_err(|e| e.to_string())?
            .into_iter();
        let Some(Value::String(name)) = values.next() else {
            return Err("the name is not a string".into());
        };
        let transaction = values
            .next()
            .as_ref()
            .and_then(Value::as_f64)
            .and_then(Transaction::new);
        let object = values.next().unwrap_or_default();
        Ok(Self {
            name: name.as_ref().to_owned(),
            transaction,
            object,
            args: values.collect(),
        })
    }

    /// The transaction id for a response that is always sent.
    pub(crate) fn transaction_or_zero(&self) -> Transaction {
        self.transaction.unwrap_or(Transaction::NONE)
    }

    /// The transaction id for a response, if the peer expects one.
    pub(crate) fn expected_reply(&self) -> Option<Transaction> {
        self.transaction.filter(|t| *t != Transaction::NONE)
    }

    /// Argument `index`, if present.
    pub(crate) fn arg(&self, index: usize) -> Option<&Value> {
        self.args.get(index)
    }

    /// Argument `index`, if it is a string.
    pub(crate) fn text(&self, index: usize) -> Option<&str> {
        self.arg(index)?.as_str()
    }

    /// Argument `index`, if it is a number (which may still be NaN).
    pub(crate) fn number(&self, index: usize) -> Option<f64> {
        self.arg(index)?.as_f64()
    }
}

/// Whether messages of this kind are commands.
pub(crate) const fn is_command(kind: MessageKind) -> bool {
    matches!(kind, MessageKind::CommandAmf0 | MessageKind::CommandAmf3)
}

/// Skips the encoding selector of type 17. Only selector 0 exists; a body that begins otherwise
/// has none.
fn behind_selector(kind: MessageKind, payload: &[u8]) -> &[u8] {
    match payload {
        [0, rest @ ..] if kind == MessageKind::CommandAmf3 => rest,
        _ => payload,
    }
}

/// Encodes a command. Every client understands type 20. Type 17 is used only for clients with
/// object encoding 3, for values that exist only in AMF3.
///
/// Returns `None` if a value cannot be encoded, or not for this client.
pub(crate) fn command(
    stream: StreamId,
    encoding: ObjectEncoding,
    name: &str,
    transaction: f64,
    object: Value,
    args: impl IntoIterator<Item = Value>,
) -> Option<Message> {
    let mut values = vec![name.into(), Value::Number(transaction), object];
    values.extend(args);
    let amf3 = values.iter().any(needs_amf3);
    if amf3 && encoding == ObjectEncoding::Amf0 {
        return None;
    }
    let body = amf::amf0::write_all(&values).ok()?;
    let (kind, payload) = if amf3 {
        let mut selected = BytesMut::with_capacity(body.len() + 1);
        selected.put_u8(0);
        selected.extend_from_slice(&body);
        (MessageKind::CommandAmf3, selected.freeze())
    } else {
        (MessageKind::CommandAmf0, body)
    };
    Some(Message {
        kind,
        stream,
        time: 0,
        payload,
    })
}

/// Encodes a data message of type 18.
pub(crate) fn data(stream: StreamId, values: &[Value]) -> Option<Message> {
    let payload = amf::amf0::write_all(values).ok()?;
    Some(Message {
        kind: MessageKind::DataAmf0,
        stream,
        time: 0,
        payload,
    })
}

/// Converts a number to `u32` if it is an integer in range.
#[allow(
    clippy::cast_possible_truncation,
    reason = "checked to be whole and in range"
)]
pub(crate) fn whole(number: f64) -> Option<u32> {
    let fits = number.fract() == 0.0 && (0.0..=f64::from(u32::MAX)).contains(&number);
    fits.then_some(number as u32)
}

/// Whether a value exists only in AMF3. The AMF0 writer embeds such values as AMF3.
fn needs_amf3(value: &Value) -> bool {
    value.is_of_amf3() || value.children().any(needs_amf3)
}
