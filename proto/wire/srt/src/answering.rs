//! When a server answers a [`Call`](crate::Call) whose request takes time to decide. Only the handshake can carry the reason for
//! a refusal, so the answer waits for as long as the caller does.

use std::time::{Duration, Instant};

/// How long a granted call waits for its claim or its first frame. Callers give up after 3 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// A caller that has not repeated its request for this long has given up. gosrt sends it only once.
const RINGING_TIMEOUT: Duration = Duration::from_secs(3);

/// After a decision that took this long, a missing frame does not show that the stream is absent.
const SLOW_GRANT: Duration = Duration::from_secs(1);

/// The requests of a call that has no answer yet.
#[derive(Clone, Copy, Debug)]
pub struct CallTimes {
    first: Instant,
    last: Instant,
}

/// What a server waits for on behalf of a caller.
#[derive(Clone, Copy, Debug)]
pub enum Awaited {
    /// The access decision.
    Grant,
    /// A publisher's right to its stream's name.
    Claim,
    /// The frames for a player.
    Frames {
        /// When the player is given up, unless a frame comes; `None` after the first one.
        first_by: Option<Instant>,
        /// The call is accepted even without a frame.
        may_wait: bool,
    },
}

/// The situation of one caller.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    /// `None` after the answer.
    pub call: Option<CallTimes>,
    /// What the server waits for.
    pub awaited: Awaited,
}

/// What a server does when a caller has waited for too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// The caller has given up, and the server forgets the call without an answer.
    Forget,
    /// The stream is absent, and the server refuses the player or closes its connection.
    Refuse,
    /// The server accepts the call before the caller gives up, and goes on waiting.
    Accept,
}

impl CallTimes {
    /// The first request has come now.
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        Self {
            first: now,
            last: now,
        }
    }

    /// The caller has repeated its request.
    pub const fn handle_repetition(&mut self, now: Instant) {
        self.last = now;
    }

    /// Whether a grant at this time leaves too little of the caller's time to tell if its stream exists.
    #[must_use]
    pub fn is_late(&self, now: Instant) -> bool {
        now >= self.first + SLOW_GRANT
    }

    /// When [`Due::Forget`] is due.
    #[must_use]
    pub fn abandoned_at(&self) -> Instant {
        self.last + RINGING_TIMEOUT
    }
}

impl Wait {
    /// What the server must do now.
    #[must_use]
    pub fn due(&self, now: Instant) -> Option<Due> {
        let has_come = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        let must_answer = has_come(self.answer_by());
        let needs_frame = matches!(
            self.awaited,
            Awaited::Frames {
                may_wait: false,
                ..
            }
        );
        if has_come(self.call.map(|call| call.abandoned_at())) {
            Some(Due::Forget)
        } else if has_come(self.first_frame_by()) || must_answer && needs_frame {
            Some(Due::Refuse)
        } else {
            must_answer.then_some(Due::Accept)
        }
    }

    /// The next time for [`Self::due`], after the server has done what is due `now`. [`CallTimes::abandoned_at`] is not included.
    #[must_use]
    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        let answer_by = self.answer_by().filter(|at| *at > now);
        answer_by.into_iter().chain(self.first_frame_by()).min()
    }

    fn answer_by(&self) -> Option<Instant> {
        let granted = self
            .call
            .filter(|_| !matches!(self.awaited, Awaited::Grant));
        granted.map(|call| call.first + ANSWER_WITHIN)
    }

    const fn first_frame_by(&self) -> Option<Instant> {
        match self.awaited {
            Awaited::Frames { first_by, .. } => first_by,
            Awaited::Grant | Awaited::Claim => None,
        }
    }
}
