//! What groups and their members are called on the wire.

use rtmfp::crypto::identity::Discriminator;
use sha2::{Digest as _, Sha256};

/// A peer's ID: the fingerprint of its certificate.
pub type PeerId = rtmfp::crypto::identity::Fingerprint;

/// The hash of a groupspec's identifying part. It is all that servers know of a group.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display, derive_more::Debug,
)]
#[display("{}", hex::encode(_0))]
#[debug("{}", hex::encode(_0))]
pub struct GroupId(pub [u8; 32]);

/// A member's place on the ring of its group (`NetGroup.convertPeerIDToGroupAddress`).
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display, derive_more::Debug,
)]
#[display("{}", hex::encode(_0))]
#[debug("{}", hex::encode(_0))]
pub struct GroupAddress(pub [u8; 32]);

impl GroupId {
    /// The ID for servers that introduce members within one application only.
    #[must_use]
    pub fn within(&self, app: &str) -> Self {
        Self(
            Sha256::new()
                .chain_update(self.0)
                .chain_update(app)
                .finalize()
                .into(),
        )
    }
}

impl GroupAddress {
    /// The address of a peer.
    #[must_use]
    pub fn of(peer: &PeerId) -> Self {
        Self(Sha256::digest(Discriminator::canonical(peer)).into())
    }

    /// The distance on the ring to another address, going up from this one. Only the upper 64 bits
    /// are compared: more would not tell members apart.
    #[must_use]
    pub fn up_to(&self, other: &Self) -> u64 {
        other.top().wrapping_sub(self.top())
    }

    /// The shorter distance on the ring to another address.
    #[must_use]
    pub fn distance(&self, other: &Self) -> u64 {
        self.up_to(other).min(other.up_to(self))
    }

    /// The address that is `distance` further up, of the upper 64 bits.
    #[must_use]
    pub fn up(&self, distance: u64) -> Self {
        let mut address = self.0;
        address[..8].copy_from_slice(&self.top().wrapping_add(distance).to_be_bytes());
        Self(address)
    }

    fn top(&self) -> u64 {
        self.0
            .iter()
            .take(8)
            .fold(0, |top, byte| top << 8 | u64::from(*byte))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(first: u8) -> GroupAddress {
        let mut address = [0; 32];
        address[0] = first;
        GroupAddress(address)
    }

    #[test]
    fn distances_go_around_the_ring() {
        let eighth = 1 << 61;
        assert_eq!(at(0x10).up_to(&at(0x30)), eighth);
        assert_eq!(at(0xf0).up_to(&at(0x10)), eighth);
        assert_eq!(at(0x10).distance(&at(0xf0)), eighth);
        assert_eq!(at(0xf0).up(eighth), at(0x10));
        assert_eq!(at(7).distance(&at(7)), 0);
    }
}
