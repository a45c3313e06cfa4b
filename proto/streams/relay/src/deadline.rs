//! Combines optional deadlines.

use std::time::Instant;

/// The earliest of the deadlines that are set. It runs for each frame, where `flatten().min()` takes several times the instructions.
#[inline]
#[must_use]
pub fn earliest<const N: usize>(deadlines: [Option<Instant>; N]) -> Option<Instant> {
    let mut first = None;
    for deadline in &deadlines {
        if deadline.is_some_and(|at| first.is_none_or(|first| at < first)) {
            first = *deadline;
        }
    }
    first
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "any instant will do")]
    fn a_deadline_that_is_not_set_is_never_the_earliest() {
        let soon = Some(Instant::now());
        let later = soon.map(|at| at + Duration::from_secs(1));
        assert_eq!(earliest([None, later, soon, None, later]), soon);
        assert_eq!(earliest([None; 2]), None);
    }
}
