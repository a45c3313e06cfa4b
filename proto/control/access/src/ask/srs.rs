//! JSON as SRS sends it to `http_hooks`.

use model::url::{encode_path, sanitize_query};
use serde_json::{Value, json};

use super::{About, Answer, Body, Question, json_body};
use crate::Verb;

pub(super) fn request(asked: &Question, about: About) -> Body {
    let (app, name) = asked.split();
    let param = match asked.query.as_str() {
        "" => String::new(),
        query => format!("?{query}"),
    };
    let mut said = json!({
        // SRS never asks again: the first question is the nearest that its back ends know.
        "action": match (asked.verb, about) {
            (Verb::Publish, About::Begin | About::Again { .. }) => "on_publish",
            (Verb::Publish, About::End) => "on_unpublish",
            (_, About::Recorded) => "on_dvr",
            (Verb::Play | Verb::Read | Verb::Write | Verb::Peer | Verb::Increment | Verb::Append | Verb::Presence, About::Begin | About::Again { .. }) => "on_play",
            (Verb::Play | Verb::Read | Verb::Write | Verb::Peer | Verb::Increment | Verb::Append | Verb::Presence, About::End) => "on_stop",
        },
        "client_id": asked.client.to_string(),
        "ip": asked.ip(),
        "vhost": "__defaultVhost__",
        "app": app,
        "stream": name,
        "param": param,
        "tcUrl": tc_url(asked, app),
        "pageUrl": asked.page_url,
        "stream_url": format!("/{}", asked.path),
        "stream_id": asked.path,
        "server_id": "selvage",
        "service_id": "selvage",
    });
    if about == About::Recorded {
        said["cwd"] = Value::from("/");
        said["file"] = Value::from(asked.recording());
    }
    json_body(&said)
}

/// SRS takes the application from `tcUrl`, so its webhooks may rely on the two being the same.
fn tc_url(asked: &Question, app: &str) -> String {
    let url = format!("{}/{}", asked.server_url(), encode_path(app));
    match asked.tc_url.split_once('?') {
        Some((_, query)) => format!("{url}?{}", sanitize_query(query)),
        None => url,
    }
}

pub(super) fn answer(code: u16, body: &[u8]) -> Answer {
    let said: Value = serde_json::from_slice(body.trim_ascii()).unwrap_or_default();
    let said = said.get("code").unwrap_or(&said).as_i64();
    match (code, said) {
        (200 | 201, Some(0)) => Answer::YES,
        (200 | 201, None) => Answer::Unclear {
            expected: "0 or {\"code\": 0}",
        },
        _ => Answer::NO,
    }
}
