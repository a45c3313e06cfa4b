//! Passes frames on in real time. It changes no timestamp.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use model::{Class, Frame, Kind};

/// A step of up to this many milliseconds, in either direction, is never a jump of the clock.
pub(super) const STEADY_MS: i64 = 1_000;

/// Tracks that begin more than this many milliseconds apart do not have the same clock.
const APART_MS: i64 = 120_000;

/// Frames that are due within this time are passed on together, which saves timers.
const BATCH: Duration = Duration::from_millis(20);

/// After a longer delay the schedule moves, so that the frames do not come in a burst, and the next delay has that reserve.
const LATE: Duration = Duration::from_millis(400);

/// Frames that are looked at to tell a bad timestamp from a jump.
const LOOKAHEAD: usize = 16;

/// Frames that are looked at from a key frame or a configuration on. A transport stream may have its audio a second after its video.
const LOOKAHEAD_AT_CHANGE: usize = 256;

/// Gives frames positions: their times in milliseconds, without the jumps.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    /// Of video and of audio.
    clocks: [Option<Clock>; 2],
    /// The greatest position that has been passed on, and when it was due.
    reached: Option<(i64, Instant)>,
}

#[derive(Clone, Copy, Debug)]
struct Clock {
    /// From a time to its position.
    offset: i64,
    position: i64,
    /// The last steady step.
    step: i64,
}

/// The frames of one reader, in order.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Each with the longest pause, in milliseconds, that may precede it.
    frames: VecDeque<(Frame, i64)>,
    /// The position of the first frame.
    position: Option<i64>,
    bytes: usize,
}

impl Queue {
    pub(super) fn push(&mut self, frame: Frame, pause_ms: i64) {
        self.bytes += frame.payload.len();
        self.frames.push_back((frame, pause_ms));
    }

    pub(super) fn has_room(&self) -> bool {
        self.frames.len() < LOOKAHEAD
    }

    /// Whether the rest of the present segment should be read, for [`Self::join_changes`].
    pub(super) fn looks_for_change(&self) -> bool {
        let may_change = |it: &Frame| matches!(it.class, Class::Key | Class::Config);
        self.frames.len() < LOOKAHEAD_AT_CHANGE && self.front().is_some_and(may_change)
    }

    /// Puts the next change of the audio configuration directly before the key frame that belongs to it. Both tracks then change
    /// in one init segment. An init segment at any other place would make the video frames up to the next key frame undecodable.
    ///
    /// `rendition` is the queue of the audio, if that is another one. `present` is the configuration that was passed on last.
    pub(super) fn join_changes(&mut self, rendition: Option<&mut Self>, present: &Frame) {
        let audio = rendition.as_deref().unwrap_or(self);
        let is_change = |it: &Frame| is_audio_config(it) && it.payload != present.payload;
        let Some(mut config) = audio.frames.iter().position(|it| is_change(&it.0)) else {
            return;
        };
        // A file may give its configurations the time 0.
        let mut after = audio.frames.range(config..);
        let Some((first, _)) = after.find(|it| it.0.class == Class::Audio) else {
            return;
        };
        let keys = (self.frames.iter().enumerate()).filter(|(_, it)| it.0.class == Class::Key);
        let nearest = (keys.map(|(index, it)| (it.0.time.0.abs_diff(first.time.0), index))).min();
        let Some((_, key)) = nearest.filter(|it| it.0 <= STEADY_MS.unsigned_abs()) else {
            return;
        };
        if let Some(rendition) = rendition {
            for (frame, pause_ms) in rendition.frames.drain(..=config) {
                rendition.bytes -= frame.payload.len();
                self.push(frame, pause_ms);
            }
            (rendition.position, config) = (None, self.frames.len() - 1);
        }
        let is_video = |it: &(Frame, i64)| matches!(it.0.class, Class::Key | Class::Delta);
        let last_old = self.frames.range(..key).rposition(is_video);
        let is_old = |index, frame: &Frame| match frame.kind == Kind::Audio {
            true => index < config,
            false => Some(index) <= last_old,
        };
        // The frames of the old formats, the new configurations, the key frame, and the rest.
        let mut groups: [Vec<_>; 4] = Default::default();
        for (index, item) in self.frames.drain(..).enumerate() {
            let is_new = index == config || index < key && item.0.kind != Kind::Audio;
            let group = match is_old(index, &item.0) {
                true => 0,
                false if is_new => 1,
                false => 2 + usize::from(index != key),
            };
            groups[group].push((index, item));
        }
        let all = groups.into_iter().flatten();
        for (at, (index, item)) in all.enumerate() {
            self.position.take_if(|_| at == 0 && index > 0);
            self.frames.push_back(item);
        }
    }

    /// Whether it has audio that [`Self::join_changes`] has taken from a rendition, or the key frame that is next after that audio.
    pub(super) fn precedes_rendition(&self, is_changing: bool) -> bool {
        let has = |is_wanted: fn(&Frame) -> bool| self.frames.iter().any(|it| is_wanted(&it.0));
        has(|it| it.kind == Kind::Audio)
            || is_changing && self.front().is_some_and(|it| it.class == Class::Key)
    }

    pub(super) fn held(&self) -> usize {
        self.bytes + self.frames.len() * size_of::<Frame>()
    }

    pub(super) fn front(&self) -> Option<&Frame> {
        self.frames.front().map(|(frame, _)| frame)
    }

    /// The position of the first frame.
    pub(super) fn position(&mut self, pacer: &mut Pacer) -> Option<i64> {
        if self.position.is_none() {
            // Configurations and data go with the media after them. A file may give them the time 0.
            let is_media = |it: &Frame| it.kind != Kind::Data && it.class != Class::Config;
            let mut media = self
                .frames
                .iter()
                .take(LOOKAHEAD)
                .filter(|it| is_media(&it.0));
            self.front()?;
            self.position = Some(match media.next() {
                Some((frame, pause_ms)) => {
                    let next = media.find(|it| it.0.kind == frame.kind);
                    pacer.place(frame, next.map(|it| &it.0), *pause_ms)
                }
                None => pacer.reached.map_or(i64::MIN, |(position, _)| position),
            });
        }
        self.position
    }

    pub(super) fn pop(&mut self) -> Option<Frame> {
        let (frame, _) = self.frames.pop_front()?;
        self.bytes -= frame.payload.len();
        self.position = None;
        Some(frame)
    }
}

impl Pacer {
    /// The time of the newest video frame that has a position.
    pub(super) fn video_ms(&self) -> Option<i64> {
        self.clocks[0].map(|it| it.position - it.offset)
    }

    /// `next` is the next frame of the same kind. A pause of more than `pause_ms` in all tracks is a jump.
    fn place(&mut self, frame: &Frame, next: Option<&Frame>, pause_ms: i64) -> i64 {
        let time_of = |frame: &Frame| (frame.time.0 % (1 << 56)).cast_signed();
        let (index, time) = (usize::from(frame.kind == Kind::Audio), time_of(frame));
        let (own, other) = (self.clocks[index], self.clocks[1 - index]);
        let Some(own) = own else {
            let offset = other.map_or(0, |other| {
                let is_shared = (time + other.offset - other.position).abs() <= APART_MS;
                if is_shared {
                    other.offset
                } else {
                    other.position - time
                }
            });
            return self.advance(index, time, offset, 0);
        };
        let is_steady = |time: i64| (time + own.offset - own.position).abs() <= STEADY_MS;
        if !is_steady(time) && next.is_some_and(|next| is_steady(time_of(next))) {
            return own.position;
        }
        let newest = other.map_or(own.position, |other| other.position.max(own.position));
        let fits = |offset: &i64| {
            (own.position - STEADY_MS..=newest + pause_ms).contains(&(time + offset))
        };
        // After a jump, each track goes on where it was. Audio then takes the offset of video, so that errors do not add up.
        let shared = other.map(|it| it.offset);
        let near = shared.filter(|it| index == 1 && (it - own.offset).abs() <= STEADY_MS);
        let offset = [near, Some(own.offset), shared]
            .into_iter()
            .flatten()
            .find(fits);
        let offset = offset.unwrap_or(own.position.max(newest - STEADY_MS) + own.step - time);
        let step = Some(time + offset - own.position).filter(|it| (1..=STEADY_MS).contains(it));
        self.advance(index, time, offset, step.unwrap_or(own.step))
    }

    const fn advance(&mut self, index: usize, time: i64, offset: i64, step: i64) -> i64 {
        let position = time + offset;
        self.clocks[index] = Some(Clock {
            offset,
            position,
            step,
        });
        position
    }

    /// When a frame with this position is due. `None` if that is now.
    pub(super) fn due(&self, position: i64, now: Instant) -> Option<Instant> {
        let (reached, at) = self.reached?;
        Some(at + span(reached, position)).filter(|due| *due > now + BATCH)
    }

    /// A frame is passed on. The frames after it follow at `percent` of real time.
    pub(super) fn pass(&mut self, position: i64, percent: u32, now: Instant) {
        match self.reached {
            _ if position == i64::MIN => {}
            None => self.reached = Some((position, now)),
            Some((reached, at)) if position > reached => {
                let due = at + span(reached, position) * 100 / percent;
                self.reached = Some((position, if due + LATE < now { now } else { due }));
            }
            Some(_) => {}
        }
    }
}

/// Whether it is the configuration of the first audio track.
pub(super) fn is_audio_config(frame: &Frame) -> bool {
    (frame.kind, frame.class, frame.slot.0) == (Kind::Audio, Class::Config, 0)
}

fn span(from: i64, to: i64) -> Duration {
    Duration::from_millis(to.saturating_sub(from).max(0).unsigned_abs())
}
