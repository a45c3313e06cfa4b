//! The algorithms of DTLS: ECDHE with X25519 or P-256, ECDSA, AES-128-GCM and SHA-256. WebRTC requires no others (RFC 8827, 6.5).

use dimpl::crypto::{
    Aad, ActiveKeyExchange, Buf, Cipher, CryptoProvider, Dtls12CipherSuite, Dtls13CipherSuite,
    HashAlgorithm, HashContext, HashProvider, HmacProvider, KeyProvider, NamedGroup, Nonce,
    SecureRandom, SignatureAlgorithm, SignatureVerifier, SigningKey, SupportedDtls12CipherSuite,
    SupportedDtls13CipherSuite, SupportedKxGroup, TmpBuf,
};
use dimpl::{CryptoError, CryptoOperation};
use ring::rand::SystemRandom;
use ring::{aead, agreement, digest, hmac, signature};

use super::Ring;
use super::srtp::encrypt_block;

pub(super) fn provider() -> CryptoProvider {
    static GROUPS: [&dyn SupportedKxGroup; 2] = [
        &Group(NamedGroup::X25519, &agreement::X25519),
        &Group(NamedGroup::Secp256r1, &agreement::ECDH_P256),
    ];
    CryptoProvider {
        kx_groups: &GROUPS,
        signature_verification: &Ring,
        key_provider: &Ring,
        secure_random: &Ring,
        hash_provider: &Ring,
        hmac_provider: &Ring,
        cipher_suites: &[&Ring],
        // `dimpl` requires a suite for DTLS 1.3, although no connection uses that version.
        dtls13_cipher_suites: &[&Ring],
    }
}

/// What precedes the public key in a certificate: the OID of the curve, and the header of a bit string.
const P256_KEY: &[u8] = b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
const P384_KEY: &[u8] = b"\x06\x05\x2b\x81\x04\x00\x22\x03\x62\x00";

#[derive(Debug)]
struct Group(NamedGroup, &'static agreement::Algorithm);

#[derive(Debug)]
struct Exchange {
    group: NamedGroup,
    private: agreement::EphemeralPrivateKey,
    public: agreement::PublicKey,
}

#[derive(Debug)]
struct Gcm(aead::LessSafeKey);

#[derive(Debug)]
struct Key(signature::EcdsaKeyPair);

struct Hash(digest::Context);

fn failed<E>(operation: CryptoOperation) -> impl FnOnce(E) -> CryptoError {
    move |_| CryptoError::OperationFailed(operation)
}

fn replace(out: &mut Buf, bytes: &[u8]) {
    out.clear();
    out.extend_from_slice(bytes);
}

fn gcm(key: &[u8]) -> Result<Box<dyn Cipher>, CryptoError> {
    let key = aead::UnboundKey::new(&aead::AES_128_GCM, key);
    let key = key.map_err(failed(CryptoOperation::CreateCipher))?;
    Ok(Box::new(Gcm(aead::LessSafeKey::new(key))))
}

impl SupportedDtls12CipherSuite for Ring {
    fn suite(&self) -> Dtls12CipherSuite {
        Dtls12CipherSuite::ECDHE_ECDSA_AES128_GCM_SHA256
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        HashAlgorithm::SHA256
    }

    /// The lengths of the MAC key, of the cipher's key, and of the fixed part of the nonce (RFC 5288, 3).
    fn key_lengths(&self) -> (usize, usize, usize) {
        (0, 16, 4)
    }

    fn explicit_nonce_len(&self) -> usize {
        8
    }

    fn tag_len(&self) -> usize {
        aead::MAX_TAG_LEN
    }

    fn create_cipher(&self, key: &[u8]) -> Result<Box<dyn Cipher>, CryptoError> {
        gcm(key)
    }
}

impl SupportedDtls13CipherSuite for Ring {
    fn suite(&self) -> Dtls13CipherSuite {
        Dtls13CipherSuite::AES_128_GCM_SHA256
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        HashAlgorithm::SHA256
    }

    fn key_len(&self) -> usize {
        16
    }

    fn iv_len(&self) -> usize {
        aead::NONCE_LEN
    }

    fn tag_len(&self) -> usize {
        aead::MAX_TAG_LEN
    }

    fn create_cipher(&self, key: &[u8]) -> Result<Box<dyn Cipher>, CryptoError> {
        gcm(key)
    }

    fn encrypt_sn(&self, key: &[u8], sample: &[u8; 16]) -> [u8; 16] {
        let mut mask = [0; 16];
        encrypt_block::<aes::Aes128>(key, sample, &mut mask);
        mask
    }
}

impl Cipher for Gcm {
    fn encrypt(&mut self, text: &mut Buf, aad: Aad, nonce: Nonce) -> Result<(), CryptoError> {
        let nonce = aead::Nonce::try_assume_unique_for_key(&nonce);
        let nonce = nonce.map_err(|_| CryptoError::InvalidNonce)?;
        let sealed = (self.0).seal_in_place_append_tag(nonce, aead::Aad::from(&aad[..]), text);
        sealed.map_err(failed(CryptoOperation::Encrypt))
    }

    fn decrypt(&mut self, text: &mut TmpBuf, aad: Aad, nonce: Nonce) -> Result<(), CryptoError> {
        let nonce = aead::Nonce::try_assume_unique_for_key(&nonce);
        let nonce = nonce.map_err(|_| CryptoError::InvalidNonce)?;
        let opened = (self.0).open_in_place(nonce, aead::Aad::from(&aad[..]), text.as_mut());
        let len = opened.map_err(failed(CryptoOperation::Decrypt))?.len();
        text.truncate(len);
        Ok(())
    }
}

impl SupportedKxGroup for Group {
    fn name(&self) -> NamedGroup {
        self.0
    }

    fn start_exchange(&self, _: Buf) -> Result<Box<dyn ActiveKeyExchange>, CryptoError> {
        let private = agreement::EphemeralPrivateKey::generate(self.1, &SystemRandom::new());
        let private = private.map_err(failed(CryptoOperation::GenerateEphemeralKey))?;
        let public = private.compute_public_key();
        Ok(Box::new(Exchange {
            group: self.0,
            public: public.map_err(failed(CryptoOperation::ComputePublicKey))?,
            private,
        }))
    }
}

impl ActiveKeyExchange for Exchange {
    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn complete(self: Box<Self>, other: &[u8], out: &mut Buf) -> Result<(), CryptoError> {
        let other = agreement::UnparsedPublicKey::new(self.private.algorithm(), other);
        agreement::agree_ephemeral(self.private, &other, |secret| replace(out, secret))
            .map_err(failed(CryptoOperation::CompleteKeyExchange))
    }

    fn group(&self) -> NamedGroup {
        self.group
    }
}

impl SignatureVerifier for Ring {
    /// The certificate is not parsed: the offer's fingerprint vouches for all of its bytes, and libdatachannel writes a version of
    /// X.509 that strict parsers refuse.
    fn verify_signature(
        &self,
        certificate: &[u8],
        data: &[u8],
        signed: &[u8],
        hash: HashAlgorithm,
        algorithm: SignatureAlgorithm,
    ) -> Result<(), CryptoError> {
        let key_after = |prefix: &[u8], len: usize| {
            let at = memchr::memmem::find(certificate, prefix)? + prefix.len();
            certificate.get(at..at + len)
        };
        let unsupported = CryptoError::UnsupportedSignaturePair {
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
        verified.map_err(failed(CryptoOperation::VerifySignature))
    }
}

impl KeyProvider for Ring {
    fn load_private_key(&self, pkcs8: &[u8]) -> Result<Box<dyn SigningKey>, CryptoError> {
        let scheme = &signature::ECDSA_P256_SHA256_ASN1_SIGNING;
        let key = signature::EcdsaKeyPair::from_pkcs8(scheme, pkcs8, &SystemRandom::new());
        let key = key.map_err(|_| CryptoError::InvalidPrivateKey)?;
        Ok(Box::new(Key(key)))
    }
}

impl SigningKey for Key {
    fn sign(&mut self, data: &[u8], hash: HashAlgorithm, out: &mut Buf) -> Result<(), CryptoError> {
        if hash != self.hash_algorithm() {
            return Err(CryptoError::SigningKeyHashMismatch {
                key_hash: self.hash_algorithm(),
                requested: hash,
            });
        }
        let signed = self.0.sign(&SystemRandom::new(), data);
        replace(out, signed.map_err(failed(CryptoOperation::Sign))?.as_ref());
        Ok(())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        HashAlgorithm::SHA256
    }

    fn supported_hash_algorithms(&self) -> &[HashAlgorithm] {
        &[HashAlgorithm::SHA256]
    }
}

impl SecureRandom for Ring {
    fn fill(&self, out: &mut [u8]) -> Result<(), CryptoError> {
        ring::rand::SecureRandom::fill(&SystemRandom::new(), out)
            .map_err(failed(CryptoOperation::FillRandom))
    }
}

impl HashProvider for Ring {
    fn create_hash(&self, algorithm: HashAlgorithm) -> Box<dyn HashContext> {
        Box::new(Hash(digest::Context::new(
            match algorithm == HashAlgorithm::SHA384 {
                true => &digest::SHA384,
                false => &digest::SHA256,
            },
        )))
    }
}

impl HashContext for Hash {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn clone_and_finalize(&self, out: &mut Buf) {
        replace(out, self.0.clone().finish().as_ref());
    }
}

impl std::fmt::Debug for Hash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Hash")
    }
}

impl HmacProvider for Ring {
    fn hmac(
        &self,
        hash: HashAlgorithm,
        key: &[u8],
        data: &[u8],
        out: &mut [u8],
    ) -> Result<usize, CryptoError> {
        if hash != HashAlgorithm::SHA256 {
            return Err(CryptoError::UnsupportedHmacHash(hash));
        }
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), data);
        let out = out.get_mut(..tag.as_ref().len());
        let out = out.ok_or(CryptoError::OperationFailed(CryptoOperation::ComputeHmac))?;
        out.copy_from_slice(tag.as_ref());
        Ok(out.len())
    }
}

#[cfg(test)]
mod tests {
    use str0m::crypto::dtls::DtlsProvider as _;

    use super::*;

    #[test]
    fn the_provider_passes_the_test_vectors_of_dimpl() {
        provider().validate().unwrap();
    }

    #[test]
    fn a_signature_verifies_only_with_its_certificate_and_its_data() {
        let [own, other] = [(); 2].map(|()| Ring.generate_certificate().unwrap());
        let (mut key, mut signed) = (Ring.load_private_key(&own.private_key).unwrap(), Buf::new());
        key.sign(b"data", HashAlgorithm::SHA256, &mut signed)
            .unwrap();
        let verifies = |certificate: &[u8], data: &[u8]| {
            let (hash, algorithm) = (HashAlgorithm::SHA256, SignatureAlgorithm::ECDSA);
            Ring.verify_signature(certificate, data, &signed, hash, algorithm)
                .is_ok()
        };
        assert!(verifies(&own.certificate, b"data"));
        assert!(!verifies(&own.certificate, b"date"));
        assert!(!verifies(&other.certificate, b"data"));
        assert!(!verifies(&own.certificate[..40], b"data"));
    }
}
