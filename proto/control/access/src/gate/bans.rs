//! Bans, kicks and suspended keys.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use crate::Network;

/// What operators have decided for a time. All times are uptimes.
#[derive(Debug, Default)]
pub(super) struct Bans {
    networks: VecDeque<(Network, Duration)>,
    keys: VecDeque<(String, Duration)>,
    /// The newest kicks. A grant ends if a kick after its request contains its address.
    kicked: VecDeque<Network>,
    kicks: u64,
}

/// Entries of each kind; the oldest makes room. The Raft log keeps a quarter as many bans.
const ENTRIES_MAX: usize = 4096;

impl Bans {
    pub(super) fn ban(&mut self, network: Network, until: Duration, now: Duration) {
        self.networks
            .retain(|(other, until)| *other != network && now < *until);
        push(&mut self.networks, (network, until));
    }

    pub(super) fn refuses(&self, address: IpAddr, now: Duration) -> bool {
        let mut networks = self.networks.iter();
        networks.any(|(network, until)| now < *until && network.has(address))
    }

    pub(super) fn suspend(&mut self, name: &str, until: Duration, now: Duration) {
        self.keys
            .retain(|(other, until)| other != name && now < *until);
        push(&mut self.keys, (name.to_owned(), until));
    }

    pub(super) fn is_suspended(&self, name: &str, now: Duration) -> bool {
        self.keys
            .iter()
            .any(|(other, until)| other == name && now < *until)
    }

    pub(super) fn kick(&mut self, network: Network) {
        self.kicks += 1;
        push(&mut self.kicked, network);
    }

    /// How many kicks there were.
    pub(super) const fn kicks(&self) -> u64 {
        self.kicks
    }

    /// Whether a kick after the first `before` ones contains this address.
    pub(super) fn has_kicked(&self, address: IpAddr, before: u64) -> bool {
        let newer = usize::try_from(self.kicks - before).unwrap_or(usize::MAX);
        self.kicked
            .iter()
            .rev()
            .take(newer)
            .any(|network| network.has(address))
    }
}

fn push<T>(entries: &mut VecDeque<T>, entry: T) {
    if entries.len() >= ENTRIES_MAX {
        entries.pop_front();
    }
    entries.push_back(entry);
}
