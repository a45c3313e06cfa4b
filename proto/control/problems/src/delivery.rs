//! Decides when events go to the webhook, and when a rejected event is given up.
//!
//! Events go in order, and a failure is repeated. But an event that the webhook keeps rejecting must not hold up the others. So later
//! events then overtake that event, once each. Only their acceptance proves that the event is the cause, and not the webhook.

use std::collections::BTreeSet;
use std::time::Duration;

use model::Backoff;

use crate::event::{Cursor, Event};
use crate::journal::EVENTS_MAX;

const RETRIES: Backoff = Backoff {
    first: Duration::from_millis(500),
    longest: Duration::from_secs(10),
};

/// After so many rejections of the oldest event, later events overtake it.
const REJECTIONS_TO_OVERTAKE: usize = 3;

/// So many rejections take about a minute. A webhook that fails at random hardly ever rejects one event so often.
const REJECTIONS_TO_GIVE_UP: usize = 10;

/// The same for an event that has failed to overtake, if one of its type was given up. Otherwise such events would pile up.
const REJECTIONS_TO_GIVE_UP_ALIKE: usize = 3;

/// The next request to the webhook.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// What to send.
    pub event: Event,
    /// How long to wait before sending. A new event may end the wait, so ask again then.
    pub after: Duration,
    /// An earlier event is still waiting.
    pub is_overtaking: bool,
}

/// The result of an [`Attempt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The webhook has taken the event.
    Accepted,
    /// The request has failed in a way that this event may have caused: with an error, a broken connection or a timeout.
    Rejected,
    /// The webhook cannot be reached, or asks for a pause.
    Unavailable,
}

/// What has become of the oldest event that the webhook lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The webhook has taken the event.
    Delivered,
    /// The event will be sent again.
    Pending,
    /// The webhook keeps rejecting the event, and has accepted a later one. The event is not sent again.
    GivenUp,
}

type EventKey = (u32, u64);

const fn key(event: &Event) -> EventKey {
    (event.source, event.number)
}

/// The attempts of one origin.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    oldest: Retries,
    /// The later events that have had their one attempt to overtake.
    tried: Cursor,
    /// The overtaking events that the webhook has taken.
    accepted: BTreeSet<EventKey>,
    /// The types of the events that were given up, unless the webhook has accepted that type since.
    hopeless: BTreeSet<String>,
    /// The last request has reached the webhook, whichever event it had.
    is_available: bool,
}

/// The attempts with the oldest event.
#[derive(Debug, Default)]
struct Retries {
    event: EventKey,
    failures: usize,
    rejections: usize,
    /// The uptime of the next attempt.
    due: Duration,
    /// The webhook has accepted a later event since the last failure of this one.
    is_overtaken: bool,
}

impl Answer {
    /// The meaning of an HTTP status.
    #[must_use]
    pub const fn of_status(status: u16) -> Self {
        match status {
            200..=299 => Self::Accepted,
            429 | 503 => Self::Unavailable,
            _ => Self::Rejected,
        }
    }
}

impl Attempts {
    /// Takes the oldest event that the webhook lacks, and returns how long its next attempt must wait.
    pub(crate) fn wait_of(&mut self, oldest: &Event, uptime: Duration) -> Duration {
        if self.oldest.event != key(oldest) {
            self.oldest = Retries {
                event: key(oldest),
                ..Retries::default()
            };
        }
        self.oldest.due.saturating_sub(uptime)
    }

    /// If an event may overtake the oldest one: the position after which to look for that event.
    pub(crate) fn overtaking_after(&self, delivered: &Cursor) -> Option<Cursor> {
        let is_stuck = self.oldest.rejections >= REJECTIONS_TO_OVERTAKE || self.ahead() > 0;
        (is_stuck && self.is_available && self.accepted.len() < EVENTS_MAX).then(|| {
            let mut cursor = delivered.clone();
            for (source, number) in self.tried.positions().chain([self.oldest.event]) {
                cursor.raise(source, number);
            }
            cursor
        })
    }

    pub(crate) fn handle_answer(
        &mut self,
        event: &Event,
        answer: Answer,
        uptime: Duration,
    ) -> Fate {
        let oldest = &mut self.oldest;
        self.is_available = answer != Answer::Unavailable;
        if answer == Answer::Accepted {
            self.hopeless.remove(event.kind());
        }
        if key(event) != oldest.event {
            if self.is_available {
                self.tried.pass(event);
            }
            if answer == Answer::Accepted {
                oldest.is_overtaken = true;
                self.accepted.insert(key(event));
            }
            return Fate::Pending;
        }
        let is_overtaken = std::mem::take(&mut oldest.is_overtaken);
        oldest.failures += 1;
        oldest.rejections += usize::from(answer == Answer::Rejected);
        oldest.due = uptime + RETRIES.after(oldest.failures);
        let has_failed_to_overtake =
            event.number <= self.tried.of(event.source) && !self.accepted.is_empty();
        let is_alike = has_failed_to_overtake && self.hopeless.contains(event.kind());
        let is_hopeless = is_overtaken && oldest.rejections >= REJECTIONS_TO_GIVE_UP
            || is_alike && oldest.rejections >= REJECTIONS_TO_GIVE_UP_ALIKE;
        match answer {
            Answer::Accepted => Fate::Delivered,
            Answer::Rejected if is_hopeless => {
                self.hopeless.insert(event.kind().to_owned());
                Fate::GivenUp
            }
            Answer::Rejected | Answer::Unavailable => Fate::Pending,
        }
    }

    /// How many events the webhook has taken ahead of their turn.
    pub(crate) fn ahead(&self) -> usize {
        self.accepted.len()
    }

    pub(crate) fn is_accepted(&self, event: &Event) -> bool {
        self.accepted.contains(&key(event))
    }

    pub(crate) fn forget_delivered(&mut self, delivered: &Cursor) {
        (self.accepted).retain(|(source, number)| *number > delivered.of(*source));
    }
}
