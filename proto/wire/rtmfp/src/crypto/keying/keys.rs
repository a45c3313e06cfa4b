//! The keys of a session.

use hmac::Mac;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use crate::crypto::{FlashSuite, Opener, Sealer, Verification, keyed};

/// The keys of a session (§4.6). They are zeroized on drop.
#[derive(Clone, Zeroize, ZeroizeOnDrop, derive_more::Debug)]
#[debug("SessionKeys(send: {send:?}, receive: {receive:?})")]
pub struct SessionKeys {
    pub(super) encrypt: [u8; 32],
    pub(super) decrypt: [u8; 32],
    pub(super) hmac_send: [u8; 32],
    pub(super) hmac_receive: [u8; 32],
    pub(super) near_nonce: [u8; 32],
    pub(super) far_nonce: [u8; 32],
    #[zeroize(skip)]
    pub(super) send: Verification,
    #[zeroize(skip)]
    pub(super) receive: Verification,
}

fn hmac(key: &[u8], message: &[u8]) -> [u8; 32] {
    let mut mac = keyed(key);
    mac.update(message);
    mac.finalize().into_bytes().into()
}

impl SessionKeys {
    /// Derives the keys from the shared secret and both components, this end's first.
    pub(super) fn derive(
        secret: &[u8],
        [near, far]: [&[u8]; 2],
        send: Verification,
        receive: Verification,
    ) -> Self {
        let encrypt = hmac(secret, &*Zeroizing::new(hmac(far, near)));
        let decrypt = hmac(secret, &*Zeroizing::new(hmac(near, far)));
        Self {
            encrypt,
            decrypt,
            hmac_send: hmac(secret, &encrypt),
            hmac_receive: hmac(secret, &decrypt),
            near_nonce: hmac(secret, near),
            far_nonce: hmac(secret, far),
            send,
            receive,
        }
    }

    /// Creates the suite that seals and opens the session's packets.
    #[must_use]
    pub fn suite(&self) -> FlashSuite {
        let half = |key: &[u8; 32]| {
            let mut half = Zeroizing::new([0; 16]);
            half.copy_from_slice(&key[..16]);
            half
        };
        FlashSuite::new(
            Sealer::new(&half(&self.encrypt), &self.hmac_send, self.send),
            Opener::new(&half(&self.decrypt), &self.hmac_receive, self.receive),
        )
    }

    /// This end's nonce, which only both ends know (§4.6.5).
    #[must_use]
    pub const fn near_nonce(&self) -> &[u8; 32] {
        &self.near_nonce
    }

    /// The far end's nonce, which only both ends know (§4.6.5).
    #[must_use]
    pub const fn far_nonce(&self) -> &[u8; 32] {
        &self.far_nonce
    }
}
