//! The parameters in paths.

use std::fmt;

pub use access::channel::ChannelName;
use model::{Epoch, url};
use recording::sessions::Which;

use crate::Error;

/// A parameter in a path. `Display` writes it without percent-encoding.
pub(crate) trait InPath: fmt::Display + Sized {
    /// `text` is percent-encoded.
    fn read(text: &str) -> Result<Self, Error>;

    /// The parameter object of the OpenAPI document, without its name.
    #[cfg(test)]
    fn describe() -> serde_json::Value {
        serde_json::json!({"schema": {"type": "string", "minLength": 1}})
    }
}

/// A stream, such as `live/a`.
#[derive(Clone, Debug, derive_more::Display)]
pub struct StreamPath(pub String);

/// The ID of a broadcast; `None` for the latest one.
#[derive(Clone, Copy, Debug)]
pub struct BroadcastId(pub Option<u64>);

impl InPath for String {
    fn read(text: &str) -> Result<Self, Error> {
        let why = "expected UTF-8, and two hexadecimal digits after each %";
        let decoded = url::decode_strict(text).map(Self::from);
        decoded.ok_or_else(|| Error::Invalid(why.to_owned()))
    }
}

impl InPath for ChannelName {
    fn read(text: &str) -> Result<Self, Error> {
        let name = url::decode(text).parse();
        name.map_err(|_| Error::NotFound("there is no channel with such a name".to_owned()))
    }

    #[cfg(test)]
    fn describe() -> serde_json::Value {
        let schema = &String::describe()["schema"];
        serde_json::json!({"description": "The name of the channel.", "schema": schema, "example": "main"})
    }
}

impl From<&str> for StreamPath {
    fn from(path: &str) -> Self {
        Self(path.to_owned())
    }
}

impl InPath for StreamPath {
    fn read(text: &str) -> Result<Self, Error> {
        String::read(text).map(Self)
    }

    #[cfg(test)]
    fn describe() -> serde_json::Value {
        let text = "Such as `live/a`. Its slashes may be percent-encoded.";
        serde_json::json!({"description": text, "schema": String::describe()["schema"], "example": "live/a"})
    }
}

impl BroadcastId {
    pub(crate) fn which(self) -> Which {
        self.0.map(Epoch)
    }
}

impl fmt::Display for BroadcastId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(id) => id.fmt(f),
            None => f.write_str("latest"),
        }
    }
}

impl std::str::FromStr for BroadcastId {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        (text != "latest")
            .then(|| text.parse())
            .transpose()
            .map(Self)
    }
}

impl InPath for BroadcastId {
    fn read(text: &str) -> Result<Self, Error> {
        let why = "expected latest, or an ID as /broadcasts lists it";
        text.parse().map_err(|_| Error::Invalid(why.to_owned()))
    }

    #[cfg(test)]
    fn describe() -> serde_json::Value {
        serde_json::json!({
            "description": "The ID of a broadcast, or `latest`.",
            "schema": {"type": "string", "pattern": "^([0-9]+|latest)$"},
            "example": "latest",
        })
    }
}
