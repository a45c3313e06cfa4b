//! What the back end is told about a stream, in order.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use access::Verb;
use access::ask::Question;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;

/// What is told in order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Line {
    /// The publishers of a path.
    Publishers(String),
    /// What one viewer plays. Viewers do not wait for each other.
    Viewer(u64),
}

/// Requests that wait for those before them in their line. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Lines(Arc<Mutex<Waiting>>);

/// The lines in which a request is being sent.
type Waiting = BTreeMap<Line, VecDeque<Job>>;

type Job = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Line {
    pub(super) fn of(question: &Question) -> Self {
        match question.verb {
            Verb::Publish => Self::Publishers(question.path.clone()),
            Verb::Play
            | Verb::Read
            | Verb::Write
            | Verb::Peer
            | Verb::Increment
            | Verb::Append
            | Verb::Presence => Self::Viewer(question.client),
        }
    }
}

impl Lines {
    /// Whether nothing is being sent in this line.
    pub(super) fn is_idle(&self, line: &Line) -> bool {
        !self.waiting().contains_key(line)
    }

    /// Does this when everything before it in the line is done.
    pub(super) fn add(
        &self,
        runtime: &Handle,
        line: Line,
        job: impl Future<Output = ()> + Send + 'static,
    ) {
        let mut job: Job = Box::pin(job);
        {
            let mut waiting = self.waiting();
            if let Some(jobs) = waiting.get_mut(&line) {
                jobs.push_back(job);
                return;
            }
            waiting.insert(line.clone(), VecDeque::new());
        }
        let lines = self.clone();
        runtime.spawn(node::task::boxed(async move {
            loop {
                job.await;
                match lines.next(&line) {
                    Some(next) => job = next,
                    None => return,
                }
            }
        }));
    }

    /// The next request in a line, which ends if there is none.
    fn next(&self, line: &Line) -> Option<Job> {
        let mut waiting = self.waiting();
        let next = waiting.get_mut(line).and_then(VecDeque::pop_front);
        if next.is_none() {
            waiting.remove(line);
        }
        next
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock()
    }
}

impl fmt::Debug for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.waiting().keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_about_a_stream_keep_their_order() {
        let lines = Lines::default();
        let (sender, mut done) = mpsc::unbounded_channel();
        let add = |line: Line, name: &'static str, seconds| {
            let sender = sender.clone();
            lines.add(&Handle::current(), line, async move {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                sender.send(name).unwrap();
            });
        };
        let stream = || Line::Publishers("live/a".to_owned());
        add(stream(), "end", 10);
        add(stream(), "next", 0);
        add(Line::Viewer(1), "viewer", 1);
        for expected in ["viewer", "end", "next"] {
            assert_eq!(done.recv().await, Some(expected));
        }
        tokio::task::yield_now().await;
        assert!(lines.is_idle(&stream()) && lines.waiting().is_empty());
    }
}
