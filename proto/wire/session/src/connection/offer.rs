//! The server's own answers to [offers](Offer).

use amf::Value;

use super::Connection;
use super::calls::{respond, respond_always, respond_and_call_back};
use crate::command::{Command, Transaction};
use crate::offer::Offer;
use crate::outbox::Outbox;
use crate::requests::Requests;
use crate::status::Code;

pub(super) fn is_offered(name: &str) -> bool {
    callback(name).is_some() || matches!(name, "releaseStream" | "getStreamLength")
}

/// The call that encoders and players wait for.
fn callback(name: &str) -> Option<(&'static str, Code)> {
    match name {
        "FCPublish" => Some(("onFCPublish", Code::PublishStart)),
        "FCUnpublish" => Some(("onFCUnpublish", Code::UnpublishSuccess)),
        "FCSubscribe" => Some(("onFCSubscribe", Code::PlayStart)),
        "FCUnsubscribe" => Some(("onFCUnsubscribe", Code::PlayStop)),
        _ => None,
    }
}

impl Connection {
    /// Responds with the application's result, or else as a server without applications.
    pub(crate) fn settle_offer(
        &self,
        offer: &Offer,
        result: Option<Value>,
        out: &mut Outbox,
        requests: &mut Requests,
    ) {
        let stream = offer.stream;
        let command = &Command {
            name: offer.name.clone(),
            transaction: offer.transaction.and_then(Transaction::new),
            object: Value::Null,
            args: offer.args.clone(),
        };
        let is_length = command.name == "getStreamLength";
        match (result, callback(&command.name)) {
            (Some(value), _) if is_length => respond_always(stream, command, out, value),
            (Some(value), _) => respond(stream, command, out, value),
            (None, Some((name, code))) => respond_and_call_back(stream, command, out, name, code),
            (None, None) if is_length => self.ask_length(stream, command, out, requests),
            // Encoders release a name that an earlier connection of theirs may still hold. The
            // log decides who holds it, so this only sends the expected response.
            (None, None) => respond(stream, command, out, Value::Null),
        }
    }
}
