//! Responses of the server to calls.

use amf::Value;
use rtmp::StreamId;

use super::{
    CallId, ClientSession, Closed, Error, Event, Misbehaviour, Phase, Purpose, Rejection, Status,
    StreamUse, Welcome, first,
};
use crate::event::{Capabilities, ObjectEncoding};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Response {
    Result,
    Error,
}

impl ClientSession {
    pub(super) fn handle_response(
        &mut self,
        transaction: f64,
        object: Value,
        args: Vec<Value>,
        answer: Response,
    ) -> Result<(), Error> {
        let Some((call, purpose)) = self.take_call(transaction) else {
            // A late or unknown response, or the error of a publish or play, which have
            // transaction id 0.
            if answer == Response::Error {
                self.handle_status(StreamId::CONNECTION, Status::of(first(args)));
            }
            return Ok(());
        };
        match (purpose, answer) {
            (Purpose::Connect, Response::Result) => self.welcome(object, first(args)),
            (Purpose::Connect, Response::Error) => self.reject(first(args)),
            (Purpose::CreateStream, Response::Result) => {
                let stream = first(args)
                    .as_f64()
                    .and_then(whole)
                    .filter(|id| *id != 0)
                    .map(StreamId)
                    .ok_or(Error::PeerMisbehaved(Misbehaviour::NotAStreamId))?;
                self.streams.insert(stream, StreamUse::Idle);
                self.event(Event::StreamReady { call, stream });
            }
            (Purpose::Call, Response::Result) => {
                self.event(Event::Result {
                    call,
                    value: first(args),
                });
            }
            (Purpose::Call | Purpose::CreateStream, Response::Error) => {
                let status = Box::new(Status::of(first(args)));
                self.event(Event::Failed { call, status });
            }
            (Purpose::IgnoreResponse, Response::Result | Response::Error) => {}
        }
        Ok(())
    }

    fn take_call(&mut self, transaction: f64) -> Option<(CallId, Purpose)> {
        let call = CallId(whole(transaction)?);
        Some((call, self.calls.remove(&call)?))
    }

    fn welcome(&mut self, properties: Value, info: Value) {
        let status = Status::of(info);
        if status.is_error() {
            return self.reject(status.info);
        }
        self.phase = Phase::Connected;
        if let Some(number) = status.info.get("objectEncoding").and_then(Value::as_f64) {
            self.encoding = if number == 3.0 {
                ObjectEncoding::Amf3
            } else {
                ObjectEncoding::Amf0
            };
        }
        let capabilities = capabilities(&properties, &status.info);
        self.event(Event::Connected(Box::new(Welcome {
            properties,
            info: status.info,
            encoding: self.encoding,
            capabilities,
        })));
    }

    fn reject(&mut self, info: Value) {
        let application = info.get("application").cloned().unwrap_or_default();
        let redirect = info
            .get("ex")
            .and_then(|ex| ex.get("redirect"))
            .and_then(Value::as_str)
            .map(ToOwned::to_owned);
        let status = Status::of(info);
        self.event(Event::Rejected(Box::new(Rejection {
            status,
            application,
            redirect,
        })));
        self.end(Closed::Rejected);
    }
}

/// The capabilities that an enhanced-RTMP server announces in either object. Red5 writes
/// `CapsEx`.
fn capabilities(properties: &Value, info: &Value) -> Capabilities {
    let find = |key: &str| info.get(key).or_else(|| properties.get(key));
    let mut codecs: Vec<String> = Vec::new();
    if let Some(Value::StrictArray(list)) = find("fourCcList") {
        codecs.extend(list.iter().filter_map(Value::as_str).map(ToOwned::to_owned));
    }
    for map in ["videoFourCcInfoMap", "audioFourCcInfoMap"] {
        let pairs = find(map).and_then(Value::pairs).unwrap_or_default();
        codecs.extend(pairs.iter().map(|(name, _)| name.to_string()));
    }
    codecs.sort();
    codecs.dedup();
    let caps_ex = find("capsEx")
        .or_else(|| find("CapsEx"))
        .and_then(Value::as_f64)
        .and_then(whole)
        .unwrap_or(0);
    Capabilities { codecs, caps_ex }
}

/// Converts a number to a 32-bit id.
fn whole(number: f64) -> Option<u32> {
    let id = u64::from(u32::MAX);
    (number >= 0.0 && number <= id as f64 && number.fract() == 0.0).then(|| {
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "checked: a whole number within the range"
        )]
        let id = number as u32;
        id
    })
}
