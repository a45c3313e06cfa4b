//! Forms, as nginx-rtmp sends them.

use model::url;

use super::{About, Answer, Body, Question};
use crate::Verb;

pub(super) fn request(asked: &Question, about: About) -> Body {
    let (app, name) = asked.split();
    let (ip, client) = (asked.ip(), asked.client.to_string());
    let call = match about {
        About::Begin => asked.verb.to_string(),
        About::Again { .. } => format!("update_{}", asked.verb),
        About::End => format!("{}_done", asked.verb),
        About::Recorded => "record_done".to_owned(),
    };
    let mut fields = vec![
        ("app", app),
        ("flashver", &asked.flash_ver),
        ("swfurl", &asked.swf_url),
        ("tcurl", &asked.tc_url),
        ("pageurl", &asked.page_url),
        ("addr", &ip),
        ("clientid", &client),
        ("call", &call),
    ];
    let times = match about {
        About::Again { after, media_time } => {
            Some((after.as_secs().to_string(), media_time.to_string()))
        }
        About::Begin | About::End | About::Recorded => None,
    };
    if let Some((time, timestamp)) = &times {
        fields.extend([("time", time.as_str()), ("timestamp", timestamp)]);
    }
    let recording = asked.recording();
    if about == About::Recorded {
        // The name of the recorder in `nginx.conf`.
        fields.extend([("recorder", ""), ("name", name), ("path", &recording)]);
    } else {
        fields.push(("name", name));
    }
    if about == About::Begin {
        fields.extend(match asked.verb {
            Verb::Publish => vec![("type", asked.publish_type)],
            Verb::Play
            | Verb::Read
            | Verb::Write
            | Verb::Peer
            | Verb::Increment
            | Verb::Append
            | Verb::Presence => {
                vec![("start", "4294966296"), ("duration", "0"), ("reset", "0")]
            }
        });
    }
    let pairs = fields
        .iter()
        .map(|(key, value)| format!("{key}={}", url::encode(value)));
    // Rack and Laravel take the method of a request from `_method`, and may answer OPTIONS with 200.
    let reserved = fields.iter().map(|(name, _)| *name).chain(["_method"]);
    let pairs: Vec<String> = pairs.chain(unreserved(&asked.query, reserved)).collect();
    Body {
        content_type: "application/x-www-form-urlencoded",
        text: pairs.join("&"),
    }
}

/// The query of a request by GET: the query of the webhook's URL, then the fields of the form that do not replace one
/// of its parameters.
#[must_use]
pub fn form_as_query(configured: &str, form: &Body) -> String {
    let reserved = url::pairs(configured).map(|(name, _)| name);
    let own = url::parameters(configured).map(str::to_owned);
    let pairs: Vec<String> = own.chain(unreserved(&form.text, reserved)).collect();
    pairs.join("&")
}

/// The parameters of a query that no web framework can take for one of the reserved names.
fn unreserved<'a>(query: &str, reserved: impl Iterator<Item = &'a str>) -> Vec<String> {
    let reserved: Vec<String> = reserved.filter_map(readings).flatten().collect();
    let is_free = |parameter: &&str| {
        let name = url::pairs(parameter).next().map_or("", |(name, _)| name);
        readings(name).is_some_and(|names| !names.iter().any(|name| reserved.contains(name)))
    };
    let free = url::parameters(query).filter(is_free);
    free.map(|pair| url::sanitize_query(pair).into_owned())
        .collect()
}

/// The fields that frameworks may store a parameter of this name in. `None` if that cannot be predicted: PHP ends a
/// name at a NUL, IIS decodes `%u006e`, and some frameworks fold non-ASCII letters to ASCII.
fn readings(name: &str) -> Option<[String; 2]> {
    let name = url::decode_form(name).to_ascii_lowercase();
    if name.contains(|c: char| !c.is_ascii() || c.is_ascii_control() || c == '%') {
        return None;
    }
    // Rack, qs and Spring: `name[]`, `[name]` and `name.x` all set `name`.
    let mut words = name.split(|c: char| !c.is_ascii_alphanumeric() && !"_-".contains(c));
    let first = words.find(|word| !word.is_empty());
    // PHP: `api.key`, `api key` and `api[key` all set `api_key`, and so does `api.key[]`.
    let indexed = name.split_once('[').filter(|(_, rest)| rest.contains(']'));
    let php = indexed.map_or(name.as_str(), |(name, _)| name).trim_start();
    Some([
        first.unwrap_or_default().to_owned(),
        php.replace([' ', '.', '['], "_"),
    ])
}

pub(super) fn answer(asked: &Question, code: u16, location: Option<&str>) -> Answer {
    match (code, location) {
        (200..300, _) => Answer::YES,
        // An address would mean to relay the stream.
        (300..400, Some(name)) if !name.is_empty() && !name.contains("://") => {
            let name = name.rsplit('/').next().unwrap_or_default();
            Answer::Allowed {
                path: Some(format!("{}/{name}", asked.split().0)),
                lasts: None,
            }
        }
        (300..400, _) => Answer::Unclear {
            expected: "a name in the header Location",
        },
        _ => Answer::NO,
    }
}
