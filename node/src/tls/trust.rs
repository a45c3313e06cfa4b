//! The roots that sign the certificates of others.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::certificate::Certificate;
use parking_lot::{Mutex, RwLock};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme};
use tokio::task::JoinHandle;

use super::{Error, Identity, Reload, Reloaded, certificates, provider, read};

/// Trusted roots, which can be replaced while configurations use them.
///
/// It verifies servers and clients as rustls does, and also accepts a peer whose certificate is one of the roots. A file may
/// contain several roots: while one is being replaced, the old and the new one.
#[derive(derive_more::Debug)]
#[debug("Trust({:?})", self.file())]
pub struct Trust {
    current: RwLock<Verifiers>,
    source: Option<Source>,
}

#[derive(Clone)]
struct Verifiers {
    servers: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
    /// The certificates of the roots, except the built-in ones.
    pinned: Arc<[CertificateDer<'static>]>,
}

struct Source {
    path: PathBuf,
    /// The last content that was read, valid or not, so that an invalid file is reported once.
    seen: Mutex<Vec<u8>>,
}

impl Trust {
    /// Reads the roots from a PEM file.
    ///
    /// # Errors
    /// The file is invalid.
    pub fn from_file(path: &Path) -> Result<Arc<Self>, Error> {
        let contents = read(path)?;
        Ok(Arc::new(Self {
            current: RwLock::new(Verifiers::parse(path, &contents)?),
            source: Some(Source {
                path: path.to_owned(),
                seen: Mutex::new(contents),
            }),
        }))
    }

    /// The authorities that browsers trust.
    ///
    /// # Errors
    /// None that depend on the arguments.
    pub fn public() -> Result<Arc<Self>, Error> {
        Self::public_with(Vec::new())
    }

    /// The authorities that browsers trust, and those in the system's store or in `SSL_CERT_FILE`.
    ///
    /// # Errors
    /// None that depend on the arguments.
    pub fn public_and_system() -> Result<Arc<Self>, Error> {
        Self::public_with(rustls_native_certs::load_native_certs().certs)
    }

    fn public_with(others: Vec<CertificateDer<'static>>) -> Result<Arc<Self>, Error> {
        let mut roots = RootCertStore {
            roots: webpki_roots::TLS_SERVER_ROOTS.to_vec(),
        };
        roots.add_parsable_certificates(others.iter().cloned());
        Ok(Arc::new(Self {
            current: RwLock::new(Verifiers::new(roots, others)?),
            source: None,
        }))
    }

    /// Reads the roots from PEM text; `path` names it in errors.
    ///
    /// # Errors
    /// The text is invalid.
    pub fn from_pem(path: &Path, text: &[u8]) -> Result<Arc<Self>, Error> {
        Ok(Arc::new(Self {
            current: RwLock::new(Verifiers::parse(path, text)?),
            source: None,
        }))
    }

    /// Whether a peer that trusts the same roots accepts `identity`.
    ///
    /// # Errors
    /// The reason why not.
    pub fn vouches_for(&self, identity: &Identity) -> Result<(), rustls::Error> {
        let pair = identity.current();
        let (own, others) = pair
            .cert
            .split_first()
            .ok_or(rustls::Error::NoCertificatesPresented)?;
        let now = UnixTime::now();
        let verified = self.verify_client_cert(own, others, now);
        verified.map(|_| ())
    }

    /// Checks the file again. Reads it, so it must not run on the runtime's threads.
    pub fn check(&self) -> Reloaded {
        let Some(Source { path, seen }) = &self.source else {
            return Reloaded::Unchanged;
        };
        let mut seen = seen.lock();
        let contents = match read(path) {
            Ok(contents) if contents == *seen => return Reloaded::Unchanged,
            Ok(contents) => contents,
            // This also happens while a file is being replaced.
            Err(error) => {
                return if std::mem::take(&mut *seen).is_empty() {
                    Reloaded::Unchanged
                } else {
                    Reloaded::Kept(error)
                };
            }
        };
        let parsed = Verifiers::parse(path, &contents);
        *seen = contents;
        match parsed {
            Ok(verifiers) => {
                *self.current.write() = verifiers;
                Reloaded::Replaced
            }
            Err(error) => Reloaded::Kept(error),
        }
    }

    /// Checks the file periodically until the roots are dropped. Must be called within a tokio
    /// runtime.
    pub fn watch(self: &Arc<Self>, every: Duration) -> JoinHandle<()> {
        super::watch(self, every)
    }

    fn current(&self) -> Verifiers {
        self.current.read().clone()
    }
}

impl Reload for Trust {
    const WHAT: &'static str = "roots of trust";

    fn file(&self) -> Option<&Path> {
        self.source.as_ref().map(|source| &*source.path)
    }

    fn reload(&self) -> Reloaded {
        self.check()
    }
}

impl Verifiers {
    fn parse(path: &Path, file: &[u8]) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        let all = certificates(path, file)?;
        for certificate in &all {
            roots
                .add(certificate.clone())
                .map_err(|source| Error::Refused {
                    what: format!("a certificate in {}", path.display()),
                    source,
                })?;
        }
        Self::new(roots, all)
    }

    fn new(roots: RootCertStore, pinned: Vec<CertificateDer<'static>>) -> Result<Self, Error> {
        let roots = Arc::new(roots);
        let servers =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), provider()).build();
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider()).build();
        Ok(Self {
            servers: servers.map_err(|source| Error::Roots { source })?,
            clients: clients.map_err(|source| Error::Roots { source })?,
            pinned: pinned.into(),
        })
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Verifiers {
            servers, pinned, ..
        } = self.current();
        match Certificate::pinned(end_entity, &pinned, now.as_secs()) {
            Some(it) if it.is_for(&server_name.to_str()) => Ok(ServerCertVerified::assertion()),
            // The error of rustls lists the names.
            Some(_) => verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)
                .map(|()| ServerCertVerified::assertion()),
            None => servers.verify_server_cert(
                end_entity,
                intermediates,
                server_name,
                ocsp_response,
                now,
            ),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let servers = self.current().servers;
        servers.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let servers = self.current().servers;
        servers.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.current().servers.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Trust {
    /// None: the names of the roots could change while running, so clients present any certificate
    /// they have.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let Verifiers {
            clients, pinned, ..
        } = self.current();
        match Certificate::pinned(end_entity, &pinned, now.as_secs()) {
            Some(_) => Ok(ClientCertVerified::assertion()),
            None => clients.verify_client_cert(end_entity, intermediates, now),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let clients = self.current().clients;
        clients.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let clients = self.current().clients;
        clients.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.current().clients.supported_verify_schemes()
    }
}
