//! Converts the settings of releases up to 0.4.0 into rows. There, a channel lay in several stores:
//!
//! | what | where it was |
//! |---|---|
//! | texts, poster, retention | the table `channels` |
//! | visibility, links, previews | keys with [reserved names](Reserved), and labels in the table `channel-links` |
//! | stream key, other keys, bans | [`ledger::access`] |
//! | recording command, rules | their tables, as for any stream |
//! | the privacy of recordings | that of the channel at the time of each request |
//! | deployments | [hidden shared objects](objects) |
//!
//! The first transaction freezes the old keys. Each of the [`steps`] then moves whole items, and the last one writes the
//! [position](crate::position). So any leader can continue an interrupted migration. Until then, origins serve no settings.

pub mod objects;

use std::collections::{BTreeMap, BTreeSet};

use access::channel::ChannelName;
use ledger::Snapshot;
use ledger::tables::{Draft, Tables, Transaction};
use recording::broadcast::Visibility;
use recording::sessions::Unlabelled;
use serde::{Deserialize, Serialize};

use crate::ban::Ban;
use crate::channel::{Channel, Settings};
use crate::follow::Position;
use crate::key::{Key, Named, SecretHash};
use crate::link::{self, Link};
use crate::poster::Poster;
use crate::row::json_table;
use crate::{Refusal, broadcast, record, rule};

/// A step ends with the item that crosses this size. An entry has at most 512 KiB.
const STEP_BYTES: usize = 128 << 10;

/// The row of a channel in 0.4.0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct OldChannel {
    pub(crate) created: u64,
    pub(crate) texts: OldTexts,
    pub(crate) poster: Option<Poster>,
    pub(crate) keep_seconds: Option<u64>,
    pub(crate) is_low_latency: bool,
}

json_table!(OldChannel, "channels");

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct OldTexts {
    pub(crate) title: String,
    pub(crate) description: String,
    pub(crate) off_air_text: String,
}

/// The label of a share link, under the name of the link's key.
#[derive(Serialize, Deserialize)]
pub(crate) struct OldLabel {
    pub(crate) text: String,
}

json_table!(OldLabel, "channel-links");

/// What a key meant whose name was that of a channel, a colon and a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reserved<'a> {
    /// The channel exists. The key's hash changed with the texts and the poster.
    Revision,
    Private,
    Link(&'a str),
    Preview(&'a str),
}

impl<'a> Reserved<'a> {
    fn of(key_name: &'a str) -> Option<(ChannelName, Self)> {
        let (channel, role) = key_name.split_once(':')?;
        let role = match role.split_once('-') {
            None if role == "revision" => Self::Revision,
            None if role == "private" => Self::Private,
            Some(("link", id)) => Self::Link(id),
            Some(("preview", id)) => Self::Preview(id),
            None | Some(_) => return None,
        };
        Some((channel.parse().ok()?, role))
    }
}

/// The transactions that remain, in order. The caller gives each its number.
///
/// # Errors
/// An item is too large for an entry.
pub fn steps(state: &Snapshot) -> Result<Vec<Transaction>, Refusal> {
    let mut steps = Steps::new(state.tables());
    let old = state.access();
    steps.add_keys(old.keys().map(|(name, key)| (name, Key::from(key))));
    for (whom, ban) in old.bans() {
        let ban = Ban {
            until: ban.until,
            newcomers_only: ban.newcomers_only,
            made_at: Some(ban.at.0),
        };
        steps.item().put(whom, Some(&ban));
    }
    objects::add_deployments(&mut steps, state);
    steps.item().overwrite("", &Position);
    steps.finish()
}

impl From<&ledger::access::Key> for Key {
    fn from(old: &ledger::access::Key) -> Self {
        Self {
            hash: SecretHash(old.hash),
            may: old.may,
            on: old.on.clone(),
            public: old.public.clone(),
            issued: old.issued,
            until: old.until,
            former: old.former.map(|(hash, until)| (SecretHash(hash), until)),
            at_once: old.at_once,
        }
    }
}

/// Drafts that are all based on the same tables, and so must touch different rows.
pub(crate) struct Steps<'a> {
    tables: &'a Tables,
    done: Vec<Draft<'a>>,
    open: Draft<'a>,
}

impl<'a> Steps<'a> {
    fn new(tables: &'a Tables) -> Self {
        Self {
            tables,
            done: Vec::new(),
            open: Draft::new(tables),
        }
    }

    /// The draft for the next item.
    pub(crate) fn item(&mut self) -> &mut Draft<'a> {
        if self.open.bytes() >= STEP_BYTES {
            let full = std::mem::replace(&mut self.open, Draft::new(self.tables));
            self.done.push(full);
        }
        &mut self.open
    }

    fn finish(self) -> Result<Vec<Transaction>, Refusal> {
        let too_large = |why| Refusal::Invalid(format!("a setting is too large to convert: {why}"));
        let drafts = self.done.into_iter().chain([self.open]);
        drafts.map(|it| it.finish().map_err(too_large)).collect()
    }

    /// Adds the keys, the links and the channels. A reserved name makes a channel even without a row, so none loses its privacy.
    fn add_keys<'k>(&mut self, keys: impl Iterator<Item = (&'k str, Key)>) {
        let old_rows = self.tables.keys::<OldChannel>("");
        let mut channels: BTreeSet<ChannelName> = old_rows.flat_map(str::parse).collect();
        let (mut private, mut named) = (BTreeSet::new(), Vec::new());
        for (name, key) in keys {
            let Some((channel, role)) = Reserved::of(name) else {
                let name = name.to_owned();
                named.push(Named { name, key });
                continue;
            };
            match role {
                Reserved::Revision => {}
                Reserved::Private => drop(private.insert(channel.clone())),
                Reserved::Link(id) | Reserved::Preview(id) => {
                    let is_preview = matches!(role, Reserved::Preview(_));
                    self.add_link(&link::row_key(&channel, id), name, &key, is_preview);
                }
            }
            channels.insert(channel);
        }
        channels.extend(Channel::all(self.tables).map(|(name, _)| name));
        let mut stream_keys = BTreeMap::new();
        // The oldest key that stands for a channel's stream is its stream key. One that expires stays a row of its own.
        named.sort_by_key(|it| it.key.issued);
        for it in named {
            let channel = ChannelName::at(&it.key.public).filter(|it| channels.contains(it));
            match channel.filter(|it| !stream_keys.contains_key(it)) {
                Some(channel) if it.key.until.is_none() => {
                    stream_keys.insert(channel, Some(it));
                }
                channel => {
                    stream_keys.extend(channel.map(|it| (it, None)));
                    self.item().put(&it.name, Some(&it.key));
                }
            }
        }
        for name in channels {
            let key = stream_keys.remove(&name).flatten();
            self.add_channel(&name, key, private.contains(&name));
        }
    }

    fn add_link(&mut self, row_key: &str, key_name: &str, key: &Key, is_preview: bool) {
        let draft = self.item();
        if draft.peek().get::<Link>(row_key).row.is_none() {
            let label = draft.get::<OldLabel>(key_name);
            let link = Link {
                hash: key.hash,
                label: label.map(|it| it.text).unwrap_or_default(),
                created: key.issued,
                until: key.until,
                is_preview,
                is_moderator: false,
            };
            draft.put(row_key, Some(&link));
            draft.remove::<OldLabel>(key_name);
        }
    }

    fn add_channel(&mut self, name: &ChannelName, key: Option<Named>, private: bool) {
        let draft = self.item();
        if draft.peek().get::<Channel>(name.as_str()).row.is_some() {
            return;
        }
        let old = draft.get::<OldChannel>(name.as_str()).unwrap_or_default();
        let command = name.stream().to_string();
        let mut row = Channel {
            key,
            record: draft.get(&command),
            ..old.convert(private)
        };
        rule::adopt(draft, name, &mut row);
        if private {
            let close = |it: &mut Unlabelled| *it = Unlabelled::all(Visibility::Private);
            broadcast::change_unlabelled(draft, &name.stream(), close);
        }
        draft.remove::<record::Command>(&command);
        draft.remove::<OldChannel>(name.as_str());
        draft.put(name.as_str(), Some(&row));
    }
}

impl OldChannel {
    #[allow(clippy::needless_update, reason = "later settings have defaults")]
    fn convert(self, private: bool) -> Channel {
        Channel {
            created: self.created,
            settings: Settings {
                title: self.texts.title,
                description: self.texts.description,
                off_air_text: self.texts.off_air_text,
                private,
                low_latency: self.is_low_latency,
                keep_seconds: self.keep_seconds,
                ..Settings::default()
            },
            poster: self.poster,
            ..Channel::default()
        }
    }
}
