//! Compares two configurations key by key.

use std::collections::{BTreeMap, BTreeSet};

/// A hash of the value of each key, to find what has changed without keeping secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Digest(pub(super) BTreeMap<String, u64>);

impl Digest {
    /// The keys of two configurations that share a file.
    #[must_use]
    pub fn join(mut self, other: Self) -> Self {
        for (key, hash) in other.0 {
            let own = self.0.entry(key).or_default();
            *own = own.rotate_left(1) ^ hash;
        }
        self
    }

    /// The keys with other values, except those in the tables or with the names in `except`.
    pub(crate) fn differences<'a>(&'a self, other: &'a Self, except: &[&str]) -> Vec<&'a str> {
        let is_excepted = |key: &str| {
            let mut rests = except.iter().filter_map(|it| key.strip_prefix(it));
            rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        let keys: BTreeSet<_> = self
            .0
            .keys()
            .chain(other.0.keys())
            .map(String::as_str)
            .collect();
        let differs = |key: &&str| self.0.get(*key) != other.0.get(*key) && !is_excepted(key);
        keys.into_iter().filter(differs).collect()
    }
}
