//! Keys that operators have issued. The stream key of a [channel](crate::channel) is in the channel's row; it has a name like
//! any other key, and the functions here find it there.

use access::channel::ChannelName;
use ledger::tables::{Draft, Tables};

use crate::Refusal;
use crate::channel::Channel;
use crate::issued::separate;
pub use crate::issued::{Key, Named, PLAY, PUBLISH};
pub use crate::link::too_many;
use crate::link::{Link, check_room};
pub use crate::row::SecretHash;

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Issues a key. The name must be free, or that of an expired key.
    Issue(Named),
    /// Replaces the secret of a key.
    Rotate {
        /// The name of the key.
        name: String,
        /// The hash of the new secret.
        hash: SecretHash,
        /// Until when the old secret stays valid, in seconds since 1970.
        former_until: u64,
    },
    /// Revokes the key with this name.
    Revoke(String),
}

/// All keys, also the stream keys of channels, in the order of their names.
#[must_use]
pub fn all(tables: &Tables) -> Vec<Named> {
    let of_channels = tables.rows::<Channel>().filter_map(|(_, it)| it.key);
    let mut all: Vec<_> = separate(tables).chain(of_channels).collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

/// Whether a key, a share link or a preview has this name in the lists of clients.
#[must_use]
pub fn exists(tables: &Tables, name: &str) -> bool {
    let mut links = tables.rows::<Link>();
    tables.get::<Key>(name).row.is_some()
        || channel_with(tables, name).is_some()
        || links.any(|(key, link)| link.as_key(key).is_some_and(|it| it.0.name == name))
}

/// Issues, rotates or revokes a key.
///
/// # Errors
/// The name is taken or unknown, or there are too many keys.
pub fn change(draft: &mut Draft<'_>, change: &Change, now: u64) -> Result<(), Refusal> {
    match change {
        Change::Issue(new) => {
            let known = find(draft, &new.name);
            // The same secret again is a repeated request.
            if known
                .as_ref()
                .is_some_and(|it| it.is_valid(now) && it.hash != new.key.hash)
            {
                return Err(taken(&new.name));
            }
            if known.is_none() {
                check_room(draft.peek())?;
            }
            crate::guard::close(draft, &new.key)?;
            store(draft, &new.name, Some(new.key.clone()));
        }
        Change::Rotate {
            name,
            hash,
            former_until,
        } => {
            let mut key = find(draft, name).ok_or_else(|| unknown(name))?;
            key.rotate(*hash, *former_until, now);
            store(draft, name, Some(key));
        }
        Change::Revoke(name) => {
            find(draft, name).ok_or_else(|| unknown(name))?;
            store(draft, name, None);
        }
    }
    Ok(())
}

/// The refusal of a request about a key that does not exist.
#[must_use]
pub fn unknown(name: &str) -> Refusal {
    Refusal::NotFound(format!("there is no key {name}"))
}

/// The refusal of a name that a valid key has.
#[must_use]
pub fn taken(name: &str) -> Refusal {
    Refusal::Refused(format!(
        "there is a key {name}: revoke or rotate it, or choose another name"
    ))
}

pub(crate) fn find(draft: &mut Draft<'_>, name: &str) -> Option<Key> {
    draft.get::<Key>(name).or_else(|| {
        draft.depend_on::<Channel>("");
        Some(channel_with(draft.peek(), name)?.1.key?.key)
    })
}

/// A channel keeps its key while that key stands for the channel's stream.
fn store(draft: &mut Draft<'_>, name: &str, mut key: Option<Key>) {
    if draft.get::<Key>(name).is_none()
        && let Some((channel, mut row)) = channel_with(draft.peek(), name)
    {
        row.key = key
            .take_if(|it| it.public == channel.path())
            .map(|key| Named {
                name: name.to_owned(),
                key,
            });
        draft.put(channel.as_str(), Some(&row));
    }
    draft.put(name, key.as_ref());
}

fn channel_with(tables: &Tables, name: &str) -> Option<(ChannelName, Channel)> {
    Channel::all(tables).find(|(_, row)| row.key.as_ref().is_some_and(|it| it.name == name))
}
