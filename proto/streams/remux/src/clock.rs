//! The clock of MPEG-TS: 33 bits at 90 kHz, which wrap after 26.5 hours.

use model::MediaTime;

/// Ticks in a second.
pub(crate) const RATE: i64 = 90_000;

const PERIOD: i64 = 1 << 33;

/// Milliseconds after which the clock of MPEG-TS wraps.
pub const PERIOD_MS: i64 = millis(PERIOD);

/// Timestamps that are less far apart belong to one run of the clock.
const NEAR: i64 = 60 * RATE;

/// The shortest step from one timestamp to another.
pub(crate) const fn step(from: i64, to: i64) -> i64 {
    (to - from + PERIOD / 2).rem_euclid(PERIOD) - PERIOD / 2
}

pub(crate) const fn millis(ticks: i64) -> i64 {
    (ticks + 45).div_euclid(90)
}

/// The time of a frame within a reader, where it may still be negative. [`signed`] reads it.
pub(crate) const fn provisional(ticks: i64) -> MediaTime {
    MediaTime(millis(ticks).cast_unsigned())
}

pub(crate) const fn signed(provisional: MediaTime) -> i64 {
    provisional.0.cast_signed()
}

/// The unwrapped times of a PES packet, in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) decoded: i64,
    pub(crate) shown: i64,
}

/// The final time of a frame. A time well before 0 becomes a jump forward, so that the frames after it keep their distances.
pub(crate) fn media_time(ms: i64) -> MediaTime {
    let ms = match ms {
        ..-1_000 => ms.rem_euclid(PERIOD_MS),
        _ => ms.max(0),
    };
    MediaTime(ms.unsigned_abs())
}

/// Extends the timestamps of all tracks of a source.
///
/// The steps to a single bad timestamp and back can add up to a whole period. So a timestamp is first compared with the last
/// one that its predecessor has confirmed.
#[derive(Debug, Default)]
pub(crate) struct Unwrapper {
    confirmed: Option<i64>,
    last: i64,
}

impl Unwrapper {
    pub(crate) fn unwrap(&mut self, stamp: i64) -> i64 {
        let confirmed = *self.confirmed.get_or_insert_with(|| {
            self.last = stamp;
            stamp
        });
        let from = match step(confirmed, stamp).abs() < NEAR {
            true => confirmed,
            false => self.last,
        };
        // A source that only jumps must not make the sums overflow.
        let ticks = (from + step(from, stamp)) % (PERIOD << 20);
        if (ticks - self.last).abs() < NEAR {
            self.confirmed = Some(ticks);
        }
        self.last = ticks;
        ticks
    }
}
