//! Clocks. The wall clock labels media and events, and never orders them: the clocks of two machines differ.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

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

/// The monotonic time of the runtime, which tests can pause.
#[must_use]
pub fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Adds the seconds that a test of clock skew has set. Released programs lack this: an offset revives expired tokens.
#[cfg(feature = "clock-offset")]
fn with_offset(now: Duration) -> Duration {
    static SECONDS: std::sync::LazyLock<i64> = std::sync::LazyLock::new(|| {
        let text = std::env::var("SELVAGETEST_CLOCK_OFFSET").unwrap_or_default();
        text.parse().unwrap_or_default()
    });
    let offset = Duration::from_secs(SECONDS.unsigned_abs());
    match SECONDS.is_negative() {
        true => now.saturating_sub(offset),
        false => now.saturating_add(offset),
    }
}
