//! Joins the row of a channel with its keys, its stream and its problems.

use access::channel::{ChannelName, Role};
use access::issued::Hash;
use ledger::access::{Access, Key};
use ledger::tables::Tables;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Label, Poster, Row, Rules, Texts};
use crate::Page;
use crate::live::Live;
use crate::problems::Known;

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
pub struct Card {
    /// Its texts.
    #[serde(flatten)]
    pub texts: Texts,
    /// Its poster.
    pub poster: Option<Poster>,
    /// See [`Row::is_low_latency`].
    #[serde(default)]
    pub low_latency: bool,
    /// The card is at least as new as this [revision](Role::Revision).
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
    pub fn summary(&self, live: &Live<'_>, known: &Known) -> Value {
        let (path, row) = (self.name.path(), self.row);
        let on_air = live.stream(&self.name.stream()).ok();
        let problems = known.problems.iter();
        let problems = problems.filter(|it| it.subject.stream.as_ref() == Some(&path));
        json!({
            "name": self.name.as_str(),
            "stream": path,
            "page": format!("/{path}"),
            "title": row.texts.title,
            "description": row.texts.description,
            "off_air_text": row.texts.off_air_text,
            "created": row.created,
            "private": self.is_private(),
            "poster": row.poster,
            "low_latency": row.is_low_latency,
            "record": self.record,
            "keep_seconds": row.keep_seconds,
            "live": on_air.is_some(),
            "source": on_air.as_ref().map(|it| &it["source"]),
            "viewers": on_air.as_ref().and_then(|it| it["viewers"].as_u64()).unwrap_or(0),
            "problems": problems.map(|it| it.show()).collect::<Vec<_>>(),
        })
    }

    /// Adds the rest of the channel to its [summary](Self::summary). `now` is in seconds since 1970.
    pub fn add_details(&self, shown: &mut Value, tables: &Tables, rules: Rules, now: u64) {
        let links = links(self.name, self.access).into_iter().map(|link| {
            let label = tables.get::<Label>(&link.key_name).row;
            link.show(&label.map(|it| it.text).unwrap_or_default(), now)
        });
        shown["key_name"] = json!(stream_key(self.name, self.access, now));
        shown["links"] = links.collect();
        shown["destinations"] = rules.destinations.into();
        shown["camera"] = rules.camera;
        shown["qualities"] = rules.qualities;
        shown["fallback"] = rules.fallback;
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
    pub fn show(&self, label: &str, now: u64) -> Value {
        json!({
            "id": self.id,
            "label": label,
            "created": self.created,
            "until": self.until,
            "expired": self.has_expired(now),
        })
    }
}

/// A page of the channels, in the order of their names.
pub fn list(tables: &Tables, page: &Page, show: impl Fn(&ChannelName, &Row) -> Value) -> Value {
    let rows = tables.rows::<Row>();
    let rows = rows.filter_map(|(name, row)| Some((name.to_owned(), (name.parse().ok()?, row))));
    page.of("channels", rows, |_, (name, row)| show(name, row))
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
