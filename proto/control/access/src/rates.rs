//! Rate limits per key.

use std::collections::BTreeMap;
use std::ops::Add;
use std::time::{Duration, Instant};

const SECOND: Duration = Duration::from_secs(1);

/// A token bucket per key. `T` is the type of times.
#[derive(Debug)]
pub struct Rates<K, T = Instant> {
    /// The time in which a bucket gains one token.
    cost: Duration,
    /// The time in which an empty bucket fills.
    burst: Duration,
    keys_max: usize,
    /// When each bucket is full again.
    full_at: BTreeMap<K, T>,
    /// When full buckets, which are the same as none, were last removed.
    swept: Option<T>,
}

impl<K: Ord, T: Copy + Ord + Add<Duration, Output = T>> Rates<K, T> {
    /// Buckets that hold the tokens of one second, for at most `keys_max` keys at a time.
    #[must_use]
    pub fn new(per_second: u32, keys_max: usize) -> Self {
        Self::with_burst(per_second, SECOND, keys_max)
    }

    /// Buckets that hold the tokens of the time `burst`.
    #[must_use]
    pub fn with_burst(per_second: u32, burst: Duration, keys_max: usize) -> Self {
        Self {
            cost: SECOND / per_second.max(1),
            burst,
            keys_max,
            full_at: BTreeMap::new(),
            swept: None,
        }
    }

    /// Takes a token. Returns whether there was one.
    pub fn take(&mut self, key: K, now: T) -> bool {
        let full_at = self.full_after_one(&key, now);
        let full_at = full_at.filter(|full_at| *full_at <= now + self.burst);
        full_at.map(|at| self.full_at.insert(key, at)).is_some()
    }

    /// When the bucket would be full if one more token were taken. `None` if there is no room for another key: so
    /// many keys are treated as one flood.
    fn full_after_one(&mut self, key: &K, now: T) -> Option<T> {
        if let Some(full_at) = self.full_at.get(key) {
            return Some(now.max(*full_at) + self.cost);
        }
        if self.full_at.len() >= self.keys_max && self.swept.is_none_or(|at| at + SECOND <= now) {
            self.swept = Some(now);
            self.full_at.retain(|_, full_at| *full_at > now);
        }
        (self.full_at.len() < self.keys_max).then(|| now + self.cost)
    }
}

impl<K: Ord> Rates<K, Duration> {
    /// How long it takes until there is a token.
    pub fn wait(&mut self, key: &K, now: Duration) -> Duration {
        let full_at = self.full_after_one(key, now);
        full_at.map_or(Duration::MAX, |at| at.saturating_sub(now + self.burst))
    }

    /// Takes tokens even if the bucket is empty. The debt is at most the tokens of the time `debt_max`.
    pub(crate) fn borrow(&mut self, key: K, count: u32, debt_max: Duration, now: Duration) {
        if let (Some(full_at), Some(more)) = (self.full_after_one(&key, now), count.checked_sub(1))
        {
            let full_at = (full_at + self.cost * more).min(now + self.burst + debt_max);
            self.full_at.insert(key, full_at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_has_the_tokens_of_one_second() {
        let start = Duration::ZERO;
        let mut rates = Rates::new(10, 100);
        let mut taken = |key, now| (0..50).filter(|_| rates.take(key, now)).count();
        assert_eq!(taken(1, start), 10);
        assert_eq!(taken(2, start), 10);
        assert_eq!(taken(1, start + SECOND / 2), 5);
        assert_eq!(taken(1, start + SECOND * 9), 10);
    }

    #[test]
    fn keys_beyond_the_limit_are_refused_until_other_buckets_are_full() {
        let start = Duration::ZERO;
        let mut rates = Rates::new(10, 3);
        let taken = (0..9).filter(|key| rates.take(*key, start)).count();
        assert_eq!(taken, 3);
        assert!(!rates.take(9, start + SECOND / 2));
        let taken = (10..19).filter(|key| rates.take(*key, start + SECOND * 2));
        assert_eq!(taken.count(), 3);
    }
}
