//! The bodies of responses. The server writes them, and the commands read them.
//!
//! * A doc comment is a description in the OpenAPI document, and a type's name is that of its schema.
//! * A field with `skip_serializing_if` is optional in the document. Every other field is required, and an `Option` is nullable.
//! * A command may talk to a node of another release. So unknown fields are ignored, a [`Word`] may be unknown, and a missing
//!   field has its default, unless a default would pass for a result, as an empty key would.
//! * Only types that a command or a node reads derive `Deserialize`, which is slow to compile.
//!
//! `--json` prints the JSON that the node has sent, so that fields of another release are not lost.
#![allow(missing_docs, reason = "an obvious field needs no description")]

mod apps;
mod audience;
mod backup;
mod broadcasts;
mod channels;
mod chat;
mod cluster;
mod jobs;
mod keys;
mod live;
mod node;
mod objects;
mod opening;
mod problems;
mod recordings;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::apps::*;
pub use self::audience::*;
pub use self::backup::*;
pub use self::broadcasts::*;
pub use self::channels::*;
pub use self::chat::*;
pub use self::cluster::*;
pub use self::jobs::*;
pub use self::keys::*;
pub use self::live::*;
pub use self::node::*;
pub use self::objects::*;
pub use self::opening::*;
pub use self::problems::*;
pub use self::recordings::*;
use crate::word::{Word, words};

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Done {}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Error"))]
pub struct ErrorBody {
    pub error: ErrorDetails,
    /// Of a kick that has not reached the other edges: how many clients of this edge were disconnected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed: Option<usize>,
    /// Beside `closed`: why the other edges were not told.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ErrorDetails {
    pub code: Word<ErrorCode>,
    /// For people.
    pub message: String,
    /// The request would succeed with `confirm_host`, which allows this host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirm_host: Option<String>,
}

words! {
    pub enum ErrorCode {
        /// A parameter or field is unknown, missing or malformed. The message names it, and says what is expected.
        Invalid = "invalid",
        /// The request has no valid admin token.
        Unauthorized = "unauthorized",
        /// The read token was used for a change or an export, or `/node` was requested at a public port.
        Forbidden = "forbidden",
        /// The route does not exist, or the thing that the request names does not.
        NotFound = "not_found",
        /// The route does not have this method.
        MethodNotAllowed = "method_not_allowed",
        /// The cluster refuses the request, for example because the name is taken.
        Refused = "refused",
        /// This address has sent too many wrong admin tokens.
        TooManyRequests = "too_many_requests",
        /// No origin answers, a change has no majority, or an edge has not confirmed it in time. The change may still be made.
        Unavailable = "unavailable",
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Paging {
    /// `after` for the next page; null on the last one.
    pub next: Option<String>,
    pub total: usize,
}

/// Bytes that are a text in Base64 in JSON.
#[derive(Clone, Debug)]
#[cfg_attr(
    test,
    derive(schemars::JsonSchema),
    schemars(with = "String", inline, description = "")
)]
pub struct Base64(pub Vec<u8>);

/// The file of a recording segment.
#[derive(Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(with = "String", inline))]
#[cfg_attr(test, schemars(extend("format" = "binary", "mediaType" = "video/x-flv")))]
pub struct SegmentFile;

/// Server-sent events.
#[derive(Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(with = "String", inline))]
#[cfg_attr(test, schemars(extend("mediaType" = "text/event-stream")))]
pub struct EventStream;

impl ErrorCode {
    /// The HTTP status of an error with this code.
    #[must_use]
    pub const fn status(self) -> u16 {
        match self {
            Self::Invalid => 400,
            Self::Unauthorized => 401,
            Self::Forbidden => 403,
            Self::NotFound => 404,
            Self::MethodNotAllowed => 405,
            Self::Refused => 409,
            Self::TooManyRequests => 429,
            Self::Unavailable => 503,
        }
    }
}

impl ErrorBody {
    #[must_use]
    pub fn new(code: ErrorCode, message: String) -> Self {
        let error = ErrorDetails {
            code: code.into(),
            message,
            confirm_host: None,
        };
        Self {
            error,
            closed: None,
            why: None,
        }
    }
}

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes = STANDARD.decode(String::deserialize(from)?);
        bytes.map(Self).map_err(D::Error::custom)
    }
}
