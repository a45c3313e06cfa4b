//! A client that repeats one step on its own thread, while the test injects faults.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

use super::cadence::Cadence;

/// The results of a repeated step. The thread ends after this value is dropped.
#[derive(Debug)]
pub struct Repeating<T> {
    shared: Arc<Shared<T>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared<T> {
    results: Mutex<Vec<T>>,
    stop: AtomicBool,
}

impl<T: Send + 'static> Repeating<T> {
    /// Runs `step` at most once per `period`. A step may block, and returns any number of results.
    pub fn every<R: IntoIterator<Item = T>>(
        period: Duration,
        mut step: impl FnMut() -> R + Send + 'static,
    ) -> Self {
        let shared = Arc::new(Shared {
            results: Mutex::default(),
            stop: AtomicBool::new(false),
        });
        let kept = Arc::clone(&shared);
        let thread = std::thread::spawn(move || {
            while !kept.stop.load(Ordering::Relaxed) {
                // One cadence for all steps would catch up with a burst after a step that blocked.
                let mut cadence = Cadence::every(period);
                cadence.tick();
                let results = step();
                kept.results.lock().extend(results);
                cadence.tick();
            }
        });
        let thread = Some(thread);
        Self { shared, thread }
    }

    /// Waits until the current step has ended, and runs no further one.
    ///
    /// # Panics
    /// A step has panicked.
    #[track_caller]
    pub fn stop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().expect("no step panics");
        }
    }

    /// Examines the results so far, oldest first.
    pub fn look<R>(&self, look: impl FnOnce(&[T]) -> R) -> R {
        let results = self.shared.results.lock();
        look(&results)
    }
}

impl<T> Drop for Repeating<T> {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}
