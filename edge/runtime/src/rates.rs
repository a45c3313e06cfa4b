//! How often an address may do something.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

pub use access::Rates;

/// A rate limit for each address. Clones share the counts.
#[derive(Clone, Debug)]
pub struct AddressRate(Option<Arc<Mutex<Rates<IpAddr>>>>);

/// Addresses that are counted at a time: more than connect within a second.
const ADDRESSES_MAX: usize = 100_000;

impl AddressRate {
    /// So often per second; 0 is any number of times.
    pub fn new(per_second: u32) -> Self {
        let rates = || Arc::new(Mutex::new(Rates::new(per_second, ADDRESSES_MAX)));
        Self((per_second > 0).then(rates))
    }

    /// Counts one more. Returns whether it is allowed.
    pub fn take(&self, address: IpAddr, now: Instant) -> bool {
        let Some(rates) = &self.0 else {
            return true;
        };
        let mut rates = rates.lock();
        rates.take(address.to_canonical(), now)
    }
}
