//! Channels with their posters, links and rules.

use ::problems::OnAir;
use serde::{Deserialize, Serialize};

use super::{Base64, Paging, Problems, Rule, Stream};
use crate::word::{Word, words};
use settings::channel::Settings;
pub use settings::show::State as ShowState;

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Channels {
    pub channels: Vec<ChannelSummary>,
    #[serde(flatten)]
    pub paging: Paging,
}

words!(impl ShowState {
    OffAir = "off_air",
    Rehearsal = "rehearsal",
    Holding = "holding",
    StartingSoon = "starting_soon",
    Live = "live",
    Paused = "paused",
    Ended = "ended",
});

/// A channel in a list.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ChannelSummary {
    pub name: String,
    pub stream: String,
    /// The path of the viewers' page.
    pub page: String,
    pub created: u64,
    #[serde(flatten)]
    pub settings: Settings,
    /// See [the states of a show](docs/shows.md).
    pub state: Word<ShowState>,
    /// The encoders that wait for the operator in the states `holding` and `ended`.
    pub waiting_encoders: usize,
    /// Broadcasts are recorded.
    pub record: bool,
    /// A key for `play` has closed the channel's stream to viewers without a key, unless an access rule lists that action.
    pub needs_key: bool,
    pub poster: Option<Poster>,
    /// Something is on air, which may be the fallback: see `source`.
    pub live: bool,
    /// What is on air. Null while off air, or if the publisher's edge does not answer.
    pub source: Option<Word<OnAir>>,
    pub viewers: u64,
    pub problems: Problems,
}

/// Everything about a channel.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Channel {
    #[serde(flatten)]
    pub summary: ChannelSummary,
    /// The name of its stream key.
    pub key_name: Option<String>,
    /// Applies if `keep_seconds` is null. 0 keeps recordings.
    pub configured_keep_seconds: u64,
    /// The picture for the fallback.
    pub picture: Option<Poster>,
    pub on_air: Option<Stream>,
    /// Since how many seconds its broadcast is open. A broadcast stays open for a while after its encoder has left. Null without one.
    pub broadcast_seconds: Option<u64>,
    pub links: Vec<Link>,
    pub destinations: Vec<ChannelRule>,
    pub camera: Option<ChannelRule>,
    pub qualities: Option<ChannelRule>,
    pub fallback: Option<ChannelRule>,
}

/// A new channel with its stream key.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct CreatedChannel {
    #[serde(flatten)]
    pub channel: Channel,
    /// The stream key, which is not shown again. It is null if a key stands for the stream already.
    pub key: Option<String>,
    /// Null if `key` is null.
    pub srt: Option<super::SrtKey>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ChannelRule {
    #[serde(flatten)]
    pub rule: Rule,
    /// The rule was added for exactly this stream, and can be removed through the channel.
    pub own: bool,
    /// Of a destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub preset: Option<Option<String>>,
    /// Of the qualities.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transcode: Option<Ladder>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub convert_audio: Option<bool>,
    /// Of an own fallback, as are `image`, `picture`, `stream`, `seconds`, `always` and `after_end`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub file: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub image: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub picture: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub stream: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub seconds: Option<Option<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub always: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_end: Option<bool>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(inline))]
#[serde(untagged)]
pub enum Ladder {
    /// Whether the default ladder is used.
    Default(bool),
    Rungs(Vec<Rung>),
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Rung {
    pub name: String,
    /// The shorter side, in pixels.
    pub height: u16,
    /// Bits per second of the video.
    pub bitrate: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Poster {
    /// Differs for each upload.
    pub id: String,
    #[serde(rename = "type")]
    pub kind: Word<ImageKind>,
    pub bytes: usize,
    pub width: u32,
    pub height: u32,
}

words! {
    /// The formats of posters. None of them can carry script.
    pub enum ImageKind { Png = "image/png", Jpeg = "image/jpeg", Webp = "image/webp" }
}

/// What viewers are shown of a channel.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Card {
    /// One line.
    pub title: String,
    /// Several lines.
    pub description: String,
    /// Shown while nobody publishes.
    pub off_air_text: String,
    /// Null if the channel has none.
    pub poster: Option<Poster>,
    /// The page plays by WebRTC.
    pub low_latency: bool,
    /// Changes with the other fields.
    pub revision: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PosterFile {
    #[serde(flatten)]
    pub poster: Poster,
    /// The file, in Base64.
    pub data: Base64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Link {
    pub id: String,
    pub label: String,
    pub created: u64,
    pub until: Option<u64>,
    pub expired: bool,
    /// The link's holder moderates the chat.
    pub moderator: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct IssuedLink {
    #[serde(flatten)]
    pub link: Link,
    /// Viewers present it as `key`. It is not shown again.
    pub key: String,
    /// The path of the viewers' page, with the secret.
    pub page: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Preview {
    /// Viewers present it as `key`. It is not shown again.
    pub key: String,
    /// The path of the viewers' page, with the secret.
    pub page: String,
    pub until: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Presets {
    pub presets: Vec<Preset>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Preset {
    pub name: String,
    pub title: String,
    pub url: String,
    /// Where the platform shows the stream key.
    pub help: String,
}
