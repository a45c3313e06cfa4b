//! What the clients of the room have sent and seen.

use std::cell::RefCell;
use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

/// Longer times count as this many milliseconds.
const MILLIS_MAX: usize = 60_000;

/// How many times there were of each number of milliseconds, rounded up.
#[derive(Debug, Default)]
pub(super) struct Histogram(Vec<u64>);

impl Histogram {
    pub(super) fn add(&mut self, time: Duration) {
        let millis = usize::try_from(time.as_micros().div_ceil(1000));
        let millis = millis.unwrap_or(MILLIS_MAX).min(MILLIS_MAX);
        if self.0.len() <= millis {
            self.0.resize(millis + 1, 0);
        }
        self.0[millis] += 1;
    }

    fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    /// The nearest rank.
    fn percentile(&self, percent: u64) -> usize {
        let (rank, mut seen) = ((self.count() * percent).div_ceil(100), 0);
        let reaches = |count: &u64| {
            seen += count;
            seen >= rank
        };
        self.0.iter().position(reaches).unwrap_or_default()
    }
}

impl fmt::Display for Histogram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p99, max] = [50, 99, 100].map(|it| self.percentile(it));
        write!(f, "p50 {p50} ms, p99 {p99} ms, max {max} ms")
    }
}

/// Events, of which only some have a time.
#[derive(Debug, Default, derive_more::Display)]
#[display("{} ({} measured)", self.times, self.times.count())]
pub(super) struct Sample {
    count: u64,
    times: Histogram,
}

impl Sample {
    pub(super) fn note(&mut self, time: Option<Duration>) {
        self.count += 1;
        if let Some(time) = time {
            self.times.add(time);
        }
    }
}

/// The results of all clients.
#[derive(Debug)]
pub(super) struct Tally {
    /// When the first message and the first increment are due.
    pub(super) start: Instant,
    every: Duration,
    pub(super) counts: RefCell<Counts>,
}

#[derive(Debug, Default)]
pub(super) struct Counts {
    deliveries: Sample,
    /// The longest time of each message.
    slowest: Vec<Duration>,
    /// Messages that were not the one after a client's last one.
    pub(super) disorders: u64,
    /// The count as each client has last seen it.
    pub(super) seen: Vec<f64>,
    pub(super) asked: u64,
    /// The times of accepted increments.
    pub(super) accepted: Sample,
    pub(super) refused: u64,
    /// Why the first increment was refused, or the first client was lost.
    pub(super) trouble: Option<String>,
    pub(super) lost: u64,
}

impl Tally {
    pub(super) fn new(start: Instant, every: Duration, messages: u32, clients: u32) -> Self {
        let counts = RefCell::new(Counts {
            slowest: vec![Duration::ZERO; messages as usize],
            seen: vec![0.0; clients as usize],
            ..Counts::default()
        });
        Self {
            start,
            every,
            counts,
        }
    }

    /// When the message with this number is to be sent.
    pub(super) fn due(&self, number: u32) -> Instant {
        self.start + self.every * number
    }

    /// `now` is `None` for a client that is not measured.
    pub(super) fn deliver(&self, number: u32, now: Option<Instant>) {
        let time = now.map(|now| now.saturating_duration_since(self.due(number)));
        let mut counts = self.counts.borrow_mut();
        counts.deliveries.note(time);
        if let Some(slowest) = counts.slowest.get_mut(number as usize) {
            *slowest = time.unwrap_or_default().max(*slowest);
        }
    }

    /// Whether every client has all messages and the slot's value, and that value is the number of accepted increments.
    pub(super) fn is_complete(&self, count: f64) -> bool {
        let counts = self.counts.borrow();
        let accepted = counts.accepted.count;
        counts.deliveries.count == counts.expected()
            && counts.disorders == 0
            && counts.asked == accepted + counts.refused
            && accepted as f64 == count
            && counts.agreeing(count) == counts.seen.len()
    }

    pub(super) fn report(&self, count: f64) -> String {
        let counts = self.counts.borrow();
        let mut slowest = Histogram::default();
        counts.slowest.iter().for_each(|time| slowest.add(*time));
        let accepted = counts.accepted.count;
        let trouble = counts
            .trouble
            .as_ref()
            .map(|why| format!("{} clients lost; the first failure: {why}\n", counts.lost));
        format!(
            "messages: {} of {} deliveries, {} out of order\n  \
             to a client: {}\n  to the last client: {slowest}\n\
             increments: {} sent, {accepted} accepted, {} refused\n  to the answer: {}\n\
             count: {count}, {}; {} of {} clients have it\n{}",
            counts.deliveries.count,
            counts.expected(),
            counts.disorders,
            counts.deliveries,
            counts.asked,
            counts.refused,
            counts.accepted,
            if accepted as f64 == count {
                "exact"
            } else {
                "NOT EXACT"
            },
            counts.agreeing(count),
            counts.seen.len(),
            trouble.unwrap_or_default(),
        )
    }
}

impl Counts {
    const fn expected(&self) -> u64 {
        (self.slowest.len() * self.seen.len()) as u64
    }

    fn agreeing(&self, count: f64) -> usize {
        self.seen.iter().filter(|it| **it == count).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_nearest_ranks_of_times_that_are_rounded_up() {
        let mut times = Histogram::default();
        (0..200).for_each(|it| times.add(Duration::from_micros(it * 1000 + 1)));
        assert_eq!(times.to_string(), "p50 100 ms, p99 198 ms, max 200 ms");
    }
}
