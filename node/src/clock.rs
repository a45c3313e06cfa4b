//! The wall clock. It labels media and events, and never orders them: the clocks of two machines differ.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Seconds that are added to the machine's clock. Tests of clock skew set it: a static program cannot preload a library.
const OFFSET_VARIABLE: &str = "SELVAGETEST_CLOCK_OFFSET";

static OFFSET_SECONDS: LazyLock<i64> = LazyLock::new(|| {
    let text = std::env::var(OFFSET_VARIABLE).unwrap_or_default();
    text.parse().unwrap_or_default()
});

/// The time since 1970.
#[must_use]
pub fn since_1970() -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default();
    let offset = Duration::from_secs(OFFSET_SECONDS.unsigned_abs());
    if OFFSET_SECONDS.is_negative() {
        now.saturating_sub(offset)
    } else {
        now.saturating_add(offset)
    }
}

/// Milliseconds since 1970.
#[must_use]
pub fn now_ms() -> u64 {
    u64::try_from(since_1970().as_millis()).unwrap_or(u64::MAX)
}
