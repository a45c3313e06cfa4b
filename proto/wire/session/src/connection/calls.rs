//! Remote calls of the peer, and responses to its commands.

use amf::Value;
use rtmp::StreamId;

use crate::command::{Command, Transaction};
use crate::connect::session_id;
use crate::event::{Event, RequestId};
use crate::limits::{METHOD_NAME_MAX, OPEN_CALLS_MAX, RESUME_NEXT_MAX};
use crate::name;
use crate::outbox::Outbox;
use crate::requests::Requests;
use crate::status::{Code, Status};

/// FCPublish and its siblings: a response, and a callback that encoders wait for.
pub(super) fn respond_and_call_back(
    stream: StreamId,
    command: &Command,
    out: &mut Outbox,
    callback: &str,
    code: Code,
) {
    let Some(text) = command.text(0) else {
        return respond_error(
            stream,
            command,
            out,
            format!("{} needs a name.", command.name),
        );
    };
    respond(stream, command, out, Value::Null);
    let name = crate::status::cut(name::shown(text));
    let info = Status::connection(code)
        .describe(name)
        .info(out.client_id());
    out.command(StreamId::CONNECTION, callback, [info]);
}

pub(super) fn call(stream: StreamId, command: &Command, out: &mut Outbox, requests: &mut Requests) {
    if command.name.is_empty() || command.name.len() > METHOD_NAME_MAX {
        return respond_error(
            stream,
            command,
            out,
            Code::CallFailed.description(&command.name),
        );
    }
    let Some(request) = open_request(stream, command, out, requests) else {
        return;
    };
    out.event(Event::Call {
        request,
        name: command.name.clone(),
        args: command.args.clone(),
    });
}

/// `selvage.resume(session, next)`: 32 hexadecimal digits and a number from 1.
pub(super) fn resume(
    stream: StreamId,
    command: &Command,
    out: &mut Outbox,
    requests: &mut Requests,
) {
    let session = command.text(0).and_then(session_id);
    let next = command.number(1).and_then(resume_number);
    let (Some(session), Some(next)) = (session, next) else {
        let text = "selvage.resume needs 32 hexadecimal digits and a number from 1.";
        return respond_error(stream, command, out, text.to_owned());
    };
    if let Some(request) = open_request(stream, command, out, requests) {
        out.event(Event::Resume {
            request,
            session,
            next,
        });
    }
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "checked to be whole and in the range where doubles are exact"
)]
fn resume_number(number: f64) -> Option<u64> {
    let fits = number.fract() == 0.0 && (1.0..=RESUME_NEXT_MAX as f64).contains(&number);
    fits.then_some(number as u64)
}

/// Opens a request for a remote call. The inner `None`: the peer expects no response. The outer
/// `None`: too many calls are open, and the error has been sent.
#[allow(
    clippy::option_option,
    reason = "two things may be absent, for two reasons"
)]
fn open_request(
    stream: StreamId,
    command: &Command,
    out: &mut Outbox,
    requests: &mut Requests,
) -> Option<Option<RequestId>> {
    let Some(transaction) = command.expected_reply() else {
        return Some(None);
    };
    let request = requests.open_call(stream, transaction);
    if request.is_none() {
        let why = format!("More than {OPEN_CALLS_MAX} calls are open.");
        out.limited(&why);
        respond_error(stream, command, out, why);
    }
    request.map(Some)
}

/// Responds to a command that always needs a response.
pub(super) fn respond_always(stream: StreamId, command: &Command, out: &mut Outbox, value: Value) {
    out.result(
        stream,
        Some(command.transaction_or_zero()),
        Value::Null,
        value,
    );
}

/// Responds if the peer expects it.
pub(super) fn respond(stream: StreamId, command: &Command, out: &mut Outbox, value: Value) {
    out.result(stream, command.expected_reply(), Value::Null, value);
}

pub(super) fn respond_error(stream: StreamId, command: &Command, out: &mut Outbox, why: String) {
    send_error(stream, command.expected_reply(), out, why);
}

pub(super) fn send_error(
    stream: StreamId,
    transaction: Option<Transaction>,
    out: &mut Outbox,
    why: String,
) {
    let status = Status::connection(Code::CallFailed).describe(why);
    out.error(stream, transaction, Value::Null, status);
}
