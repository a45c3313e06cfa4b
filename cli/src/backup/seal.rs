//! Encrypts the entries of a backup that may have secrets, with a key from the admin token.
//!
//! The operator has the token already, and so does a scheduled backup. PBKDF2 makes the key, because an operator may have chosen a weak
//! token. Each entry is one AES-256-GCM message after its random nonce, and is bound to its name.

use std::io;
use std::num::NonZeroU32;

use archive::{Name, Seal};
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use node::config::Secret;

/// OWASP's recommendation for PBKDF2 with SHA-256.
const ROUNDS: u32 = 600_000;

/// Bounds the time that a foreign manifest can make a restore spend.
const ROUNDS_MAX: u32 = 100 * ROUNDS;

/// The key of one archive.
pub(crate) struct Key(RandomizedNonceKey);

impl Key {
    /// A new key, and what the manifest says about it.
    pub(super) fn new(token: &Secret) -> io::Result<(Self, Seal)> {
        let mut salt = [0; 16];
        aws_lc_rs::rand::fill(&mut salt).map_err(failed)?;
        let key = Self::derive(token, &salt, ROUNDS).map_err(failed)?;
        let seal = Seal {
            salt: hex::encode(salt),
            rounds: ROUNDS,
            check: hex::encode(key.encrypt("", &[])?),
        };
        Ok((key, seal))
    }

    /// `None` if the archive was sealed with another token.
    pub(crate) fn of(seal: &Seal, token: &Secret) -> Option<Self> {
        let rounds = Some(seal.rounds).filter(|rounds| *rounds <= ROUNDS_MAX)?;
        let key = Self::derive(token, &hex::decode(&seal.salt).ok()?, rounds).ok()?;
        key.decrypt("", &hex::decode(&seal.check).ok()?)?;
        Some(key)
    }

    pub(super) fn seal(&self, name: &Name, content: &[u8]) -> io::Result<Vec<u8>> {
        self.encrypt(&name.to_string(), content)
    }

    /// `None` if the entry was changed.
    pub(crate) fn open(&self, name: &Name, sealed: &[u8]) -> Option<Vec<u8>> {
        self.decrypt(&name.to_string(), sealed)
    }

    fn derive(token: &Secret, salt: &[u8], rounds: u32) -> Result<Self, Unspecified> {
        let (rounds, mut key) = (NonZeroU32::new(rounds).ok_or(Unspecified)?, [0; 32]);
        let token = token.expose().as_bytes();
        pbkdf2::derive(PBKDF2_HMAC_SHA256, rounds, salt, token, &mut key);
        RandomizedNonceKey::new(&AES_256_GCM, &key).map(Self)
    }

    fn encrypt(&self, name: &str, content: &[u8]) -> io::Result<Vec<u8>> {
        let mut message = content.to_vec();
        let nonce = self
            .0
            .seal_in_place_append_tag(Aad::from(name), &mut message);
        let nonce = nonce.map_err(failed)?;
        let nonce: &[u8; NONCE_LEN] = nonce.as_ref();
        Ok([&nonce[..], &message].concat())
    }

    fn decrypt(&self, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, message) = sealed.split_first_chunk::<NONCE_LEN>()?;
        let (nonce, mut message) = (Nonce::from(nonce), message.to_vec());
        let content = self.0.open_in_place(nonce, Aad::from(name), &mut message);
        let length = content.ok()?.len();
        message.truncate(length);
        Some(message)
    }
}

fn failed(_: Unspecified) -> io::Error {
    io::Error::other("the backup cannot be encrypted")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_opens_only_unchanged_under_its_name_and_with_its_token() {
        let (token, name) = (Secret::new("right"), Name::State(0));
        let (key, seal) = Key::new(&token).unwrap();
        let mut sealed = key.seal(&name, b"password").unwrap();
        assert!(Key::of(&seal, &Secret::new("wrong")).is_none());
        let key = Key::of(&seal, &token).unwrap();
        assert_eq!(key.open(&name, &sealed).unwrap(), b"password");
        assert_eq!(key.open(&Name::State(1), &sealed), None);
        sealed[NONCE_LEN] ^= 1;
        assert_eq!(key.open(&name, &sealed), None);
    }
}
