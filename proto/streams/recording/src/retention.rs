//! Decides which segments one origin removes for their age. No segment is removed to make room.

use std::time::Duration;

use model::date::SET_SINCE_MS;

use crate::manifest::{Condition, Held};

/// Puts [undated](is_undated) segments after all others.
const UNDATED_MS: u64 = 1 << 62;

/// The latest time that the clocks of a majority of the origins have reached; `None` if too few of them answer. `clocks` has
/// one item for each member.
///
/// ```
/// # use selvage_recording::retention::trusted_now;
/// assert_eq!(trusted_now(&[Some(100), Some(9_000), Some(101)]), Some(101));
/// assert_eq!(trusted_now(&[Some(100), Some(9_000), None]), Some(100));
/// assert_eq!(trusted_now(&[Some(9_000), None, None]), None);
/// ```
#[must_use]
pub fn trusted_now(clocks: &[Option<u64>]) -> Option<u64> {
    let mut known: Vec<u64> = clocks.iter().flatten().copied().collect();
    known.sort_unstable_by(|one, other| other.cmp(one));
    known.get(clocks.len() / 2).copied()
}

/// Segments that are [dated](Held::dated_ms) before the result are too old. A `max_age_ms` of 0 keeps all.
#[must_use]
pub fn expired_before(trusted_now: Option<u64>, max_age_ms: u64) -> u64 {
    let now_ms = trusted_now.filter(|_| max_age_ms > 0);
    now_ms.map_or(0, |now_ms| now_ms.saturating_sub(max_age_ms))
}

/// What was moved to the trash before the result is due.
#[must_use]
pub fn trash_before(trusted_now: Option<u64>, keep_trash: Duration) -> u64 {
    expired_before(trusted_now, millis(keep_trash).max(1))
}

/// The pause between two looks at a trash. It is shorter than `usual` if `record.keep_trash` is.
#[must_use]
pub fn pause(usual: Duration, keep_trash: Duration) -> Duration {
    match keep_trash {
        Duration::ZERO => usual,
        time => usual.min(time.max(Duration::from_secs(1))),
    }
}

/// A duration in milliseconds.
#[must_use]
pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Whether a segment is removed if those [dated](Held::dated_ms) before `before_ms` are due. Unclaimed files are not ours.
#[must_use]
pub fn is_due(held: &Held, before_ms: u64) -> bool {
    takes_space(held) && date_ms(held) < before_ms
}

/// Whether a segment was stored while no clock was set. Its age is unknown, so it counts as new until its file gets a date.
#[must_use]
pub fn is_undated(held: &Held) -> bool {
    takes_space(held) && held.dated_ms() < SET_SINCE_MS
}

fn date_ms(held: &Held) -> u64 {
    held.dated_ms() + if is_undated(held) { UNDATED_MS } else { 0 }
}

/// Whether a segment counts for `record.max_size`.
#[must_use]
pub const fn takes_space(held: &Held) -> bool {
    !matches!(held.condition, Condition::Unclaimed | Condition::Vanished)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;
    const NOW: u64 = 1_766_000_000_000;

    fn held(named_ms: u64, stored_ms: u64, condition: Condition) -> Held {
        let segment = format!("{named_ms:013}-7-0-1-0-1-0-100a.flv")
            .parse()
            .unwrap();
        Held {
            segment,
            condition,
            stored_ms,
        }
    }

    #[test]
    fn a_segment_expires_when_both_of_its_clocks_say_so() {
        let (before, old) = (expired_before(Some(NOW), DAY_MS), NOW - 2 * DAY_MS);
        assert!(is_due(&held(old, old, Condition::Verified), before));
        assert!(!is_due(&held(old, NOW, Condition::Verified), before));
        assert!(!is_due(&held(NOW, old, Condition::Verified), before));
        assert!(!is_due(&held(old, old, Condition::Unclaimed), before));
        assert_eq!(expired_before(None, DAY_MS), 0);
        assert_eq!(expired_before(Some(NOW), 0), 0);
    }

    #[test]
    fn a_segment_from_an_unset_clock_does_not_expire() {
        let undated = held(90_000, 90_000, Condition::Verified);
        assert!(!is_due(&undated, expired_before(Some(NOW), DAY_MS)));
    }
}
