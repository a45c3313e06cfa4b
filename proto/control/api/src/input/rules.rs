//! The bodies that add rules for jobs.

use std::fmt;
use std::ops::Not;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::{Choice, Number, Seconds, SecretText, Text};
use crate::response::RuleKind;
use crate::word::words;

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("example" = {"kind": "renditions", "streams": "live/*", "transcode": true})))]
pub struct NewRule {
    pub kind: Choice<NewRuleKind>,
    /// Such as `live/a` or `live/*`.
    pub streams: Text,
    /// The default is a function of the other values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Text>,
}

words! {
    /// The kinds of rules that operators can add.
    pub enum NewRuleKind {
        Push = "push",
        Pull = "pull",
        Renditions = "renditions",
        Fallback = "fallback",
    }
}

impl From<NewRuleKind> for RuleKind {
    fn from(kind: NewRuleKind) -> Self {
        match kind {
            NewRuleKind::Push => Self::Push,
            NewRuleKind::Pull => Self::Pull,
            NewRuleKind::Renditions => Self::Renditions,
            NewRuleKind::Fallback => Self::Fallback,
        }
    }
}

/// The options of all kinds of rules. `jobs::Rule::new` refuses those that do not fit the kind.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RuleOptions {
    /// The destination or the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<SecretText>,
    /// The stream name at an RTMP server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<SecretText>,
    /// The authorities for `rtmps` and `https`, as PEM text. It is never the name of a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<Text>,
    /// Allows a host that is not in `jobs.hosts`, at workers with `jobs.confirm_hosts`.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub confirm_host: bool,
    /// A push sends it instead of the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rendition: Option<Text>,
    /// A push replaces missing audio with silence, unless this is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silence: Option<bool>,
    /// URLs that a pull tries in turn if `url` fails.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fallback: Vec<SecretText>,
    /// A pull runs only while it has viewers.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub on_demand: bool,
    /// Of a pull among the sources of its stream. 1 is the best.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<Number<1, 9>>,
    /// The audio of a pull is not converted to AAC.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub copy_audio: bool,
    /// A pull publishes no audio.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub drop_audio: bool,
    /// A pull takes this variant of an HLS source, such as 720p, instead of the best one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variant: Option<Text>,
    /// Renditions with the default ladder, or with these rungs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transcode: Option<Transcode>,
    /// A quality with AAC, if HLS cannot carry the audio.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub convert_audio: Option<bool>,
    /// Publishes with these endings are qualities.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suffixes: Vec<Text>,
    /// Language tags of the audio tracks, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub languages: Vec<Text>,
    /// A fallback plays this VOD file in a loop, such as `vod/break`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<Text>,
    /// A fallback shows the image with this name in `jobs.images` of the workers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<Text>,
    /// A fallback shows the picture of the stream's channel, or else the channel's poster.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub picture: bool,
    /// A fallback shows this live stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<Text>,
    /// How long a fallback stays on air. The default is 600.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<Seconds>,
    /// A fallback stays on air until an encoder returns.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub always: bool,
    /// A fallback also follows an encoder that has ended the stream on purpose.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub after_end: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NewDestination {
    /// In place of `url`; see `/presets`. It needs `key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preset: Option<Text>,
    /// The rule is named `CHANNEL.NAME`, and replaces the one with that name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Text>,
}

/// [`RuleOptions`], of which the document lists those of a push.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("only" = ["url", "key", "ca", "confirm_host", "rendition", "silence"])))]
pub struct PushOptions(pub RuleOptions);

/// [`RuleOptions`], of which the document lists those of a pull.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend(
    "required" = ["url"],
    "only" = ["url", "key", "ca", "confirm_host", "fallback", "on_demand", "priority", "copy_audio", "drop_audio", "variant"],
)))]
pub struct PullOptions(pub RuleOptions);

/// [`RuleOptions`], of which the document lists those of qualities.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("only" = ["transcode", "convert_audio", "suffixes", "languages"])))]
pub struct RenditionOptions(pub RuleOptions);

/// [`RuleOptions`], of which the document lists those of a fallback.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("only" = ["file", "image", "picture", "stream", "seconds", "always", "after_end"])))]
pub struct FallbackOptions(pub RuleOptions);

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Transcode {
    Default(bool),
    Rungs(Vec<NewRung>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewRung {
    /// The default is `720p` for a height of 720.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Text>,
    /// The shorter side, in pixels.
    pub height: Number<16, 4_320>,
    /// Bits per second of the video, such as 800000 or `3M`.
    pub bitrate: Bitrate,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Bitrate {
    Bits(#[cfg_attr(test, schemars(range(max = 100_000_000)))] u64),
    Written(#[cfg_attr(test, schemars(pattern(r"^[1-9][0-9]{0,8}(\.[0-9]{1,3})?[kM]?$")))] String),
}

impl Bitrate {
    /// `None` if a text is no bit rate.
    #[must_use]
    pub fn bits(&self) -> Option<u64> {
        match self {
            Self::Bits(bits) => Some(*bits),
            Self::Written(text) => jobs::ladder::bits_per_second(text),
        }
    }
}

impl<'de> Deserialize<'de> for Bitrate {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(from)?;
        let written = value.as_str().map(|it| Self::Written(it.to_owned()));
        let bitrate = written.or(value.as_u64().map(Self::Bits));
        let why = "expected bits per second, such as 800000 or \"3M\"";
        bitrate
            .filter(|it| it.bits().is_some())
            .ok_or_else(|| de::Error::custom(why))
    }
}

/// An untagged enum of serde would not say what is wrong with a rung.
impl<'de> Deserialize<'de> for Transcode {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = Transcode;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("true, false, or a list of objects")
            }

            fn visit_bool<E: de::Error>(self, is_default: bool) -> Result<Transcode, E> {
                Ok(Transcode::Default(is_default))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, rungs: A) -> Result<Transcode, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(rungs)).map(Transcode::Rungs)
            }
        }
        from.deserialize_any(Either)
    }
}
