//! JSON as OvenMediaEngine sends it to the `ControlServerUrl` of `AdmissionWebhooks`.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::Hmac;
use model::url::{decode, encode, encode_path, sanitize_query};
use serde_json::{Value, json};
use sha1::Sha1;

use super::{About, Answer, Body, Question, json_body, mac};
use crate::Verb;

pub(super) fn request(asked: &Question, about: About, now: Duration) -> Body {
    let ip = asked.ip();
    let mut said = json!({
        "client": {
            "address": ip,
            "port": asked.port,
            "real_ip": ip,
        },
        "request": {
            "direction": match asked.verb {
                Verb::Publish => "incoming",
                Verb::Play | Verb::Read | Verb::Write | Verb::Peer | Verb::Increment | Verb::Append | Verb::Presence => "outgoing",
            },
            "protocol": asked.protocol_family("llhls"),
            // OvenMediaEngine never asks again: the first question is the nearest that its back ends know.
            "status": match about {
                About::Begin | About::Again { .. } => "opening",
                About::End | About::Recorded => "closing",
            },
            "url": url(asked, &asked.path),
            "time": model::date::rfc3339(now),
        },
    });
    if !asked.flash_ver.is_empty() {
        said["client"]["user_agent"] = Value::from(asked.flash_ver.as_str());
    }
    if about == About::End
        && let Some(name) = &asked.renamed
    {
        said["request"]["new_url"] = Value::from(url(asked, name));
    }
    json_body(&said)
}

/// `scheme://host/app/stream/file?query`. Slashes in the stream's name are encoded: otherwise the stream
/// `live/room/private` would look like a file of the stream `live/room`.
fn url(asked: &Question, path: &str) -> String {
    let (app, stream) = path.split_once('/').unwrap_or((path, ""));
    let mut url = format!("{}/{}/{}", asked.server_url(), encode(app), encode(stream));
    if !asked.file.is_empty() {
        url = format!("{url}/{}", encode_path(&asked.file));
    }
    match asked.query.as_str() {
        "" => url,
        query => format!("{url}?{}", sanitize_query(query)),
    }
}

/// HMAC-SHA1 in Base64 for addresses, without padding.
pub(super) fn signature(secret: &[u8], text: &str) -> (&'static str, String) {
    let mac = mac::<Hmac<Sha1>>(secret, text);
    ("x-ome-signature", URL_SAFE_NO_PAD.encode(mac))
}

pub(super) fn answer(asked: &Question, code: u16, body: &[u8]) -> Answer {
    let said: Value = match code {
        200 => serde_json::from_slice(body).unwrap_or_default(),
        _ => Value::Null,
    };
    let text = |key: &str| said.get(key).and_then(Value::as_str);
    match said.get("allowed") {
        Some(Value::Bool(true)) => {
            let path = match text("new_url").map(|url| path_of(url, &asked.file)) {
                Some(None) => {
                    let expected = "\"new_url\" as an address such as rtmp://host/app/stream";
                    return Answer::Unclear { expected };
                }
                path => path.flatten(),
            };
            // 0 is without an end.
            let lasts = said.get("lifetime").and_then(Value::as_u64);
            let lasts = lasts.filter(|lasts| *lasts > 0);
            Answer::Allowed {
                path,
                lasts: lasts.map(Duration::from_millis),
            }
        }
        Some(Value::Bool(false)) => Answer::Refused {
            why: text("reason").map(str::to_owned),
        },
        _ => Answer::Unclear {
            expected: "status 200 and {\"allowed\": true} or {\"allowed\": false}",
        },
    }
}

/// Application and stream of `new_url`, without the file that the viewer requested or another playlist.
fn path_of(url: &str, file: &str) -> Option<String> {
    let url = url::Url::parse(url).ok().filter(url::Url::has_host)?;
    let path = url.path().trim_matches('/');
    let is_file =
        |last: &str| !file.is_empty() && (decode(last) == file || last.ends_with(".m3u8"));
    let path = match path.rsplit_once('/') {
        Some((stream, last)) if stream.contains('/') && is_file(last) => stream,
        Some(_) => path,
        None => return None,
    };
    Some(decode(path).into_owned())
}
