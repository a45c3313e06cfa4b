//! Mutual TLS for links: the configured files, and the configurations made from them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use serde::{Deserialize, Serialize};

use super::ClientTls;
use crate::config::{Invalid, Validate};
use crate::tls::{self, ALPN_H2, Clients, Files, Identity, Trust};

/// Interval at which certificate files are checked.
const CHECK: Duration = Duration::from_secs(5);

/// Mutual TLS on TCP links: set all three files, or none for unencrypted links. Clients present the
/// same certificate as servers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tls {
    /// A PEM file with the certificate chain of this node. The node reloads the file when it changes.
    #[serde(deserialize_with = "crate::config::path")]
    pub cert: Option<PathBuf>,
    /// A PEM file with the private key of this node.
    #[serde(deserialize_with = "crate::config::secret_file")]
    pub key: Option<PathBuf>,
    /// A PEM file with the trusted authorities, one of which must have signed each node's certificate. The node reloads the file when
    /// it changes. To replace an authority, put the old and the new one into the file. Then give all nodes certificates of the new
    /// authority, and remove the old one. After each step, wait until every node logs `roots of trust replaced` or
    /// `certificate replaced`.
    #[serde(deserialize_with = "crate::config::path")]
    pub ca: Option<PathBuf>,
    /// The DNS name in the certificates of all origins. Without this key, each certificate must match the host in the
    /// origin's address. For origins from a `dns:` entry, that host is an IP address.
    pub name: Option<String>,
}

impl Tls {
    /// Reads the files. `None` means unencrypted links.
    ///
    /// # Errors
    /// Which file is wrong and how.
    pub fn load(&self) -> Result<Option<Mutual>, tls::Error> {
        let (Some(cert), Some(key), Some(ca)) = (&self.cert, &self.key, &self.ca) else {
            return Ok(None);
        };
        let identity = Identity::from_files(Files {
            cert: cert.clone(),
            key: key.clone(),
        })?;
        let trust = Trust::from_file(ca)?;
        if let Err(error) = trust.vouches_for(&identity) {
            // Others may have other roots, so this is no reason not to start.
            tracing::warn!(
                "the other nodes will refuse the certificate in {} if they have the roots of {}: \
                 {error}. It must be one of them, or else be signed by one of them, be good for \
                 clients, and not be one of a CA",
                cert.display(),
                ca.display()
            );
        }
        let client = ClientTls {
            config: tls::client_config(&trust, Some(&identity), &[ALPN_H2])?,
            server_name: self.name.clone(),
        };
        let clients = Clients::SignedBy(Arc::clone(&trust));
        let server = tls::server_config(&identity, clients, &[ALPN_H2])?;
        Ok(Some(Mutual {
            client,
            server,
            identity,
            trust,
        }))
    }
}

impl Validate for Tls {
    fn validate(&self) -> Result<(), Invalid> {
        let files = [("cert", &self.cert), ("key", &self.key), ("ca", &self.ca)];
        let given = files.iter().filter(|(_, file)| file.is_some()).count();
        if let Some((missing, _)) = files.iter().find(|(_, file)| file.is_none())
            && given > 0
        {
            let expected = "cert, key and ca, or none of them";
            return Err(Invalid::new(*missing, "absent", expected));
        }
        if let Some(name) = &self.name
            && (given == 0 || rustls::pki_types::ServerName::try_from(name.as_str()).is_err())
        {
            let expected = "a DNS name or IP address, together with cert, key and ca";
            return Err(Invalid::new("name", format!("{name:?}"), expected));
        }
        Ok(())
    }
}

/// Both sides' configuration for mutual TLS.
#[derive(Clone, derive_more::Debug)]
#[debug("Mutual({:?})", self.identity)]
pub struct Mutual {
    /// For clients.
    pub client: ClientTls,
    /// For servers; see [`Listener::with_tls`](super::Listener::with_tls).
    pub server: Arc<ServerConfig>,
    identity: Arc<Identity>,
    trust: Arc<Trust>,
}

impl Mutual {
    /// Replaces the certificate and the roots when their files change, as long as either side is in
    /// use. Established links are not affected. Must be called within a tokio runtime.
    pub fn watch(&self) {
        self.identity.watch(CHECK);
        self.trust.watch(CHECK);
    }

    /// The certificate of this node.
    #[must_use]
    pub fn identity(&self) -> Arc<Identity> {
        self.identity.clone()
    }
}
