//! Decides when a stream needs its fallback.

use std::time::{Duration, Instant};

use media::Pulse;
use model::{Epoch, Frame};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::format::{Format, Meter};

/// The fallback is offered when media is overdue for this long. That is a little before a stalled encoder gives way.
const SILENCE: Duration = Duration::from_secs(1);
/// The same after the publisher has left. A backup takes over in less time.
const ABSENCE: Duration = Duration::from_millis(400);

/// What the job does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Nothing: no encoder has published, the broadcast has ended, or the fallback's time is over.
    #[default]
    Off,
    /// It prepares the fallback, while an encoder is on air.
    Watching,
    /// It offers the fallback.
    Covering,
    /// It offers the poster, because the broadcast starts soon.
    Announcing,
}

/// What the next worker must know. The encoder may be gone by then, and nothing else shows that a broadcast goes on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memo {
    /// The format of the last encoder, once it is measured.
    pub format: Option<Format>,
    /// Since when the fallback is needed, in milliseconds since 1970.
    pub covering_since_ms: Option<u64>,
    /// The newest epoch in which the fallback was on air.
    pub own_epoch: u64,
    /// The last encoder has ended the stream on purpose.
    pub is_ended: bool,
    /// The phase is [`Phase::Announcing`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_announcing: bool,
}

/// Follows the frames of a stream.
#[derive(Debug)]
pub struct Watch {
    duration: Option<Duration>,
    after_end: bool,
    phase: Phase,
    memo: Memo,
    /// The publish of the encoder that was heard last.
    epoch: Epoch,
    meter: Meter,
    pulse: Pulse,
    left_at: Option<Instant>,
    /// When the fallback's time is over.
    until: Option<Instant>,
    has_expired: bool,
    /// The time of the request for "starting soon", and whether an operator has kicked its picture.
    start: Option<(u64, bool)>,
}

impl Watch {
    /// `memo` is from the worker before.
    #[must_use]
    pub fn new(settings: &Settings, memo: Option<Memo>, now: Instant) -> Self {
        Self {
            duration: settings.duration(),
            after_end: settings.after_end,
            phase: match memo {
                Some(memo) if !memo.is_announcing => Phase::Watching,
                Some(_) | None => Phase::Off,
            },
            memo: memo.unwrap_or_default(),
            epoch: Epoch::default(),
            meter: Meter::default(),
            pulse: Pulse::new(now),
            left_at: memo.and_then(|it| it.covering_since_ms).map(|_| now),
            until: None,
            has_expired: false,
            start: None,
        }
    }

    /// The fallback has got this epoch. Frames up to that epoch do not show that an encoder is back.
    pub fn handle_own_epoch(&mut self, epoch: Epoch) {
        self.memo.own_epoch = self.memo.own_epoch.max(epoch.0);
    }

    /// Takes frames, or configurations in force, that have arrived together.
    pub fn handle_frames<'a>(
        &mut self,
        frames: impl Iterator<Item = (Epoch, &'a Frame)>,
        now: Instant,
    ) {
        let own = self.memo.own_epoch;
        for (epoch, frame) in frames.filter(|(epoch, _)| epoch.0 > own) {
            if std::mem::replace(&mut self.epoch, epoch) != epoch {
                (self.meter, self.memo.is_ended) = (Meter::default(), false);
                self.pulse.forget_video();
            }
            self.meter.note(frame);
            self.pulse.note(frame);
        }
        if self.pulse.update(now) {
            (self.phase, self.left_at, self.memo.covering_since_ms) = (Phase::Watching, None, None);
        }
    }

    /// The publisher has left, for any reason.
    pub fn handle_left(&mut self, now: Instant) {
        self.left_at.get_or_insert(now);
    }

    /// The publisher of this epoch has ended the stream on purpose.
    pub fn handle_orderly_end(&mut self, epoch: Epoch) {
        if epoch.0 > self.memo.own_epoch {
            self.memo.is_ended = true;
            if !self.after_end && self.phase != Phase::Announcing {
                (self.phase, self.has_expired) = (Phase::Off, false);
            }
        }
    }

    /// Sets the time at which an operator has requested "starting soon", or `None` without such a request.
    pub fn handle_start(&mut self, requested_ms: Option<u64>) {
        if requested_ms != self.start.map(|it| it.0) {
            self.start = requested_ms.map(|at| (at, false));
        }
    }

    /// The publish of the encoder that the fallback stands in for, while the fallback is offered.
    #[must_use]
    pub fn covered(&self) -> Option<Epoch> {
        (self.phase == Phase::Covering).then_some(self.epoch)
    }

    /// An operator has ended the [covered](Self::covered) broadcast. Unlike a kick, that leaves "starting soon" as it is.
    pub const fn handle_end(&mut self) {
        (self.phase, self.has_expired) = (Phase::Off, false);
    }

    /// Ends the broadcast. The next encoder begins another one.
    pub const fn dismiss(&mut self) {
        if let Some((_, is_kicked)) = &mut self.start {
            *is_kicked = true;
        }
        (self.phase, self.has_expired) = (Phase::Off, false);
    }

    /// Whether the last broadcast has ended because the fallback's time was over, while its encoder was still missed.
    #[must_use]
    pub const fn has_expired(&self) -> bool {
        self.has_expired
    }

    /// Call it several times a second. `wall_ms` is the time since 1970.
    pub fn poll(&mut self, now: Instant, wall_ms: u64) -> Phase {
        let is_needed = now >= self.pulse.overdue_from() + SILENCE
            || self.left_at.is_some_and(|at| now >= at + ABSENCE);
        let starts_soon = self.start.is_some_and(|(_, is_kicked)| !is_kicked);
        if starts_soon && (self.phase != Phase::Watching || is_needed) {
            (self.phase, self.has_expired) = (Phase::Announcing, false);
            self.memo.covering_since_ms = None;
            self.memo.format.get_or_insert(Format::USUAL);
        } else if self.phase == Phase::Announcing {
            self.phase = Phase::Off;
        } else if self.phase == Phase::Watching && is_needed {
            let since_ms = *self.memo.covering_since_ms.get_or_insert(wall_ms);
            let passed = Duration::from_millis(wall_ms.saturating_sub(since_ms));
            (self.phase, self.until) = (
                Phase::Covering,
                self.duration.map(|it| now + it.saturating_sub(passed)),
            );
            self.memo.format = self
                .memo
                .format
                .or(self.meter.format())
                .or(Some(Format::USUAL));
        } else if self.phase == Phase::Watching && self.meter.is_complete() {
            let measured = self.meter.format();
            let known = self
                .memo
                .format
                .filter(|known| measured.is_some_and(|it| it.suits(known)));
            self.memo.format = known.or(measured);
        }
        if self.phase == Phase::Covering && self.until.is_some_and(|until| now >= until) {
            (self.phase, self.has_expired) = (Phase::Off, !self.memo.is_ended);
        }
        self.phase
    }

    /// `None` while there is no broadcast.
    #[must_use]
    pub fn memo(&self) -> Option<Memo> {
        (self.phase != Phase::Off).then_some(Memo {
            is_announcing: self.phase == Phase::Announcing,
            ..self.memo
        })
    }
}
