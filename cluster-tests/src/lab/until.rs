//! Waits for conditions, not for fixed times.
//!
//! A condition is polled until it holds. The timeouts are generous, because a slow machine is
//! not a failure.

use std::time::{Duration, Instant};

/// The polling interval.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The polling interval of [`until_costly`].
const LOOK_RARELY: Duration = Duration::from_millis(200);

/// The timeout for actions of this project's processes.
pub const SOON: Duration = Duration::from_secs(40);

/// The timeout for foreign players, which probe, buffer and decode first.
pub const PLAYER: Duration = Duration::from_secs(90);

/// Waits until `look` returns a value.
///
/// # Panics
/// It does not within `patience`. The message contains `what`.
#[track_caller]
pub fn until_some<T>(what: &str, patience: Duration, look: impl FnMut() -> Option<T>) -> T {
    poll(what, patience, LOOK_EVERY, look)
}

/// Like [`until_some`], for a look that starts a process or parses much output. It looks less often,
/// to leave the processor to the processes that it waits for.
///
/// # Panics
/// It does not return a value within `patience`. The message contains `what`.
#[track_caller]
pub fn until_costly<T>(what: &str, patience: Duration, look: impl FnMut() -> Option<T>) -> T {
    poll(what, patience, LOOK_RARELY, look)
}

/// Like [`until_costly`], for a check that says what is wrong.
///
/// # Panics
/// It does not succeed within `patience`. The message is its last error.
#[track_caller]
pub fn until_ok<T>(patience: Duration, mut check: impl FnMut() -> Result<T, String>) -> T {
    let started = Instant::now();
    loop {
        match check() {
            Ok(value) => {
                note_close_call(std::panic::Location::caller(), started, patience);
                return value;
            }
            Err(why) => assert!(started.elapsed() < patience, "after {patience:?}: {why}"),
        }
        std::thread::sleep(LOOK_RARELY);
    }
}

#[track_caller]
fn poll<T>(
    what: &str,
    patience: Duration,
    pause: Duration,
    mut look: impl FnMut() -> Option<T>,
) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = look() {
            note_close_call(what, started, patience);
            return value;
        }
        assert!(
            started.elapsed() < patience,
            "waited {patience:?} in vain until {what}"
        );
        std::thread::sleep(pause);
    }
}

/// Prints a wait that took more than half of its timeout. Its test would fail on a machine that is half as fast.
pub(super) fn note_close_call(what: impl std::fmt::Display, started: Instant, patience: Duration) {
    let waited = started.elapsed();
    if waited > patience / 2 {
        let thread = std::thread::current();
        let test = thread.name().unwrap_or_default();
        eprintln!("close call: {waited:.0?} of {patience:?} in {test}: {what}");
    }
}

/// Waits until `holds` returns true.
///
/// # Panics
/// It does not within `patience`. The message contains `what`.
#[track_caller]
pub fn until(what: &str, patience: Duration, mut holds: impl FnMut() -> bool) {
    until_some(what, patience, || holds().then_some(()));
}

/// Like [`until`], for tests whose clients are tasks, which run meanwhile.
///
/// # Panics
/// It does not hold within `patience`. The message contains `what`.
pub async fn until_async(what: &str, patience: Duration, mut holds: impl FnMut() -> bool) {
    until_seen(what, patience, async || holds()).await;
}

/// Like [`until_async`], if it takes a while to look.
///
/// # Panics
/// It does not hold within `patience`. The message contains `what`.
pub async fn until_seen(what: &str, patience: Duration, mut holds: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !holds().await {
        assert!(
            started.elapsed() < patience,
            "waited {patience:?} in vain until {what}"
        );
        tokio::time::sleep(LOOK_EVERY).await;
    }
    note_close_call(what, started, patience);
}

/// Checks that `holds` returns true throughout `period`: for tests that something does not happen.
///
/// # Panics
/// It returns false. The message contains `what`.
#[track_caller]
pub fn stays(what: &str, period: Duration, mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    loop {
        let waited = started.elapsed();
        assert!(holds(), "no longer true after {waited:?}: {what}");
        if waited >= period {
            return;
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// Like [`stays`], for tests whose clients are tasks, which run meanwhile.
///
/// # Panics
/// It returns false. The message contains `what`.
pub async fn stays_async(what: &str, period: Duration, mut holds: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    loop {
        let waited = started.elapsed();
        assert!(holds().await, "no longer true after {waited:?}: {what}");
        if waited >= period {
            return;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
