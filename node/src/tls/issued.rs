//! A certificate that the server gets from an authority while it runs.

use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;
use problems::renewal::Validity;
use rustls::CertificateError;
use rustls::pki_types::ServerName;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use webpki::EndEntityCert;

use super::Error;
use super::identity::{parse_combined, validity};

/// The current certificate of a domain. Handshakes fail until there is one: a self-signed substitute would invite operators
/// to send their token past a browser's warning.
#[derive(Default, derive_more::Debug)]
#[debug("Issued")]
pub struct Issued(RwLock<Option<Arc<CertifiedKey>>>);

impl Issued {
    /// Uses the key and the certificate chain in `pem` from the next handshake on. `file` names the text in errors.
    ///
    /// # Errors
    /// The text has no matching key and certificate for `domain`. The earlier certificate then stays in use.
    pub fn replace(&self, file: &Path, pem: &str, domain: &str) -> Result<Validity, Error> {
        let pair = parse_combined(file, pem)?;
        let refused = |why: CertificateError| Error::Refused {
            what: format!("the certificate in {}", file.display()),
            source: why.into(),
        };
        let validity = validity(&pair).ok_or_else(|| refused(CertificateError::BadEncoding))?;
        let own = pair.cert.first().map(EndEntityCert::try_from);
        match (own, ServerName::try_from(domain)) {
            (Some(Ok(own)), Ok(name)) if own.verify_is_valid_for_subject_name(&name).is_ok() => {}
            _ => return Err(refused(CertificateError::NotValidForName)),
        }
        *self.0.write() = Some(Arc::new(pair));
        Ok(validity)
    }

    /// The certificate in use, in DER.
    pub fn certificate(&self) -> Option<Vec<u8>> {
        Some(self.current()?.cert.first()?.to_vec())
    }

    fn current(&self) -> Option<Arc<CertifiedKey>> {
        let current = self.0.read();
        current.clone()
    }
}

impl ResolvesServerCert for Issued {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.current()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certificate_of_the_domain_with_its_key_is_used() {
        let make = |name: &str| {
            let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
            (made.signing_key.serialize_pem(), made.cert.pem())
        };
        let ((key, cert), (other_key, other_cert)) = (make("tv.test"), make("other.test"));
        let issued = Issued::default();
        let replace = |pem: &str| issued.replace(Path::new("file"), pem, "tv.test");
        assert!(issued.current().is_none());
        replace(&format!("{key}{cert}")).unwrap();
        let first = issued.current().unwrap();
        for wrong in [
            format!("{other_key}{other_cert}"),
            format!("{other_key}{cert}"),
            format!("{key}{}", &cert[..100]),
            String::new(),
        ] {
            assert!(replace(&wrong).is_err());
            assert!(Arc::ptr_eq(&first, &issued.current().unwrap()));
        }
    }
}
