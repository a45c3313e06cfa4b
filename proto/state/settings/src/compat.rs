//! Nodes of 0.4.0 know a channel by keys with reserved names. This module translates between those keys and rows, in both directions.
//!
//! Last needed for release 0.4.0.

use std::collections::BTreeMap;

use access::channel::ChannelName;
use ledger::access::Change as OldChange;
use ledger::tables::{Draft, Stored, Tables};
use model::LogIndex;
use serde::Deserialize;

use crate::ban::Ban;
use crate::channel::Channel;
use crate::follow::key_changes;
use crate::key::{self, Key, Named, PLAY, SecretHash};
use crate::link;
use crate::migration::{self, OldChannel, OldTexts, Reserved, Steps};
use crate::poster::Poster;

/// What an edge of 0.4.0 must be sent: the keys that are new or changed, and the names of those that are gone.
#[must_use]
pub fn keys_for_old_edge(before: &Tables, after: &Tables) -> (Vec<Named>, Vec<String>) {
    let (mut set, mut revoked) = key_changes(before, after);
    let mut marks = Vec::new();
    // Such an edge knows a rehearsal as a private channel that has only previews.
    let is_rehearsed = |tables: &Tables, name: &ChannelName| {
        let row = tables.get::<Channel>(name.as_str()).row;
        row.is_some_and(|it| it.settings.rehearsal)
    };
    set.retain(|(_, link)| {
        link.as_ref()
            .is_none_or(|it| it.is_preview || !is_rehearsed(after, &it.channel))
    });
    for row in after.since(before, <Channel as ledger::tables::Schema>::TABLE) {
        let Some(Ok(name)) = row.path.key::<Channel>().map(str::parse::<ChannelName>) else {
            continue;
        };
        let (old, new) = (
            reserved_keys(&name, row.before),
            reserved_keys(&name, row.after),
        );
        let gone = old.into_iter().map(|it| it.name);
        revoked.extend(gone.filter(|name| new.iter().all(|it| it.name != *name)));
        marks.extend(new);
        let links = link::of(after, &name)
            .into_iter()
            .filter(|it| !it.1.is_preview);
        let links = links.filter_map(|(id, it)| it.as_key(&format!("{name}/{id}")));
        match (is_rehearsed(before, &name), is_rehearsed(after, &name)) {
            (false, true) => revoked.extend(links.map(|(key, _)| key.name)),
            (true, false) => set.extend(links.map(|(key, link)| (key, Some(link)))),
            (false, false) | (true, true) => {}
        }
    }
    // Such an edge applies each message by itself, so privacy comes before everything else.
    marks.extend(set.into_iter().map(|(key, _)| key));
    (marks, revoked)
}

fn reserved_keys(name: &ChannelName, row: Option<Stored<'_>>) -> Vec<Named> {
    let Some(row) = row.map(Stored::row::<Channel>) else {
        return Vec::new();
    };
    let key = |role: &str, hash| Named {
        name: format!("{name}:{role}"),
        key: Key {
            hash,
            may: PLAY,
            on: name.path(),
            ..Key::default()
        },
    };
    let is_private = row
        .as_ref()
        .is_none_or(|it| it.settings.private || it.settings.rehearsal);
    let private = is_private.then(|| key("private", SecretHash::default()));
    let revision = key("revision", row.unwrap_or_default().card_hash());
    private.into_iter().chain([revision]).collect()
}

/// Whether only a channel of 0.4.0 can have a key with this name.
#[must_use]
pub fn is_reserved(key_name: &str) -> bool {
    Reserved::of(key_name).is_some()
}

/// A change of a key, as an origin of 0.4.0 applies it.
#[must_use]
pub fn old_change(change: key::Change) -> OldChange {
    match change {
        key::Change::Issue(Named { name, key }) => OldChange::Issue {
            name,
            key: ledger::access::Key {
                hash: key.hash.0,
                may: key.may,
                on: key.on,
                public: key.public,
                issued: key.issued,
                until: key.until,
                former: None,
                at_once: key.at_once,
            },
        },
        key::Change::Rotate {
            name,
            hash,
            former_until,
        } => OldChange::Rotate {
            name,
            hash: hash.0,
            former_until,
        },
        key::Change::Revoke(name) => OldChange::Revoke { name },
    }
}

/// A ban, as an origin of 0.4.0 applies it.
#[must_use]
pub fn old_ban(whom: &str, ban: &Ban) -> OldChange {
    OldChange::Ban {
        whom: whom.to_owned(),
        until: ban.until,
        newcomers_only: ban.newcomers_only,
    }
}

/// The response of an origin of 0.4.0 to `GET /channels/NAME/card`.
#[derive(Deserialize)]
struct Card {
    #[serde(flatten)]
    texts: OldTexts,
    poster: Option<Poster>,
    #[serde(default)]
    low_latency: bool,
    revision: String,
}

/// What an edge knows from an origin of 0.4.0.
#[derive(Default)]
pub struct OldOrigin {
    /// All keys, also those with reserved names.
    pub keys: BTreeMap<String, Key>,
    /// All bans.
    pub bans: Vec<(String, Ban)>,
    /// The last entry that changed keys or bans.
    pub position: LogIndex,
    cards: BTreeMap<ChannelName, Card>,
}

impl OldOrigin {
    /// The channels whose current card the edge must fetch.
    #[must_use]
    pub fn missing_cards(&self) -> Vec<ChannelName> {
        let missing = self.cards().filter(|(_, card)| card.is_none());
        missing.map(|(name, _)| name).collect()
    }

    /// Takes the JSON of a card.
    pub fn handle_card(&mut self, name: ChannelName, json: &[u8]) {
        let card = serde_json::from_slice(json).ok();
        self.cards.extend(card.map(|card| (name, card)));
    }

    /// The followed tables. A channel has no texts until its current card is here: an earlier card may have private ones.
    #[must_use]
    pub fn tables(&self) -> Option<Tables> {
        let mut old = Tables::default();
        for (name, card) in self.cards() {
            let row = card.map_or_else(OldChannel::default, |card| OldChannel {
                texts: card.texts.clone(),
                poster: card.poster.clone(),
                is_low_latency: card.low_latency,
                ..OldChannel::default()
            });
            let mut draft = Draft::new(&old);
            draft.put(name.as_str(), Some(&row));
            let transaction = draft.finish().ok()?;
            old.transact(&transaction, LogIndex(1));
        }
        let mut steps = Steps::new(&old);
        steps.add_keys(
            self.keys
                .iter()
                .map(|(name, key)| (name.as_str(), key.clone())),
        );
        for (whom, ban) in &self.bans {
            steps.item().put(whom, Some(ban));
        }
        let steps = steps.finish().ok()?;
        Some(migration::apply(old, &steps, self.position))
    }

    fn cards(&self) -> impl Iterator<Item = (ChannelName, Option<&Card>)> {
        self.keys.iter().filter_map(|(name, key)| {
            let (channel, Reserved::Revision) = Reserved::of(name)? else {
                return None;
            };
            let card = self.cards.get(&channel);
            let current = card.filter(|it| it.revision == key.hash.short());
            Some((channel, current))
        })
    }
}
