//! Tells whether the frames of a live stream still arrive.
//!
//! An edge without a lease on the settings cannot know whether an operator has hidden a broadcast. That edge serves segments only
//! while their stream flows, because a broadcast that is hidden on air stays live.

use std::time::{Duration, Instant};

/// A longer pause ends the flow. The pause is shorter than the term of a lease, after which an operator's change is acknowledged.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// How long frames must have arrived. An edge that was frozen first reads old frames, and only then the end of their publish.
const STEADY_AFTER: Duration = Duration::from_secs(1);

/// The first and the last arrival since the last long pause.
#[derive(Clone, Copy, Debug, Default)]
pub struct Flow(Option<(Instant, Instant)>);

impl Flow {
    /// Frames have arrived.
    pub fn note(&mut self, now: Instant) {
        let going_on = self.0.filter(|(_, last)| now < *last + PAUSE_MAX);
        self.0 = Some((going_on.map_or(now, |(first, _)| first), now));
    }

    /// Whether the stream flows.
    #[must_use]
    pub fn is_steady(&self, now: Instant) -> bool {
        (self.0).is_some_and(|(first, last)| last >= first + STEADY_AFTER && now < last + PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "a test needs some instant")]
    fn a_stream_flows_after_a_second_of_frames_and_until_a_long_pause() {
        let (start, mut flow) = (Instant::now(), Flow::default());
        let at = |ms| start + Duration::from_millis(ms);
        flow.note(at(0));
        assert!(!flow.is_steady(at(2_000)), "one burst is no flow");
        flow.note(at(4_000));
        assert!(flow.is_steady(at(8_999)) && !flow.is_steady(at(9_000)));
        for ms in [20_000, 20_100] {
            flow.note(at(ms));
        }
        assert!(!flow.is_steady(at(20_200)), "these frames may be old");
    }
}
