//! The cryptography of `str0m`, with a DTLS that accepts the certificates of libdatachannel and drops the data of data channels.

use std::sync::{Arc, LazyLock};
use std::time::Instant;

use aws_lc_rs::signature;
use dimpl::crypto::{HashAlgorithm, SignatureAlgorithm, SignatureVerifier};
use str0m::crypto::dtls::{
    DtlsCert, DtlsImplError, DtlsInstance, DtlsOutput, DtlsProvider, DtlsVersion, ProtocolVersion,
};
use str0m::crypto::{CryptoError, CryptoProvider};

pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    Arc::new(CryptoProvider {
        dtls_provider: &Provider,
        ..str0m::crypto::from_feature_flags()
    })
});

/// Building a configuration runs a self-test of the provider, so all connections share one.
static CONFIG: LazyLock<Result<Arc<dimpl::Config>, String>> = LazyLock::new(|| {
    let provider = dimpl::crypto::CryptoProvider {
        signature_verification: &Provider,
        ..dimpl::crypto::aws_lc_rs::default_provider()
    };
    let builder = dimpl::Config::builder()
        .with_crypto_provider(provider)
        // ICE has proved the client's address.
        .use_server_cookie(false);
    let config = builder.build().map_err(|error| error.to_string())?;
    Ok(Arc::new(config))
});

/// What precedes the public key in a certificate: the OID of the curve, and the header of a bit string.
const P256_KEY: &[u8] = b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
const P384_KEY: &[u8] = b"\x06\x05\x2b\x81\x04\x00\x22\x03\x62\x00";

#[derive(Debug)]
struct Provider;

#[derive(derive_more::Debug)]
#[debug("Dtls")]
struct Dtls(dimpl::Dtls);

impl SignatureVerifier for Provider {
    /// The certificate is not parsed: the offer's fingerprint vouches for all of its bytes, and libdatachannel writes a version of
    /// X.509 that strict parsers refuse.
    fn verify_signature(
        &self,
        certificate: &[u8],
        data: &[u8],
        signed: &[u8],
        hash: HashAlgorithm,
        algorithm: SignatureAlgorithm,
    ) -> Result<(), dimpl::CryptoError> {
        let key_after = |prefix: &[u8], len: usize| {
            let at = memchr::memmem::find(certificate, prefix)? + prefix.len();
            certificate.get(at..at + len)
        };
        let unsupported = dimpl::CryptoError::UnsupportedSignaturePair {
            signature: algorithm,
            hash,
        };
        let keys = (key_after(P256_KEY, 65), key_after(P384_KEY, 97));
        let (key, scheme) = match (keys, hash) {
            _ if algorithm != SignatureAlgorithm::ECDSA => return Err(unsupported),
            ((Some(key), _), HashAlgorithm::SHA256) => (key, &signature::ECDSA_P256_SHA256_ASN1),
            ((Some(key), _), HashAlgorithm::SHA384) => (key, &signature::ECDSA_P256_SHA384_ASN1),
            ((_, Some(key)), HashAlgorithm::SHA256) => (key, &signature::ECDSA_P384_SHA256_ASN1),
            ((_, Some(key)), HashAlgorithm::SHA384) => (key, &signature::ECDSA_P384_SHA384_ASN1),
            _ => return Err(unsupported),
        };
        let verified = signature::UnparsedPublicKey::new(scheme, key).verify(data, signed);
        verified.map_err(|_| {
            dimpl::CryptoError::OperationFailed(dimpl::CryptoOperation::VerifySignature)
        })
    }
}

impl DtlsProvider for Provider {
    fn generate_certificate(&self) -> Option<DtlsCert> {
        dimpl::certificate::generate_self_signed_certificate().ok()
    }

    fn new_dtls(
        &self,
        certificate: &DtlsCert,
        now: Instant,
        _: DtlsVersion,
        _: Option<usize>,
    ) -> Result<Box<dyn DtlsInstance>, CryptoError> {
        let config = CONFIG.clone().map_err(CryptoError::Other)?;
        let dtls = dimpl::Dtls::new_12(config, certificate.clone(), now);
        Ok(Box::new(Dtls(dtls)))
    }
}

impl DtlsInstance for Dtls {
    fn set_active(&mut self, active: bool) {
        self.0.set_active(active);
    }

    fn handle_packet(&mut self, packet: &[u8]) -> Result<(), DtlsImplError> {
        self.0.handle_packet(packet)
    }

    /// Some players offer a data channel that they never use. Its data is emptied here, so that SCTP holds nothing for a client.
    fn poll_output<'a>(&mut self, buffer: &'a mut [u8]) -> DtlsOutput<'a> {
        let output = self.0.poll_output(buffer);
        if matches!(output, DtlsOutput::ApplicationData(_)) {
            return DtlsOutput::ApplicationData(&[]);
        }
        output
    }

    fn handle_timeout(&mut self, now: Instant) -> Result<(), DtlsImplError> {
        self.0.handle_timeout(now)
    }

    fn send_application_data(&mut self, data: &[u8]) -> Result<usize, DtlsImplError> {
        self.0.send_application_data(data)
    }

    fn is_active(&self) -> bool {
        self.0.is_active()
    }

    fn protocol_version(&self) -> Option<ProtocolVersion> {
        self.0.protocol_version()
    }

    fn is_closing(&self) -> bool {
        self.0.is_closing()
    }

    fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    fn close(&mut self) -> Result<(), DtlsImplError> {
        self.0.close()
    }
}

#[cfg(test)]
mod tests {
    use dimpl::crypto::Buf;

    use super::*;

    #[test]
    fn a_signature_verifies_only_with_its_certificate_and_its_data() {
        let [own, other] = [(); 2].map(|()| Provider.generate_certificate().unwrap());
        let keys = CONFIG.as_ref().unwrap().crypto_provider().key_provider;
        let (mut key, mut signed) = (keys.load_private_key(&own.private_key).unwrap(), Buf::new());
        key.sign(b"data", HashAlgorithm::SHA256, &mut signed)
            .unwrap();
        let verifies = |certificate: &[u8], data: &[u8]| {
            let (hash, algorithm) = (HashAlgorithm::SHA256, SignatureAlgorithm::ECDSA);
            Provider
                .verify_signature(certificate, data, &signed, hash, algorithm)
                .is_ok()
        };
        assert!(verifies(&own.certificate, b"data"));
        assert!(!verifies(&own.certificate, b"date"));
        assert!(!verifies(&other.certificate, b"data"));
        assert!(!verifies(&own.certificate[..40], b"data"));
    }
}
