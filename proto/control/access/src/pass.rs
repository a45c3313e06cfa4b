//! Passes: short-lived secrets that all viewers of one channel share, so that a cache can serve a private audience.
//!
//! A viewer exchanges a link or a token for a pass, and puts the pass into the path of each request. A pass is the time of its
//! window and a signature. All edges make the same passes, because they have the channel's secret.

use std::time::Duration;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;

use crate::issued::Hash;

/// Seconds in which the same pass is issued.
const WINDOW: u64 = 30;

/// Seconds from the beginning of its window to the end of a pass. With a cache's second or two, a revoked viewer gets nothing
/// after two minutes.
const LIFE: u64 = 110;

/// How often a viewer gets a new pass.
pub const RENEW_EVERY: Duration = Duration::from_secs(60);

// A pass from the end of its window leaves time for a failed renewal, and for edges whose clocks differ.
const _: () = assert!(LIFE - WINDOW >= RENEW_EVERY.as_secs() + 20);

/// Bytes of a signature.
const SIGNATURE_LEN: usize = 16;

/// The pass for the time `now` since 1970.
#[must_use]
pub fn issue(secret: &Hash, now: Duration) -> String {
    of_window(secret, now.as_secs() / WINDOW * WINDOW)
}

/// The time since 1970 at which a pass claims to end. This verifies nothing.
#[must_use]
pub fn end_of(pass: &str) -> Option<Duration> {
    Some(Duration::from_secs(window_of(pass)?.checked_add(LIFE)?))
}

/// The end of a pass that is valid at `now`.
pub(crate) fn verify(secret: &Hash, pass: &str, now: Duration) -> Option<Duration> {
    let (window, end) = (window_of(pass)?, end_of(pass)?);
    // An edge whose clock is far ahead must not issue passes that last longer.
    let is_current = now < end && window <= now.as_secs().saturating_add(WINDOW);
    let is_signed = of_window(secret, window).as_bytes().ct_eq(pass.as_bytes());
    (is_current && bool::from(is_signed)).then_some(end)
}

fn window_of(pass: &str) -> Option<u64> {
    pass.split_once('-')?.0.parse().ok()
}

fn of_window(secret: &Hash, window: u64) -> String {
    let signature = hex::encode(&sign(secret, &window.to_be_bytes())[..SIGNATURE_LEN]);
    format!("{window}-{signature}")
}

/// A number that stands for a text. Without the secret, nobody can tell which text it is.
#[must_use]
pub fn pseudonym(secret: &Hash, text: &str) -> u64 {
    let signature = sign(secret, text.as_bytes());
    signature
        .first_chunk()
        .copied()
        .map_or(0, u64::from_be_bytes)
}

fn sign(secret: &Hash, message: &[u8]) -> Hash {
    let Ok(mac) = Hmac::<Sha256>::new_from_slice(secret) else {
        unreachable!("HMAC takes a key of any length");
    };
    mac.chain_update(message).finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(85), ..ProptestConfig::default() })]

        #[test]
        fn a_pass_outlasts_its_renewal_and_ends_within_two_minutes(secret: Hash, issued_ms in 100_000..1_u64 << 42) {
            let issued = Duration::from_millis(issued_ms);
            let (pass, seconds) = (issue(&secret, issued), Duration::from_secs);
            let is_valid = |now| verify(&secret, &pass, now).is_some();
            prop_assert!(is_valid(issued - seconds(20)) && is_valid(issued + seconds(79)));
            prop_assert!(!is_valid(issued + seconds(110)) && !is_valid(issued - seconds(61)));
        }

        #[test]
        fn no_other_text_or_secret_is_valid(secret: Hash, other: Hash, at in 0..43_usize, character in "[0-9a-fA-F+-]{0,2}") {
            let now = Duration::from_secs(1_800_000_000);
            let pass = issue(&secret, now);
            prop_assert!(verify(&other, &pass, now).is_none());
            let mut changed = pass.clone();
            changed.replace_range(at..=at, &character);
            prop_assert_eq!(verify(&secret, &changed, now).is_some(), changed == pass);
        }
    }
}
