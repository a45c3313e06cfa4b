//! The proof that a peer knows the groupspec.

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;

use crate::GroupSpec;

/// The proof for the far end of a session, whose nonce (RFC 7425 §4.6.5) is `far_nonce`.
#[must_use]
pub fn membership_proof(spec: &GroupSpec, far_nonce: &[u8; 32]) -> [u8; 32] {
    let mac = Hmac::<Sha256>::new_from_slice(spec.canonical().as_bytes());
    // Keys of any length are valid.
    mac.map_or([0; 32], |mac| {
        mac.chain_update(far_nonce).finalize().into_bytes().into()
    })
}

/// Whether `proof` is that of a member, made for this end, whose nonce is `near_nonce`.
#[must_use]
pub fn verify_membership(spec: &GroupSpec, near_nonce: &[u8; 32], proof: &[u8]) -> bool {
    membership_proof(spec, near_nonce).ct_eq(proof).into()
}
