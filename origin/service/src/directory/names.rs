//! Checks whether the name of a starting edge is free.
//!
//! A connected edge holds its name. A name that was reported as free is reserved briefly until its
//! edge connects, so that of two edges that start together one is refused. Like the
//! [directory](super) this is soft state, and each edge asks all origins.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Life;

/// How long a name is reserved. Its edge connects to the directory next.
const KEPT: Duration = Duration::from_secs(1);

/// Number of reserved names. Fewer edges start within a second; further names are not reserved.
const KEPT_MAX: usize = 4096;

/// The reserved names.
#[derive(Debug, Default)]
pub struct Names {
    since: Option<Instant>,
    kept: BTreeMap<String, (u64, Instant)>,
}

impl Names {
    /// Whether another process than `life` has its name. `connected`: another process of the edge
    /// is connected.
    pub fn is_taken(&mut self, life: &Life, connected: bool, now: Instant) -> bool {
        self.kept.retain(|_, (_, until)| *until > now);
        if connected {
            return true;
        }
        if let Some((incarnation, _)) = self.kept.get(&life.edge) {
            // Asking again does not extend the reservation: two edges that each have it at one of
            // two origins would refuse each other forever.
            return *incarnation != life.incarnation;
        }
        if self.kept.len() < KEPT_MAX {
            let kept = (life.incarnation, now + KEPT);
            self.kept.insert(life.edge.clone(), kept);
        }
        false
    }

    /// How long this origin has observed the edges, counted from the first question.
    pub fn known_for(&mut self, now: Instant) -> Duration {
        now.saturating_duration_since(*self.since.get_or_insert(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn life(edge: &str, incarnation: u64) -> Life {
        Life {
            edge: edge.into(),
            incarnation,
        }
    }

    #[test]
    fn a_name_is_free_unless_another_is_connected_or_connects() {
        let (mut names, start) = (Names::default(), Instant::now());
        assert!(names.is_taken(&life("a", 1), true, start));
        assert!(!names.is_taken(&life("a", 1), false, start));
        assert!(!names.is_taken(&life("a", 1), false, start));
        assert!(!names.is_taken(&life("b", 2), false, start));
        assert!(names.is_taken(&life("a", 2), false, start));
        // Asking again did not make it longer.
        assert!(!names.is_taken(&life("a", 2), false, start + KEPT));
        assert!(names.is_taken(&life("a", 1), false, start + KEPT));
    }

    #[test]
    fn what_is_kept_is_bounded() {
        let (mut names, start) = (Names::default(), Instant::now());
        for number in 0..KEPT_MAX + 10 {
            assert!(!names.is_taken(&life(&number.to_string(), 1), false, start));
        }
        assert_eq!(names.kept.len(), KEPT_MAX);
        names.is_taken(&life("a", 1), false, start + KEPT);
        assert_eq!(names.kept.len(), 1);
    }

    #[test]
    fn an_origin_counts_from_the_first_question() {
        let (mut names, start) = (Names::default(), Instant::now());
        assert_eq!(names.known_for(start), Duration::ZERO);
        assert_eq!(names.known_for(start + KEPT), KEPT);
    }
}
