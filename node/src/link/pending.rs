//! The connections of a listener that are not admitted yet.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;

/// A bounded set of handshakes. When it is full, the oldest handshake of the source with the most
/// gives way, so a host that opens many connections displaces only its own.
#[derive(Debug)]
pub(super) struct Pending<T> {
    max: usize,
    /// The oldest first.
    entries: VecDeque<(Source, T)>,
}

/// An IPv4 address, or an IPv6 network of 64 bits, which a single host may have. `None` for Unix
/// sockets.
type Source = Option<IpAddr>;

impl<T> Pending<T> {
    pub(super) const fn new(max: usize) -> Self {
        let entries = VecDeque::new();
        Self { max, entries }
    }

    /// Adds a handshake. Returns the one that gives way, if any.
    pub(super) fn add(&mut self, peer: Option<IpAddr>, handshake: T) -> Option<T> {
        let source = peer.map(budget::subscriber);
        self.entries.push_back((source, handshake));
        if self.entries.len() <= self.max {
            return None;
        }
        let mut counts: HashMap<Source, usize> = HashMap::new();
        for (source, _) in &self.entries {
            *counts.entry(*source).or_default() += 1;
        }
        let most = counts.values().max();
        let mut sources = self.entries.iter().map(|(source, _)| source);
        let oldest = sources.position(|source| counts.get(source) == most)?;
        self.entries.remove(oldest).map(|(_, handshake)| handshake)
    }

    /// Forgets the handshakes that have ended.
    pub(super) fn forget(&mut self, has_ended: impl Fn(&T) -> bool) {
        self.entries.retain(|(_, handshake)| !has_ended(handshake));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_displaces_only_its_own_handshakes() {
        let mut pending = Pending::new(4);
        assert_eq!(pending.add("10.0.0.1".parse().ok(), 0), None);
        for number in 1..100 {
            let flooder = format!("2001:db8::{number}").parse().ok();
            let expected = (number > 3).then(|| number - 3);
            assert_eq!(pending.add(flooder, number), expected);
        }
        assert_eq!(pending.add("10.0.0.2".parse().ok(), 100), Some(97));
        pending.forget(|handshake| *handshake == 0);
        assert_eq!(pending.add("10.0.0.3".parse().ok(), 101), None);
    }
}
