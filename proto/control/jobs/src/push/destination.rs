//! When a push pings its destination, leaves it, or gives it up.

use std::time::{Duration, Instant};

use model::Class;

use crate::endpoint::Endpoint;
use crate::limits::{PUSH_LINGER, STALL};
use crate::wire::Failure;

/// A destination that closes the connection within this time has refused the stream. MediaMTX decides after 4 s.
pub const EARLY: Duration = Duration::from_secs(6);

/// Keeps the connection of a push while its stream pauses, and for [`PUSH_LINGER`] after the stream has ended.
#[derive(Debug)]
pub struct Linger {
    ends: Option<Instant>,
    /// A frame has come since the last tick.
    is_flowing: bool,
}

/// What a push does at a tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tick {
    /// Media keeps the connection alive.
    Nothing,
    /// The push pings its destination, because servers close silent connections.
    Ping,
    /// The stream is over, and the push closes the connection.
    End,
}

/// Follows an SRT connection, which has no back pressure and drops the frames for which it has no room.
#[derive(Debug)]
pub struct Skipping {
    /// When the connection last took a frame, or began to drop frames.
    taken_at: Instant,
    /// The connection has dropped a frame, and has taken no key frame since.
    is_skipping: bool,
    has_video: bool,
}

impl Linger {
    /// The time runs until the first frame, because nothing is known of a stream that has ended before the push joined it.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        Self {
            ends: Some(now + PUSH_LINGER),
            is_flowing: true,
        }
    }

    /// The stream has a frame.
    pub const fn handle_frame(&mut self) {
        (self.is_flowing, self.ends) = (true, None);
    }

    /// The stream has ended. Another publisher may follow.
    pub fn handle_unpublished(&mut self, now: Instant) {
        self.ends = Some(now + PUSH_LINGER);
    }

    /// Whether the push ends.
    #[must_use]
    pub fn is_over(&self, now: Instant) -> bool {
        self.ends.is_some_and(|ends| now >= ends)
    }

    /// Called regularly by a push whose protocol has no keep-alives of its own.
    pub fn handle_tick(&mut self, now: Instant) -> Tick {
        if self.is_over(now) {
            Tick::End
        } else if std::mem::take(&mut self.is_flowing) {
            Tick::Nothing
        } else {
            Tick::Ping
        }
    }
}

impl Skipping {
    /// For a connection that has opened now.
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        Self {
            taken_at: now,
            is_skipping: false,
            has_video: false,
        }
    }

    /// The connection has taken or dropped a frame. Returns `Some(true)` if a skip begins, and `Some(false)` if one ends.
    pub fn handle_frame(&mut self, class: Class, is_taken: bool, now: Instant) -> Option<bool> {
        self.has_video |= class == Class::Key;
        let resumes = class == Class::Key || !self.has_video;
        let is_skipping = !is_taken || self.is_skipping && !resumes;
        let has_changed = std::mem::replace(&mut self.is_skipping, is_skipping) != is_skipping;
        if is_taken || has_changed {
            self.taken_at = now;
        }
        has_changed.then_some(is_skipping)
    }

    /// Whether a dropped frame shows that the destination reads nothing. A delta frame does not: after a gap, the connection
    /// drops those even if it has room.
    #[must_use]
    pub fn is_stalled(&self, dropped: Class, now: Instant) -> bool {
        dropped != Class::Delta && now >= self.taken_at + STALL
    }
}

/// The failure of a push whose SRT destination has sent a shutdown, after the connection has `lasted`.
#[must_use]
pub fn closed_by(endpoint: &Endpoint, lasted: Duration) -> Failure {
    let (code, when) = if lasted < EARLY {
        ("refused", " at once: check the stream ID and the codecs")
    } else {
        ("broken", "")
    };
    Failure::new(code, &format!("{endpoint} has closed the connection{when}"))
}
