//! Tells the gaps of a publish, which keep their length, from the jumps of the encoder's clock, which are closed.

use model::{Frame, MediaTime};

use super::standing::Standing;
use crate::limits::{
    APART_MS, GAP_MS, JITTER_MS, LEAP_MS, PAUSE_MS, SPARSE_GAP_MS, WITNESSED_GAP_MS,
};
use crate::mapping::{Both, Mapping, Medium};
use crate::track::Track;

/// Decides the times of the frames of one video track and one audio track.
///
/// * A step back of up to [`JITTER_MS`] only holds the track until it has caught up. A longer one is a jump.
/// * A track that pauses while the other one goes on has a gap, also if its last frames before the pause come late.
/// * One frame with a wrong time moves no later frame for good, so the tracks stay in sync.
/// * Audio whose clock [stands still](Standing) advances by the lengths of its frames.
/// * If both tracks were flowing, a step of [`LEAP_MS`] is a jump.
/// * Any other step forward is a gap if as much time has passed at the edge. For a file, and for a publisher that is
///   faster than real time, it is a gap up to [`GAP_MS`], or [`SPARSE_GAP_MS`] if frames are rare.
///
/// After a jump a track goes on where its next frame was due. When the other track jumps, too, it gets the same offset, so
/// the tracks stay in sync.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clock {
    pub(crate) mapping: Mapping,
    tracks: Both<Option<Progress>>,
    /// The offset before the newest frame of a track, if that frame was a jump.
    former: Both<Option<i64>>,
    standing: Standing,
    /// The offset of audio before its clock began to stand.
    moving: Option<i64>,
}

/// How far a track has come. All times are on the timeline.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    /// The time of the newest frame.
    pub(crate) last: u64,
    /// The same before it was raised to keep the order.
    stamped: u64,
    /// `stamped` of the frame before the newest one.
    earlier: Option<u64>,
    /// The last two distances between frames, the newest first.
    steps: [Option<u64>; 2],
    /// How far the other track has advanced since the newest frame.
    pub(crate) missed: u64,
    /// How far the other track had advanced before the newest frame came, without this track catching up.
    behind: u64,
    pace: Option<Pace>,
}

/// Compares a track with the clock of the edge.
#[derive(Clone, Copy, Debug)]
struct Pace {
    /// The most by which a frame was ahead of that clock. Late frames say nothing: the network may have held them.
    lead: i64,
    /// The time and the lead of the last frame that was much further ahead than those before.
    surge: (u64, i64),
}

/// Milliseconds between two frames until a track has shown them.
const STEP_MS: u64 = 33;

impl Progress {
    /// The usual distance between frames. One gap does not change it.
    pub(crate) fn step(&self) -> Option<u64> {
        // This runs for each frame, and `flatten().min()` took 0.7 % of the CPU time with 200 streams.
        match self.steps {
            [Some(newer), Some(older)] => Some(newer.min(older)),
            [newer, older] => newer.or(older),
        }
    }

    /// The same, or a guess.
    pub(crate) fn usual_step(&self) -> u64 {
        self.step().unwrap_or(STEP_MS)
    }

    fn is_dense(&self) -> bool {
        self.step().is_some_and(|step| step < PAUSE_MS)
    }

    /// When the next frame is due.
    fn due(&self) -> u64 {
        let step = self.usual_step();
        self.last
            + Some(self.missed + self.behind)
                .filter(|it| *it >= PAUSE_MS)
                .unwrap_or(step)
    }

    /// Whether a step back to `stamped` only shows that the newest frame was stamped too far ahead.
    fn was_ahead(&self, stamped: i64, other: &Self) -> bool {
        match self.earlier {
            Some(earlier) => stamped > earlier.cast_signed(),
            None => stamped.abs_diff(other.last.cast_signed()) <= PAUSE_MS,
        }
    }
}

impl Clock {
    pub(crate) fn track(&self, medium: Medium) -> Option<&Progress> {
        self.tracks[medium].as_ref()
    }

    /// Decides the offset of a frame. `audio` describes the audio track. Returns whether the mapping has changed.
    pub(crate) fn adjust(
        &mut self,
        medium: Medium,
        frame: &Frame,
        audio: Option<&Track>,
        now_ms: Option<u64>,
    ) -> bool {
        if medium == Medium::Video {
            return !self.is_steady(medium, frame.time)
                && self.close_jump(medium, frame.time, now_ms);
        }
        let before = self.mapping.offsets[medium];
        let newest = |medium| self.track(medium).map(|it| it.last);
        let newest = (newest(Medium::Audio), newest(Medium::Video));
        if let Some(time) = self.standing.place(frame, audio, newest) {
            self.moving.get_or_insert(before);
            self.mapping.offsets[medium] = time.wrapping_sub(frame.time.0).cast_signed();
        } else {
            self.mapping.offsets[medium] = self.moving.take().unwrap_or(before);
            if !self.is_steady(medium, frame.time) {
                self.close_jump(medium, frame.time, now_ms);
            }
        }
        self.mapping.offsets[medium] != before
    }

    /// Whether a frame closely follows the one before, on a clock that both tracks share. [`Self::close_jump`] would change nothing.
    #[inline]
    fn is_steady(&self, medium: Medium, time: MediaTime) -> bool {
        let offset = self.mapping.offsets[medium];
        let step = |own: &Progress| time.0.checked_add_signed(offset)?.checked_sub(own.stamped);
        offset == self.mapping.offsets[medium.other()]
            && self.former[medium].is_none()
            && self
                .track(medium)
                .and_then(step)
                .is_some_and(|it| it <= PAUSE_MS)
    }

    /// Closes the jump before a frame, if there is one. Returns whether the mapping has changed.
    fn close_jump(&mut self, medium: Medium, time: MediaTime, now_ms: Option<u64>) -> bool {
        let (own, other) = (self.tracks[medium], self.tracks[medium.other()]);
        let Some(due) = own.map(|own| own.due()).or(other.map(|other| other.last)) else {
            return false;
        };
        let (time, due) = (time.0.cast_signed(), due.cast_signed());
        let before = self.mapping.offsets[medium];
        let shared = self.mapping.offsets[medium.other()];
        // A track that goes on without a pause has missed nothing: the other one is only sent ahead.
        let steady =
            own.filter(|own| (time + before).abs_diff(own.stamped.cast_signed()) <= PAUSE_MS);
        let due = steady.map_or(due, |own| (own.last + own.usual_step()).cast_signed());
        let distance = |offset: i64| (time + offset).abs_diff(due);
        if let Some(former) = self.former[medium].take()
            && (other.is_none() || shared != before)
            && distance(former) <= JITTER_MS
            && distance(before) > JITTER_MS
        {
            // Only the frame before this one has jumped.
            self.mapping.offsets[medium] = former;
            return true;
        }
        let is_shared = other.is_some()
            && distance(shared) < distance(before)
            && (own.is_none() || distance(shared) < APART_MS);
        let offset = if is_shared { shared } else { before };
        let stamped = time + offset;
        let is_jump = match (own, u64::try_from(stamped - due)) {
            (Some(own), Ok(excess)) => !is_gap(&own, other.as_ref(), (stamped, excess), now_ms),
            (Some(own), Err(_)) => {
                !is_shared
                    && stamped + JITTER_MS.cast_signed() < own.stamped.cast_signed()
                    && !other.is_some_and(|other| own.was_ahead(stamped, &other))
            }
            // A track that begins far from the other one has a clock of its own.
            (None, _) => {
                let slack = other.and_then(|other| other.step()).unwrap_or_default();
                distance(offset) >= APART_MS + slack
            }
        };
        self.former[medium] = (is_jump && own.is_some()).then_some(before);
        self.mapping.offsets[medium] = if is_jump { due - time } else { offset };
        self.mapping.offsets[medium] != before
    }

    /// The time of a frame, after [`Self::adjust`].
    pub(crate) fn place(&mut self, medium: Medium, time: MediaTime, now_ms: Option<u64>) -> u64 {
        let stamped = time.0.saturating_add_signed(self.mapping.offsets[medium]);
        let last = self.mapping.place(medium, time);
        let before = self.tracks[medium];
        let step = before.map(|before| last - before.last);
        let mut behind = 0;
        if let (Some(other), Some(before)) = (&mut self.tracks[medium.other()], before) {
            let (step, owed) = (last - before.last, before.missed + before.behind);
            // The other track was there during a pause of this one.
            let covered = Some(if step >= PAUSE_MS {
                owed
            } else {
                before.missed
            });
            let covered = covered.filter(|it| *it >= PAUSE_MS);
            other.missed += step.saturating_sub(covered.unwrap_or_default());
            behind = (owed.saturating_sub(step)).min(other.last.saturating_sub(last));
        }
        let pace = now_ms.map(|now| {
            let lead = last.cast_signed() - now.cast_signed();
            let known = before.and_then(|before| before.pace);
            let surge = known.map(|known| known.surge);
            let surge = surge.filter(|(_, then)| lead - then < PAUSE_MS.cast_signed());
            Pace {
                lead: known.map_or(lead, |known| known.lead.max(lead)),
                surge: surge.unwrap_or((last, lead)),
            }
        });
        self.tracks[medium] = Some(Progress {
            last,
            stamped,
            earlier: before.map(|before| before.stamped),
            behind,
            steps: [step, before.and_then(|before| before.steps[0])],
            missed: 0,
            pace,
        });
        last
    }
}

/// Whether time has really passed before a frame that is `excess` later than it was due.
fn is_gap(
    own: &Progress,
    other: Option<&Progress>,
    (stamped, excess): (i64, u64),
    now_ms: Option<u64>,
) -> bool {
    let other = other.filter(|other| other.missed < other.step().unwrap_or_default() + APART_MS);
    if excess <= PAUSE_MS + other.and_then(Progress::step).unwrap_or_default() {
        return true;
    }
    let is_other_flowing = other.is_some_and(|it| it.is_dense() && it.missed < LEAP_MS);
    if is_other_flowing && excess >= LEAP_MS {
        return false;
    }
    if let Some((pace, now)) = own.pace.zip(now_ms) {
        let early = stamped - now.cast_signed() - pace.lead;
        if early <= (excess / 2).cast_signed() {
            return excess <= WITNESSED_GAP_MS;
        }
        if own.last - pace.surge.0 >= LEAP_MS {
            // The publisher sends in real time, and this frame is too early.
            return false;
        }
    }
    match own.is_dense() {
        true => excess <= GAP_MS,
        false => excess <= SPARSE_GAP_MS,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn closing_a_jump_changes_nothing_for_a_steady_frame(
            steps in prop::collection::vec((any::<bool>(), prop_oneof![8 => 0_i64..60, 2 => -3_000_i64..3_000, 1 => -90_000_i64..90_000]), 0..200),
        ) {
            let (mut clock, mut times, mut steady) = (Clock::default(), Both([20_000_000_u64; 2]), 0);
            for ((is_video, step), count) in [(true, 33); 2].into_iter().chain(steps).zip(0..) {
                let medium = if is_video { Medium::Video } else { Medium::Audio };
                times[medium] = times[medium].saturating_add_signed(step);
                let (time, now_ms) = (MediaTime(times[medium]), Some(count * 15));
                let is_steady = clock.is_steady(medium, time);
                let is_shifted = clock.close_jump(medium, time, now_ms);
                prop_assert!(!is_steady || !is_shifted && clock.former[medium].is_none());
                steady += usize::from(is_steady);
                clock.place(medium, time, now_ms);
            }
            prop_assert!(steady > 0);
        }
    }
}
