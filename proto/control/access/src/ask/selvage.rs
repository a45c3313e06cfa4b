//! One JSON object, for back ends that are written for this server.

use std::time::Duration;

use hmac::Hmac;
use serde_json::{Value, json};
use sha2::Sha256;

use super::text::duration;
use super::{About, Answer, Body, Question, json_body, mac};

pub(super) fn request(asked: &Question, about: About) -> Body {
    let (key, is_again) = match about {
        About::Begin => ("ask", false),
        About::Again { .. } => ("ask", true),
        About::End => ("ended", false),
        About::Recorded => ("recorded", false),
    };
    let mut said = json!({
        key: asked.verb.to_string(),
        "at": asked.path,
        "query": asked.query,
        "address": asked.ip(),
        "protocol": asked.protocol,
        "page": asked.page_url,
        "client": asked.client.to_string(),
        "epoch": asked.epoch,
    });
    if !asked.bearer.is_empty() {
        said["token"] = Value::from(asked.bearer.as_str());
    }
    if let Some((user, password)) = &asked.login {
        said["user"] = Value::from(user.as_str());
        said["password"] = Value::from(password.as_str());
    }
    if is_again {
        said["again"] = Value::Bool(true);
    }
    if about == About::Recorded {
        said["file"] = Value::from(asked.recording());
    }
    if let Some(name) = &asked.renamed {
        said["as"] = Value::from(name.as_str());
    }
    json_body(&said)
}

/// HMAC-SHA256 in hexadecimal digits.
pub(super) fn signature(secret: &[u8], text: &str) -> (&'static str, String) {
    let mac = mac::<Hmac<Sha256>>(secret, text);
    ("x-selvage-signature", hex::encode(mac))
}

pub(super) fn answer(code: u16, body: &[u8]) -> Answer {
    let said: Value = serde_json::from_slice(body).unwrap_or_default();
    let text = |key: &str| said.get(key).and_then(Value::as_str).map(str::to_owned);
    let lasts: Option<Duration> = match said.get("for") {
        None | Some(Value::Null) => None,
        Some(value) => match duration(value) {
            Some(lasts) => Some(lasts),
            None => {
                let expected = "\"for\" as a time such as \"90s\", \"5m\" or \"1h\"";
                return Answer::Unclear { expected };
            }
        },
    };
    match said.get("allow") {
        Some(Value::Bool(true)) if code < 300 => Answer::Allowed {
            path: text("as"),
            lasts,
        },
        Some(Value::Bool(_)) => Answer::Refused { why: text("why") },
        _ if (400..500).contains(&code) => Answer::NO,
        _ => Answer::Unclear {
            expected: "{\"allow\": true} or {\"allow\": false}",
        },
    }
}
