//! Reconnecting: one loop for all kinds of links.
//!
//! [`Reconnect::run`] connects, serves the connection until it ends, and connects again:
//!
//! * **To one peer**: the only candidate is that peer, for as long as the connection is wanted.
//! * **To any one of several peers**: the candidates are all of them, the preferred one first.
//!   When a connection fails or ends, the next candidate is tried at once. There is a pause only
//!   when all have failed.
//! * **To each of several peers**: [`PerAddress`] runs one loop for each address of a list that
//!   changes.
//!
//! Dropping the future of a loop closes its connection.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use model::Backoff;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tracing::{Level, debug, info, warn};

use super::{Address, Addresses};
use crate::failure::{Failure, chain};

/// How one kind of link reconnects.
#[derive(Clone, Copy, Debug)]
pub struct Reconnect {
    /// What the link carries, as the log names it, such as `media`.
    pub link: &'static str,
    /// Level at which failures are logged. A failure that repeats the candidate's previous one is
    /// logged at [`Level::DEBUG`].
    pub level: Level,
    /// Pauses between attempts.
    pub backoff: Backoff,
    /// Longest time for one attempt to connect. It also ends attempts at peers that accept a
    /// connection and then hang.
    pub timeout: Duration,
}

impl Reconnect {
    /// Keeps one connection to one of the candidates until there is none.
    ///
    /// * `candidates` is called before each attempt and returns the peers in order of preference.
    /// * `connect` connects to one of them. It should return once the peer has proved that it
    ///   serves the link.
    /// * `serve` returns when the connection has ended: `Ok` if the peer closed it, else the
    ///   reason.
    pub async fn run<T, C, L, F, S>(
        self,
        candidates: impl Fn() -> C,
        connect: impl Fn(T) -> F,
        serve: impl Fn(L) -> S,
    ) where
        T: Display,
        C: IntoIterator<Item = T>,
        F: Future<Output = Result<L, Failure>>,
        S: Future<Output = Result<(), Failure>>,
    {
        let mut attempts = Attempts::new(self.backoff);
        loop {
            let mut candidates: Vec<T> = candidates().into_iter().collect();
            if candidates.is_empty() {
                return;
            }
            let (index, pause) = attempts.next(candidates.len());
            let candidate = candidates.swap_remove(index);
            drop(candidates);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            let peer = candidate.to_string();
            let end = match tokio::time::timeout(self.timeout, connect(candidate)).await {
                Ok(Ok(connection)) => {
                    let since = Instant::now();
                    let result = serve(connection).await;
                    let lasted = since.elapsed();
                    match result {
                        Ok(()) => End::Closed { lasted },
                        Err(error) => End::Broken {
                            lasted,
                            error: chain(&*error),
                        },
                    }
                }
                Ok(Err(error)) => End::NotConnected(chain(&*error)),
                Err(_) => End::NotConnected("timed out".to_owned()),
            };
            let is_new = attempts.handle_end(index, &end);
            self.log(&peer, &end, is_new);
        }
    }

    fn log(&self, peer: &str, end: &End, is_new: bool) {
        let link = self.link;
        let (level, event, error) = match end {
            End::NotConnected(error) => (self.level, "cannot connect to origin", Some(error)),
            End::Broken { error, .. } => (self.level, "link to origin broke", Some(error)),
            // Origins that restart close their links.
            End::Closed { .. } => (self.level.max(Level::INFO), "origin closed the link", None),
        };
        match level {
            Level::WARN if is_new => warn!(link, origin = peer, error, "{event}"),
            Level::INFO if is_new => info!(link, origin = peer, error, "{event}"),
            _ => debug!(link, origin = peer, error, "{event}"),
        }
    }
}

/// How an attempt ended.
#[derive(Clone, Debug, PartialEq, Eq)]
enum End {
    NotConnected(String),
    /// The peer closed the connection.
    Closed {
        lasted: Duration,
    },
    Broken {
        lasted: Duration,
        error: String,
    },
}

/// Decides which candidate is tried next, after what pause, and which failures are new.
#[derive(Debug)]
struct Attempts {
    backoff: Backoff,
    /// Attempts made so far. Candidates take turns.
    turn: usize,
    /// Attempts that ended since the last connection that lasted, whose end is counted too.
    failures: usize,
    /// How the last attempt at each candidate ended since then.
    errors: Vec<Option<String>>,
}

impl Attempts {
    fn new(backoff: Backoff) -> Self {
        Self {
            backoff,
            turn: 0,
            failures: 0,
            errors: Vec::new(),
        }
    }

    /// The candidate for the next attempt, one of `count`, and the pause before it.
    fn next(&mut self, count: usize) -> (usize, Duration) {
        self.errors.resize(count, None);
        let rounds = self.failures / count;
        (self.turn % count, self.backoff.after(rounds))
    }

    /// Returns whether the candidate's previous attempt ended otherwise.
    fn handle_end(&mut self, candidate: usize, end: &End) -> bool {
        let (lasted, error) = match end {
            End::NotConnected(error) => (Duration::ZERO, error.as_str()),
            End::Closed { lasted } => (*lasted, ""),
            End::Broken { lasted, error } => (*lasted, error.as_str()),
        };
        self.turn += 1;
        // A peer that accepts connections and ends them at once must not be tried without pauses.
        if lasted > self.backoff.longest {
            self.failures = 0;
            self.errors.fill(None);
        }
        self.failures += 1;
        let previous = self.errors[candidate].replace(error.to_owned());
        previous.as_deref() != Some(error)
    }
}

/// One task for each address of a list that changes. Dropping this aborts them.
#[derive(Debug)]
pub struct PerAddress {
    listed: watch::Receiver<Addresses>,
    tasks: JoinSet<()>,
    by_address: BTreeMap<Address, AbortHandle>,
}

impl PerAddress {
    /// No task yet; see [`update`](Self::update).
    pub fn new(listed: watch::Receiver<Addresses>) -> Self {
        Self {
            listed,
            tasks: JoinSet::new(),
            by_address: BTreeMap::new(),
        }
    }

    /// Resolves when the list has changed or a task has ended: call [`update`](Self::update) then.
    /// Cancel safe.
    pub async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.listed.changed() => {}
            Some(_) = self.tasks.join_next() => {}
            else => std::future::pending().await,
        }
    }

    /// Starts a task for each listed address that has none. Must be called within a tokio runtime.
    ///
    /// `start` is given the address and the list. The task of an address that has left the list
    /// continues while its connection is up, since a resolver that forgets an origin must not close
    /// a link that works; it ends instead of reconnecting. While its address is listed, a task does
    /// not end.
    pub fn update<F>(&mut self, start: impl Fn(Address, watch::Receiver<Addresses>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let listed = self.listed.borrow_and_update().clone();
        self.by_address.retain(|_, task| !task.is_finished());
        for address in listed.iter() {
            if !self.by_address.contains_key(address) {
                let task = self.tasks.spawn(crate::task::boxed(start(
                    address.clone(),
                    self.listed.clone(),
                )));
                self.by_address.insert(address.clone(), task);
            }
        }
    }

    /// Number of addresses that have a task.
    pub fn count(&self) -> usize {
        self.by_address.len()
    }
}

#[cfg(test)]
mod tests;
