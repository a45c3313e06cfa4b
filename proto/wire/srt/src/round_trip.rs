//! The round trip time of a connection.

use std::time::Duration;

/// No usable path is slower. A peer's report is cut to this.
const LONGEST: Duration = Duration::from_secs(10);

/// A smoothed round trip time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct RoundTrip {
    pub(crate) time: Duration,
    pub(crate) variance: Duration,
}

impl RoundTrip {
    /// The values before the first measurement. In an ACK, they say that there is none.
    pub(crate) const UNKNOWN: Self = Self {
        time: Duration::from_millis(100),
        variance: Duration::from_millis(50),
    };

    /// The values of an ACK.
    pub(crate) fn of_words(words: [u32; 2]) -> Self {
        let [time, variance] = words.map(|it| Duration::from_micros(it.into()).min(LONGEST));
        Self { time, variance }
    }

    pub(crate) fn words(self) -> [u32; 2] {
        [self.time, self.variance].map(|it| u32::try_from(it.as_micros()).unwrap_or(u32::MAX))
    }

    pub(crate) fn measured(self) -> Option<Duration> {
        (self != Self::UNKNOWN).then_some(self.time)
    }

    pub(crate) fn add(&mut self, sample: Duration) {
        let sample = sample.min(LONGEST);
        *self = match self.measured() {
            None => Self {
                time: sample,
                variance: sample / 8,
            },
            // The gain is twice that of libsrt, which has far more samples.
            Some(time) => Self {
                time: (3 * time + sample) / 4,
                variance: (3 * self.variance + time.abs_diff(sample)) / 4,
            },
        };
    }

    /// The time after which a request without an answer is repeated.
    pub(crate) fn retry(self) -> Duration {
        let margin = (4 * self.variance).min(self.time / 2);
        (self.time + margin.max(Duration::from_millis(5))).max(Duration::from_millis(20))
    }
}
