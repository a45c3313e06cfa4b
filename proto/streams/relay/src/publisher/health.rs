//! Judges the [`Health`] of a publisher.

use std::time::{Duration, Instant};

use media::Pulse;
use model::{Class, Frame, Kind};

use crate::limits::{LAPSE, STALL};
use crate::publication::Health;

/// A source that has sent only audio for this long needs no key frame.
const VIDEO_WAIT: Duration = Duration::from_millis(500);
/// Video that has had no key frame for this long uses intra-refresh.
const KEY_FRAME_WAIT: Duration = Duration::from_secs(11);

#[derive(Debug)]
pub(super) struct Monitor {
    pulse: Pulse,
    return_after: Duration,
    health: Health,
    /// Since when media has flowed on standby without a stall.
    flowing_since: Option<Instant>,
    has_video: bool,
    /// Whether a key frame has arrived since the last stall, and since the last judgement.
    has_key_frame: bool,
    has_new_key_frame: bool,
    /// It is not moved with each frame, so that the shell's timer is set about once a second.
    check_at: Option<Instant>,
}

/// What the publisher knows besides its frames.
#[derive(Clone, Copy, Debug)]
pub(super) struct Situation {
    pub(super) is_on_air: bool,
    /// The client is not read, because the origin takes no more frames.
    pub(super) is_held: bool,
}

impl Monitor {
    pub(super) fn new(return_after: Duration, now: Instant) -> Self {
        let pulse = Pulse::new(now);
        Self {
            pulse,
            return_after,
            health: Health::default(),
            flowing_since: None,
            has_video: false,
            has_key_frame: false,
            has_new_key_frame: false,
            check_at: Some(pulse.overdue_from() + STALL),
        }
    }

    pub(super) fn note(&mut self, frame: &Frame) {
        self.pulse.note(frame);
        self.has_video |= frame.kind == Kind::Video;
        self.has_new_key_frame |= frame.class == Class::Key;
    }

    pub(super) const fn handle_traffic(&mut self, now: Instant) {
        self.pulse.handle_traffic(now);
    }

    /// Returns the health if it has changed.
    pub(super) fn judge(&mut self, situation: Situation, now: Instant) -> Option<Health> {
        // A change of source loses the frames that a jittery uplink would deliver a moment later.
        let timeout = match situation.is_on_air {
            true => STALL.max(self.pulse.expected_hiccup()),
            false => LAPSE,
        };
        if situation.is_held {
            self.pulse.excuse(now);
        }
        if situation.is_on_air || now >= self.pulse.overdue_from() + timeout {
            (self.flowing_since, self.has_key_frame) = (None, false);
        }
        let is_key_frame = std::mem::take(&mut self.has_new_key_frame);
        if self.pulse.update(now) && !situation.is_on_air {
            self.flowing_since.get_or_insert(now);
            self.has_key_frame |= is_key_frame;
        }
        let due = self.pulse.overdue_from() + timeout;
        let earlier = self.check_at.filter(|at| now < *at);
        self.check_at = (now < due).then(|| earlier.map_or(due, |at| at.min(due)));
        let health = match self.flowing_since {
            _ if now >= due => Health::Stalled,
            Some(since) => self.on_standby(now.saturating_duration_since(since), is_key_frame),
            None => Health::Flowing,
        };
        (std::mem::replace(&mut self.health, health) != health).then_some(health)
    }

    fn on_standby(&self, flowing: Duration, is_key_frame: bool) -> Health {
        let wait = if self.has_video {
            KEY_FRAME_WAIT
        } else {
            VIDEO_WAIT
        };
        // A source becomes steady at a key frame, so the planned change repeats no frames.
        let may_change = self.health == Health::Steady || is_key_frame || !self.has_key_frame;
        if !self.has_key_frame && flowing < wait {
            Health::Flowing
        } else if may_change && flowing >= self.return_after {
            Health::Steady
        } else {
            Health::Ready
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.check_at
    }
}
