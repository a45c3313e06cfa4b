//! Share links and previews: keys that allow to play one channel. They are rows of their own, because a channel may have hundreds.

use access::channel::ChannelName;
use access::issued::{Hash, LinkTo};
use ledger::limits::KEYS_MAX;
use ledger::tables::{Draft, Tables};
use serde::{Deserialize, Serialize};

use crate::Refusal;
use crate::issued::{Key, Named, PLAY};
use crate::row::{SecretHash, json_table};

/// Valid share links of one channel. One response lists them all.
pub const LINKS_MAX: usize = 500;

/// Previews of one channel. A further preview revokes the oldest.
pub const PREVIEWS_MAX: usize = 16;

/// How long a preview is valid.
pub const PREVIEW_SECONDS: u64 = 6 * 3_600;

/// How long an expired link is listed, unless the channel reaches its limit of links.
const EXPIRED_SECONDS: u64 = 30 * 86_400;

/// A link without its secret, under `CHANNEL/ID`. Times are seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Link {
    /// The hash of the secret.
    pub hash: SecretHash,
    /// Whom the link is for, or empty.
    pub label: String,
    /// When the link was issued.
    pub created: u64,
    /// When the link expires.
    pub until: Option<u64>,
    /// The link is for an operator. Lists leave it out.
    pub is_preview: bool,
    /// The link's holder moderates the chat.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_moderator: bool,
}

json_table!(Link, "links");

impl Link {
    /// Whether the link has ended at `now`.
    #[must_use]
    pub fn has_expired(&self, now: u64) -> bool {
        self.until.is_some_and(|until| until <= now)
    }

    /// The link as a key. Lists of clients show that key's name, and an operator can kick by it.
    pub(crate) fn as_key(&self, row_key: &str) -> Option<(Named, LinkTo)> {
        let (channel, id) = row_key.split_once('/')?;
        let (channel, is_preview): (ChannelName, _) = (channel.parse().ok()?, self.is_preview);
        let key = Key {
            hash: self.hash,
            may: PLAY,
            on: channel.path(),
            issued: self.created,
            until: self.until,
            ..Key::default()
        };
        let kind = if is_preview { "preview" } else { "link" };
        let name = format!("{channel}:{kind}-{id}");
        Some((
            Named { name, key },
            LinkTo {
                channel,
                is_preview,
                is_moderator: self.is_moderator,
            },
        ))
    }
}

/// The share links and previews of a channel with their IDs, the oldest first.
#[must_use]
pub fn of(tables: &Tables, channel: &ChannelName) -> Vec<(String, Link)> {
    let prefix = row_key(channel, "");
    let rows = tables.rows_below::<Link>(&prefix);
    let mut all = Vec::from_iter(rows.map(|(key, it)| (key[prefix.len()..].to_owned(), it)));
    all.sort_by_key(|(_, it)| it.created);
    all
}

/// Adds a link, and removes the outdated ones of its kind.
pub(crate) fn add(
    draft: &mut Draft<'_>,
    channel: &ChannelName,
    id: &str,
    link: &Link,
) -> Result<(), Refusal> {
    draft.depend_on::<Link>(&row_key(channel, ""));
    let (mut others, now) = (of(draft.peek(), channel), link.created);
    others.retain(|(_, it)| it.is_preview == link.is_preview);
    let expired = others.iter().filter(|(_, it)| it.has_expired(now)).count();
    if link.is_preview {
        others.truncate((others.len() + 1).saturating_sub(PREVIEWS_MAX).max(expired));
    } else if others.len() - expired >= LINKS_MAX {
        return Err(Refusal::Refused(format!(
            "{channel} has {LINKS_MAX} links already: revoke some"
        )));
    } else {
        let listed_since = match others.len() >= LINKS_MAX {
            true => now,
            false => now.saturating_sub(EXPIRED_SECONDS),
        };
        others.retain(|(_, it)| it.has_expired(listed_since));
    }
    for (old, _) in others {
        draft.remove::<Link>(&row_key(channel, &old));
    }
    check_room(draft.peek())?;
    draft.put(&row_key(channel, id), Some(link));
    Ok(())
}

pub(crate) fn revoke(
    draft: &mut Draft<'_>,
    channel: &ChannelName,
    id: &str,
) -> Result<(), Refusal> {
    let key = row_key(channel, id);
    let found = draft.peek().get::<Link>(&key).row;
    if found.is_none_or(|it| it.is_preview) {
        let why = format!("{channel} has no link with this ID");
        return Err(Refusal::NotFound(why));
    }
    draft.remove::<Link>(&key);
    Ok(())
}

/// Revokes the previews whose secrets have these hashes.
pub fn revoke_previews(draft: &mut Draft<'_>, hashes: &[Hash]) {
    let links = draft.peek().rows::<Link>();
    let meant = links.filter(|(_, link)| link.is_preview && hashes.contains(&link.hash.0));
    for key in Vec::from_iter(meant.map(|(key, _)| key.to_owned())) {
        draft.remove::<Link>(&key);
    }
}

pub(crate) fn revoke_all(draft: &mut Draft<'_>, channel: &ChannelName) {
    draft.depend_on::<Link>(&row_key(channel, ""));
    for (id, _) in of(draft.peek(), channel) {
        draft.remove::<Link>(&row_key(channel, &id));
    }
}

pub(crate) fn row_key(channel: &ChannelName, id: &str) -> String {
    format!("{channel}/{id}")
}

/// The refusal of a key beyond the limit.
#[must_use]
pub fn too_many() -> Refusal {
    Refusal::Refused(format!(
        "there are {KEYS_MAX} keys already: use tokens for single viewers, or an authorization webhook"
    ))
}

/// Keys and links share one limit, because each edge keeps both. Concurrent requests may exceed it by a few.
pub(crate) fn check_room(tables: &Tables) -> Result<(), Refusal> {
    let count = tables.keys::<Key>("").count() + tables.keys::<Link>("").count();
    (count < KEYS_MAX).ok_or_else(too_many)
}
