//! The peers that are connected to this edge.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Instant;

use rtmfp::crypto::identity::Fingerprint;

use super::addresses::{canonical, usable};
use super::interface::{PeerLocation, Presence};

/// A connected peer.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) id: Fingerprint,
    pub(super) app: String,
    pub(super) observed: SocketAddr,
    pub(super) reported: Vec<SocketAddr>,
    came: Instant,
    /// Orders connections with the same peer ID.
    turn: u64,
}

/// All connected peers. Methods that change a peer return its ID.
#[derive(Debug, Default)]
pub(super) struct PresentPeers {
    peers: BTreeMap<PeerLocation, Peer>,
    by_id: BTreeMap<Fingerprint, BTreeSet<(u64, PeerLocation)>>,
    by_address: BTreeMap<SocketAddr, PeerLocation>,
    turns: u64,
}

impl PresentPeers {
    pub(super) fn add(
        &mut self,
        location: PeerLocation,
        id: Fingerprint,
        app: String,
        observed: SocketAddr,
        now: Instant,
    ) {
        self.turns += 1;
        let (turn, observed) = (self.turns, canonical(observed));
        self.by_id.entry(id).or_default().insert((turn, location));
        self.by_address.insert(observed, location);
        let peer = Peer {
            id,
            app,
            observed,
            reported: Vec::new(),
            came: now,
            turn,
        };
        self.peers.insert(location, peer);
    }

    pub(super) fn set_reported(
        &mut self,
        location: PeerLocation,
        addresses: Vec<SocketAddr>,
    ) -> Option<Fingerprint> {
        let peer = self.peers.get_mut(&location)?;
        let observed = peer.observed;
        peer.reported = addresses.into_iter().map(canonical).collect();
        peer.reported.retain(|at| usable(at, observed));
        Some(peer.id)
    }

    pub(super) fn set_observed(
        &mut self,
        location: PeerLocation,
        to: SocketAddr,
    ) -> Option<Fingerprint> {
        let to = canonical(to);
        let peer = self.peers.get_mut(&location)?;
        let (id, from) = (peer.id, std::mem::replace(&mut peer.observed, to));
        self.forget_address(from, location);
        self.by_address.insert(to, location);
        Some(id)
    }

    pub(super) fn remove(&mut self, location: PeerLocation) -> Option<Fingerprint> {
        let peer = self.peers.remove(&location)?;
        self.forget_address(peer.observed, location);
        if let Some(locations) = self.by_id.get_mut(&peer.id) {
            locations.remove(&(peer.turn, location));
            if locations.is_empty() {
                self.by_id.remove(&peer.id);
            }
        }
        Some(peer.id)
    }

    fn forget_address(&mut self, address: SocketAddr, location: PeerLocation) {
        if self.by_address.get(&address) == Some(&location) {
            self.by_address.remove(&address);
        }
    }

    /// Whether nothing is kept.
    #[cfg(test)]
    pub(in crate::peers) fn is_empty(&self) -> bool {
        self.peers.is_empty() && self.by_id.is_empty() && self.by_address.is_empty()
    }

    // ----- look-up

    pub(super) fn ids(&self) -> impl Iterator<Item = Fingerprint> {
        self.by_id.keys().copied()
    }

    pub(super) fn get(&self, location: PeerLocation) -> Option<&Peer> {
        self.peers.get(&location)
    }

    /// The client with this observed address.
    pub(super) fn at(&self, address: SocketAddr) -> Option<&Peer> {
        self.get(*self.by_address.get(&address)?)
    }

    /// The newest connection of a peer.
    pub(super) fn locate(&self, id: &Fingerprint) -> Option<PeerLocation> {
        let newest = self.by_id.get(id)?.last()?;
        Some(newest.1)
    }

    /// What origins are told of a peer.
    pub(super) fn presence(&self, id: &Fingerprint, now: Instant) -> Option<Presence> {
        let peer = self.get(self.locate(id)?)?;
        Some(Presence {
            observed: peer.observed,
            reported: peer.reported.clone(),
            age: now.saturating_duration_since(peer.came),
        })
    }
}
