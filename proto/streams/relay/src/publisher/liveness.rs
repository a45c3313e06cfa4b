//! Whether a publisher is alive, when another client wants its name.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::limits::{CHALLENGES_MAX, IN_TRANSIT};
use crate::publication::Challenger;

/// How long a publisher may be silent when a client with the same address wants its name: nearly always
/// it is the same encoder, whose old connection is dead. A live encoder sends data every 40 ms,
/// and TCP repairs a lost packet within 200 to 400 ms.
const SILENCE_SAME_ADDRESS: Duration = Duration::from_millis(500);

/// When a client last sent something, and whether it must do so again.
#[derive(Debug)]
pub(super) struct Liveness {
    last_traffic: Instant,
    /// The longest pause between two signs of life. It decays with each sign.
    longest_pause: Duration,
    /// Challenges, and when the client is to be asked because of them.
    challenges: VecDeque<(Instant, Challenger)>,
    /// The client was asked, and counts as lost if it is silent until then.
    answer_by: Option<Instant>,
}

impl Liveness {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            last_traffic: now,
            longest_pause: Duration::ZERO,
            challenges: VecDeque::new(),
            answer_by: None,
        }
    }

    /// The client sent something. Returns whether it was asked to.
    pub(super) fn handle_traffic(&mut self, now: Instant) -> bool {
        let pause = now.saturating_duration_since(self.last_traffic);
        // Halved by some ten reads: as many as a large picture takes.
        self.longest_pause = pause.max(self.longest_pause - self.longest_pause / 16);
        self.last_traffic = now;
        self.answer_by.take().is_some()
    }

    /// Another client wants the name.
    pub(super) fn challenge(&mut self, by: Challenger, now: Instant) {
        if self.challenges.len() < CHALLENGES_MAX {
            self.challenges.push_back((now + IN_TRANSIT, by));
        }
    }

    /// The next challenge because of which the client is to be asked now.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<Challenger> {
        let due = self.challenges.pop_front_if(|(at, _)| now >= *at);
        due.map(|(_, by)| by)
    }

    /// The client is asked, and has at most `timeout` to answer.
    pub(super) fn await_answer(&mut self, by: Challenger, timeout: Duration, now: Instant) {
        let patience = match by {
            // A client that sends a picture a second has time for three.
            Challenger::SameAddress => {
                timeout.min(SILENCE_SAME_ADDRESS.max(self.longest_pause * 3))
            }
            Challenger::Other => timeout,
        };
        let until = now + patience;
        self.answer_by = Some(self.answer_by.map_or(until, |earlier| earlier.min(until)));
    }

    /// Whether the client has not answered in time. Returns so once.
    pub(super) fn take_silence(&mut self, now: Instant) -> bool {
        self.answer_by.take_if(|until| now >= *until).is_some()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let due = self.challenges.front().map(|(at, _)| *at);
        crate::earliest([due, self.answer_by])
    }
}
