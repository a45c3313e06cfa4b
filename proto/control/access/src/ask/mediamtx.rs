//! JSON as MediaMTX sends it to `authHTTPAddress`.

use model::url;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{Answer, Body, Question, json_body};
use crate::Verb;

/// Repeated questions are as the first one: MediaMTX asks only once.
pub(super) fn request(asked: &Question) -> Body {
    let (user, password, token) = credentials(asked);
    json_body(&json!({
        "user": user,
        "password": password,
        "token": token,
        "ip": asked.ip(),
        "action": match asked.verb {
            Verb::Publish => "publish",
            Verb::Play | Verb::Read | Verb::Write | Verb::Peer | Verb::Increment | Verb::Append | Verb::Presence => "read",
        },
        "path": asked.path,
        "protocol": asked.protocol_family("hls"),
        "id": uuid(asked),
        "query": asked.query,
        "userAgent": asked.flash_ver,
    }))
}

/// User, password and token: from the `Authorization` header, or else from the query.
fn credentials(asked: &Question) -> (String, String, String) {
    let value = |name| {
        let first = url::values(&asked.query, name).next();
        url::decode_form(first.unwrap_or_default())
    };
    // MediaMTX reads `Bearer USER:PASSWORD` as a login.
    let bearer_login = asked.bearer.split_once(':');
    let bearer_login = bearer_login.filter(|(_, password)| !password.contains(':'));
    let (user, password) = match (&asked.login, bearer_login) {
        (Some(login), _) => login.clone(),
        (None, Some((user, password))) => (user.to_owned(), password.to_owned()),
        (None, None) => (value("user"), value("pass")),
    };
    let token = match asked.bearer.is_empty() || bearer_login.is_some() {
        true => value("token"),
        false => asked.bearer.clone(),
    };
    (user, password, token)
}

/// A version 4 UUID that is the same in all questions about one publish or play.
fn uuid(asked: &Question) -> String {
    let (client, epoch, ip, port) = (asked.client, asked.epoch, asked.address, asked.port);
    let digest = Sha256::digest(format!("{client} {epoch} {ip} {port}"));
    let mut bytes: [u8; 16] = std::array::from_fn(|at| digest[at]);
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let mut text = format!("{:032x}", u128::from_be_bytes(bytes));
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    text
}

pub(super) fn answer(code: u16) -> Answer {
    match code {
        200..300 => Answer::YES,
        _ => Answer::NO,
    }
}
