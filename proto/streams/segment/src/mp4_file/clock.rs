//! The decoding times of one track.
//!
//! Every time is derived from the stream's own, never from a sum of durations alone, so errors do not add up.

use std::num::NonZeroU32;

use super::limits::{AUDIO_TOLERANCE_MS, SILENCE_MIN_MS};

/// MP4 has 32 bits for a duration, which some players read as signed. The frames after a longer gap catch up.
const DURATION_MAX: i64 = i32::MAX as i64;

/// Video frames whose durations decide how long the last one is.
const RECENT: usize = 5;

/// Times are in units of the track.
#[derive(Clone, Debug)]
pub(super) struct Clock {
    timescale: NonZeroU32,
    newest: Option<Newest>,
    /// Where the audio would end if it were played without regard to its times.
    played: i64,
    /// The durations before the newest frame, of which the latest is first.
    recent: [Option<u32>; RECENT],
}

#[derive(Clone, Copy, Debug)]
struct Newest {
    begins: i64,
    /// Its time in the stream.
    stamped: i64,
    length: Option<u32>,
}

/// Milliseconds in the units of a track.
pub(super) fn units(ms: i64, timescale: NonZeroU32) -> i64 {
    // Leaves room for sums, whatever the name of a stored segment claims.
    let units = ms.saturating_mul(timescale.get().into());
    (units.clamp(i64::MIN / 2, i64::MAX / 2) + 500).div_euclid(1_000)
}

/// Units of a track in milliseconds, rounded up.
pub(super) fn millis(units: i64, timescale: NonZeroU32) -> i64 {
    let timescale = i64::from(timescale.get());
    let scaled = units.saturating_mul(1_000).saturating_add(timescale - 1);
    scaled.div_euclid(timescale)
}

impl Clock {
    pub(super) const fn new(timescale: NonZeroU32) -> Self {
        Self {
            timescale,
            newest: None,
            played: 0,
            recent: [None; RECENT],
        }
    }

    /// Places the next frame, which has a `length` if it is audio. Returns its time, which is greater than all before, and the
    /// duration of the frame before it.
    pub(super) fn place(&mut self, stamped: i64, length: Option<u32>) -> (i64, Option<u32>) {
        let (begins, duration) = match self.newest {
            None => {
                self.played = stamped;
                (stamped, None)
            }
            Some(newest) => {
                // Milliseconds are too coarse for audio, and encoders jitter.
                let tolerance = units(AUDIO_TOLERANCE_MS, self.timescale);
                let is_seamless = length.is_some() && (stamped - self.end()).abs() <= tolerance;
                let wanted = if is_seamless { self.end() } else { stamped };
                let duration = (wanted - newest.begins).clamp(1, DURATION_MAX);
                (newest.begins + duration, u32::try_from(duration).ok())
            }
        };
        self.recent.rotate_right(1);
        self.recent[0] = duration;
        self.played += i64::from(length.unwrap_or_default());
        self.newest = Some(Newest {
            begins,
            stamped,
            length,
        });
        (begins, duration)
    }

    /// Where the newest audio frame ends.
    pub(super) fn end(&self) -> i64 {
        let end = |it: Newest| it.begins + i64::from(it.length.unwrap_or_default());
        self.newest.map_or(0, end)
    }

    /// Whether audio frames are missing before one with this time, and so many by now that viewers would notice.
    ///
    /// Jitter leaves gaps but no deficit, and drift a deficit but no gaps. Silence would only add clicks to both.
    pub(super) fn has_gap_before(&self, stamped: i64) -> bool {
        self.newest.is_some_and(|newest| {
            let length = i64::from(newest.length.unwrap_or_default());
            stamped - newest.stamped >= length * 7 / 4
                && stamped - self.played >= units(SILENCE_MIN_MS, self.timescale)
        })
    }

    /// How many audio frames of this length are missing before one with this time, and can begin before it.
    pub(super) fn missing_before(&self, stamped: i64, length: u32) -> u64 {
        let length = u64::from(length.max(1));
        let until = |from: i64| u64::try_from(stamped - from).unwrap_or_default();
        (until(self.played) / length).min(until(self.end()).div_ceil(length))
    }

    /// The duration of the newest frame, if none follows. A video frame lasts as long as most of the frames before it, and
    /// a single one until `end_ms`.
    pub(super) fn last_duration(&self, end_ms: i64) -> u32 {
        let Some(newest) = self.newest else { return 0 };
        let mut recent: Vec<u32> = self.recent.into_iter().flatten().collect();
        recent.sort_unstable();
        let median = recent.get(recent.len().saturating_sub(1) / 2).copied();
        let rest = (units(end_ms, self.timescale) - newest.begins).clamp(1, DURATION_MAX);
        let rest = u32::try_from(rest).unwrap_or(1);
        newest.length.or(median).unwrap_or(rest)
    }
}
