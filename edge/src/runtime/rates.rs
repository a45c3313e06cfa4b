//! Rate limits per key.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

const SECOND: Duration = Duration::from_secs(1);

/// A token bucket per key, which holds the tokens of one second.
#[derive(Debug)]
pub(crate) struct Rates<K> {
    cost: Duration,
    keys_max: usize,
    /// When each bucket would have been empty.
    empty_at: BTreeMap<K, Instant>,
    /// When full buckets, which are the same as none, were last removed.
    swept: Option<Instant>,
}

impl<K: Ord> Rates<K> {
    pub(crate) fn new(per_second: u32, keys_max: usize) -> Self {
        Self {
            cost: SECOND / per_second.max(1),
            keys_max,
            empty_at: BTreeMap::new(),
            swept: None,
        }
    }

    /// Takes a token. Returns whether there was one.
    pub(crate) fn take(&mut self, key: K, now: Instant) -> bool {
        let oldest = now.checked_sub(SECOND).unwrap_or(now);
        if let Some(empty_at) = self.empty_at.get_mut(&key) {
            let after = (*empty_at).max(oldest) + self.cost;
            let allowed = after <= now;
            if allowed {
                *empty_at = after;
            }
            return allowed;
        }
        if self.empty_at.len() >= self.keys_max && self.swept.is_none_or(|at| at <= oldest) {
            self.swept = Some(now);
            self.empty_at.retain(|_, empty_at| *empty_at > oldest);
        }
        // Without room, the whole second is treated as one flood.
        let room = self.empty_at.len() < self.keys_max;
        if room {
            self.empty_at.insert(key, oldest + self.cost);
        }
        room
    }
}

/// How often each address may do something. Clones share the counts.
#[derive(Clone, Debug)]
pub(crate) struct AddressRate(Option<Arc<Mutex<Rates<IpAddr>>>>);

/// Addresses that are counted at a time: more than connect within a second.
const ADDRESSES_MAX: usize = 100_000;

impl AddressRate {
    /// So often per second; 0 is any number of times.
    pub(crate) fn new(per_second: u32) -> Self {
        let rates = || Arc::new(Mutex::new(Rates::new(per_second, ADDRESSES_MAX)));
        Self((per_second > 0).then(rates))
    }

    /// Counts one more. Returns whether it is allowed.
    pub(crate) fn take(&self, address: IpAddr, now: Instant) -> bool {
        let Some(rates) = &self.0 else {
            return true;
        };
        let mut rates = rates.lock().unwrap_or_else(PoisonError::into_inner);
        rates.take(address.to_canonical(), now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_has_the_tokens_of_one_second() {
        let start = Instant::now() + SECOND;
        let mut rates = Rates::new(10, 100);
        let mut taken = |key, now| (0..50).filter(|_| rates.take(key, now)).count();
        assert_eq!(taken(1, start), 10);
        assert_eq!(taken(2, start), 10);
        assert_eq!(taken(1, start + SECOND / 2), 5);
        assert_eq!(taken(1, start + SECOND * 9), 10);
    }

    #[test]
    fn keys_beyond_the_limit_are_refused_until_other_buckets_are_full() {
        let start = Instant::now() + SECOND;
        let mut rates = Rates::new(10, 3);
        let taken = (0..9).filter(|key| rates.take(*key, start)).count();
        assert_eq!(taken, 3);
        assert!(!rates.take(9, start + SECOND / 2));
        let taken = (10..19).filter(|key| rates.take(*key, start + SECOND * 2));
        assert_eq!(taken.count(), 3);
    }
}
