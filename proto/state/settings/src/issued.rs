//! An issued key as a row has it. [`key`](crate::key) finds and changes keys.

use std::time::Duration;

use access::issued::{IssuedKey, LinkTo};
use access::{Pattern, Verb};
use ledger::tables::Tables;
use serde::{Deserialize, Serialize};

use crate::row::{SecretHash, json_table};

/// The bit of [`Key::may`] that allows to publish.
pub const PUBLISH: u32 = 1;

/// The bit of [`Key::may`] that allows to play.
pub const PLAY: u32 = 2;

/// The verbs in the order of their bits.
const VERBS: [Verb; 8] = [
    Verb::Publish,
    Verb::Play,
    Verb::Read,
    Verb::Write,
    Verb::Peer,
    Verb::Increment,
    Verb::Append,
    Verb::Presence,
];

/// A key without its secret, under its name. Times are seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Key {
    /// The hash of the secret.
    pub hash: SecretHash,
    /// One bit for each verb that the key allows.
    pub may: u32,
    /// The pattern of the streams or objects that the key is for. Empty means all.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub on: String,
    /// The path of the stream that is published with the key as its name, or empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub public: String,
    /// When the key was issued.
    pub issued: u64,
    /// When the key expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<u64>,
    /// The secret before the last rotation, and until when that secret is valid. An invalid one stays, so that edges
    /// recognize an encoder that still has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former: Option<(SecretHash, u64)>,
    /// How many streams may be published and played with the key at a time; 0 is any number.
    pub at_once: u32,
}

json_table!(Key, "keys");

/// A key with its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    /// The name, which is no secret.
    pub name: String,
    /// The key.
    pub key: Key,
}

impl Key {
    /// Whether the key has not expired at `now`.
    #[must_use]
    pub fn is_valid(&self, now: u64) -> bool {
        self.until.is_none_or(|until| now < until)
    }

    /// Rotating twice to the same secret keeps the first grace period, so that a request can be repeated.
    pub(crate) fn rotate(&mut self, hash: SecretHash, former_until: u64, now: u64) {
        if self.hash != hash {
            // With 0, the secret is invalid also at an edge whose clock is behind.
            self.former = Some((self.hash, if now < former_until { former_until } else { 0 }));
            self.hash = hash;
        }
    }
}

impl Named {
    /// The key as the gate uses it. `None` if this release cannot read the key's pattern, so that the key opens nothing.
    pub(crate) fn issued(self, link: Option<LinkTo>) -> Option<IssuedKey> {
        let Self { name, key } = self;
        let until = key.until.map(Duration::from_secs);
        let former = key.former.map(|(hash, end)| {
            let end = end.min(key.until.unwrap_or(end));
            (hash.0, Some(Duration::from_secs(end)))
        });
        Some(IssuedKey {
            name,
            may: verbs(key.may),
            on: match key.on.as_str() {
                "" => Pattern::everything(),
                on => on.parse().ok()?,
            },
            public: Some(key.public).filter(|it| !it.is_empty()),
            secrets: [(key.hash.0, until)].into_iter().chain(former).collect(),
            at_once: Some(key.at_once).filter(|it| *it > 0),
            link,
        })
    }
}

/// The verbs that the bits of [`Key::may`] stand for.
pub(crate) fn verbs(may: u32) -> Vec<Verb> {
    let all = VERBS.into_iter().zip(0..);
    let allowed = all.filter(|(_, bit)| may & 1 << bit != 0);
    allowed.map(|(verb, _)| verb).collect()
}

/// The reverse of [`verbs`].
pub(crate) fn bits(verbs: &[Verb]) -> u32 {
    let all = VERBS.into_iter().zip(0..);
    let named = all.filter(|(verb, _)| verbs.contains(verb));
    named.map(|(_, bit)| 1_u32 << bit).sum()
}

/// The keys that are rows of their own.
pub(crate) fn separate(tables: &Tables) -> impl Iterator<Item = Named> {
    tables.rows::<Key>().map(|(name, key)| Named {
        name: name.to_owned(),
        key,
    })
}
