//! Issued keys, kicks and bans.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Keys {
    pub keys: Vec<Key>,
    /// The paths that keys have closed to clients without a key.
    pub closed: Vec<ClosedPath>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ClosedPath {
    /// Null for all streams and objects.
    pub on: Option<String>,
    /// The actions that need a key.
    pub may: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Key {
    pub name: String,
    pub may: Vec<String>,
    pub on: Option<String>,
    #[serde(rename = "as")]
    pub public: Option<String>,
    /// Seconds since 1970.
    pub issued: u64,
    /// Seconds since 1970.
    pub until: Option<u64>,
    pub at_once: Option<u32>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Secret"))]
pub struct IssuedKey {
    pub name: String,
    /// The secret, which is not shown again.
    pub key: String,
    /// Null if the key does not fit into a stream ID.
    #[serde(default)]
    pub srt: Option<SrtKey>,
}

impl IssuedKey {
    /// The response for a new secret.
    #[must_use]
    pub fn new(name: String, key: String) -> Self {
        let srt = SrtKey::of(&key);
        Self { name, key, srt }
    }
}

/// What an SRT encoder uses instead of a key, because SRT sends its stream ID in clear.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SrtKey {
    /// Takes the place of the key in the stream ID, and works only with the passphrase.
    pub key: String,
    pub passphrase: String,
}

impl SrtKey {
    /// See [`access::srt::Credentials::of`].
    #[must_use]
    pub fn of(key: &str) -> Option<Self> {
        let access::srt::Credentials { key, passphrase } = access::srt::Credentials::of(key)?;
        let passphrase = passphrase.expose().to_owned();
        Some(Self { key, passphrase })
    }

    /// The URL for publishing at a server. `before_key` is the stream ID up to the key, such as `live/` or `live/a?key=`.
    #[must_use]
    pub fn url(&self, server: &str, before_key: &str) -> String {
        let Self { key, passphrase } = self;
        format!("{server}?streamid=publish:{before_key}{key}&passphrase={passphrase}")
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Kicked {
    /// Without `client`: how many clients of this node were disconnected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed: Option<usize>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Bans {
    pub bans: Vec<Ban>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Ban {
    /// An address, a network, a key, a stream, or `sub=MEMBER`.
    pub name: String,
    /// Seconds since 1970.
    pub until: u64,
}
