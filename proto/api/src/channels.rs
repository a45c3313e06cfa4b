//! Channels. A channel is a view: one row with its texts, and the keys, the recording command and the rules for jobs of its stream.

mod poster;
mod presets;
mod rules;
mod view;

pub use access::channel::ChannelName;
use bytes::Bytes;
use jobs::{Definition, Kind};
use ledger::tables::{Schema, Tables};
use model::StreamKey;
use serde::{Deserialize, Serialize};

pub use self::poster::{Chunk, ChunkKey, Poster};
pub(crate) use self::presets::Preset;
pub use self::presets::presets;
pub use self::rules::{Rules, name_rule};
pub use self::view::{Card, Link, View, links, list, previews, stream_key};
use crate::settings::Changes;

/// Channels of a cluster. Each edge may keep the texts of all.
pub const CHANNELS_MAX: usize = 1_000;

/// Share links of one channel, which one response lists.
pub const LINKS_MAX: usize = 500;

/// The number of preview links that a channel may have at a time. A further link revokes the oldest.
pub const PREVIEWS_MAX: usize = 16;

/// How long a preview is valid.
pub const PREVIEW_SECONDS: u64 = 6 * 3_600;

/// A request about one channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChannelRequest {
    /// Everything about it.
    Get,
    /// What its viewers are shown.
    Card,
    /// Its poster.
    Poster,
    /// Creates it.
    Create(Changes),
    /// Changes some settings.
    Change(Changes),
    /// Deletes it.
    Delete {
        /// Whether its recording goes, too.
        with_recording: bool,
    },
    /// Replaces its stream key.
    NewKey {
        /// Seconds for which the old key stays valid.
        grace: u64,
    },
    /// Stores the request's body as its poster.
    SetPoster,
    /// Removes its poster.
    RemovePoster,
    /// Issues a share link.
    NewLink {
        /// Whom the link is for, or empty.
        label: String,
        /// How long it is valid.
        seconds: Option<u64>,
    },
    /// Revokes the link with this ID.
    RevokeLink(String),
    /// Issues a key with which an operator watches.
    Preview,
    /// Adds a destination, or sets the camera, the qualities or the fallback.
    SetRule(Box<Definition>),
    /// Removes the destination with this name.
    RemoveDestination(String),
    /// Removes the camera, the qualities or the fallback.
    RemoveRules(Kind),
}

/// The operator's texts for viewers. They are not escaped, and may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Texts {
    /// One line.
    pub title: String,
    /// Several lines.
    pub description: String,
    /// Shown while nobody publishes.
    pub off_air_text: String,
}

/// The row of a channel, under its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Row {
    /// Seconds since 1970.
    pub created: u64,
    /// Its texts.
    pub texts: Texts,
    /// Its poster, whose bytes are in [`Chunk`]s.
    pub poster: Option<Poster>,
    /// The age at which its recording segments are removed. 0 keeps them; `None` leaves it to the configuration.
    pub keep_seconds: Option<u64>,
    /// Whether its page plays by WebRTC.
    pub is_low_latency: bool,
}

/// The label of a share link, under the name of the link's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// One line.
    pub text: String,
}

impl ChannelRequest {
    /// Whether it changes nothing.
    #[must_use]
    pub const fn is_read(&self) -> bool {
        matches!(self, Self::Get | Self::Card | Self::Poster)
    }
}

impl Changes {
    /// Whether viewers are shown something else afterwards.
    #[must_use]
    pub const fn changes_card(&self) -> bool {
        self.low_latency.is_some()
            || self.title.is_some()
            || self.description.is_some()
            || self.off_air_text.is_some()
    }

    /// The row with these settings.
    #[must_use]
    pub fn apply(&self, row: Row) -> Row {
        Row {
            texts: Texts {
                title: self.title.clone().unwrap_or(row.texts.title),
                description: self.description.clone().unwrap_or(row.texts.description),
                off_air_text: self.off_air_text.clone().unwrap_or(row.texts.off_air_text),
            },
            keep_seconds: (self.keep_seconds).map_or(row.keep_seconds, |it| it.map(u64::from)),
            is_low_latency: self.low_latency.unwrap_or(row.is_low_latency),
            ..row
        }
    }
}

impl Row {
    /// The row of a stream's channel.
    #[must_use]
    pub fn of(tables: &Tables, stream: &StreamKey) -> Option<Self> {
        tables.get(ChannelName::of(stream)?.as_str()).row
    }
}

impl Schema for Row {
    const TABLE: &'static str = "channels";

    fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

impl Schema for Label {
    const TABLE: &'static str = "channel-links";

    fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

/// The path of a channel's page, with the secret of a link or a preview.
#[must_use]
pub fn page_with(name: &ChannelName, secret: &str) -> String {
    format!("/{}?key={secret}", name.path())
}

/// The error for a channel that does not exist.
#[must_use]
pub fn unknown(name: &str) -> crate::Error {
    crate::Error::NotFound(format!("there is no channel {name}"))
}
