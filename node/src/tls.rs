//! Certificates: loading, checking, replacing at run time, and self-signed ones for development.
//!
//! An [`Identity`] is a certificate chain with its key, and [`Trust`] is a set of trusted roots.
//! TLS configurations built on them read the current state, so a changed file applies from the next
//! handshake on. If a new file is invalid, or the new certificate is not valid today but the old
//! one is, this is logged and the old one stays.
//!
//! Files are compared by content, which also detects when Kubernetes swaps a symbolic link. `pem`
//! accepts sections in any order and form.
//!
//! ```
//! use node::tls::{self, Clients, Identity};
//!
//! let identity = Identity::self_signed(["localhost"])?;
//! let acceptor: tokio_rustls::TlsAcceptor = tls::acceptor(&identity, &[])?;
//! # let _ = acceptor;
//! # Ok::<(), tls::Error>(())
//! ```

mod identity;
mod issued;
mod trust;

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::CertificateDer;
use rustls::server::{NoServerSessionStorage, ResolvesServerCert};
use rustls::{ClientConfig, ServerConfig};
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;

use crate::pem::{self, Section};
use crate::{config, limits};

pub use crate::pem::{Flaw, public_sections};
pub use identity::Identity;
pub use issued::Issued;
pub use trust::Trust;

/// The protocol of gRPC links inside TLS (RFC 9113, 3.2).
pub const ALPN_H2: &[u8] = b"h2";

/// The two files of an identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Files {
    /// PEM file of the certificate chain, the node's own certificate first.
    pub cert: PathBuf,
    /// PEM file of the private key: PKCS#8, PKCS#1 or SEC1.
    pub key: PathBuf,
}

/// Why a certificate, key or root file is refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file cannot be read.
    #[error("cannot read {}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: std::io::Error,
    },
    /// The file is far larger than any certificate.
    #[error("{} is larger than {} bytes, which is no certificate or key", path.display(), limits::PEM_FILE)]
    TooLarge {
        /// The file.
        path: PathBuf,
    },
    /// The file is not PEM, or it is damaged.
    #[error("{} is not valid PEM", path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// The reason.
        source: Flaw,
    },
    /// The file has no `BEGIN CERTIFICATE`.
    #[error("{} contains no certificate{instead}", path.display())]
    NoCertificate {
        /// The file.
        path: PathBuf,
        /// What it contains instead, as the end of the sentence.
        instead: String,
    },
    /// The file has no private key.
    #[error("{} contains no private key (PKCS#8, PKCS#1 or SEC1 in PEM){instead}", path.display())]
    NoKey {
        /// The file.
        path: PathBuf,
        /// What it contains instead, as the end of the sentence.
        instead: String,
    },
    /// The private key is encrypted with a password, which is not supported.
    #[error(
        "the private key in {} is encrypted; store it without a password: `openssl pkey -in {} -out NEW`",
        path.display(), path.display()
    )]
    EncryptedKey {
        /// The file.
        path: PathBuf,
    },
    /// The certificate has expired.
    #[error("the certificate in {} expired {} ago", path.display(), config::format_duration(*since))]
    Expired {
        /// The file.
        path: PathBuf,
        /// How long ago, in whole hours or minutes.
        since: Duration,
    },
    /// The certificate is not valid yet, or the clock of this machine is wrong.
    #[error(
        "the certificate in {} is valid only in {}; is the clock right?",
        path.display(), config::format_duration(*until)
    )]
    NotYetValid {
        /// The file.
        path: PathBuf,
        /// How long until then, in whole hours or minutes.
        until: Duration,
    },
    /// The certificate and the key are valid, but do not match.
    #[error("the key in {} does not belong to the certificate in {}", key.display(), cert.display())]
    Mismatch {
        /// The file of the certificate.
        cert: PathBuf,
        /// The file of the key.
        key: PathBuf,
    },
    /// A certificate or key that rustls does not accept.
    #[error("{what} cannot be used")]
    Refused {
        /// The file or purpose.
        what: String,
        /// Why.
        source: rustls::Error,
    },
    /// The trusted roots cannot verify certificates.
    #[error("the roots of trust cannot be used")]
    Roots {
        /// Why.
        source: rustls::server::VerifierBuilderError,
    },
    /// A certificate for development cannot be made for these names.
    #[error("cannot make a certificate")]
    SelfSigned {
        /// Why.
        source: rcgen::Error,
    },
}

/// The result of checking the files.
#[derive(Debug)]
pub enum Reloaded {
    /// The files are unchanged.
    Unchanged,
    /// The new content is in use.
    Replaced,
    /// The new content is invalid. The old one stays in use.
    Kept(Error),
}

/// Content of files that is reloaded when they change.
trait Reload: Send + Sync + 'static {
    /// Its name in the log.
    const WHAT: &'static str;

    /// The first of the files. `None` if there are no files to check.
    fn file(&self) -> Option<&Path>;

    /// Reads the files and compares.
    fn reload(&self) -> Reloaded;
}

/// Checks the files periodically until `kept` is dropped. Must be called within a tokio runtime.
fn watch<T: Reload>(kept: &Arc<T>, every: Duration) -> JoinHandle<()> {
    let weak = Arc::downgrade(kept);
    crate::task::spawn(async move {
        loop {
            tokio::time::sleep(every).await;
            let Some(kept) = weak.upgrade() else {
                return;
            };
            let Some(file) = kept.file().map(|file| file.display().to_string()) else {
                return;
            };
            let Ok(reloaded) = crate::task::spawn_blocking(move || kept.reload()).await else {
                return;
            };
            match reloaded {
                Reloaded::Unchanged => {}
                Reloaded::Replaced => tracing::info!(file, "{} replaced", T::WHAT),
                Reloaded::Kept(error) => {
                    let error: &dyn std::error::Error = &error;
                    tracing::warn!(
                        file,
                        error,
                        "{} not replaced: the new file is invalid",
                        T::WHAT
                    );
                }
            }
        }
    })
}

/// Which clients a server accepts.
#[derive(Debug, Clone)]
pub enum Clients {
    /// All clients, without a certificate.
    Anyone,
    /// Clients with a certificate that is signed by one of these roots.
    SignedBy(Arc<Trust>),
}

/// A server configuration that presents `identity`, accepts `clients` and offers the protocols
/// `alpn`.
///
/// # Errors
/// None that depend on the arguments.
pub fn server_config(
    identity: &Arc<impl ResolvesServerCert + 'static>,
    clients: Clients,
    alpn: &[&[u8]],
) -> Result<Arc<ServerConfig>, Error> {
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(refused)?;
    let resolver = Arc::clone(identity) as Arc<_>;
    let mut config = match clients {
        Clients::Anyone => {
            let mut config = builder.with_no_client_auth().with_cert_resolver(resolver);
            // librtmp with GnuTLS, as Debian builds it for rtmpdump and GStreamer, takes a ticket of TLS 1.3
            // for a read error and crashes. A ticket would save clients a signature, not a round trip.
            config.send_tls13_tickets = 0;
            config
        }
        Clients::SignedBy(trust) => {
            let mut config = builder
                .with_client_cert_verifier(trust)
                .with_cert_resolver(resolver);
            // A resumed session is not verified again, and its root may have been removed.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
            config
        }
    };
    config.alpn_protocols = alpn.iter().map(|protocol| protocol.to_vec()).collect();
    Ok(Arc::new(config))
}

/// A client configuration that trusts `trust`, presents `identity` to servers that request it, and
/// offers the protocols `alpn`.
///
/// # Errors
/// None that depend on the arguments.
pub fn client_config(
    trust: &Arc<Trust>,
    identity: Option<&Arc<Identity>>,
    alpn: &[&[u8]],
) -> Result<Arc<ClientConfig>, Error> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(refused)?
        // `Trust` verifies as rustls does, with roots that may be replaced.
        .dangerous()
        .with_custom_certificate_verifier(Arc::clone(trust) as Arc<_>);
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some(identity) => builder.with_client_cert_resolver(Arc::clone(identity) as Arc<_>),
    };
    config.resumption = Resumption::disabled();
    config.alpn_protocols = alpn.iter().map(|protocol| protocol.to_vec()).collect();
    Ok(Arc::new(config))
}

/// An acceptor for `rtmps`, without client certificates. Clients may ask for one of the protocols `alpn`.
///
/// # Errors
/// None that depend on the arguments.
pub fn acceptor(
    identity: &Arc<impl ResolvesServerCert + 'static>,
    alpn: &[&[u8]],
) -> Result<TlsAcceptor, Error> {
    server_config(identity, Clients::Anyone, alpn).map(TlsAcceptor::from)
}

/// Makes aws-lc-rs the default cryptographic provider of this process. Further calls do nothing.
pub fn install_provider() {
    // It fails if a provider is installed already: this one, or one that the embedding program
    // chose.
    let _ = aws_lc_rs::default_provider().install_default();
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

fn refused(source: rustls::Error) -> Error {
    Error::Refused {
        what: "the TLS configuration".into(),
        source,
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let mut contents = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(limits::PEM_FILE + 1).read_to_end(&mut contents))
        .map_err(|source| Error::Unreadable {
            path: pem::nameable(path),
            source,
        })?;
    if contents.len() as u64 > limits::PEM_FILE {
        return Err(Error::TooLarge {
            path: path.to_owned(),
        });
    }
    Ok(contents)
}

/// The certificates and keys of a file in PEM that any parser reads.
pub(crate) fn tidy(path: &Path) -> Result<String, Error> {
    let found = sections(path, &read(path)?)?;
    Ok(found.iter().filter_map(Section::pem).collect())
}

fn sections(path: &Path, file: &[u8]) -> Result<Vec<Section>, Error> {
    pem::sections(file).map_err(|source| Error::Pem {
        path: path.to_owned(),
        source,
    })
}

fn certificates(path: &Path, file: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found = sections(path, file)?;
    let der = |section: &Section| match section {
        Section::Certificate(der, _) => Some(CertificateDer::from(der.clone())),
        Section::Key(_) | Section::PublicKey(_) | Section::EncryptedKey | Section::Other(_) => None,
    };
    let chain: Vec<_> = found.iter().filter_map(der).collect();
    if chain.is_empty() {
        return Err(Error::NoCertificate {
            path: path.to_owned(),
            instead: pem::instead(&found),
        });
    }
    Ok(chain)
}

#[cfg(test)]
mod tests;
