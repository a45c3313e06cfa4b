//! The bodies of requests, except those of rules.

use std::net::IpAddr;
use std::ops::Not;

use recording::broadcast::Visibility;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::{Choice, Number, OwnSecret, Seconds, SecretText, Text, Texts, Verbs};
use crate::word::words;
use settings::channel::line;

/// A body that must be absent or `{}`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NoFields {}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DrainOptions {
    /// `/servingz` goes on passing, as after SIGTERM.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub terminating: bool,
    /// An edge does not wait for the end of its broadcasts, or stops waiting.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub now: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FrameTrace {
    pub stream: Text,
    /// How many key frames. The setting `trace.frames` is for more.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("default" = 1)))]
    pub frames: Option<Number<1, 100>>,
}

/// Has exactly one of the fields that name clients.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("exactlyOneOf" = ["client", "stream", "address", "key", "member"])))]
pub struct KickTarget {
    /// The id of a client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<Text>,
    /// The publisher of this stream is meant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<Text>,
    /// An address, or a network such as `10.0.0.0/8`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<Text>,
    /// The name of an issued key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Text>,
    /// The `sub` of tokens. A ban refuses all tokens with this `sub`, also those that are signed later. The ban is named `sub=MEMBER`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<Text>,
    /// Also refuse them for this long.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u32>,
}

impl KickTarget {
    /// `what` is `sub=MEMBER`, an address or a network, else a stream if it has a slash, else the name of a key.
    #[must_use]
    pub fn named(what: &str, seconds: u32) -> Self {
        let mut target = Self {
            seconds: Some(seconds),
            ..Self::default()
        };
        if let Some(member) = what.strip_prefix(access::MEMBER_PREFIX) {
            target.member = Some(member.into());
            return target;
        }
        let first = what.split('/').next().unwrap_or_default();
        let field = match (first.parse::<IpAddr>(), what.contains('/')) {
            (Ok(_), _) => &mut target.address,
            (Err(_), true) => &mut target.stream,
            (Err(_), false) => &mut target.key,
        };
        *field = Some(what.into());
        target
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NewKey {
    pub name: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("default" = ["publish"])))]
    pub may: Option<Verbs>,
    /// The streams or objects that it is about, such as `live/cam*`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<Text>,
    /// The stream that it stands for, such as `live/amy`.
    #[serde(rename = "as", skip_serializing_if = "Option::is_none")]
    pub public: Option<Text>,
    /// How long it is valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<OwnSecret>,
    /// Publishes and plays at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_once: Option<Number<1, 100>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Rotation {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<OwnSecret>,
    /// Seconds for which the old one is valid, too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grace: Option<u32>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("example" = {"secrets": ["7.k3mqv8"]})))]
pub struct Revocations {
    /// Tickets, and the keys of previews.
    pub secrets: Vec<SecretText>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("example" = {"name": "choir", "title": "Spring concert"})))]
pub struct NewChannel {
    #[cfg_attr(
        test,
        schemars(with = "String", pattern(r"^[a-zA-Z0-9][a-zA-Z0-9_-]{0,39}$"))
    )]
    pub name: Text,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("example" = {"on": false})))]
pub struct Switch {
    /// The destination gets the channel's broadcasts.
    pub on: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("example" = {"review": "restored/57"})))]
pub struct Reviewed {
    /// The field `review` of `GET /opening`.
    pub review: Text,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NewStreamKey {
    /// Seconds for which the old key stays valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grace: Option<u32>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("example" = {"label": "Class 4b", "seconds": 604_800})))]
pub struct NewLink {
    /// The link's holder also moderates the chat.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub moderator: bool,
    /// Whom it is for: one line of at most 200 characters.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "line"
    )]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub label: Option<String>,
    /// How long it is valid; by default until it is revoked.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "seconds_or_null"
    )]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub seconds: Option<Seconds>,
}

fn seconds_or_null<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Seconds>, D::Error> {
    let seconds = Option::deserialize(&Value::deserialize(from)?);
    // The error of serde_json would quote the value.
    seconds.map_err(|_| {
        D::Error::custom(format_args!(
            "expected a whole number from 1 to {}",
            u32::MAX
        ))
    })
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RecordSwitch {
    pub record: bool,
}

/// A field that is absent stays as it is.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("minProperties" = 1)))]
pub struct BroadcastChange {
    /// One line of at most 200 characters. Null or an empty text removes the title.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "line"
    )]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub title: Option<String>,
    /// Who may get the recording: everybody, viewers with a link of the channel, or only operators.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub visibility: Option<Choice<Visibility>>,
}

/// Milliseconds since the beginning of the untrimmed recording. Without both, viewers get all of it again.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TrimChange {
    /// The recording begins at the first key frame from this time on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_ms: Option<Number<0, { u64::MAX }>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to_ms: Option<Number<1, { u64::MAX }>>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Files {
    /// The content of each script, by its path.
    #[cfg_attr(test, schemars(extend("example" = {"main.asc": "trace('hello');"})))]
    pub files: Texts,
    /// How the texts become bytes. With `latin1`, each character is one byte, as `main.far` needs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("default" = "utf-8")))]
    pub encoding: Option<Choice<Encoding>>,
}

words! {
    pub enum Encoding {
        Utf8 = "utf-8",
        Latin1 = "latin1",
    }
}

impl Files {
    /// `json` is an object with a text for each path, in which each character stands for one byte.
    ///
    /// # Errors
    /// `json` is no such object.
    pub fn of_bytes(json: &str) -> Result<Self, serde_json::Error> {
        Ok(Self {
            files: serde_json::from_str(json)?,
            encoding: Some(Choice(Encoding::Latin1)),
        })
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StoredObject {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<String>", extend("default" = "_definst_")))]
    pub instance: Option<Text>,
    #[cfg_attr(test, schemars(with = "String", extend("example" = "settings")))]
    pub object: Text,
    /// The AMF0 value of each slot. Each character is one byte.
    #[cfg_attr(test, schemars(extend("example" = {"open": "\u{1}\u{1}"})))]
    pub slots: Texts,
    #[serde(default, skip_serializing_if = "Not::not")]
    #[cfg_attr(test, schemars(extend("default" = false)))]
    pub replace: bool,
}
