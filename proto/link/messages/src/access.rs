//! Keys of operators, as people and programs write them.

use bytes::Bytes;

use crate::v1::access_change::Change;
use crate::v1::{AccessChange, IssueKey, RotateKey};

/// What a key allows, with its bit in [`IssueKey::may`].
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

/// The words for the bits of [`IssueKey::may`].
pub fn verbs(may: u32) -> impl Iterator<Item = &'static str> {
    let allowed = VERBS.into_iter().filter(move |(bit, _)| may & bit != 0);
    allowed.map(|(_, verb)| verb)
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
        assert!(verbs(key.may).eq(["publish", "play"]));
        assert!(issued("watch").unwrap_err().contains("not watch"));
    }
}
