//! Keys that operators issue for all edges.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sha2::{Digest as _, Sha256};

use crate::channel::ChannelName;
use crate::{Pattern, Verb};

/// SHA-256 of a key's secret. The secret is random, so it cannot be found by its hash.
pub type Hash = [u8; 32];

/// The hash of a secret.
#[must_use]
pub fn hash(secret: &str) -> Hash {
    Sha256::digest(secret.as_bytes()).into()
}

/// A key that an operator has issued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuedKey {
    /// Its name, which is no secret.
    pub name: String,
    /// What it allows.
    pub may: Vec<Verb>,
    /// The streams or objects that it is about.
    pub on: Pattern,
    /// The public name of the stream that is published with it.
    pub public: Option<String>,
    /// The secrets, each with its end: the time since 1970. The end of a secret that was replaced at once is zero.
    pub secrets: Vec<(Hash, Option<Duration>)>,
    /// How many streams may be published and played with it at a time.
    pub at_once: Option<u32>,
    /// Set if the key is a share link or a preview.
    pub link: Option<LinkTo>,
}

/// The channel that a share link or a preview opens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkTo {
    /// The channel.
    pub channel: ChannelName,
    /// The link is an operator's preview, whose plays are left out of the audience.
    pub is_preview: bool,
    /// The link's holder moderates the channel's chat.
    pub is_moderator: bool,
}

/// A key that a client presents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Presented {
    /// The key.
    pub key: Arc<IssuedKey>,
    /// The end of the secret that was presented: the time since 1970.
    pub until: Option<Duration>,
}

impl Presented {
    /// Whether it allows this at the time `now`.
    #[must_use]
    pub fn allows(&self, verb: Verb, path: &str, now: Duration) -> bool {
        // The pattern of a link also matches longer paths, which are other streams.
        let is_in_scope = |link: &LinkTo| link.channel.path() == path;
        self.key.may.contains(&verb)
            && self.key.on.has(path)
            && self.key.link.as_ref().is_none_or(is_in_scope)
            && self.until.is_none_or(|until| now < until)
    }
}

/// All keys that are issued.
#[derive(Clone, Debug, Default)]
pub struct IssuedKeys {
    by_name: BTreeMap<String, Arc<IssuedKey>>,
    by_secret: BTreeMap<Hash, Arc<IssuedKey>>,
    /// The secrets that were replaced without a grace period. They are apart, because another key may have one of them now.
    by_replaced_secret: BTreeMap<Hash, Arc<IssuedKey>>,
    /// How many keys are about connections.
    for_connections: usize,
}

impl IssuedKey {
    fn is_for_connections(&self) -> bool {
        self.may.iter().any(|verb| verb.is_of_connection())
    }
}

impl IssuedKeys {
    /// Adds a key, or replaces the one of this name. Returns whether it has replaced another key, so that a client may
    /// have lost access.
    pub fn insert(&mut self, key: IssuedKey) -> bool {
        if self.by_name.get(&key.name).is_some_and(|it| **it == key) {
            return false;
        }
        let had_other = self.revoke(&key.name);
        self.for_connections += usize::from(key.is_for_connections());
        let key = Arc::new(key);
        for (secret, until) in &key.secrets {
            self.index(*until).insert(*secret, key.clone());
        }
        self.by_name.insert(key.name.clone(), key);
        had_other
    }

    /// Removes a key. Returns whether there was one.
    pub fn revoke(&mut self, name: &str) -> bool {
        let Some(key) = self.by_name.remove(name) else {
            return false;
        };
        self.for_connections -= usize::from(key.is_for_connections());
        for (secret, until) in &key.secrets {
            let index = self.index(*until);
            // Another key may have the same secret.
            if index.get(secret).is_some_and(|it| Arc::ptr_eq(it, &key)) {
                index.remove(secret);
            }
        }
        true
    }

    fn index(&mut self, until: Option<Duration>) -> &mut BTreeMap<Hash, Arc<IssuedKey>> {
        match until == Some(Duration::ZERO) {
            true => &mut self.by_replaced_secret,
            false => &mut self.by_secret,
        }
    }

    /// The key that had this secret, if the secret is no longer valid at `now`.
    pub(crate) fn find_outdated(&self, secret: &str, now: Duration) -> Option<Arc<IssuedKey>> {
        match self.find(secret) {
            Some(found) => found.until.is_some_and(|it| it <= now).then_some(found.key),
            None => self.by_replaced_secret.get(&hash(secret)).cloned(),
        }
    }

    /// The hashes of valid and outdated secrets that begin with these bytes.
    pub(crate) fn hashes_with(&self, prefix: &[u8]) -> impl Iterator<Item = &Hash> {
        let first: Hash = std::array::from_fn(|at| prefix.get(at).copied().unwrap_or(0));
        let indexes = [&self.by_secret, &self.by_replaced_secret].into_iter();
        indexes.flat_map(move |index| {
            let hashes = index.range(first..).map(|(hash, _)| hash);
            hashes.take_while(move |hash| hash.starts_with(prefix))
        })
    }

    /// The keys that allow to play and are no links.
    pub(crate) fn for_viewers(&self) -> impl Iterator<Item = &IssuedKey> {
        let all = self.by_name.values().map(|it| &**it);
        all.filter(|it| it.link.is_none() && it.may.contains(&Verb::Play))
    }

    /// Whether a key allows to read, write or peer.
    pub(crate) const fn has_key_for_connections(&self) -> bool {
        self.for_connections > 0
    }

    /// The streams that keys stand for.
    pub(crate) fn public_names(&self) -> impl Iterator<Item = &str> {
        self.by_name
            .values()
            .filter_map(|key| key.public.as_deref())
    }

    /// The key with this secret.
    #[must_use]
    pub fn find(&self, secret: &str) -> Option<Presented> {
        if self.by_secret.is_empty() {
            return None;
        }
        let hash = hash(secret);
        let key = self.by_secret.get(&hash)?;
        let mut secrets = key.secrets.iter();
        let (_, until) = secrets.find(|(secret, _)| *secret == hash)?;
        Some(Presented {
            key: key.clone(),
            until: *until,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str, secrets: &[(&str, Option<u64>)]) -> IssuedKey {
        let secrets = secrets.iter();
        IssuedKey {
            name: name.to_owned(),
            may: vec![Verb::Publish],
            on: "live".parse().unwrap(),
            public: None,
            secrets: secrets
                .map(|(secret, until)| (hash(secret), until.map(Duration::from_secs)))
                .collect(),
            at_once: None,
            link: None,
        }
    }

    #[test]
    fn a_key_is_found_by_its_secrets_until_it_is_revoked() {
        let mut keys = IssuedKeys::default();
        assert!(!keys.insert(key("amy", &[("one", None)])));
        assert!(
            !keys.insert(key("amy", &[("one", None)])),
            "nothing changed"
        );
        assert!(keys.insert(key("amy", &[("two", None), ("one", Some(100))])));
        let (old, new) = (keys.find("one").unwrap(), keys.find("two").unwrap());
        let allows =
            |it: &Presented, path, now| it.allows(Verb::Publish, path, Duration::from_secs(now));
        assert!(allows(&old, "live/a", 99) && !allows(&old, "live/a", 100));
        assert!(allows(&new, "live/a", 100) && !allows(&new, "other/a", 100));
        assert!(!new.allows(Verb::Play, "live/a", Duration::ZERO));
        assert!(keys.find("amy").is_none() && keys.find("").is_none());
        assert!(keys.revoke("amy") && !keys.revoke("amy"));
        assert!(keys.find("one").is_none() && keys.find("two").is_none());
    }

    #[test]
    fn two_keys_with_one_secret_do_not_disturb_each_other() {
        let mut keys = IssuedKeys::default();
        keys.insert(key("amy", &[("one", None)]));
        keys.insert(key("bob", &[("one", None)]));
        keys.revoke("amy");
        assert_eq!(keys.find("one").unwrap().key.name, "bob");
    }
}
