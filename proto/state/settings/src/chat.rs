//! Which broadcast a channel's chat belongs to, and which chats are deleted. The crate `chat` has their content.

use access::channel::ChannelName;
use ledger::tables::{Draft, Tables};
use recording::Recording;
use recording::broadcast::{Broadcast, Presence};
use serde::{Deserialize, Serialize};

use crate::channel::Channel;
use crate::row::{SecretHash, json_table};

/// The end of a chat on air is rounded up to this time, so that the broadcast's heartbeats rarely reach the edges.
const ROUNDED_MS: u64 = 600_000;

/// What edges know of a channel's newest broadcast, under the channel's name. A channel that never had a chat has no row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Current {
    /// The broadcast's ID.
    pub broadcast: u64,
    /// The broadcast's tag, which tells it from a broadcast of another Raft log.
    pub tag: u64,
    /// The chat is open before this time, in milliseconds since 1970.
    pub closes_ms: u64,
    /// The chats of the broadcasts up to this ID are deleted.
    pub erased: u64,
    /// The key of the hashes that stand for writers and addresses. The chat stays closed until the Raft leader has drawn it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<SecretHash>,
}

json_table!(Current, "chats");

/// The pages of one chat that a majority of the origins has stored, under `CHANNEL/BROADCAST-TAG`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Saved {
    /// The names of the files, which are hashes of their content. The oldest page is first.
    pub pages: Vec<String>,
    /// Of all pages together.
    pub bytes: usize,
}

json_table!(Saved, "chat-pages");

/// Gives the chat to the channel's newest broadcast, or notes a change of that broadcast.
pub(crate) fn follow(draft: &mut Draft<'_>, name: &ChannelName, row: &Broadcast) {
    let Current { erased, secret, .. } = draft.get(name.as_str()).unwrap_or_default();
    let until_ms = row.open_until_ms().filter(|_| row.id.0 > erased);
    let closes_ms = until_ms.map_or(0, |it| match row.presence {
        Presence::OnAir | Presence::Covered => it.saturating_add(ROUNDED_MS - it % ROUNDED_MS),
        Presence::Lost | Presence::Left => it,
    });
    let current = Current {
        broadcast: row.id.0,
        tag: row.tag,
        closes_ms,
        erased,
        secret,
    };
    draft.put(name.as_str(), Some(&current));
}

/// Deletes the chats of a channel, except that of the broadcast with the ID `spared`.
pub(crate) fn erase(draft: &mut Draft<'_>, name: &ChannelName, spared: Option<u64>) {
    if let Some(mut row) = draft.get::<Current>(name.as_str()) {
        if spared == Some(row.broadcast) {
            row.erased = row.erased.max(row.broadcast.saturating_sub(1));
        } else {
            (row.erased, row.closes_ms) = (row.erased.max(row.broadcast), 0);
        }
        draft.put(name.as_str(), Some(&row));
    }
}

/// Whether the chat of a broadcast must be deleted. `row` is `None` if these tables lack the broadcast.
/// `default_keep_seconds` is `record.max_age`, or 0.
#[must_use]
pub fn is_deleted(
    tables: &Tables,
    name: &ChannelName,
    row: Option<&Broadcast>,
    default_keep_seconds: u64,
    now_ms: u64,
) -> bool {
    let (stream, current) = (name.stream(), tables.get::<Current>(name.as_str()).row);
    let Some(row) =
        row.filter(|it| !it.is_deleted && current.is_none_or(|chat| chat.erased < it.id.0))
    else {
        return true;
    };
    let channel = tables.get::<Channel>(name.as_str()).row;
    let keep_seconds = channel.and_then(|it| it.settings.keep_seconds);
    let kept_ms = keep_seconds
        .unwrap_or(default_keep_seconds)
        .saturating_mul(1_000);
    let is_old = kept_ms > 0
        && row.ending(row.log, now_ms).is_some()
        && row.aired_ms.saturating_add(kept_ms) < now_ms;
    // The rules for recordings guard against a wrong clock, so a chat stays as long as its recording does.
    is_old && {
        let listed = tables.get::<Recording>(&stream.to_string()).row;
        (listed.and_then(|it| it.summary())).is_none_or(|it| row.aired_ms < it.began_ms)
    }
}
