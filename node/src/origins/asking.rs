//! One question to several origins.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;
use tonic::Status;

use super::{Origin, SLOW_CALL};
use crate::task::{Boxed, boxed};

/// A call to one origin, which is sent when it is first polled.
pub type Call<'a, T> = Boxed<'a, Result<T, Status>>;

/// Calls all origins at the same time. Returns each origin's name and answer, in the order of `origins`.
pub fn ask_all<'a, T: Send + 'a>(
    origins: Vec<Origin>,
    timeout: Duration,
    ask: impl Fn(Origin) -> Call<'a, T>,
) -> Boxed<'a, Vec<(String, Result<T, Status>)>> {
    let names: Vec<_> = origins.iter().map(|it| it.name().to_owned()).collect();
    let answers = join_all(calls(origins, timeout, &ask));
    boxed(async move { names.into_iter().zip(answers.await).collect() })
}

/// Calls all origins at the same time, for a caller that may not need every answer.
pub fn gather<'a, T: Send + 'a>(
    origins: Vec<Origin>,
    timeout: Duration,
    ask: impl Fn(Origin) -> Call<'a, T>,
) -> Gathering<'a, T> {
    Gathering {
        asked: origins.len(),
        running: origins.into_iter().map(ask).collect(),
        deadline: Instant::now() + timeout,
    }
}

/// The answers to [`gather`]. Dropping this value cancels the remaining calls.
pub struct Gathering<'a, T> {
    asked: usize,
    running: FuturesUnordered<Call<'a, T>>,
    deadline: Instant,
}

impl<T> Gathering<'_, T> {
    /// How many origins were asked.
    #[must_use]
    pub const fn asked(&self) -> usize {
        self.asked
    }

    /// The next answer. `None` once all origins have answered or failed, or the time is over.
    pub async fn next(&mut self) -> Option<Result<T, Status>> {
        let next = tokio::time::timeout_at(self.deadline, self.running.next());
        next.await.ok()?
    }

    /// Gives the remaining origins at most this much more time.
    pub fn end_within(&mut self, time: Duration) {
        self.deadline = self.deadline.min(Instant::now() + time);
    }
}

/// Calls origins in the given order, but silent ones last, until the caller has a good answer. A slow call gets a second one
/// beside it, so `ask` must change nothing. `timeout` applies to each call.
pub fn ask_any<'a, T: Send + 'a>(
    mut origins: Vec<Origin>,
    timeout: Duration,
    ask: impl Fn(Origin) -> Call<'a, T>,
) -> Answers<'a, T> {
    origins.sort_by_cached_key(Origin::is_silent);
    Answers {
        unsent: calls(origins, timeout, &ask),
        running: FuturesUnordered::new(),
    }
}

/// The answers to [`ask_any`]. Dropping this value cancels the remaining calls.
pub struct Answers<'a, T> {
    unsent: VecDeque<Call<'a, T>>,
    running: FuturesUnordered<Call<'a, T>>,
}

impl<T> Answers<'_, T> {
    /// Asks another origin, and returns the next answer. `None` once all origins have answered or failed.
    pub async fn next(&mut self) -> Option<Result<T, Status>> {
        self.running.extend(self.unsent.pop_front());
        // More than two calls would multiply the load when all origins are slow.
        if self.running.len() == 1 {
            if let Ok(answer) = tokio::time::timeout(SLOW_CALL, self.running.next()).await {
                return answer;
            }
            self.running.extend(self.unsent.pop_front());
        }
        self.running.next().await
    }
}

fn calls<'a, T: Send + 'a>(
    origins: Vec<Origin>,
    timeout: Duration,
    ask: &dyn Fn(Origin) -> Call<'a, T>,
) -> VecDeque<Call<'a, T>> {
    let bounded = |origin: Origin| {
        let call = ask(origin.clone());
        boxed(async move {
            let answer = tokio::time::timeout(timeout, call).await;
            answer.unwrap_or_else(|_| Err(origin.no_answer()))
        })
    };
    origins.into_iter().map(bounded).collect()
}
