//! How playback went for the viewers who send [beacons](crate::Beacon).

use crate::codec::{Reader, Writer};

/// Sums over many pages, in thousandths. They are estimates, so only their ratios are shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Playback {
    /// The time in which pages played or stalled.
    pub watched_ms: u64,
    /// How often a video stood still for lack of data.
    pub stalls: u64,
    /// The time of those stalls.
    pub stalled_ms: u64,
    /// How often a player started.
    pub starts: u64,
    /// The time from those starts to the first frames.
    pub startup_ms: u64,
}

impl Playback {
    pub(crate) fn of_page(
        watched_ms: u64,
        stalls: u64,
        stalled_ms: u64,
        startup_ms: Option<u64>,
    ) -> Self {
        let starts = startup_ms.is_some().into();
        let sums = [
            watched_ms,
            stalls,
            stalled_ms,
            starts,
            startup_ms.unwrap_or(0),
        ];
        Self::of(sums.map(|it| it * 1_000))
    }

    /// The reverse of [`Self::sums`].
    #[must_use]
    pub const fn of([watched_ms, stalls, stalled_ms, starts, startup_ms]: [u64; 5]) -> Self {
        Self {
            watched_ms,
            stalls,
            stalled_ms,
            starts,
            startup_ms,
        }
    }

    /// The fields in their order.
    #[must_use]
    pub const fn sums(self) -> [u64; 5] {
        [
            self.watched_ms,
            self.stalls,
            self.stalled_ms,
            self.starts,
            self.startup_ms,
        ]
    }

    /// Adds a multiple of other sums.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_precision_loss,
        clippy::cast_sign_loss,
        reason = "the sums are estimates, and the cast saturates"
    )]
    pub fn add(&mut self, other: Self, factor: f64) {
        let mut sums = self.sums();
        for (sum, more) in sums.iter_mut().zip(other.sums()) {
            *sum = sum.saturating_add((more as f64 * factor).round() as u64);
        }
        *self = Self::of(sums);
    }

    /// Stalls per hour that one viewer watches.
    #[must_use]
    pub fn stalls_per_hour(self) -> Option<f64> {
        ratio(self.stalls, self.watched_ms).map(|it| it * 3_600_000.0)
    }

    /// The part of the watched time in which the video stood still, from 0 to 1.
    #[must_use]
    pub fn stalled_share(self) -> Option<f64> {
        ratio(self.stalled_ms, self.watched_ms)
    }

    /// The average time to the first frame.
    #[must_use]
    pub fn startup_seconds(self) -> Option<f64> {
        ratio(self.startup_ms, self.starts).map(|it| it / 1_000.0)
    }

    /// Ends a row. A row without beacons ends as in release 0.4.0, which ignores these bytes.
    pub(crate) fn write(self, out: &mut Writer) {
        if self != Self::default() {
            self.sums().into_iter().for_each(|it| out.number(it));
        }
    }

    pub(crate) fn read(from: &mut Reader<'_>) -> Self {
        Self::of([(); 5].map(|()| from.number().unwrap_or(0)))
    }
}

#[expect(clippy::cast_precision_loss, reason = "the sums are estimates")]
fn ratio(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}
