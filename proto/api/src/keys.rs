//! Changes of keys. The node that receives the request hashes the secret, so only the hash crosses a link.

use messages::v1::AccessChange;
use model::Secret;
use serde_json::{Value, json};

use crate::Error;

/// A request that changes a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyChange {
    /// Issues a key.
    Issue(NewKey),
    /// Replaces the secret of a key.
    Rotate {
        /// The name of the key.
        name: String,
        /// Seconds for which the old secret stays valid.
        grace: u64,
        /// The new secret, if the operator brings one.
        secret: Option<Secret>,
    },
    /// Revokes the key with this name.
    Revoke(String),
}

/// See `selvage key new`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewKey {
    /// Its name.
    pub name: String,
    /// What it allows, separated by commas.
    pub may: String,
    /// The streams or objects that it is about, or empty.
    pub on: String,
    /// The stream that it stands for, or empty.
    pub public: String,
    /// How long it is valid.
    pub seconds: Option<u64>,
    /// 0 if there is no limit.
    pub at_once: u32,
    /// Its secret, if the operator brings one.
    pub secret: Option<Secret>,
}

/// A change of a key, ready for the Raft log.
pub struct Prepared {
    /// The request to an origin.
    pub change: AccessChange,
    /// The response once the change is made. It may contain the secret.
    pub response: Value,
}

impl KeyChange {
    /// `draw` makes a secret if the request has none.
    ///
    /// # Errors
    /// No secret can be drawn, or the key would allow something unknown.
    pub fn prepare(self, draw: fn() -> Result<String, String>) -> Result<Prepared, Error> {
        let with_secret = |name: String, secret: Option<Secret>| {
            let secret = secret.map_or_else(|| draw().map(Secret::new), Ok);
            let secret = secret.map_err(Error::Unavailable)?;
            let response = json!({"name": name, "key": secret.expose()});
            Ok::<_, Error>(((name, access::issued::hash(secret.expose())), response))
        };
        let (change, response) = match self {
            Self::Issue(key) => {
                let (hashed, response) = with_secret(key.name, key.secret)?;
                let (scope, limits) = ((key.on, key.public), (key.seconds, key.at_once));
                let change = messages::access::issue(hashed, &key.may, scope, limits);
                (change.map_err(Error::Invalid)?, response)
            }
            Self::Rotate {
                name,
                grace,
                secret,
            } => {
                let (hashed, response) = with_secret(name, secret)?;
                (messages::access::rotate(hashed, grace), response)
            }
            Self::Revoke(name) => (messages::access::revoke(name), json!({})),
        };
        Ok(Prepared { change, response })
    }
}
