//! The origins that an edge knows.

use tokio::sync::watch;

use super::{Client, Origin};
use crate::failure::Failure;
use crate::link::{Address, Addresses, Reconnect};

/// The origins at a list of addresses that changes.
#[derive(Clone, Debug)]
pub struct OriginList {
    client: Client,
    addresses: watch::Receiver<Addresses>,
}

impl OriginList {
    /// The origins at these addresses, called through this client.
    #[must_use]
    pub const fn new(client: Client, addresses: watch::Receiver<Addresses>) -> Self {
        Self { client, addresses }
    }

    /// See [`Client::with_own_connections`].
    #[must_use]
    pub fn with_own_connections(&self) -> Self {
        Self::new(self.client.with_own_connections(), self.addresses.clone())
    }

    /// The origins that are listed now. Each has its address as its name.
    #[must_use]
    pub fn all(&self) -> Vec<Origin> {
        let addresses = self.addresses.borrow().clone();
        addresses.iter().map(|it| self.client.origin(it)).collect()
    }

    /// The listed addresses, without those of silent origins unless all are silent.
    fn candidates(&self) -> Vec<Address> {
        let addresses = self.addresses.borrow().clone();
        let is_silent = |address: &Address| self.client.origin(address).is_silent();
        let (silent, others): (Vec<_>, Vec<_>) = addresses.iter().cloned().partition(is_silent);
        if others.is_empty() { silent } else { others }
    }

    /// Keeps a stream to one origin, beginning with the lowest `rank`. See [`Reconnect::run`] for `connect` and `serve`.
    /// Returns when the list is empty and its sender is gone.
    pub async fn follow_one<R: Ord, L, F, S>(
        mut self,
        reconnect: Reconnect,
        rank: impl Fn(&Address) -> R,
        connect: impl Fn(Address) -> F,
        serve: impl Fn(L) -> S,
    ) where
        F: Future<Output = Result<L, Failure>>,
        S: Future<Output = Result<(), Failure>>,
    {
        loop {
            let candidates = || {
                let mut candidates = self.candidates();
                candidates.sort_by_cached_key(&rank);
                candidates
            };
            reconnect.run(candidates, &connect, &serve).await;
            if self.addresses.changed().await.is_err() {
                return;
            }
        }
    }
}
