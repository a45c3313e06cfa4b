//! Decides which frames of a publish begin segments. The publisher's edge has one for each publish.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Class, Epoch, Frame, Kind, MediaTime, Slot};

use crate::cut::{Cut, target};
use crate::limits::{AUDIO_ONLY_MS, EARLY_MS, LEAP_MS, TARGET_MS};

/// Makes the stamps of a publish. See the [module](self).
///
/// A segment begins at a key frame when the one before is long enough, or would become too long if it went on to the
/// next one: players must know the length of the longest segment from the beginning (RFC 8216, 6.2.1). It also begins
/// when a configuration has changed. Numbers
/// go on where the last publish of the name ended. If nothing is known of that, they begin with the seconds since
/// 1970: a publish uses at most one number per second, so these are greater than all before if the clocks agree.
///
/// Numbers are never compared with the wall clock, since they may come from an edge with another clock. Within a
/// publish [`Cut::wall_ms`] always increases, even if the clock is set back.
#[derive(Clone, Debug, Default)]
pub struct Cutter {
    /// The publish, or 0 while the publisher has no name.
    epoch: Epoch,
    /// The last cut of the publish before.
    before: Option<Cut>,
    /// The last one of this publish, and its media time.
    last: Option<(Cut, MediaTime)>,
    /// The least [`Cut::wall_ms`] of the next cut. It outlasts a change of epoch: the last cut before the grant may
    /// belong to the new epoch.
    least_wall_ms: u64,
    configs: BTreeMap<(Kind, Slot), Bytes>,
    /// A configuration has changed since the last cut, or the clock has begun again.
    is_changed: bool,
    /// The time of the last picture or sound.
    now: Option<MediaTime>,
    /// The track whose key frames begin segments.
    track: Option<Slot>,
    /// The last key frame.
    key: Option<MediaTime>,
    /// Milliseconds between two key frames, at most.
    apart_ms: u64,
    /// The newest picture.
    picture: Option<MediaTime>,
    /// The first sound.
    sound: Option<MediaTime>,
    clock: Clock,
    /// The greatest number that a segment may have is this much more than the seconds of the clock.
    ahead: u64,
}

/// The wall clock, without its steps back: after one, it continues from the time that it had reached.
#[derive(Clone, Copy, Debug, Default)]
struct Clock {
    /// The last reading of the wall clock.
    read_ms: u64,
    /// By how much the wall clock was set back, less its steps forward since.
    offset_ms: u64,
}

impl Clock {
    /// Smaller steps than [`LEAP_MS`] remain. They delay one segment at most.
    const fn read(&mut self, now_ms: u64) -> u64 {
        let step = now_ms.abs_diff(self.read_ms);
        if step >= LEAP_MS {
            self.offset_ms = match now_ms < self.read_ms {
                true => self.offset_ms + step,
                false => self.offset_ms.saturating_sub(step),
            };
        }
        self.read_ms = now_ms;
        now_ms + self.offset_ms
    }
}

/// Milliseconds by which the wall clock of a cut may be moved towards that of the machine.
const DRIFT_MS: u64 = 5;

/// If both differ by more, the machine's clock was set, or the publisher was stopped.
const APART_MS: u64 = 10_000;

impl Cutter {
    /// An origin has accepted the publish, and knows this cut of the publish before. Nothing changes if another
    /// origin continues the same publish.
    pub fn begin(&mut self, epoch: Epoch, before: Option<Cut>) {
        if epoch == self.epoch {
            return;
        }
        let own = self.last.take().map(|(cut, _)| cut);
        self.epoch = epoch;
        self.before = [before, own, self.before]
            .into_iter()
            .flatten()
            .max_by_key(|cut| cut.number);
    }

    /// The publish will get another epoch. Until [`Self::begin`] there are no cuts.
    pub fn pause(&mut self) {
        let own = self.last.take().map(|(cut, _)| cut);
        self.epoch = Epoch::default();
        self.before = own.or(self.before);
    }

    /// Looks at the next frame, published at `now_ms`: milliseconds since 1970. Returns the stamp to send before it,
    /// if it begins a segment.
    pub fn note(&mut self, frame: &Frame, now_ms: u64) -> Option<Cut> {
        let now_ms = self.clock.read(now_ms);
        if frame.kind != Kind::Data && frame.class != Class::Config {
            let before = self.now.replace(frame.time).unwrap_or(frame.time);
            if before.0.abs_diff(frame.time.0) >= LEAP_MS {
                self.is_changed = true;
                self.key = None;
                self.picture = self.picture.map(|_| frame.time);
                self.sound = self.sound.map(|_| frame.time);
            }
        }
        if !self.may_begin(frame) || self.epoch == Epoch::default() {
            return None;
        }
        let cut = match self.last {
            None => self.first(now_ms),
            Some((last, at)) => self.next(last, frame.time.0.checked_sub(at.0), now_ms)?,
        };
        let wall_ms = cut.wall_ms.max(self.least_wall_ms);
        let cut = Cut { wall_ms, ..cut };
        self.least_wall_ms = wall_ms + 1;
        self.ahead = self.ahead.max(cut.number.saturating_sub(now_ms / 1000));
        self.is_changed = false;
        self.last = Some((cut, frame.time));
        Some(cut)
    }

    /// Whether decoders can begin with this frame.
    fn may_begin(&mut self, frame: &Frame) -> bool {
        let key = (frame.kind, frame.slot);
        match (frame.kind, frame.class) {
            (Kind::Audio | Kind::Video, Class::Config) => {
                if self.configs.get(&key) != Some(&frame.payload) {
                    self.is_changed = true;
                    let payload = Bytes::copy_from_slice(&frame.payload);
                    self.configs.insert(key, payload);
                }
                false
            }
            (Kind::Video, class) => {
                self.picture = Some(frame.time);
                if class != Class::Key {
                    return false;
                }
                let track = *self.track.get_or_insert(frame.slot);
                self.track = Some(track.min(frame.slot));
                let before = self.key.replace(frame.time).unwrap_or(frame.time);
                let apart = frame.time.0.saturating_sub(before.0);
                self.apart_ms = self.apart_ms.max(apart);
                frame.slot <= track
            }
            (Kind::Audio, _) => {
                let first = *self.sound.get_or_insert(frame.time);
                let since = self.picture.unwrap_or(first);
                frame.time.0.abs_diff(since.0) >= AUDIO_ONLY_MS
            }
            (Kind::Data, _) => false,
        }
    }

    fn first(&self, now_ms: u64) -> Cut {
        let (number, discontinuity) = match &self.before {
            Some(before) => (before.number + 1, before.discontinuity + 1),
            None => (now_ms / 1000, 0),
        };
        Cut {
            number,
            discontinuity,
            wall_ms: now_ms,
            longest_ms: TARGET_MS,
        }
    }

    /// The next cut after `passed` milliseconds of media; `None` if the segment goes on. Without `passed`, the
    /// publisher's clock has begun again.
    fn next(&self, last: Cut, passed: Option<u64>, now_ms: u64) -> Option<Cut> {
        let number = last.number + 1;
        let Some(passed) = passed.filter(|_| !self.is_changed) else {
            return Some(Cut {
                number,
                discontinuity: last.discontinuity + 1,
                wall_ms: now_ms,
                longest_ms: last.longest_ms,
            });
        };
        // The longest segment that players take for one of the announced length, which is in seconds.
        let longest = target(last.longest_ms) * 1_000 + 499;
        let apart = self.apart_ms.min(last.longest_ms);
        let is_long = passed >= TARGET_MS - EARLY_MS || passed + apart > longest;
        // A file that is sent faster than it plays must not use up numbers of the future.
        if !is_long || number > now_ms / 1000 + self.ahead {
            return None;
        }
        let wall_ms = last.wall_ms + passed;
        let wall_ms = match now_ms.abs_diff(wall_ms) {
            apart if apart > APART_MS => now_ms,
            _ => now_ms.clamp(wall_ms.saturating_sub(DRIFT_MS), wall_ms + DRIFT_MS),
        };
        Some(Cut {
            number,
            discontinuity: last.discontinuity,
            wall_ms,
            longest_ms: last.longest_ms.max(passed),
        })
    }
}

#[cfg(test)]
mod tests {
    use model::FourCc;

    use super::*;

    const NOW: u64 = 1_766_000_000_000;

    fn frame(kind: Kind, class: Class, time: u64) -> Frame {
        Frame {
            kind,
            class,
            slot: Slot(0),
            codec: FourCc::NONE,
            time: MediaTime(time),
            payload: Bytes::new(),
        }
    }

    /// The cuts of key frames at these times, with other pictures between them.
    fn cuts(cutter: &mut Cutter, times: impl IntoIterator<Item = u64>) -> Vec<(u64, Cut)> {
        let (mut made, mut last) = (Vec::new(), None);
        for time in times {
            for time in (last.unwrap_or(time)..time).step_by(500).skip(1) {
                let delta = frame(Kind::Video, Class::Delta, time);
                assert_eq!(cutter.note(&delta, NOW + time), None);
            }
            last = Some(time);
            let key = frame(Kind::Video, Class::Key, time);
            made.extend(cutter.note(&key, NOW + time).map(|cut| (time, cut)));
        }
        made
    }

    #[test]
    fn segments_begin_at_key_frames_that_are_far_enough_apart() {
        let mut cutter = Cutter::default();
        assert!(cuts(&mut cutter, [0]).is_empty(), "it has no name yet");
        cutter.begin(Epoch(7), None);
        let made = cuts(&mut cutter, [0, 1_000, 1_900, 3_000, 8_000]);
        let times: Vec<u64> = made.iter().map(|(time, _)| *time).collect();
        assert_eq!(times, [0, 1_900, 8_000]);
        let numbers: Vec<u64> = made.iter().map(|(_, cut)| cut.number).collect();
        assert_eq!(numbers, [1_766_000_000, 1_766_000_001, 1_766_000_002]);
        assert_eq!(made[2].1.longest_ms, 6_100);
        assert_eq!(made[2].1.wall_ms, NOW + 8_000);
        assert!(made.iter().all(|(_, cut)| cut.discontinuity == 0));
    }

    #[test]
    fn key_frames_at_changes_of_the_picture_make_no_segment_longer() {
        let mut cutter = Cutter::default();
        cutter.begin(Epoch(7), None);
        // Every two seconds, and at these changes.
        let keys = [0, 2_000, 4_000, 5_000, 7_000, 7_300, 9_300, 11_300, 12_900];
        let made = cuts(&mut cutter, keys);
        let times: Vec<u64> = made.iter().map(|(time, _)| *time).collect();
        assert_eq!(
            times,
            [0, 2_000, 4_000, 5_000, 7_000, 9_300, 11_300, 12_900]
        );
        assert!(made.iter().all(|(_, cut)| target(cut.longest_ms) == 2));
    }

    #[test]
    fn numbers_go_on_in_the_next_publish_and_in_the_future_there_are_none() {
        let mut cutter = Cutter::default();
        cutter.begin(Epoch(7), None);
        let last = cuts(&mut cutter, [0, 2_000])[1].1;
        let mut next = Cutter::default();
        next.begin(Epoch(9), Some(last));
        next.begin(Epoch(9), None);
        let first = cuts(&mut next, [0])[0].1;
        assert_eq!(first.number, last.number + 1);
        assert_eq!(first.discontinuity, 1);
        cutter.pause();
        assert!(cuts(&mut cutter, [4_000]).is_empty());
        cutter.begin(Epoch(10), None);
        assert_eq!(cuts(&mut cutter, [4_000])[0].1.number, last.number + 1);

        // An hour of film in a second.
        let mut fast = Cutter::default();
        fast.begin(Epoch(1), None);
        let keys = (0..1_800).map(|number| frame(Kind::Video, Class::Key, number * 2_000));
        let made = keys.filter_map(|key| fast.note(&key, NOW + 500)).count();
        assert_eq!(made, 1);
    }

    #[test]
    fn wall_time_increases_across_a_change_of_epoch() {
        let mut cutter = Cutter::default();
        cutter.begin(Epoch(1), None);
        // The frames arrive twice as fast as they play, so their cuts are ahead of the clock.
        cutter.note(&frame(Kind::Video, Class::Key, 0), NOW);
        cutter.note(&frame(Kind::Video, Class::Key, 2_000), NOW + 1_000);
        let ahead = cutter.note(&frame(Kind::Video, Class::Key, 4_000), NOW + 2_000);
        cutter.begin(Epoch(2), None);
        let first = cutter.note(&frame(Kind::Video, Class::Key, 6_000), NOW + 3_000);
        assert!(first.unwrap().wall_ms > ahead.unwrap().wall_ms);
    }

    /// The cuts of a minute with a key frame every two seconds. `clock` maps media time to the edge's wall clock.
    fn cuts_by_clock(cutter: &mut Cutter, clock: impl Fn(u64) -> u64) -> Vec<Cut> {
        let times = (0..60_000).step_by(500);
        let cuts = times.filter_map(|time| {
            let class = match time % 2_000 {
                0 => Class::Key,
                _ => Class::Delta,
            };
            cutter.note(&frame(Kind::Video, class, time), clock(time))
        });
        cuts.collect()
    }

    #[test]
    fn numbers_go_on_at_an_edge_with_a_slower_or_faster_clock() {
        let mut before = None;
        for (epoch, start) in [(1, NOW + 120_000), (2, NOW - 120_000), (3, NOW + 300_000)] {
            let mut cutter = Cutter::default();
            cutter.begin(Epoch(epoch), before);
            let made = cuts_by_clock(&mut cutter, |time| start + time);
            assert_eq!(made.len(), 30, "epoch {epoch}");
            assert!(before.is_none_or(|before: Cut| before.number + 1 == made[0].number));
            assert_eq!(made[29].wall_ms, start + 58_000);
            before = made.last().copied();
        }
    }

    #[test]
    fn a_clock_that_is_set_stops_no_segment_and_dates_never_decrease() {
        for (first, second) in [(-120_000, 0), (120_000, 0), (-120_000, -240_000)] {
            let mut cutter = Cutter::default();
            cutter.begin(Epoch(7), None);
            let made = cuts_by_clock(&mut cutter, |time| {
                let offset = match time {
                    ..9_000 => 0,
                    9_000..31_000 => first,
                    _ => second,
                };
                (NOW + time).saturating_add_signed(offset)
            });
            assert_eq!(made.len(), 30, "{first}");
            let is_later = |pair: &[Cut]| pair[0].wall_ms + 1_990 <= pair[1].wall_ms;
            assert!(made.windows(2).all(is_later), "{made:?}");
            let restarted = cutter.note(&frame(Kind::Video, Class::Key, 0), NOW - 200_000);
            assert!(restarted.unwrap().wall_ms > made[29].wall_ms);
        }
    }

    #[test]
    fn sound_begins_segments_if_there_are_no_pictures() {
        let mut cutter = Cutter::default();
        cutter.begin(Epoch(7), None);
        let sound = (0..500).map(|number| frame(Kind::Audio, Class::Audio, number * 20));
        let made: Vec<u64> = sound
            .filter_map(|frame| Some((frame.time.0, cutter.note(&frame, NOW + frame.time.0)?)))
            .map(|(time, _)| time)
            .collect();
        assert_eq!(made, [3_000, 4_800, 6_600, 8_400]);
        assert_eq!(cuts(&mut cutter, [10_000]).len(), 0);
        assert_eq!(cuts(&mut cutter, [12_000]).len(), 1);
        let sound = frame(Kind::Audio, Class::Audio, 14_000);
        assert_eq!(cutter.note(&sound, NOW + 14_000), None, "the camera is on");
    }

    #[test]
    fn a_step_in_time_is_a_discontinuity_and_no_long_segment() {
        let mut cutter = Cutter::default();
        cutter.begin(Epoch(7), None);
        cuts(&mut cutter, [0, 2_000]);
        for (from, discontinuity) in [(30_000, 1), (4_000, 2), (1 << 33, 3)] {
            let sound = frame(Kind::Audio, Class::Audio, from);
            assert_eq!(cutter.note(&sound, NOW + 4_000), None, "a picture follows");
            let now = NOW + 10_000 * discontinuity;
            let key = frame(Kind::Video, Class::Key, from + 20);
            let cut = cutter.note(&key, now).unwrap();
            assert_eq!((cut.discontinuity, cut.longest_ms), (discontinuity, 2_000));
            assert_eq!(cut.wall_ms, now);
        }
    }

    #[test]
    fn a_changed_configuration_and_a_clock_that_begins_again_are_discontinuities() {
        let mut cutter = Cutter::default();
        cutter.begin(Epoch(7), None);
        let config = |payload: &'static [u8]| Frame {
            payload: Bytes::from_static(payload),
            ..frame(Kind::Video, Class::Config, 0)
        };
        cutter.note(&config(b"a"), NOW);
        let first = cuts(&mut cutter, [0])[0].1;
        cutter.note(&config(b"a"), NOW);
        assert!(cuts(&mut cutter, [500]).is_empty());
        cutter.note(&config(b"b"), NOW);
        let second = cuts(&mut cutter, [1_000])[0].1;
        assert_eq!(second.discontinuity, first.discontinuity + 1);
        let third = cuts(&mut cutter, [0])[0].1;
        assert_eq!(third.discontinuity, second.discontinuity + 1);
        assert_eq!(third.number, first.number + 2);
    }
}
