//! Issued keys, kicks and bans.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Keys {
    pub keys: Vec<Key>,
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
