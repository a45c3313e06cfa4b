//! What a member does about a disk that is full, fails or hangs.
//!
//! To Raft, such a disk is only slow: the shell repeats a failed write, and acknowledges nothing meanwhile. The member takes no
//! new commands, and keeps answering reads. Its origin leaves only if [the others can go on](can_be_replaced), because leaving
//! would otherwise end the running streams and gain nothing.

use std::time::{Duration, Instant};

/// A write that takes this long counts as hanging. Requests wait about as long for the log.
pub const HANGING_AFTER: Duration = Duration::from_secs(3);

/// How long an origin repeats a failed write before it may leave. Origins whose disks fail at the same entry learn of each
/// other's failure meanwhile. An origin that finds the others healthy waits as long again, and checks once more.
pub const FAILING_FOR: Duration = Duration::from_secs(1);

/// The longest time that counts between two checks. There is a check at every tick.
const CHECK_MAX: Duration = Duration::from_secs(1);

/// The entries that the disk of a member takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Writes {
    /// The disk works.
    #[default]
    All,
    /// The disk is full, and the log lives on its reserve. See [`crate::space`].
    Essential,
    /// The disk fails or hangs.
    None,
}

/// Why the log cannot be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The write does not return. Otherwise it fails.
    pub is_hanging: bool,
    /// It has lasted so long that the origin should leave if it [can be replaced](can_be_replaced).
    pub is_overdue: bool,
}

/// Measures how long one write takes. Time in which this process was suspended does not count.
#[derive(Debug)]
pub struct Watch {
    patience: Duration,
    write: Option<u64>,
    lasted: Duration,
    /// For how long the write has been failing.
    failing: Option<Duration>,
    checked: Instant,
}

impl Watch {
    /// A write may hang for `patience` before it is overdue.
    #[must_use]
    pub const fn new(patience: Duration, now: Instant) -> Self {
        Self {
            patience,
            write: None,
            lasted: Duration::ZERO,
            failing: None,
            checked: now,
        }
    }

    /// Takes the number of the running write, if any, and whether its last attempt has failed.
    pub fn check(&mut self, write: Option<u64>, is_failing: bool, now: Instant) -> Option<Outage> {
        let passed = now.saturating_duration_since(self.checked).min(CHECK_MAX);
        self.checked = now;
        self.lasted = match write.is_some() && write == self.write {
            true => self.lasted + passed,
            false => Duration::ZERO,
        };
        self.write = write;
        self.failing = is_failing.then(|| self.failing.map_or(Duration::ZERO, |it| it + passed));
        match self.failing {
            Some(failing) => Some(Outage {
                is_hanging: false,
                is_overdue: failing >= FAILING_FOR,
            }),
            None => (self.lasted >= HANGING_AFTER.min(self.patience)).then_some(Outage {
                is_hanging: true,
                is_overdue: self.lasted >= self.patience,
            }),
        }
    }
}

/// Whether a cluster of `voters` can go on without this member. `healthy` of the other voters answer and can write their logs.
#[must_use]
pub const fn can_be_replaced(voters: usize, healthy: usize) -> bool {
    healthy > voters / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks once a second. `.` is no outage, `h` hanging and `f` failing; a capital letter is overdue.
    fn outages(checks: impl IntoIterator<Item = (u64, Option<u64>, bool)>) -> String {
        #[expect(clippy::disallowed_methods, reason = "any instant is a start")]
        let start = Instant::now();
        let mut watch = Watch::new(Duration::from_secs(5), start);
        let letter = |(second, write, is_failing)| {
            let outage = watch.check(write, is_failing, start + Duration::from_secs(second));
            match outage.map(|it| (it.is_hanging, it.is_overdue)) {
                None => '.',
                Some((true, false)) => 'h',
                Some((true, true)) => 'H',
                Some((false, false)) => 'f',
                Some((false, true)) => 'F',
            }
        };
        checks.into_iter().map(letter).collect()
    }

    #[test]
    fn one_long_write_hangs_and_many_short_ones_do_not() {
        assert_eq!(outages((0..8).map(|n| (n, Some(n), false))), "........");
        let long = (0..9).map(|n| (n, (n < 7).then_some(1), false));
        assert_eq!(outages(long), "...hhHH..");
    }

    #[test]
    fn a_failure_counts_at_once_and_ends_with_the_first_success() {
        let checks = (0..6).map(|n| (n, Some(n / 4), (1..4).contains(&n)));
        assert_eq!(outages(checks), ".fFF..");
    }

    #[test]
    fn a_process_that_was_stopped_was_not_waiting() {
        assert_eq!(outages([(0, Some(1), false), (600, Some(1), false)]), "..");
    }

    #[test]
    fn only_a_healthy_majority_replaces_a_member() {
        for (voters, needed) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
            assert!(can_be_replaced(voters, needed) && !can_be_replaced(voters, needed - 1));
        }
    }
}
