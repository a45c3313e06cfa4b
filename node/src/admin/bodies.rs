//! Requests of the API from the short forms that commands and the routes outside `/api` take.

use std::net::IpAddr;

use model::url::encode;
use serde_json::{Value, json};

/// The body of `POST /kicks`. `what` is an address or a network, else a stream if it has a slash, else the name of a key.
#[must_use]
pub fn kick(what: &str, seconds: u64) -> Value {
    let first = what.split('/').next().unwrap_or_default();
    let field = match (first.parse::<IpAddr>(), what.contains('/')) {
        (Ok(_), _) => "address",
        (Err(_), true) => "stream",
        (Err(_), false) => "key",
    };
    json!({field: what, "seconds": duration(seconds)})
}

/// A duration in a body. The API takes up to 136 years, and the cluster keeps nothing for more than 100.
#[must_use]
pub fn duration(seconds: u64) -> u32 {
    seconds.try_into().unwrap_or(u32::MAX)
}

/// The field `may` of a key, from words that are separated by commas or spaces. `None` for an empty text.
#[must_use]
pub fn verbs(may: &str) -> Option<Vec<String>> {
    let words = may.split([',', ' ']).filter(|word| !word.is_empty());
    (!may.is_empty()).then(|| words.map(str::to_ascii_lowercase).collect())
}

/// An object without the fields that are null or an empty text, which the API refuses.
#[must_use]
pub fn given(mut body: Value) -> Value {
    if let Some(fields) = body.as_object_mut() {
        fields.retain(|_, value| !value.is_null() && *value != "");
    }
    body
}

/// The body of a deployment. `files` is a JSON object with a text for each path, in which each character stands for one byte.
///
/// # Errors
/// `files` is no JSON.
pub fn deployment(files: &str) -> Result<Value, serde_json::Error> {
    let mut body = json!({"encoding": "latin1"});
    body["files"] = serde_json::from_str(files)?;
    Ok(body)
}

/// The target of one segment of a recording, or of the list of all.
#[must_use]
pub fn segments(stream: &str, name: Option<&str>) -> String {
    let name = name.map(|name| format!("/{}", encode(name)));
    format!(
        "/segments{}?stream={}",
        name.unwrap_or_default(),
        encode(stream)
    )
}
