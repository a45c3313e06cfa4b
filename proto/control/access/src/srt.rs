//! The form of an issued key for SRT, which sends its stream ID in clear.
//!
//! The stream ID has the key encrypted, and the passphrase protects the media. Both are derived with the key's hash, so an edge
//! needs nothing but the hash that it has anyway. Neither half is enough for a caller: whoever reads the stream ID on the network
//! lacks the passphrase, and whoever reads the hash in a backup lacks the encrypted key.

use hmac::{Hmac, KeyInit as _, Mac as _};
use model::Secret;
use sha2::Sha256;

use crate::issued::{self, Hash, IssuedKeys};

/// Begins an encrypted key. The first bytes of the key's hash follow, and then the ciphertext, all in hexadecimal digits.
const MARK: &str = "srt-";

/// Bytes of the hash by which an edge finds the key.
const LOCATOR_BYTES: usize = 6;

/// Bytes of a passphrase, before they are written in hexadecimal digits.
const PASSPHRASE_BYTES: usize = 16;

/// A stream ID has 512 bytes, and also names the stream.
const KEY_BYTES_MAX: usize = 128;

/// The characters between the fields of a stream ID.
const SEPARATORS: [char; 6] = ['/', '?', '=', '&', ':', ','];

/// What an encoder uses in place of a key.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// Takes the key's place in the stream ID, and opens nothing without the passphrase.
    pub key: String,
    /// The passphrase of SRT.
    pub passphrase: Secret,
}

/// A call whose stream ID has an encrypted key.
#[derive(Clone, Debug)]
pub struct Decrypted {
    /// The stream ID with the key itself. Use it only after the caller has proved the passphrase.
    pub stream_id: Secret,
    /// The passphrase that the caller must have.
    pub passphrase: Secret,
}

impl Credentials {
    /// `None` for a key that does not fit into a stream ID.
    #[must_use]
    pub fn of(key: &str) -> Option<Self> {
        let hash = issued::hash(key);
        (key.len() <= KEY_BYTES_MAX && !key.contains(SEPARATORS)).then(|| {
            let encrypted = [&hash[..LOCATOR_BYTES], &crypt(&hash, key.as_bytes())].concat();
            Self {
                key: format!("{MARK}{}", hex::encode(encrypted)),
                passphrase: passphrase(&hash),
            }
        })
    }
}

/// `None` unless a stream ID has the encrypted form of a known key. The key may have ended: the gate decides about that.
pub(crate) fn decrypt(keys: &IssuedKeys, stream_id: &str) -> Option<Decrypted> {
    stream_id.split(SEPARATORS).find_map(|field| {
        let field = field.trim();
        let bytes = hex::decode(field.strip_prefix(MARK)?).ok()?;
        let (locator, ciphertext) = bytes.split_at_checked(LOCATOR_BYTES)?;
        keys.hashes_with(locator).find_map(|hash| {
            let key = String::from_utf8(crypt(hash, ciphertext)).ok()?;
            (issued::hash(&key) == *hash).then(|| Decrypted {
                stream_id: Secret::new(stream_id.replacen(field, &key, 1)),
                passphrase: passphrase(hash),
            })
        })
    })
}

fn passphrase(hash: &Hash) -> Secret {
    Secret::new(hex::encode(
        &derive(hash, b"srt passphrase", 0)[..PASSPHRASE_BYTES],
    ))
}

/// Encrypts or decrypts. A hash encrypts only its own key, so the key stream is never used twice.
fn crypt(hash: &Hash, bytes: &[u8]) -> Vec<u8> {
    let stream = (0..=u8::MAX).flat_map(|block| derive(hash, b"srt key", block));
    let pairs = bytes.iter().zip(stream);
    pairs.map(|(byte, mask)| byte ^ mask).collect()
}

fn derive(hash: &Hash, purpose: &[u8], block: u8) -> [u8; 32] {
    let Ok(mac) = Hmac::<Sha256>::new_from_slice(hash) else {
        unreachable!("HMAC takes a key of any length");
    };
    let mac = mac.chain_update(purpose).chain_update([block]);
    mac.finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::issued::IssuedKey;
    use crate::{Pattern, Verb};

    const KEY: &str = "a-key-that-is-longer-than-one-block-of-the-key-stream";

    fn keys() -> IssuedKeys {
        let mut keys = IssuedKeys::default();
        keys.insert(IssuedKey {
            name: "amy".to_owned(),
            may: vec![Verb::Publish],
            on: Pattern::everything(),
            public: None,
            secrets: vec![
                (issued::hash(KEY), None),
                (issued::hash("replaced"), Some(Duration::ZERO)),
            ],
            at_once: None,
            link: None,
        });
        keys
    }

    #[test]
    fn an_encrypted_key_stands_for_its_key_in_every_form_of_a_stream_id() {
        for key in [KEY, "replaced"] {
            let credentials = Credentials::of(key).unwrap();
            assert!(!credentials.key.contains(key) && keys().find(&credentials.key).is_none());
            for form in ["publish:live/@", "live/a?key=@&x=1", "#!::s=@,r=live/a"] {
                let decrypted = decrypt(&keys(), &form.replace('@', &credentials.key)).unwrap();
                assert_eq!(decrypted.stream_id.expose(), form.replace('@', key));
                assert_eq!(decrypted.passphrase, credentials.passphrase);
            }
        }
    }

    #[test]
    fn a_changed_or_unknown_key_is_not_decrypted() {
        let (known, unknown) = (Credentials::of(KEY).unwrap(), Credentials::of("x").unwrap());
        assert_ne!(known.passphrase, unknown.passphrase);
        let (longer, shorter) = (
            format!("{}00", known.key),
            &known.key[..known.key.len() - 2],
        );
        for field in [
            &longer,
            shorter,
            &known.key[..16],
            &unknown.key,
            "srt-",
            KEY,
        ] {
            assert!(decrypt(&keys(), &format!("live/{field}")).is_none());
        }
        assert!(Credentials::of("a:b").is_none() && Credentials::of(&"x".repeat(129)).is_none());
    }
}
