//! Limits on connections: in total, per address, and by file descriptors.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Instant;

use access::Network;
use node::budget::Payer;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use edge_observe::metrics::Refused;
use edge_runtime::rates::AddressRate;

/// Grants permits for connections. Clones share their counts.
#[derive(Clone, Debug)]
pub struct Permits {
    total: usize,
    per_address: usize,
    /// How often an address may connect.
    rate: AddressRate,
    /// How many connections may have a socket of their own. Where a process may open few files,
    /// this is less than `total`.
    sockets: usize,
    /// HTTP proxies, whose clients are counted by their own addresses.
    proxies: Arc<[Network]>,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    held: Mutex<Held>,
    /// Notified when the last permit is returned.
    idle: Notify,
}

#[derive(Debug, Default)]
struct Held {
    total: usize,
    sockets: usize,
    by_address: HashMap<IpAddr, usize>,
}

/// The right to be connected. Returned when dropped.
#[derive(Debug)]
pub struct Permit {
    address: IpAddr,
    has_socket: bool,
    shared: Arc<Shared>,
}

impl Permits {
    /// At most `total` connections, `per_address` from each address at this `rate`, and `sockets` with a socket of
    /// their own.
    pub fn new(total: usize, (per_address, rate): (usize, AddressRate), sockets: usize) -> Self {
        Self {
            total,
            per_address,
            rate,
            sockets,
            proxies: Arc::default(),
            shared: Arc::default(),
        }
    }

    /// Exempts the sockets of these networks from the limits of an address.
    pub fn with_proxies(self, proxies: Vec<Network>) -> Self {
        let proxies = proxies.into();
        Self { proxies, ..self }
    }

    /// Takes a permit for a client that shares a socket with others: RTMFP.
    ///
    /// # Errors
    /// The limit that is reached.
    pub fn take(&self, address: IpAddr) -> Result<Permit, Refused> {
        self.take_one(address, false)
    }

    /// Takes a permit for a client with a socket of its own.
    ///
    /// # Errors
    /// The limit that is reached.
    pub(crate) fn take_with_socket(&self, address: IpAddr) -> Result<Permit, Refused> {
        if self.proxies.iter().any(|network| network.has(address)) {
            return self.hold(IpAddr::V4(Ipv4Addr::UNSPECIFIED), true, usize::MAX);
        }
        self.take_one(address, true)
    }

    /// Takes a permit for a connection of an application, which is at no address.
    ///
    /// # Errors
    /// The limit that is reached.
    pub fn take_own(&self) -> Result<Permit, Refused> {
        self.hold(IpAddr::V4(Ipv4Addr::UNSPECIFIED), false, usize::MAX)
    }

    fn take_one(&self, address: IpAddr, has_socket: bool) -> Result<Permit, Refused> {
        // Dual-stack sockets show IPv4 clients at IPv6 addresses.
        let address = address.to_canonical();
        if !self.rate.take(address, Instant::now()) {
            return Err(Refused::Address);
        }
        self.hold(address, has_socket, self.per_address)
    }

    fn hold(
        &self,
        address: IpAddr,
        has_socket: bool,
        per_address: usize,
    ) -> Result<Permit, Refused> {
        let mut held = self.shared.held();
        if held.total >= self.total || has_socket && held.sockets >= self.sockets {
            return Err(Refused::Total);
        }
        let here = held.by_address.entry(address).or_insert(0);
        if *here >= per_address {
            return Err(Refused::Address);
        }
        *here += 1;
        held.total += 1;
        held.sockets += usize::from(has_socket);
        Ok(Permit {
            address,
            has_socket,
            shared: self.shared.clone(),
        })
    }

    /// Resolves when no permit is held.
    pub async fn idle(&self) {
        loop {
            let idle = self.shared.idle.notified();
            if self.held() == 0 {
                return;
            }
            idle.await;
        }
    }

    /// Whether `pending` sockets without a permit would reach the limit of sockets.
    pub(crate) fn is_full_with(&self, pending: usize) -> bool {
        self.shared.held().sockets + pending >= self.sockets
    }

    /// Permits held.
    pub fn held(&self) -> usize {
        self.shared.held().total
    }
}

impl Permit {
    /// Who pays for the connection's memory. A trusted proxy carries many viewers.
    pub fn payer(&self) -> Payer {
        match self.address.is_unspecified() {
            true => Payer::Viewers,
            false => Payer::viewer(self.address),
        }
    }
}

impl Shared {
    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock()
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut held = self.shared.held();
        held.total -= 1;
        held.sockets -= usize::from(self.has_socket);
        if held.total == 0 {
            self.shared.idle.notify_waiters();
        }
        if let Some(here) = held.by_address.get_mut(&self.address) {
            *here -= 1;
            if *here == 0 {
                held.by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_counted_in_total_and_per_address_and_come_back() {
        let permits = Permits::new(3, (2, AddressRate::new(0)), 3);
        let a: IpAddr = [127, 0, 0, 1].into();
        let b: IpAddr = [127, 0, 0, 2].into();
        let first = permits.take(a).unwrap();
        let _second = permits.take("::ffff:127.0.0.1".parse().unwrap()).unwrap();
        assert_eq!(permits.take(a).unwrap_err(), Refused::Address);
        let _third = permits.take(b).unwrap();
        assert_eq!(permits.take(b).unwrap_err(), Refused::Total);
        drop(first);
        assert_eq!(permits.held(), 2);
        let _again = permits.take(a).unwrap();
    }

    #[test]
    fn clients_without_a_socket_are_accepted_when_no_descriptors_are_left() {
        let permits = Permits::new(3, (3, AddressRate::new(0)), 1);
        let a: IpAddr = [127, 0, 0, 1].into();
        assert!(!permits.is_full_with(0) && permits.is_full_with(1));
        let first = permits.take_with_socket(a).unwrap();
        assert_eq!(permits.take_with_socket(a).unwrap_err(), Refused::Total);
        let _second = permits.take(a).unwrap();
        drop(first);
        let _third = permits.take_with_socket(a).unwrap();
    }
}
