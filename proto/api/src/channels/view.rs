//! Joins the row of a channel with its keys, its stream and its problems.

use access::channel::{ChannelName, Role};
use access::issued::Hash;
use ledger::access::{Access, Key};
use ledger::tables::Tables;
use serde::{Deserialize, Serialize};

use super::{Label, Poster, Row, Rules, Texts};
use crate::Page;
use crate::live::Live;
use crate::problems::Known;
use crate::response::{self, Channel, ChannelSummary, Channels};
use crate::settings::Settings;

/// A channel at one moment.
pub struct View<'a> {
    /// Its name.
    pub name: &'a ChannelName,
    /// Its row.
    pub row: &'a Row,
    /// All keys.
    pub access: &'a Access,
    /// Whether its broadcasts are recorded.
    pub record: bool,
}

/// What viewers are shown of a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Card {
    /// Its texts.
    #[serde(flatten)]
    pub texts: Texts,
    /// Null if the channel has none.
    #[cfg_attr(test, schemars(with = "Option<response::Poster>"))]
    pub poster: Option<Poster>,
    /// The page plays by WebRTC.
    #[serde(default)]
    pub low_latency: bool,
    /// Changes after the other fields.
    pub revision: String,
}

/// A share link or a preview, without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// Unique in its channel.
    pub id: String,
    /// The name of its key.
    pub key_name: String,
    /// Seconds since 1970.
    pub created: u64,
    /// Seconds since 1970.
    pub until: Option<u64>,
}

impl View<'_> {
    /// Whether viewers need a link.
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.key(Role::Private).is_some()
    }

    /// The caller has read the keys before the row, because a revision is changed after its row.
    #[must_use]
    pub fn card(&self) -> Card {
        let revision = self.key(Role::Revision);
        Card {
            texts: self.row.texts.clone(),
            poster: self.row.poster.clone(),
            low_latency: self.row.is_low_latency,
            revision: revision
                .map(|it| Card::revision_of(&it.hash))
                .unwrap_or_default(),
        }
    }

    /// The channel in a list.
    #[must_use]
    pub fn summary(&self, live: &Live<'_>, known: &Known) -> ChannelSummary {
        let (path, row) = (self.name.path(), self.row);
        let on_air = live.stream(&self.name.stream()).ok();
        let problems = known.problems.iter();
        let problems = problems.filter(|it| it.subject.stream.as_ref() == Some(&path));
        ChannelSummary {
            name: self.name.as_str().to_owned(),
            page: format!("/{path}"),
            created: row.created,
            settings: Settings {
                title: row.texts.title.clone(),
                description: row.texts.description.clone(),
                off_air_text: row.texts.off_air_text.clone(),
                private: self.is_private(),
                low_latency: row.is_low_latency,
                record: self.record,
                keep_seconds: row.keep_seconds,
            },
            poster: row.poster.as_ref().map(Poster::show),
            live: on_air.is_some(),
            viewers: on_air.as_ref().map_or(0, |it| it.viewers),
            source: on_air.and_then(|it| it.source),
            problems: problems.collect(),
            stream: path,
        }
    }

    /// Adds the key, the links and the rules of the channel. `now` is in seconds since 1970.
    pub fn add_details(&self, shown: &mut Channel, tables: &Tables, rules: Rules, now: u64) {
        let links = links(self.name, self.access).into_iter().map(|link| {
            let label = tables.get::<Label>(&link.key_name).row;
            link.show(&label.map(|it| it.text).unwrap_or_default(), now)
        });
        shown.key_name = stream_key(self.name, self.access, now).map(str::to_owned);
        shown.links = links.collect();
        shown.destinations = rules.destinations;
        shown.camera = rules.camera;
        shown.qualities = rules.qualities;
        shown.fallback = rules.fallback;
    }

    fn key(&self, role: Role<'_>) -> Option<&Key> {
        self.access.key(&role.key_name(self.name.as_str()))
    }
}

impl Card {
    /// The text of a revision.
    #[must_use]
    pub fn revision_of(hash: &Hash) -> String {
        hash[..8].iter().map(|it| format!("{it:02x}")).collect()
    }
}

impl Link {
    /// Whether it has ended at `now`.
    #[must_use]
    pub fn has_expired(&self, now: u64) -> bool {
        self.until.is_some_and(|until| until <= now)
    }

    /// The link in a response.
    #[must_use]
    pub fn show(&self, label: &str, now: u64) -> response::Link {
        response::Link {
            id: self.id.clone(),
            label: label.to_owned(),
            created: self.created,
            until: self.until,
            expired: self.has_expired(now),
        }
    }
}

/// A page of the channels, in the order of their names.
pub fn list(
    tables: &Tables,
    page: &Page,
    show: impl Fn(&ChannelName, &Row) -> ChannelSummary,
) -> Channels {
    let rows = tables.rows::<Row>();
    let rows = rows.filter_map(|(name, row)| Some((name.to_owned(), (name.parse().ok()?, row))));
    let (channels, paging) = page.of(rows, |_, (name, row)| show(name, row));
    Channels { channels, paging }
}

/// The share links of a channel, the oldest first.
#[must_use]
pub fn links(name: &ChannelName, access: &Access) -> Vec<Link> {
    with_prefix(&Role::Link("").key_name(name.as_str()), access)
}

/// The previews of a channel, the oldest first.
#[must_use]
pub fn previews(name: &ChannelName, access: &Access) -> Vec<Link> {
    with_prefix(&Role::Preview("").key_name(name.as_str()), access)
}

fn with_prefix(prefix: &str, access: &Access) -> Vec<Link> {
    let links = access.keys().filter_map(|(key_name, key)| {
        Some(Link {
            id: key_name.strip_prefix(prefix)?.to_owned(),
            key_name: key_name.to_owned(),
            created: key.issued,
            until: key.until,
        })
    });
    let mut links: Vec<_> = links.collect();
    links.sort_by_key(|it| it.created);
    links
}

/// The name of a channel's stream key: the oldest valid key that stands for its stream.
#[must_use]
pub fn stream_key<'a>(name: &ChannelName, access: &'a Access, now: u64) -> Option<&'a str> {
    let path = name.path();
    let is_valid = |key: &Key| key.public == path && key.until.is_none_or(|until| now < until);
    let keys = access.keys().filter(|(_, key)| is_valid(key));
    keys.min_by_key(|(_, key)| key.issued).map(|(name, _)| name)
}
