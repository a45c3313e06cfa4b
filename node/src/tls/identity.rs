//! A certificate chain with its key.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::certificate::Certificate;
use parking_lot::{Mutex, RwLock};
use problems::renewal::Validity;
use problems::{Code, Inspection};
use rustls::client::ResolvesClientCert;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::{CertificateError, SignatureScheme};
use tokio::task::JoinHandle;
use webpki::EndEntityCert;

use super::{Error, Files, Reload, Reloaded, certificates, provider, read, sections};
use crate::pem::{self, Section};

/// A certificate chain with its key, replaceable while configurations use it.
#[derive(derive_more::Debug)]
#[debug("Identity({:?})", source.as_ref().map(|source| &source.files))]
pub struct Identity {
    current: RwLock<Arc<CertifiedKey>>,
    source: Option<Source>,
    certificate_pem: Mutex<String>,
}

struct Source {
    files: Files,
    /// The last content that was read, valid or not, so that an invalid pair is reported once.
    seen: Mutex<Seen>,
    /// Whether it was logged that the certificate in use has expired.
    expired: AtomicBool,
    /// Why the files are not the pair in use.
    refused: Mutex<Option<String>>,
}

#[derive(Default)]
struct Seen {
    contents: Contents,
    /// The certificate was refused because it is not valid yet, so it is checked again.
    early: bool,
}

#[derive(Clone, Default, PartialEq, Eq)]
struct Contents {
    cert: Vec<u8>,
    key: Vec<u8>,
}

impl Identity {
    /// Reads and checks a pair of files. A certificate that is not valid today is taken with a
    /// warning, because without one there is no service at all.
    ///
    /// # Errors
    /// Which file is wrong and how.
    pub fn from_files(files: Files) -> Result<Arc<Self>, Error> {
        let contents = Contents::read(&files)?;
        let pair = contents.parse(&files)?;
        let expired = valid_today(&pair, &files);
        if let Err(error) = &expired {
            tracing::warn!("{error}; it is used nevertheless, but peers will refuse it");
        }
        Ok(Arc::new(Self {
            current: RwLock::new(Arc::new(pair)),
            certificate_pem: Mutex::new(contents.certificates_pem(&files)?),
            source: Some(Source {
                files,
                seen: Mutex::new(Seen {
                    contents,
                    early: false,
                }),
                expired: expired.is_err().into(),
                refused: Mutex::default(),
            }),
        }))
    }

    /// Creates a self-signed certificate for development. Names may be DNS names or IP addresses.
    ///
    /// # Errors
    /// A name is not valid in a certificate.
    pub fn self_signed<N: Into<String>>(
        names: impl IntoIterator<Item = N>,
    ) -> Result<Arc<Self>, Error> {
        let names: Vec<String> = names.into_iter().map(Into::into).collect();
        let made = rcgen::generate_simple_self_signed(names)
            .map_err(|source| Error::SelfSigned { source })?;
        let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
        let pair = CertifiedKey::from_der(vec![made.cert.der().clone()], key, &provider())
            .map_err(|source| Error::Refused {
                what: "the generated certificate".into(),
                source,
            })?;
        Ok(Arc::new(Self {
            current: RwLock::new(Arc::new(pair)),
            source: None,
            certificate_pem: Mutex::new(made.cert.pem()),
        }))
    }

    /// [`Identity::self_signed`] for `localhost`, `127.0.0.1` and `::1`.
    ///
    /// # Errors
    /// The system has no randomness.
    pub fn for_development() -> Result<Arc<Self>, Error> {
        Self::self_signed(["localhost", "127.0.0.1", "::1"])
    }

    /// The certificate chain in PEM, for clients that shall trust it.
    pub fn certificate_pem(&self) -> String {
        self.certificate_pem.lock().clone()
    }

    /// Checks the files again. Reads them, so it must not run on the runtime's threads.
    pub fn check(&self) -> Reloaded {
        let Some(Source { files, seen, .. }) = &self.source else {
            return Reloaded::Unchanged;
        };
        let mut seen = seen.lock();
        let contents = match Contents::read(files) {
            Ok(contents) => contents,
            // This also happens while a file is being replaced.
            Err(error) => {
                let before = std::mem::take(&mut *seen);
                return if before.contents == Contents::default() {
                    Reloaded::Unchanged
                } else {
                    Reloaded::Kept(error)
                };
            }
        };
        let known = contents == seen.contents;
        if known && !seen.early {
            return Reloaded::Unchanged;
        }
        let read = contents.parse(files).and_then(|pair| {
            // A pair that is not valid today may only follow another.
            match valid_today(&pair, files) {
                Err(error) if valid_today(&self.current(), files).is_ok() => Err(error),
                Ok(()) | Err(_) => Ok(pair),
            }
        });
        let certificate_pem = contents.certificates_pem(files).unwrap_or_default();
        *seen = Seen {
            contents,
            early: matches!(read, Err(Error::NotYetValid { .. })),
        };
        match read {
            Ok(pair) => {
                *self.current.write() = Arc::new(pair);
                *self.certificate_pem.lock() = certificate_pem;
                Reloaded::Replaced
            }
            Err(_) if known => Reloaded::Unchanged,
            Err(error) => Reloaded::Kept(error),
        }
    }

    /// Checks the files periodically until the identity is dropped. Must be called within a tokio
    /// runtime.
    pub fn watch(self: &Arc<Self>, every: Duration) -> JoinHandle<()> {
        super::watch(self, every)
    }

    /// Reports a certificate that ends soon or is not valid, and new files that are not used.
    pub fn inspect(&self, inspection: &mut Inspection) {
        let Some(Source { files, refused, .. }) = &self.source else {
            return;
        };
        let file = files.cert.display().to_string();
        if let Some(valid) = validity(&self.current()) {
            inspection.check_certificate(&file, valid.not_before, valid.not_after);
        }
        if let Some(why) = &*refused.lock() {
            let cause = format!("The earlier certificate stays in use: {why}.");
            inspection.find_here(Code::ConfigNotApplied, &file, &cause);
        }
    }

    pub(super) fn current(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.current.read())
    }
}

impl Reload for Identity {
    const WHAT: &'static str = "certificate";

    fn file(&self) -> Option<&Path> {
        self.source.as_ref().map(|source| &*source.files.cert)
    }

    fn reload(&self) -> Reloaded {
        let reloaded = self.check();
        if let Some(Source {
            files,
            expired,
            refused,
            ..
        }) = &self.source
        {
            let mut refused = refused.lock();
            match &reloaded {
                Reloaded::Unchanged => {}
                Reloaded::Replaced => *refused = None,
                Reloaded::Kept(error) => *refused = Some(crate::failure::chain(error)),
            }
            let valid = valid_today(&self.current(), files);
            if !expired.swap(valid.is_err(), Ordering::Relaxed)
                && let Err(error) = valid
            {
                tracing::warn!("{error}, and there is no new one; peers refuse it");
            }
        }
        reloaded
    }
}

impl ResolvesServerCert for Identity {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl Contents {
    fn read(files: &Files) -> Result<Self, Error> {
        Ok(Self {
            cert: read(&files.cert)?,
            key: read(&files.key).map_err(|mut error| {
                if let Error::Unreadable { path, .. } = &mut error {
                    *path = crate::config::nameable(&files.key);
                }
                error
            })?,
        })
    }

    /// The certificates in PEM, without a key from the same file.
    fn certificates_pem(&self, files: &Files) -> Result<String, Error> {
        let found = sections(&files.cert, &self.cert)?;
        let certificates = found
            .iter()
            .filter(|section| matches!(section, Section::Certificate(..)));
        Ok(certificates.filter_map(Section::pem).collect())
    }

    /// The key with its certificate chain.
    fn parse(&self, files: &Files) -> Result<CertifiedKey, Error> {
        let chain = certificates(&files.cert, &self.cert)?;
        let keys = keys(&files.key, &self.key)?;
        // If no certificate matches the key, errors are about the first one.
        EndEntityCert::try_from(&chain[0]).map_err(|_| Error::Refused {
            what: format!("the certificate in {}", files.cert.display()),
            source: CertificateError::BadEncoding.into(),
        })?;
        let found = keys.into_iter().find_map(|key| {
            let own = chain.iter().position(|cert| belongs(cert, &*key))?;
            Some((own, key))
        });
        let (own, key) = found.ok_or_else(|| Error::Mismatch {
            cert: files.cert.clone(),
            key: files.key.clone(),
        })?;
        Ok(CertifiedKey::new(in_order(chain, own), key))
    }
}

/// Reads a key and its certificate chain from one text. `file` names it in errors.
pub(super) fn parse_combined(file: &Path, pem: &str) -> Result<CertifiedKey, Error> {
    let contents = Contents {
        cert: pem.into(),
        key: pem.into(),
    };
    contents.parse(&Files {
        cert: file.to_owned(),
        key: file.to_owned(),
    })
}

fn keys(path: &Path, file: &[u8]) -> Result<Vec<Arc<dyn SigningKey>>, Error> {
    let found = sections(path, file)?;
    let mut keys = Vec::new();
    for section in &found {
        if let Section::Key(pem) = section {
            let refused = |source| Error::Refused {
                what: format!("the key in {}", path.display()),
                source,
            };
            // The reason is not repeated: it may quote the key.
            let der = PrivateKeyDer::from_pem_slice(pem.as_bytes())
                .map_err(|_| refused(rustls::Error::General("it is no key".into())))?;
            let key = provider().key_provider.load_private_key(der);
            keys.push(key.map_err(refused)?);
        }
    }
    let path = path.to_owned();
    if !keys.is_empty() {
        Ok(keys)
    } else if found.contains(&Section::EncryptedKey) {
        Err(Error::EncryptedKey { path })
    } else {
        let instead = pem::instead(&found);
        Err(Error::NoKey { path, instead })
    }
}

/// Whether a certificate is that of a key.
fn belongs(cert: &CertificateDer<'_>, key: &dyn SigningKey) -> bool {
    let of_cert = EndEntityCert::try_from(cert).map(|cert| cert.subject_public_key_info());
    match (of_cert, key.public_key()) {
        (Ok(of_cert), Some(of_key)) => of_cert == of_key,
        // A key without public part cannot be compared, and is accepted.
        (Ok(_), None) => true,
        (Err(_), _) => false,
    }
}

/// Sorts the chain: the certificate at `own`, then the signer of each previous one, then the rest.
fn in_order(mut chain: Vec<CertificateDer<'static>>, own: usize) -> Vec<CertificateDer<'static>> {
    let mut last = chain.remove(own);
    let mut ordered = Vec::with_capacity(chain.len() + 1);
    loop {
        let signer = EndEntityCert::try_from(&last).ok().and_then(|last| {
            chain.iter().position(|cert| {
                EndEntityCert::try_from(cert).is_ok_and(|cert| cert.subject() == last.issuer())
            })
        });
        ordered.push(last);
        let Some(signer) = signer else { break };
        last = chain.remove(signer);
    }
    ordered.append(&mut chain);
    ordered
}

/// The validity period of a pair's own certificate.
pub(super) fn validity(pair: &CertifiedKey) -> Option<Validity> {
    let (not_before, not_after) = Certificate::parse(pair.cert.first()?)?
        .validity()
        .into_inner();
    Some(Validity {
        not_before,
        not_after,
    })
}

/// Describes a certificate that is expired or not yet valid.
fn valid_today(pair: &CertifiedKey, files: &Files) -> Result<(), Error> {
    let Some(valid) = validity(pair) else {
        return Ok(());
    };
    let now = UnixTime::now().as_secs();
    let path = files.cert.clone();
    let rounded = |seconds: u64| {
        let unit = if seconds < 3600 { 60 } else { 3600 };
        Duration::from_secs(seconds - seconds % unit)
    };
    if now < valid.not_before {
        let until = rounded(valid.not_before - now);
        Err(Error::NotYetValid { path, until })
    } else if now > valid.not_after {
        let since = rounded(now - valid.not_after);
        Err(Error::Expired { path, since })
    } else {
        Ok(())
    }
}
