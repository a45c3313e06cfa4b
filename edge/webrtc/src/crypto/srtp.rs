//! The ciphers of SRTP: AES-GCM, and AES in counter mode for FFmpeg.

use aes::cipher::{BlockCipherEncrypt, KeyInit, KeyIvInit as _, StreamCipher as _};
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, Algorithm, LessSafeKey, Nonce, UnboundKey};
use str0m::crypto::{
    AeadAes128GcmCipher, AeadAes256GcmCipher, Aes128CmSha1_80Cipher, CryptoError, SrtpProvider,
    SupportedAeadAes128Gcm, SupportedAeadAes256Gcm, SupportedAes128CmSha1_80,
};

use super::Ring;

/// `None` if `ring` has refused the key; every packet then fails.
#[derive(Debug)]
struct Gcm(Option<LessSafeKey>);

struct Counter([u8; 16]);

/// Encrypts the first block of `input` into `output`. The derivation of keys and DTLS 1.3 need that.
pub(super) fn encrypt_block<C: BlockCipherEncrypt + KeyInit>(
    key: &[u8],
    input: &[u8],
    output: &mut [u8],
) {
    let block = (&mut output[..16]).try_into();
    let (Ok(cipher), Ok(input), Ok(block)) =
        (C::new_from_slice(key), input[..16].try_into(), block)
    else {
        unreachable!(
            "the cipher is chosen by the length of the key, and AES has blocks of 16 bytes"
        );
    };
    cipher.encrypt_block_b2b(input, block);
}

fn failed() -> CryptoError {
    CryptoError::Other("an SRTP packet is invalid".to_owned())
}

impl SrtpProvider for Ring {
    fn aes_128_cm_sha1_80(&self) -> &'static dyn SupportedAes128CmSha1_80 {
        &Self
    }

    fn aead_aes_128_gcm(&self) -> &'static dyn SupportedAeadAes128Gcm {
        &Self
    }

    fn aead_aes_256_gcm(&self) -> &'static dyn SupportedAeadAes256Gcm {
        &Self
    }

    fn srtp_aes_128_ecb_round(&self, key: &[u8], input: &[u8], output: &mut [u8]) {
        encrypt_block::<aes::Aes128>(key, input, output);
    }

    fn srtp_aes_256_ecb_round(&self, key: &[u8], input: &[u8], output: &mut [u8]) {
        encrypt_block::<aes::Aes256>(key, input, output);
    }
}

impl SupportedAes128CmSha1_80 for Ring {
    fn create_cipher(&self, key: [u8; 16], _: bool) -> Box<dyn Aes128CmSha1_80Cipher> {
        Box::new(Counter(key))
    }
}

impl Aes128CmSha1_80Cipher for Counter {
    fn encrypt(&mut self, iv: &[u8; 16], input: &[u8], out: &mut [u8]) -> Result<(), CryptoError> {
        let out = out.get_mut(..input.len()).ok_or_else(failed)?;
        out.copy_from_slice(input);
        ctr::Ctr128BE::<aes::Aes128>::new(&self.0.into(), iv.into()).apply_keystream(out);
        Ok(())
    }

    fn decrypt(&mut self, iv: &[u8; 16], input: &[u8], out: &mut [u8]) -> Result<(), CryptoError> {
        self.encrypt(iv, input, out)
    }
}

impl std::fmt::Debug for Counter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Counter")
    }
}

impl Gcm {
    fn new(algorithm: &'static Algorithm, key: &[u8]) -> Self {
        Self(UnboundKey::new(algorithm, key).ok().map(LessSafeKey::new))
    }

    fn seal(&self, iv: &[u8; 12], aad: &[u8], input: &[u8], out: &mut [u8]) -> Option<()> {
        let (body, rest) = out.split_at_mut_checked(input.len())?;
        body.copy_from_slice(input);
        let (key, nonce) = (self.0.as_ref()?, Nonce::assume_unique_for_key(*iv));
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(aad), body);
        let tag = tag.ok()?;
        rest.get_mut(..tag.as_ref().len())?
            .copy_from_slice(tag.as_ref());
        Some(())
    }

    fn open(&self, iv: &[u8; 12], aads: &[&[u8]], input: &[u8], out: &mut [u8]) -> Option<usize> {
        let (body, tag) = input.split_last_chunk::<16>()?;
        let out = out.get_mut(..body.len())?;
        out.copy_from_slice(body);
        let (key, nonce) = (self.0.as_ref()?, Nonce::assume_unique_for_key(*iv));
        let aad = Aad::from(aads.concat());
        let opened = key.open_in_place_separate_tag(nonce, aad, (*tag).into(), out, 0..);
        opened.ok().map(|it| it.len())
    }
}

/// `str0m` has separate traits for the two lengths of keys.
macro_rules! gcm {
    ($supported:ident, $cipher:ident, $algorithm:ident, $len:literal) => {
        impl $supported for Ring {
            fn create_cipher(&self, key: [u8; $len], _: bool) -> Box<dyn $cipher> {
                Box::new(Gcm::new(&$algorithm, &key))
            }
        }

        impl $cipher for Gcm {
            fn encrypt(
                &mut self,
                iv: &[u8; 12],
                aad: &[u8],
                input: &[u8],
                out: &mut [u8],
            ) -> Result<(), CryptoError> {
                self.seal(iv, aad, input, out).ok_or_else(failed)
            }

            fn decrypt(
                &mut self,
                iv: &[u8; 12],
                aads: &[&[u8]],
                input: &[u8],
                out: &mut [u8],
            ) -> Result<usize, CryptoError> {
                self.open(iv, aads, input, out).ok_or_else(failed)
            }
        }
    };
}

gcm!(SupportedAeadAes128Gcm, AeadAes128GcmCipher, AES_128_GCM, 16);
gcm!(SupportedAeadAes256Gcm, AeadAes256GcmCipher, AES_256_GCM, 32);
