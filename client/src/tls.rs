//! TLS configuration of a connection.

use std::path::Path;
use std::sync::Arc;

use model::certificate::Certificate;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    self, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};

use crate::{Error, Trust};

pub(crate) fn connector(trust: &Trust) -> Result<TlsConnector, Error> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|source| setup("no protocol version", source))?;
    let roots = match trust {
        Trust::WellKnown => Some(Roots {
            store: RootCertStore {
                roots: webpki_roots::TLS_SERVER_ROOTS.to_vec(),
            },
            pinned: Vec::new(),
        }),
        Trust::File(path) => Some(roots(path)?),
        Trust::Pem(text) => Some(parse(text.clone().into(), &|| "ca".to_owned())?),
        Trust::Anything => None,
    };
    let config = builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier { provider, roots }))
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

fn roots(path: &Path) -> Result<Roots, Error> {
    let at = || match path.display().to_string() {
        // The text may be a key that was given instead of a path.
        text if text.contains("-----") => "(the content of a file instead of its path)".to_owned(),
        text => text,
    };
    let file = std::fs::read(path).map_err(|source| setup(&at(), source))?;
    parse(file, &at)
}

/// `at` names the file in errors.
fn parse(file: Vec<u8>, at: &dyn Fn() -> String) -> Result<Roots, Error> {
    let (mut store, mut pinned) = (RootCertStore::empty(), Vec::new());
    if file.first() == Some(&SEQUENCE) {
        // One DER certificate, as Windows exports it.
        let certificate = CertificateDer::from(file);
        let added = store.add(certificate.clone());
        added.map_err(|source| setup(&at(), source))?;
        pinned.push(certificate);
        return Ok(Roots { store, pinned });
    }
    // Windows writes UTF-16 with a byte-order mark.
    let (text, ..) = encoding_rs::UTF_8.decode(&file);
    for certificate in CertificateDer::pem_slice_iter(text.as_bytes()) {
        // The parser's error repeats the line, which is a key if this is the wrong file.
        let certificate = certificate.map_err(|_| Error::TlsSetup {
            what: format!("{} is not sound PEM", at()),
            source: None,
        })?;
        store
            .add(certificate.clone())
            .map_err(|source| setup(&at(), source))?;
        pinned.push(certificate);
    }
    if store.is_empty() {
        let what = format!("{} holds no certificate", at());
        return Err(Error::TlsSetup { what, source: None });
    }
    Ok(Roots { store, pinned })
}

/// The first byte of a certificate in DER.
const SEQUENCE: u8 = 0x30;

fn setup(what: &str, source: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::TlsSetup {
        what: what.to_owned(),
        source: Some(Box::new(source)),
    }
}

/// Verifies that the server holds the key of its certificate.
#[derive(Debug)]
struct Verifier {
    provider: Arc<CryptoProvider>,
    /// `None` accepts any certificate.
    roots: Option<Roots>,
}

#[derive(Debug)]
struct Roots {
    store: RootCertStore,
    /// The certificates in `store` that a server may also present as its own.
    pinned: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(Roots { store, pinned }) = &self.roots else {
            return Ok(ServerCertVerified::assertion());
        };
        let own = ParsedCertificate::try_from(end_entity)?;
        match Certificate::pinned(end_entity, pinned, now.as_secs()) {
            Some(it) if it.is_for(&server_name.to_str()) => {}
            // The error of rustls lists the names.
            Some(_) => verify_server_name(&own, server_name)?,
            None => {
                let all = self.provider.signature_verification_algorithms.all;
                verify_server_cert_signed_by_trust_anchor(&own, store, intermediates, now, all)?;
                verify_server_name(&own, server_name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_read_in_every_common_encoding() {
        let signed = rcgen::generate_simple_self_signed(["h".to_owned()]).unwrap();
        let pem = signed.cert.pem();
        let path = std::env::temp_dir().join(format!("selvage-ca-{}", std::process::id()));
        let utf16 = |text: &str| -> Vec<u8> {
            let units = std::iter::once(0xfeff).chain(text.encode_utf16());
            units.flat_map(u16::to_le_bytes).collect()
        };
        for file in [
            pem.as_bytes().to_vec(),
            format!("\u{feff}{pem}").replace('\n', "\r\n").into_bytes(),
            utf16(&pem),
            format!("subject=h\n{pem}\n{pem}").into_bytes(),
            signed.cert.der().to_vec(),
        ] {
            std::fs::write(&path, file).unwrap();
            assert!(!roots(&path).unwrap().store.is_empty());
        }
        std::fs::write(&path, "no certificate").unwrap();
        let refused = roots(&path).unwrap_err().to_string();
        assert!(refused.contains("holds no certificate"), "{refused}");
        // The error must not repeat a key.
        std::fs::write(&path, "-----BEGIN PRIVATE KEY----- MC4CAQAwBQYD").unwrap();
        let refused = format!("{:?}", roots(&path).unwrap_err());
        assert!(!refused.contains("MC4C"), "{refused}");
        std::fs::remove_file(&path).unwrap();
    }
}
