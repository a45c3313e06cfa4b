//! Keys of operators, as people and programs write them.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::v1::access_change::Change;
use crate::v1::{AccessChange, AccessKey, IssueKey, RotateKey};

/// What a key allows, with its bit in [`AccessKey::may`].
const VERBS: [(u32, &str); 8] = [
    (1, "publish"),
    (2, "play"),
    (4, "read"),
    (8, "write"),
    (16, "peer"),
    (32, "increment"),
    (64, "append"),
    (128, "presence"),
];

/// The bits of everything that a key can allow.
pub const ALL_VERBS: u32 = (1 << VERBS.len()) - 1;

/// Asks for a new key. `may` names what it allows, separated by commas.
///
/// # Errors
/// An unknown word in `may`, for people.
pub fn issue(
    (name, hash): (String, [u8; 32]),
    may: &str,
    (on, public): (String, String),
    (seconds, at_once): (Option<u64>, u32),
) -> Result<AccessChange, String> {
    let words = may.split([',', ' ']).filter(|word| !word.is_empty());
    let mut bits = words.map(|word| {
        let verb = VERBS
            .iter()
            .find(|(_, verb)| verb.eq_ignore_ascii_case(word));
        verb.map(|(bit, _)| bit)
            .ok_or_else(|| format!("a key allows publish, play, read, write, peer, increment, append and presence, not {word}"))
    });
    let may = bits.try_fold(0, |all, bit| bit.map(|bit| all | bit))?;
    Ok(change(Change::Issue(IssueKey {
        name,
        hash: Bytes::copy_from_slice(&hash),
        may,
        on,
        public,
        seconds,
        at_once,
    })))
}

/// Asks for a new secret. The one before is valid for some seconds, too.
#[must_use]
pub fn rotate((name, hash): (String, [u8; 32]), seconds: u64) -> AccessChange {
    change(Change::Rotate(RotateKey {
        name,
        hash: Bytes::copy_from_slice(&hash),
        seconds,
    }))
}

/// Asks to revoke a key.
#[must_use]
pub fn revoke(name: String) -> AccessChange {
    change(Change::Revoke(name))
}

const fn change(change: Change) -> AccessChange {
    AccessChange {
        change: Some(change),
    }
}

/// The keys as JSON, with the names of their fields in the configuration. Times are seconds since 1970.
#[must_use]
pub fn list<'a>(keys: impl Iterator<Item = &'a AccessKey>) -> String {
    let text = |text: &String| (!text.is_empty()).then(|| text.clone());
    let keys = keys.map(|key| {
        let may = VERBS.iter().filter(|(bit, _)| key.may & bit != 0);
        let may: Vec<&str> = may.map(|(_, verb)| *verb).collect();
        json!({
            "name": key.name,
            "may": may,
            "on": text(&key.on),
            "as": text(&key.public),
            "issued": key.issued,
            "until": key.until,
            "at_once": (key.at_once > 0).then_some(key.at_once),
        })
    });
    format!("{}\n", Value::Array(keys.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_key_allows_is_written_in_words() {
        let issued = |may| issue(("amy".into(), [7; 32]), may, Default::default(), (None, 2));
        let Some(Change::Issue(key)) = issued("Publish, play").unwrap().change else {
            panic!("another change");
        };
        assert_eq!(key.may, 3);
        let listed = list(
            [&AccessKey {
                name: key.name,
                may: 3,
                ..AccessKey::default()
            }]
            .into_iter(),
        );
        let listed: Value = serde_json::from_str(&listed).unwrap();
        assert_eq!(listed[0]["may"], json!(["publish", "play"]));
        assert_eq!(listed[0]["as"], Value::Null);
        assert!(issued("watch").unwrap_err().contains("not watch"));
    }
}
