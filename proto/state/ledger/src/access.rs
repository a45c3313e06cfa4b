//! Keys and bans as releases up to 0.4.0 stored them. Old logs and snapshots have them, and the crate `settings` moves them into
//! the tables. The first transaction freezes this state, so that the move misses nothing.

use std::collections::BTreeMap;

use model::LogIndex;

use crate::codec::pieces::{PieceReader, PieceWriter};
use crate::codec::{Error, layout};
use crate::limits::{BANS_MAX, KEYS_MAX};
use crate::outcome::Audience;
use crate::table::Table;

/// What an operator changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Drawn by the origin that proposes it, which finds the [`Effect`] by it.
    pub number: u64,
    /// Seconds since 1970, by the clock of that origin.
    pub now: u64,
    /// The change.
    pub change: Change,
}

/// A change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Issues a key. Its name must be free, or that of a key that has expired.
    Issue {
        /// The name, which is no secret.
        name: String,
        /// The key.
        key: Key,
    },
    /// Replaces the secret of a key.
    Rotate {
        /// The name of the key.
        name: String,
        /// SHA-256 of the new secret.
        hash: [u8; 32],
        /// Until when the secret before is valid, too: seconds since 1970.
        former_until: u64,
    },
    /// Revokes a key.
    Revoke {
        /// The name of the key.
        name: String,
    },
    /// Closes connections, and refuses these clients for a time.
    Ban {
        /// Edges read it: a network, the path of a stream, or the name of a key.
        whom: String,
        /// Until when they are refused: seconds since 1970.
        until: u64,
        /// Whether those that are connected may stay.
        newcomers_only: bool,
    },
    /// Removes all keys and bans, which the tables have now.
    Clear,
}

/// A key, without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// SHA-256 of the secret.
    pub hash: [u8; 32],
    /// What it allows: [`PUBLISH`], [`PLAY`], [`READ`], [`WRITE`] and [`PEER`]. Only edges interpret the bits, and they define further
    /// ones.
    pub may: u32,
    /// The streams or objects that it is about, or empty.
    pub on: String,
    /// The public name of the stream that is published with it, or empty.
    pub public: String,
    /// When it was issued: seconds since 1970.
    pub issued: u64,
    /// When it expires: seconds since 1970.
    pub until: Option<u64>,
    /// The hash of the secret before, and until when that is valid.
    pub former: Option<([u8; 32], u64)>,
    /// How many streams may be published and played with it at a time; 0 if there is no limit.
    pub at_once: u32,
}

/// A key with this bit allows to publish.
pub const PUBLISH: u32 = 1;
/// To play.
pub const PLAY: u32 = 2;
/// To read shared objects.
pub const READ: u32 = 4;
/// To write shared objects.
pub const WRITE: u32 = 8;
/// To connect to other clients over RTMFP.
pub const PEER: u32 = 16;

/// A ban.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ban {
    /// The entry that made it: edges close connections once for each.
    pub at: LogIndex,
    /// Until when these clients are refused: seconds since 1970.
    pub until: u64,
    /// Whether those that are connected may stay.
    pub newcomers_only: bool,
}

/// What became of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is done.
    Done,
    /// There is a key with this name.
    Exists,
    /// There is no key with this name.
    Unknown,
    /// There are [`KEYS_MAX`] keys.
    Full,
    /// Keys and bans are moving into the tables, or are there.
    Frozen,
}

/// What an entry did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// An operator's change was applied.
    Changed {
        /// The number of the entry.
        number: u64,
        /// The result.
        outcome: Outcome,
    },
}

impl Effect {
    /// Edges learn of changes from the state, not from effects.
    #[must_use]
    #[allow(clippy::unused_self, reason = "every effect has this method")]
    pub(crate) const fn audience(&self) -> Audience<'_> {
        Audience::Origins
    }
}

/// Bans are remembered for this long after their end, for edges that had no connection.
const BAN_KEPT_SECONDS: u64 = 600;

/// The keys and bans. A copy shares its rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    changed: LogIndex,
    keys: Table<String, Key>,
    bans: BTreeMap<String, Ban>,
}

impl Access {
    /// The keys, in the order of their names.
    pub fn keys(&self) -> impl Iterator<Item = (&str, &Key)> {
        self.keys.iter().map(|(name, key)| (name.as_str(), key))
    }

    /// The bans, in the order of their text.
    pub fn bans(&self) -> impl Iterator<Item = (&str, &Ban)> {
        self.bans.iter().map(|(whom, ban)| (whom.as_str(), ban))
    }

    pub(crate) fn apply(&mut self, entry: &Entry, index: LogIndex, is_frozen: bool) -> Effect {
        let number = entry.number;
        if is_frozen && entry.change != Change::Clear {
            let outcome = Outcome::Frozen;
            return Effect::Changed { number, outcome };
        }
        let outcome = self.change(&entry.change, entry.now, index);
        // An entry without a result marks the state, too: from then on, every origin must know this type.
        self.changed = index;
        Effect::Changed { number, outcome }
    }

    fn change(&mut self, change: &Change, now: u64, index: LogIndex) -> Outcome {
        match change {
            Change::Issue { name, key } => {
                let known = self.keys.get(name);
                let is_valid = |key: &Key| key.until.is_none_or(|until| now < until);
                // The origin may have proposed it twice.
                if known.is_some_and(|known| is_valid(known) && known.hash != key.hash) {
                    return Outcome::Exists;
                }
                if known.is_none() && self.keys.len() >= KEYS_MAX {
                    return Outcome::Full;
                }
                self.keys.insert(name.clone(), key.clone());
            }
            Change::Rotate {
                name,
                hash,
                former_until,
            } => {
                let Some(key) = self.keys.get_mut(name) else {
                    return Outcome::Unknown;
                };
                if key.hash != *hash {
                    key.former = (now < *former_until).then_some((key.hash, *former_until));
                    key.hash = *hash;
                }
            }
            Change::Revoke { name } => {
                if self.keys.remove(name).is_none() {
                    return Outcome::Unknown;
                }
            }
            Change::Ban {
                whom,
                until,
                newcomers_only,
            } => {
                self.bans
                    .retain(|_, ban| now < ban.until.saturating_add(BAN_KEPT_SECONDS));
                let ban = Ban {
                    at: index,
                    until: *until,
                    newcomers_only: *newcomers_only,
                };
                self.bans.insert(whom.clone(), ban);
                if self.bans.len() > BANS_MAX {
                    let oldest = self.bans.iter().min_by_key(|(_, ban)| ban.at);
                    let oldest = oldest.map(|(whom, _)| whom.clone());
                    oldest.and_then(|whom| self.bans.remove(&whom));
                }
            }
            Change::Clear => (self.keys, self.bans) = Default::default(),
        }
        Outcome::Done
    }

    /// Whether no entry has changed it. It is not written then.
    pub(crate) fn is_unused(&self) -> bool {
        self.changed == LogIndex(0)
    }

    pub(crate) fn write<E>(&self, out: &mut PieceWriter<'_, E>) -> Result<(), E> {
        out.put(&self.changed)?;
        out.rows(self.keys.len(), self.keys.iter())?;
        out.rows(self.bans.len(), self.bans.iter())
    }

    pub(crate) fn read(from: &mut PieceReader<'_>) -> Result<Self, Error> {
        let mut read = Self {
            changed: from.take()?,
            ..Self::default()
        };
        from.rows(|name, key| {
            read.keys.insert(name, key);
        })?;
        from.rows(|whom, ban| {
            read.bans.insert(whom, ban);
        })?;
        if read.is_unused() {
            return Err(Error::Contradiction("access that no entry has changed"));
        }
        Ok(read)
    }
}

layout! {
    struct Entry { number, now, change }
    enum Change {
        0 => Issue { name, key },
        1 => Rotate { name, hash, former_until },
        2 => Revoke { name },
        3 => Ban { whom, until, newcomers_only },
        4 => Clear,
    }
    struct Key { hash, may, on, public, issued, until, former, at_once }
    struct Ban { at, until, newcomers_only }
    enum Outcome {
        0 => Done,
        1 => Exists,
        2 => Unknown,
        3 => Full,
        4 => Frozen,
    }
    enum Effect {
        9 => Changed { number, outcome },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(secret: u8) -> Key {
        Key {
            hash: [secret; 32],
            may: PUBLISH,
            on: String::new(),
            public: "live/amy".into(),
            issued: 100,
            until: None,
            former: None,
            at_once: 0,
        }
    }

    fn outcome(access: &mut Access, now: u64, change: Change) -> Outcome {
        let index = LogIndex(access.changed.0 + 1);
        let entry = Entry {
            number: 7,
            now,
            change,
        };
        let Effect::Changed { outcome, .. } = access.apply(&entry, index, false);
        outcome
    }

    #[test]
    fn a_key_is_issued_rotated_and_revoked() {
        let mut access = Access::default();
        let issue = |key| Change::Issue {
            name: "amy".into(),
            key,
        };
        let revoke = || Change::Revoke { name: "amy".into() };
        assert_eq!(outcome(&mut access, 100, issue(key(1))), Outcome::Done);
        assert_eq!(outcome(&mut access, 100, issue(key(1))), Outcome::Done);
        assert_eq!(outcome(&mut access, 100, issue(key(2))), Outcome::Exists);
        let rotate = |former_until| Change::Rotate {
            name: "amy".into(),
            hash: [3; 32],
            former_until,
        };
        assert_eq!(outcome(&mut access, 100, rotate(160)), Outcome::Done);
        // The same entry again must not lose the secret before.
        assert_eq!(outcome(&mut access, 100, rotate(160)), Outcome::Done);
        let (_, rotated) = access.keys().next().unwrap();
        assert_eq!(
            (rotated.hash, rotated.former),
            ([3; 32], Some(([1; 32], 160)))
        );
        assert_eq!(outcome(&mut access, 100, revoke()), Outcome::Done);
        assert_eq!(outcome(&mut access, 100, revoke()), Outcome::Unknown);
        assert!(!access.is_unused(), "every origin has to know it for good");
    }

    #[test]
    fn the_name_of_an_expired_key_is_free() {
        let mut access = Access::default();
        let issue = |secret, until| Change::Issue {
            name: "amy".into(),
            key: Key {
                until: Some(until),
                ..key(secret)
            },
        };
        assert_eq!(outcome(&mut access, 100, issue(1, 200)), Outcome::Done);
        assert_eq!(outcome(&mut access, 199, issue(2, 300)), Outcome::Exists);
        assert_eq!(outcome(&mut access, 200, issue(2, 300)), Outcome::Done);
    }

    #[test]
    fn old_bans_make_room() {
        let mut access = Access::default();
        let ban = |number: usize, until| Change::Ban {
            whom: format!("10.0.{}.{}", number / 256, number % 256),
            until,
            newcomers_only: number % 2 == 1,
        };
        for number in 0..BANS_MAX + 2 {
            assert_eq!(outcome(&mut access, 100, ban(number, 200)), Outcome::Done);
        }
        assert_eq!(access.bans.len(), BANS_MAX);
        assert!(!access.bans.contains_key("10.0.0.1") && access.bans.contains_key("10.0.0.2"));
        outcome(&mut access, 200 + BAN_KEPT_SECONDS, ban(0, 900));
        assert_eq!(access.bans.len(), 1);
    }
}
