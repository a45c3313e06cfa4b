//! Decides whether an origin may confirm that it has stored the end of a publish.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::{Position, StreamKey};

/// How long ends and failures are remembered. An edge asks at once, and its replay does not reach back further.
const REMEMBERED: Duration = Duration::from_secs(30);

/// The publishes that have just ended at one origin, and the segments that it has just failed to store.
#[derive(Debug, Default)]
pub struct Ends {
    ended: BTreeMap<(StreamKey, Position), Instant>,
    failed: BTreeMap<StreamKey, Instant>,
    sweep_at: Option<Instant>,
}

impl Ends {
    /// All frames of a publish before `end` were given to the disk.
    pub fn note_end(&mut self, key: StreamKey, end: Position, now: Instant) {
        self.sweep(now);
        self.ended.insert((key, end), now);
    }

    /// The disk has refused a segment.
    pub fn note_failure(&mut self, key: StreamKey, now: Instant) {
        self.sweep(now);
        self.failed.insert(key, now);
    }

    /// Whether the last seconds before `end` are stored. A wrong "no" only makes the edge send them again.
    #[must_use]
    pub fn is_stored(&self, key: &StreamKey, end: Position) -> bool {
        let Some(ended) = self.ended.get(&(key.clone(), end)) else {
            return false;
        };
        (self.failed.get(key)).is_none_or(|failed| *failed + REMEMBERED < *ended)
    }

    fn sweep(&mut self, now: Instant) {
        if self.sweep_at.is_none_or(|at| at <= now) {
            self.sweep_at = Some(now + REMEMBERED);
            self.ended.retain(|_, at| now <= *at + REMEMBERED);
            // A failure must outlast each end that it spoils.
            self.failed.retain(|_, at| now <= *at + 2 * REMEMBERED);
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{Epoch, VhostName};

    use super::*;

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "a test needs one instant to begin with"
    )]
    fn only_the_exact_end_without_a_recent_failure_is_confirmed() {
        let key = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
        let at = |epoch, seq| Position {
            epoch: Epoch(epoch),
            seq,
        };
        let (mut ends, now) = (Ends::default(), Instant::now());
        ends.note_end(key.clone(), at(1, 9), now);
        let stored = [at(1, 9), at(1, 10), at(2, 9)].map(|end| ends.is_stored(&key, end));
        assert_eq!(stored, [true, false, false]);
        ends.note_failure(key.clone(), now);
        ends.note_end(key.clone(), at(2, 9), now + REMEMBERED);
        ends.note_end(key.clone(), at(3, 9), now + 2 * REMEMBERED);
        let stored = [at(2, 9), at(3, 9)].map(|end| ends.is_stored(&key, end));
        assert_eq!(stored, [false, true]);
    }
}
