//! RTMPE: RTMP that is enciphered with RC4, for old players.
//!
//! RTMPE does not protect anything: neither end is authenticated, so an attacker in between can read and change all data.
//!
//! ```text
//! client  C0 C1 ──────▶ server      C0 = 6; C1 and S1 have a Diffie-Hellman key of 1024 bits
//!         ◀──── S0 S1 S2
//!         C2 ─────────▶
//!         ◀═══════════▶             enciphered from here on
//! ```
//!
//! A cipher's key is the beginning of HMAC-SHA256 with the shared secret over the receiver's public key. Both ends drop as
//! many bytes of its stream as C1 has.

#![forbid(unsafe_code)]

use hmac::{Hmac, KeyInit as _, Mac as _};
use rc4::{Rc4, StreamCipher as _};
use rtmfp::crypto::{Entropy, Group, KeyPair};
use rtmp::handshake::{BLOCK_LEN, KEY_LEN, client_key, respond_with_key};
use sha2::Sha256;

/// The versions in C0. The later two are those of RTMPE with more ciphers, whose clients accept the first.
pub const VERSIONS: [u8; 3] = [6, 8, 9];

/// Why a client is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// C1 has no digest where clients with a key have it.
    #[error("C1 has no valid digest")]
    Digest,
    /// The client's key is not safe to use.
    #[error("C1 has a weak key")]
    Key,
    /// There is no randomness.
    #[error("no randomness")]
    Entropy,
}

/// One direction of a connection.
#[derive(derive_more::Debug)]
#[debug("Cipher")]
pub struct Cipher(Rc4);

/// Both directions of a connection.
#[derive(Debug)]
pub struct Ciphers {
    /// Deciphers what the client sends after C2.
    pub from_client: Cipher,
    /// Enciphers what the client gets after S2.
    pub to_client: Cipher,
}

impl Cipher {
    fn new(secret: &[u8; KEY_LEN], receiver: &[u8]) -> Option<Self> {
        let mut mac = Hmac::<Sha256>::new_from_slice(secret).ok()?;
        mac.update(receiver);
        let mut cipher = rc4::KeyInit::new_from_slice(&mac.finalize().into_bytes()[..16])
            .map(Self)
            .ok()?;
        cipher.apply(&mut [0; BLOCK_LEN]);
        Some(cipher)
    }

    /// Enciphers or deciphers the next bytes.
    pub fn apply(&mut self, bytes: &mut [u8]) {
        self.0.apply_keystream(bytes);
    }
}

/// Keys in a row that cannot be used, after which the source of randomness is broken. One in 128 is usual.
const DRAWS_MAX: u32 = 32;

/// Answers C1 with S0, S1 and S2.
///
/// # Errors
/// See [`Error`].
pub fn answer(
    c1: &[u8; BLOCK_LEN],
    entropy: &mut dyn Entropy,
) -> Result<(Vec<u8>, Ciphers), Error> {
    let client = client_key(c1).ok_or(Error::Digest)?;
    for _ in 0..DRAWS_MAX {
        let pair = KeyPair::generate(Group::Modp1024, entropy).map_err(|_| Error::Entropy)?;
        let secret = pair.agree(&client).map_err(|_| Error::Key)?;
        // Clients differ in what they do with a zero in front.
        let Ok(secret) = <&[u8; KEY_LEN]>::try_from(&secret[..]) else {
            continue;
        };
        let mut seed = [0; 8];
        entropy.fill(&mut seed);
        let public = pair.public();
        let ciphers = Cipher::new(secret, public).zip(Cipher::new(secret, &client));
        let answer = respond_with_key(c1, public, u64::from_le_bytes(seed));
        if let (Some((from_client, to_client)), Some(answer)) = (ciphers, answer) {
            let ciphers = Ciphers {
                from_client,
                to_client,
            };
            return Ok((answer, ciphers));
        }
    }
    Err(Error::Entropy)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u8> = hex.bytes().filter(u8::is_ascii_hexdigit).collect();
        let pairs = digits
            .chunks(2)
            .map(|pair| std::str::from_utf8(pair).unwrap());
        pairs
            .map(|pair| u8::from_str_radix(pair, 16).unwrap())
            .collect()
    }

    /// Seen between librtmp and a server whose exponent was 128 bytes of 2.
    #[test]
    fn ciphers_are_those_of_librtmp() {
        let client = bytes(
            "0be0d3a7bcecc4be9c72bcd54b612e680e150ea4cda396fb709526ccc35e1ae0cb9b377617a07435cbd7ed7d0e3b755a
             c969237ebf2adf1a8e87d36cd11dccf789d341be64e3dd035f3c8c99a48941b79343194113b7c175dbe129667a7c7ec7
             def2b62c776ae4ef58f8a193b8a9de70d0703e6deedc2d8f3a7a7536df13ae72",
        );
        let server = bytes(
            "f5a57cef176208f2fb99ce9b1f0af9374ba069e65db042f2f4db8dbcd8058c3259f06cce262f8604cfc718e7b7f88cdd
             10985b2b345e093936b8327b00e83d6fbe91599b5b409d04fb9a5458e82a5cec83763d54fab0852e44497310f98dac9f
             a72b337b73c1a79068f30fc939a52d7d7fed2569ba3fe6c4e63119c4690000a8",
        );
        let secret = bytes(
            "6e1bd7a621d93508561cb48402536f6580eede588902e8a05e8b40691f3bde04ae552f7d7a0f8347e62467fc29b8379a
             b84c959b9becb96d5d7534cca9132ff7e360bcd500ace53dfc256a02039230dfcf0c43b4fa65864cd403b66ed8cbe092
             d32320e9b681e12f679988baa4b0fad1f9267267b053888af9714a17c96a83a3",
        );
        let secret = secret.try_into().unwrap();
        let mut connect = bytes("86369e69e152518e3c07a2a4695df7a5");
        Cipher::new(&secret, &server).unwrap().apply(&mut connect);
        assert_eq!(connect, bytes("030000000000c7140000000002000763"));
        let key = bytes("9626076d0186af54ce8d86ad539747cb");
        let mut expected = [0; BLOCK_LEN + 8];
        let mut cipher: Rc4 = rc4::KeyInit::new_from_slice(&key).unwrap();
        cipher.apply_keystream(&mut expected);
        let mut reply = [0; 8];
        Cipher::new(&secret, &client).unwrap().apply(&mut reply);
        assert_eq!(reply, expected[BLOCK_LEN..]);
    }

    proptest! {
        #[test]
        fn any_greeting_is_refused_or_answered(c1 in proptest::collection::vec(any::<u8>(), BLOCK_LEN)) {
            let c1 = c1.try_into().unwrap();
            let answer = answer(&c1, &mut |out: &mut [u8]| out.fill(0x5a));
            prop_assert_eq!(answer.unwrap_err(), Error::Digest);
        }
    }
}
