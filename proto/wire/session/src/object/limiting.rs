//! Limits the work that one client's shared objects cause in the cluster.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::object::{ObjectAsk, ObjectEvent};

/// Responses arrive within `objects.write_wait` and this.
const SLACK: Duration = Duration::from_millis(500);

/// How often in a row a client may resume its session, and so announce its next request number; in the long
/// run once per second. A client that reconnects does so once.
const RESUMES_MAX: u32 = 8;

/// The requests of a client that have no response yet. A client with too many of them is not read.
#[derive(Debug)]
pub struct InFlight {
    /// Oldest first.
    requests: VecDeque<Request>,
    max: usize,
}

#[derive(Debug)]
struct Request {
    since: Instant,
    /// Set for a broadcast, which comes back as it is. Everything else gets a response.
    broadcast: Option<Bytes>,
}

/// How often a client may still resume its session.
#[derive(Debug)]
pub struct Resumes {
    left: u32,
    /// When `left` was last refilled.
    since: Option<Instant>,
}

impl Default for InFlight {
    fn default() -> Self {
        Self {
            requests: VecDeque::new(),
            max: usize::MAX,
        }
    }
}

impl InFlight {
    /// Sets the number of requests from which on the client is not read.
    pub const fn set_max(&mut self, max: usize) {
        self.max = max;
    }

    /// Whether the client must not be read.
    #[inline]
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.requests.len() >= self.max
    }

    /// Counts a request about an object, unless nothing comes back for it.
    pub fn handle_ask(&mut self, ask: &ObjectAsk, now: Instant) {
        let broadcast = match ask {
            ObjectAsk::Release => return,
            ObjectAsk::Use | ObjectAsk::Write(_) => None,
            ObjectAsk::Send(payload) => Some(payload.clone()),
        };
        self.requests.push_back(Request {
            since: now,
            broadcast,
        });
    }

    /// Counts a call that the cluster answers.
    pub fn handle_call(&mut self, now: Instant) {
        self.requests.push_back(Request {
            since: now,
            broadcast: None,
        });
    }

    /// A response has come. Returns when its request began. A broadcast gets a response only if it is refused.
    pub fn handle_response(&mut self) -> Option<Instant> {
        let first = self
            .requests
            .iter()
            .position(|request| request.broadcast.is_none());
        Some(self.requests.remove(first.unwrap_or_default())?.since)
    }

    /// Removes the broadcasts that have come back among the events for all subscribers.
    #[inline]
    pub fn handle_events(&mut self, events: &[ObjectEvent]) {
        if self.requests.is_empty() {
            return;
        }
        for event in events {
            if let ObjectEvent::Send(payload) = event
                && let Some(own) = self
                    .requests
                    .iter()
                    .position(|request| request.broadcast.as_ref() == Some(payload))
            {
                self.requests.remove(own);
            }
        }
    }

    /// When [`Self::expire`] is due, if the client is not read. `wait` is `objects.write_wait`.
    #[inline]
    #[must_use]
    pub fn deadline(&self, wait: Duration) -> Option<Instant> {
        let first = self.requests.front().filter(|_| self.is_full())?;
        Some(first.since + wait + SLACK)
    }

    /// Removes requests that will never get a response, such as broadcasts of a client that does not use the object.
    pub fn expire(&mut self, now: Instant, wait: Duration) {
        while self
            .requests
            .front()
            .is_some_and(|request| now >= request.since + wait + SLACK)
        {
            self.requests.pop_front();
        }
    }
}

impl Default for Resumes {
    fn default() -> Self {
        Self {
            left: RESUMES_MAX,
            since: None,
        }
    }
}

impl Resumes {
    /// Counts one resumption, or returns `false` if the client has none left.
    pub fn take(&mut self, now: Instant) -> bool {
        let begun = *self.since.get_or_insert(now);
        let seconds = now.saturating_duration_since(begun).as_secs();
        if seconds > 0 {
            let more = u32::try_from(seconds).unwrap_or(u32::MAX);
            self.left = self.left.saturating_add(more).min(RESUMES_MAX);
            self.since = Some(now);
        }
        let has_one = self.left > 0;
        self.left -= u32::from(has_one);
        has_one
    }
}
