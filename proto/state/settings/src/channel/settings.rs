//! The plain settings of a channel: as its row has them and responses show them, and as requests change them.
//!
//! The doc comments of the fields are descriptions in the OpenAPI document. A new field needs a default, because stored rows lack it.

use recording::sessions::Title;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::row::SecretHash;

/// Characters of a description.
const DESCRIPTION_MAX: usize = 2_000;

/// Characters of the text for off air.
const OFF_AIR_TEXT_MAX: usize = 500;

/// The settings of a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Settings {
    /// One line.
    pub title: String,
    /// Several lines.
    pub description: String,
    /// Shown while nobody publishes.
    pub off_air_text: String,
    /// Viewers need a link.
    pub private: bool,
    /// A private channel also admits viewers with a token that allows to play its stream.
    pub admit_tokens: bool,
    /// With `http.cdn`, a cache may serve viewers with a link or a token, too. A revoked viewer can watch for two more minutes.
    pub allow_cdn: bool,
    /// The page plays by WebRTC.
    pub low_latency: bool,
    /// Only previews get the live stream. Viewers see the channel off air, destinations get nothing, and the recording is hidden.
    pub rehearsal: bool,
    /// The channel returns to `rehearsal` after each broadcast, so it never goes live with its encoder.
    pub manual_start: bool,
    /// The poster is on air until an encoder sends.
    pub starting_soon: bool,
    /// Each broadcast has a chat and polls.
    pub chat: bool,
    /// Only viewers with a link or a token may write and vote.
    pub chat_invited_only: bool,
    /// The age at which recording segments are removed. 0 keeps them; null leaves it to the configuration.
    pub keep_seconds: Option<u64>,
}

/// A setting that is absent stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(extend("example" = {"private": true})))]
#[serde(default)]
pub struct Changes {
    /// One line of at most 200 characters.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "line")]
    #[cfg_attr(feature = "schema", schemars(extend("nullable" = true)))]
    pub title: Option<String>,
    /// At most 2,000 characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "lines::<_, DESCRIPTION_MAX>")]
    #[cfg_attr(feature = "schema", schemars(extend("nullable" = true)))]
    pub description: Option<String>,
    /// Shown while nobody publishes. At most 500 characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "lines::<_, OFF_AIR_TEXT_MAX>")]
    #[cfg_attr(feature = "schema", schemars(extend("nullable" = true)))]
    pub off_air_text: Option<String>,
    /// Viewers need a link.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub private: Option<bool>,
    /// Makes the channel's past private broadcasts public. Otherwise they need a link even if the channel is public.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_broadcasts: Option<bool>,
    /// A private channel also admits viewers with a token that allows to play its stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admit_tokens: Option<bool>,
    /// With `http.cdn`, a cache may serve viewers with a link or a token, too. A revoked viewer can watch for two more minutes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_cdn: Option<bool>,
    /// The new secret of the channel's passes, if `allow_cdn` is true. The origin draws it, and no request has it.
    #[serde(skip)]
    pub pass_secret: Option<SecretHash>,
    /// The page plays by WebRTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub low_latency: Option<bool>,
    /// True begins a rehearsal, which only previews get. False goes live: a running or waiting encoder begins a new broadcast.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<bool>,
    /// The channel returns to `rehearsal` after each broadcast. While the channel is off air, this also sets `rehearsal`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manual_start: Option<bool>,
    /// Puts the poster on air for viewers and destinations, until an encoder sends. With `manual_start`, encoders wait until `rehearsal`
    /// is set to false. Needs FFmpeg. 409 while an encoder is on air.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub starting_soon: Option<bool>,
    /// Each broadcast has a chat and polls. False also closes the running chat, and deletes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chat: Option<bool>,
    /// Only viewers with a link or a token may write and vote.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chat_invited_only: Option<bool>,
    /// As `POST /recordings/{stream}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record: Option<bool>,
    /// The age at which recording segments are removed. 0 keeps them; null leaves it to the configuration.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "seconds")]
    #[cfg_attr(feature = "schema", schemars(extend("nullable" = true)))]
    pub keep_seconds: Option<Option<u32>>,
}

impl Changes {
    /// The settings with these changes. `record` and `open_broadcasts` are commands, and no plain settings. Only the
    /// [show](crate::show) changes `rehearsal`, `manual_start` and `starting_soon`.
    #[must_use]
    pub fn apply(&self, old: Settings) -> Settings {
        let new = self.clone();
        Settings {
            title: new.title.unwrap_or(old.title),
            description: new.description.unwrap_or(old.description),
            off_air_text: new.off_air_text.unwrap_or(old.off_air_text),
            private: new.private.unwrap_or(old.private),
            admit_tokens: new.admit_tokens.unwrap_or(old.admit_tokens),
            allow_cdn: new.allow_cdn.unwrap_or(old.allow_cdn),
            low_latency: new.low_latency.unwrap_or(old.low_latency),
            rehearsal: old.rehearsal,
            manual_start: old.manual_start,
            starting_soon: old.starting_soon,
            chat: new.chat.unwrap_or(old.chat),
            chat_invited_only: new.chat_invited_only.unwrap_or(old.chat_invited_only),
            keep_seconds: (new.keep_seconds).map_or(old.keep_seconds, |it| it.map(u64::from)),
        }
    }
}

/// Reads a field with one line of text. `null` is the empty text.
///
/// # Errors
/// The message says what is expected, and does not quote the value.
pub fn line<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let text = text_or_null(&Value::deserialize(from)?).map(str::parse::<Title>);
    let title = text.ok_or_else(|| D::Error::custom("expected a text, or null"))?;
    Ok(Some(title.map_err(D::Error::custom)?.as_str().to_owned()))
}

/// Reads a field with several lines and at most `MAX` characters. `null` is the empty text.
fn lines<'de, D: Deserializer<'de>, const MAX: usize>(from: D) -> Result<Option<String>, D::Error> {
    let text = text_or_null(&Value::deserialize(from)?).map(|it| it.trim().replace("\r\n", "\n"));
    let is_control = |it: char| it.is_control() && !"\n\t".contains(it);
    match text.filter(|it| !it.contains(is_control) && it.chars().count() <= MAX) {
        Some(text) => Ok(Some(text)),
        None => Err(D::Error::custom(format_args!(
            "expected a text of at most {MAX} characters, without control characters"
        ))),
    }
}

/// Reads a field in which `null` differs from absence.
fn seconds<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u32>>, D::Error> {
    let seconds = Option::deserialize(&Value::deserialize(from)?).map(Some);
    let most = u32::MAX;
    seconds.map_err(|_| D::Error::custom(format_args!("expected a whole number from 0 to {most}")))
}

fn text_or_null(value: &Value) -> Option<&str> {
    value.as_str().or(value.is_null().then_some(""))
}
