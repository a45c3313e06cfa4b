//! Clocks. The wall clock labels media and events, and never orders them: the clocks of two machines differ.
//!
//! The wall clock can also be set at any moment. So a duration comes from the monotonic clock, and the beginning of something that
//! still lasts is kept as an [`Instant`], and shown with [`date_ms`].

use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A smaller change of the wall clock against the monotonic clock is no step.
const STEP_MIN_MS: i64 = 50;

/// The zero of [`monotonic_ms`]: the first use of that clock.
static ZERO: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The time since 1970.
#[must_use]
pub fn since_1970() -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default();
    #[cfg(feature = "clock-offset")]
    let now = with_offset(now);
    now
}

/// Milliseconds since 1970.
#[must_use]
pub fn now_ms() -> u64 {
    u64::try_from(since_1970().as_millis()).unwrap_or(u64::MAX)
}

/// Sleeps until a deadline, or for ever if there is none.
pub async fn sleep_until(deadline: Option<impl Into<tokio::time::Instant>>) {
    match deadline {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

/// The monotonic time of the runtime, which tests can pause.
#[must_use]
pub fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// The monotonic clock, for machines that count in milliseconds.
#[must_use]
pub fn monotonic_ms() -> u64 {
    u64::try_from(ZERO.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// An instant in milliseconds since 1970, by the wall clock as it is set now. The result changes only when that clock steps.
#[must_use]
pub fn date_ms(at: Instant) -> u64 {
    let (after, before) = (at.duration_since(*ZERO), ZERO.duration_since(at));
    let date = zero_ms() + signed_ms(after) - signed_ms(before);
    date.try_into().unwrap_or(0)
}

/// Notices steps of the wall clock, for a part that has stored dates.
#[derive(Debug)]
pub struct Steps {
    zero_ms: i64,
}

impl Default for Steps {
    fn default() -> Self {
        Self { zero_ms: zero_ms() }
    }
}

impl Steps {
    /// By how much the wall clock was set forward since the last call.
    pub fn take_ms(&mut self) -> i64 {
        let before = std::mem::take(self);
        self.zero_ms - before.zero_ms
    }
}

/// The date of [`ZERO`].
fn zero_ms() -> i64 {
    static KNOWN: AtomicI64 = AtomicI64::new(0);
    // The thread may be paused between any two readings.
    let (before, wall, after) = (ZERO.elapsed(), since_1970(), ZERO.elapsed());
    let [earliest, latest] = [after, before].map(|it| signed_ms(wall) - signed_ms(it));
    let known = KNOWN.load(Ordering::Relaxed);
    if (earliest - STEP_MIN_MS..=latest + STEP_MIN_MS).contains(&known) {
        return known;
    }
    KNOWN.store(latest, Ordering::Relaxed);
    latest
}

fn signed_ms(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX / 2)
}

/// Adds the seconds that a test of clock skew has set. Released programs lack this: an offset revives expired tokens.
#[cfg(feature = "clock-offset")]
fn with_offset(now: Duration) -> Duration {
    static SECONDS: LazyLock<i64> = LazyLock::new(|| {
        let text = std::env::var("SELVAGETEST_CLOCK_OFFSET").unwrap_or_default();
        text.parse().unwrap_or_default()
    });
    let offset = Duration::from_secs(SECONDS.unsigned_abs());
    match SECONDS.is_negative() {
        true => now.saturating_sub(offset),
        false => now.saturating_add(offset),
    }
}
