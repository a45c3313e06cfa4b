//! Continuous time for a player across publishes.

use model::{Epoch, MediaTime};

/// Milliseconds between the last frame of one epoch and the first of the next, if the real pause is
/// unknown ([`Rebase::pause`]). One is enough to keep time growing.
pub const STEP_MS: u64 = 1;

/// The greatest difference, in milliseconds, between the last timestamp of a publish and the first of the
/// next at which both count as the same encoder at another edge, whose clock is kept. Pictures at ten a second
/// are closer together.
pub const CONTINUES_MS: u64 = 250;

/// A configuration that is further from the first frame, in milliseconds, does not have the publisher's clock.
const LEAP_MS: u64 = 1_000;

/// A frame that would be further before 0 does not lag: the publisher's clock has stepped back.
const LAG_MS: u64 = 10_000;

/// Maps the publisher's clock to one player's clock.
///
/// Every publish has a clock of its own, which often starts at 0. A player's time must not jump back
/// because the encoder was restarted or a backup took over. The first epoch is mapped unchanged, so
/// most players share the stream's clock and its wire images. In each later epoch the first frame
/// follows the latest time sent by [`STEP_MS`], unless its clock continues ([`CONTINUES_MS`]). The
/// shift is the same for the whole epoch, because audio and video must keep their distance.
///
/// ```
/// # use selvage_media as media;
/// use media::Rebase;
/// use model::{Epoch, MediaTime};
///
/// let mut rebase = Rebase::default();
/// assert_eq!(rebase.map(Epoch(1), MediaTime(5_000)), MediaTime(5_000));
/// assert_eq!(rebase.map(Epoch(1), MediaTime(5_040)), MediaTime(5_040));
/// // The encoder came back and counts from 0.
/// assert_eq!(rebase.map(Epoch(2), MediaTime(0)), MediaTime(5_041));
/// assert_eq!(rebase.map(Epoch(2), MediaTime(40)), MediaTime(5_081));
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Rebase {
    epoch: Option<Epoch>,
    /// Added to the publisher's time, modulo 2^64: a negative shift is a large number.
    shift: u64,
    /// The greatest time returned so far.
    sent: MediaTime,
    /// Milliseconds without a frame since then.
    pause: u64,
    /// The time of the configuration that has decided the shift, until another frame follows.
    provisional: Option<MediaTime>,
}

impl Rebase {
    /// The player's time of a frame of `epoch` at `time`.
    ///
    /// A frame earlier than the first of its epoch (audio a little behind its picture) keeps
    /// its distance to it, down to 0. If the publisher's clock steps back much further, times wrap
    /// as those of RTMP do: held at 0, the stream would stand still.
    pub fn map(&mut self, epoch: Epoch, time: MediaTime) -> MediaTime {
        let first = self.provisional.take();
        let leaps = first.is_some_and(|first| time.0.abs_diff(first.0) > LEAP_MS);
        match self.epoch {
            Some(current) if current == epoch && leaps => {
                self.shift = self.sent.0.wrapping_sub(time.0);
            }
            Some(current) if current == epoch => {}
            None => self.epoch = Some(epoch),
            Some(_) if self.continues(time) => self.epoch = Some(epoch),
            Some(_) => {
                self.epoch = Some(epoch);
                let next = self.sent.0.saturating_add(self.pause.max(STEP_MS));
                self.shift = next.wrapping_sub(time.0);
            }
        }
        self.pause = 0;
        let below = self.shift.wrapping_neg().saturating_sub(time.0);
        if self.shift.cast_signed() < 0 && below > LAG_MS {
            self.shift = self.shift.wrapping_add(below.div_ceil(1 << 32) << 32);
        }
        let mapped = self.shifted(time);
        self.sent = self.sent.max(mapped);
        mapped
    }

    /// The same for a configuration. Some sources stamp it with 0 whatever their clock says, so if it begins a later publish, a
    /// frame that follows after a leap decides the shift again.
    pub fn map_config(&mut self, epoch: Epoch, time: MediaTime) -> MediaTime {
        let begins = self.epoch.is_some_and(|current| current != epoch);
        let provisional = if begins { Some(time) } else { self.provisional };
        let mapped = self.map(epoch, time);
        self.provisional = provisional.filter(|first| time.0.abs_diff(first.0) <= LEAP_MS);
        mapped
    }

    /// There was no frame for `ms` milliseconds. If a new publish with a clock of its own follows, its
    /// times are shifted by as much: a player whose clock runs in real time would drop all frames as
    /// late otherwise.
    pub const fn pause(&mut self, ms: u64) {
        self.pause = ms;
    }

    /// The greatest time so far.
    #[must_use]
    pub const fn latest(&self) -> MediaTime {
        self.sent
    }

    /// Whether the first frame of an epoch continues the clock of the last one.
    fn continues(&self, time: MediaTime) -> bool {
        let ahead = self.shifted(time).0.checked_sub(self.sent.0);
        let most = CONTINUES_MS.saturating_add(self.pause);
        ahead.is_some_and(|ahead| (STEP_MS..=most).contains(&ahead))
    }

    fn shifted(&self, time: MediaTime) -> MediaTime {
        MediaTime(if self.shift.cast_signed() < 0 {
            time.0.saturating_sub(self.shift.wrapping_neg())
        } else {
            time.0.saturating_add(self.shift)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_goes_on_when_the_next_publish_starts_later_or_earlier() {
        let mut rebase = Rebase::default();
        assert_eq!(rebase.map(Epoch(1), MediaTime(100)), MediaTime(100));
        assert_eq!(rebase.map(Epoch(2), MediaTime(1_000_000)), MediaTime(101));
        assert_eq!(rebase.map(Epoch(2), MediaTime(1_000_020)), MediaTime(121));
        assert_eq!(rebase.map(Epoch(3), MediaTime(0)), MediaTime(122));
        assert_ne!(rebase.shift, 0);
    }

    #[test]
    fn a_publish_that_goes_on_where_the_last_one_ended_keeps_its_clock() {
        let mut rebase = Rebase::default();
        rebase.map(Epoch(1), MediaTime(100));
        assert_eq!(rebase.map(Epoch(2), MediaTime(140)), MediaTime(140));
        assert_eq!(rebase.shift, 0);
        assert_eq!(rebase.map(Epoch(3), MediaTime(0)), MediaTime(141));
        assert_eq!(rebase.map(Epoch(4), MediaTime(40)), MediaTime(181));
        assert_eq!(rebase.map(Epoch(5), MediaTime(290)), MediaTime(431));
        assert_eq!(rebase.map(Epoch(6), MediaTime(541)), MediaTime(432));
    }

    #[test]
    fn a_pause_between_two_publishes_passes_for_the_player_too() {
        let mut rebase = Rebase::default();
        rebase.map(Epoch(1), MediaTime(100));
        rebase.pause(5_000);
        assert_eq!(rebase.map(Epoch(2), MediaTime(0)), MediaTime(5_100));
        assert_eq!(rebase.map(Epoch(3), MediaTime(0)), MediaTime(5_101), "once");
        let mut rebase = Rebase::default();
        rebase.map(Epoch(1), MediaTime(100));
        rebase.pause(5_000);
        assert_eq!(rebase.map(Epoch(2), MediaTime(5_140)), MediaTime(5_140));
        assert_eq!(rebase.shift, 0, "the same clock went on");
    }

    #[test]
    fn time_advances_after_a_later_publisher_has_restarted_its_clock() {
        let mut rebase = Rebase::default();
        rebase.map(Epoch(1), MediaTime(100));
        rebase.map(Epoch(2), MediaTime(1_000_000));
        let [first, second] = [0, 40].map(|it| rebase.map(Epoch(2), MediaTime(it)).wire());
        assert_eq!(first, 101_u32.wrapping_sub(1_000_000));
        assert_eq!(second - first, 40);
    }

    #[test]
    fn a_configuration_with_the_time_0_does_not_make_the_next_publish_leap() {
        let mut rebase = Rebase::default();
        rebase.map(Epoch(1), MediaTime(70_000));
        rebase.pause(2_000);
        assert_eq!(rebase.map_config(Epoch(2), MediaTime(0)), MediaTime(72_000));
        assert_eq!(rebase.map_config(Epoch(2), MediaTime(0)), MediaTime(72_000));
        assert_eq!(rebase.map(Epoch(2), MediaTime(70_040)), MediaTime(72_000));
        assert_eq!(rebase.map(Epoch(2), MediaTime(75_040)), MediaTime(77_000));
    }

    #[test]
    fn the_latest_time_counts_and_not_the_last() {
        let mut rebase = Rebase::default();
        rebase.map(Epoch(1), MediaTime(100));
        rebase.map(Epoch(1), MediaTime(90));
        assert_eq!(rebase.map(Epoch(2), MediaTime(0)), MediaTime(101));
    }

    #[test]
    fn a_frame_before_the_first_of_its_epoch_keeps_its_distance() {
        let mut rebase = Rebase::default();
        rebase.map(Epoch(1), MediaTime(100));
        assert_eq!(rebase.map(Epoch(2), MediaTime(500)), MediaTime(101));
        assert_eq!(rebase.map(Epoch(2), MediaTime(490)), MediaTime(91));
        assert_eq!(rebase.map(Epoch(2), MediaTime(0)), MediaTime(0));
        assert_eq!(rebase.map(Epoch(2), MediaTime(501)), MediaTime(102));
    }
}
