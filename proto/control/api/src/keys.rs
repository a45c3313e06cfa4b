//! Issued keys. The node that receives a change hashes the secret, so only the hash crosses a link.

use messages::v1::AccessChange;
use model::Secret;
use settings::key::Named;

use crate::response::{ClosedPath, IssuedKey, Key, Keys};
use crate::{Error, owned};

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
    /// The response once the change is made; `None` for a revocation.
    pub issued: Option<IssuedKey>,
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
            let hashed = (name.clone(), access::issued::hash(secret.expose()));
            let key = secret.expose().to_owned();
            Ok::<_, Error>((hashed, Some(IssuedKey::new(name, key))))
        };
        let (change, issued) = match self {
            Self::Issue(key) => {
                let (hashed, issued) = with_secret(key.name, key.secret)?;
                let (scope, limits) = ((key.on, key.public), (key.seconds, key.at_once));
                let change = messages::access::issue(hashed, &key.may, scope, limits);
                (change.map_err(Error::Invalid)?, issued)
            }
            Self::Rotate {
                name,
                grace,
                secret,
            } => {
                let (hashed, issued) = with_secret(name, secret)?;
                (messages::access::rotate(hashed, grace), issued)
            }
            Self::Revoke(name) => (messages::access::revoke(name), None),
        };
        Ok(Prepared { change, issued })
    }
}

/// All keys, also the stream keys of channels. Channels list their links themselves.
#[must_use]
pub fn list(tables: &settings::Tables) -> Keys {
    let keys = settings::key::all(tables).into_iter().map(show).collect();
    let rows = tables.rows::<settings::guard::ClosedPath>();
    let closed = rows
        .filter(|(_, row)| row.may != 0)
        .map(|(on, row)| ClosedPath {
            on: owned(on),
            may: words(row.may),
        });
    let closed = closed.collect();
    Keys { keys, closed }
}

fn words(may: u32) -> Vec<String> {
    messages::access::verbs(may).map(str::to_owned).collect()
}

fn show(Named { name, key }: Named) -> Key {
    Key {
        name,
        may: words(key.may),
        on: owned(&key.on),
        public: owned(&key.public),
        issued: key.issued,
        until: key.until,
        at_once: (key.at_once > 0).then_some(key.at_once),
    }
}
