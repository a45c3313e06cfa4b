//! Bans and kicks. A kick is a ban that has already ended: edges disconnect the clients once, and refuse nobody.

use ledger::limits::BANS_MAX;
use ledger::tables::{Draft, Tables};
use model::LogIndex;
use serde::{Deserialize, Serialize};

use crate::Refusal;
use crate::row::json_table;

/// How long a ban is kept after its end, for edges that had no connection.
const KEPT_SECONDS: u64 = 600;

/// A ban, under whom it is about: a network, the path of a stream, the name of a key, or `sub=MEMBER`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    /// Until when new requests are refused, in seconds since 1970.
    pub until: u64,
    /// Connected clients may stay.
    pub newcomers_only: bool,
    /// The entry that made the ban, if a migration has written the row since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_at: Option<u64>,
}

json_table!(Ban, "bans");

/// All bans, each with the entry that made it, the oldest first. An edge disconnects clients once for each entry.
#[must_use]
pub fn all(tables: &Tables) -> Vec<(LogIndex, &str, Ban)> {
    let with_entry = |(whom, ban): (_, Ban)| {
        let written = || tables.get::<Ban>(whom).version;
        (ban.made_at.map_or_else(written, LogIndex), whom, ban)
    };
    let mut all: Vec<_> = tables.rows().map(with_entry).collect();
    all.sort_by_key(|(entry, ..)| *entry);
    all
}

/// Adds a ban, or replaces the one of the same clients. At the limit, the oldest bans that have ended make room.
///
/// # Errors
/// Too many bans are in force. A kick is never refused, nor is the lifting of a ban.
pub fn add(draft: &mut Draft<'_>, whom: &str, ban: &Ban, now: u64) -> Result<(), Refusal> {
    let mut others = all(draft.peek());
    others.retain(|(_, other, _)| *other != whom);
    let (ended, in_force): (Vec<_>, Vec<_>) = others.into_iter().partition(|it| it.2.until <= now);
    if ban.until > now && in_force.len() >= BANS_MAX {
        return Err(Refusal::Refused(format!(
            "{BANS_MAX} bans are in force already: lift some, or ban a whole network"
        )));
    }
    let is_over = |ban: &Ban| ban.until.saturating_add(KEPT_SECONDS) <= now;
    let (mut dropped, kept): (Vec<_>, Vec<_>) = ended.into_iter().partition(|it| is_over(&it.2));
    let surplus = (in_force.len() + kept.len() + 1).saturating_sub(BANS_MAX);
    dropped.extend(kept.into_iter().take(surplus));
    for other in Vec::from_iter(dropped.iter().map(|it| it.1.to_owned())) {
        draft.remove::<Ban>(&other);
    }
    draft.overwrite(whom, ban);
    Ok(())
}
