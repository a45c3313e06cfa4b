//! Shutdown: the first signal starts a drain, the second ends the process immediately.
//!
//! Components that accept work have a [`Drain`], and each connection has a [`Guard`].

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A request to stop accepting work, and the count of the remaining work.
///
/// Clones refer to the same drain.
#[derive(Debug, Clone)]
pub struct Drain {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    draining: watch::Sender<bool>,
    is_terminating: AtomicBool,
    is_hurried: AtomicBool,
    guards: AtomicUsize,
}

impl Drain {
    /// A drain that has not started.
    pub fn new() -> Self {
        let inner = Inner {
            draining: watch::Sender::new(false),
            is_terminating: AtomicBool::new(false),
            is_hurried: AtomicBool::new(false),
            guards: AtomicUsize::new(0),
        };
        Self {
            inner: Arc::new(inner),
        }
    }

    /// Starts draining. Further calls do nothing.
    pub fn start(&self) {
        self.inner.draining.send_replace(true);
    }

    /// Starts draining for an orchestrator that terminates the process, and so sends it no new clients anyway.
    pub fn start_terminating(&self) {
        self.inner.is_terminating.store(true, Ordering::SeqCst);
        self.start();
    }

    /// Whether [`Self::start_terminating`] was called.
    pub fn is_terminating(&self) -> bool {
        self.inner.is_terminating.load(Ordering::SeqCst)
    }

    /// The drain is not to wait for broadcasts.
    pub fn hurry(&self) {
        self.inner.is_hurried.store(true, Ordering::SeqCst);
    }

    /// Whether [`Self::hurry`] was called.
    pub fn is_hurried(&self) -> bool {
        self.inner.is_hurried.load(Ordering::SeqCst)
    }

    /// Whether draining has started.
    pub fn is_draining(&self) -> bool {
        *self.inner.draining.borrow()
    }

    /// Resolves when draining starts, at once when it already has.
    pub fn draining(&self) -> impl Future<Output = ()> + Send + 'static {
        let this = self.clone();
        async move {
            // The sender exists as long as `this`, so waiting cannot fail.
            let _ = this
                .inner
                .draining
                .subscribe()
                .wait_for(|draining| *draining)
                .await;
        }
    }

    /// Counts one piece of work, such as a connection, until the guard is dropped.
    pub fn guard(&self) -> Guard {
        self.inner.guards.fetch_add(1, Ordering::SeqCst);
        Guard {
            drain: self.clone(),
        }
    }

    /// How many guards are held.
    pub fn guards(&self) -> usize {
        self.inner.guards.load(Ordering::SeqCst)
    }
}

impl Default for Drain {
    fn default() -> Self {
        Self::new()
    }
}

/// One piece of work that a draining process waits for.
#[derive(Debug)]
#[must_use = "work is counted only while its guard lives"]
pub struct Guard {
    drain: Drain,
}

impl Clone for Guard {
    fn clone(&self) -> Self {
        self.drain.guard()
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.drain.inner.guards.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Starts `drain` at the first SIGTERM or SIGINT and ends the process at the second, with the
/// status that a shell would show for the signal (143 or 130).
///
/// # Errors
/// The system refuses the handlers.
pub fn on_signals(drain: Drain) -> io::Result<JoinHandle<()>> {
    on_signals_or(drain, |status| std::process::exit(status))
}

fn on_signals_or(
    drain: Drain,
    end: impl FnOnce(i32) + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // With a handler, which stays installed, a write beyond `ulimit -f` fails instead of ending the process.
    let too_large = rustix::process::Signal::XFSZ.as_raw();
    drop(signal(SignalKind::from_raw(too_large))?);
    Ok(crate::task::spawn(async move {
        let mut next = async move || {
            tokio::select! {
                _ = terminate.recv() => ("SIGTERM", 143),
                _ = interrupt.recv() => ("SIGINT", 130),
            }
        };
        let (name, _) = next().await;
        tracing::info!(
            signal = name,
            "draining; a second signal ends the process immediately"
        );
        drain.start_terminating();
        let (name, status) = next().await;
        tracing::warn!(signal = name, left = drain.guards(), "exiting immediately");
        end(status);
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn current_and_later_waiters_learn_of_the_drain() {
        let drain = Drain::new();
        let waiting = tokio::spawn(drain.clone().draining());
        assert!(!drain.is_draining());
        drain.start();
        drain.start();
        waiting.await.unwrap();
        drain.draining().await;
        assert!(drain.is_draining());
    }

    #[test]
    fn guards_count_the_remaining_work() {
        let drain = Drain::new();
        let one = drain.guard();
        let two = one.clone();
        assert_eq!(drain.guards(), 2);
        drop(one);
        assert_eq!(drain.guards(), 1);
        drop(two);
        assert_eq!(drain.guards(), 0);
    }

    #[tokio::test]
    async fn the_first_signal_drains_and_the_second_ends() {
        let kill = |signal: &str| {
            let command = format!("kill -{signal} {}", std::process::id());
            let status = std::process::Command::new("sh")
                .args(["-c", &command])
                .status();
            assert!(status.unwrap().success());
        };
        let drain = Drain::new();
        let (ended, end) = tokio::sync::oneshot::channel();
        let task = on_signals_or(drain.clone(), |status| ended.send(status).unwrap()).unwrap();
        kill("TERM");
        drain.draining().await;
        kill("INT");
        assert_eq!(end.await.unwrap(), 130);
        task.await.unwrap();
    }
}
