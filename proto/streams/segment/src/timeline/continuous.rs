//! The timelines of successive publishes as one.

use media::Rebase;
use model::{Class, Frame, MediaTime, Position, Sequenced};

use super::Line;
use crate::cut::Cut;
use crate::limits::{APART_MS, WITNESSED_GAP_MS};
use crate::mapping::{Both, Mapping, Medium, is_media};

/// Gives the frames of a live subscription times without jumps, which continue from publish to publish.
///
/// A [`Reader`](super::Reader) cannot do that. A live subscription begins at a key frame, after the stamp that belongs to it, and
/// shifts the times of each later publish. So a [`Line`] places frames up to the first stamp of a publish, and from then on the
/// times follow the stamps at a constant distance.
#[derive(Clone, Debug, Default)]
pub struct Continuous {
    next: Option<Position>,
    line: Line,
    /// The offsets of the newest stamp.
    offsets: Option<Both<i64>>,
    /// What is added to them. A subscription keeps its shift only in the 32 bits of RTMP.
    distance: Option<u32>,
    rebase: Rebase,
    /// When the newest video or audio frame arrived.
    arrived_ms: Option<u64>,
}

impl Continuous {
    /// The time of a video or audio frame; `None` for any other. All frames must pass here, in order. `now_ms` is the
    /// arrival by any monotonic clock.
    ///
    /// Times increase within a track of a publish. One track of the next publish may begin before that track's end.
    pub fn place(&mut self, item: &Sequenced, now_ms: u64) -> Option<MediaTime> {
        let Sequenced { at, frame } = item;
        let seq = at.seq + 1;
        let expected = self.next.replace(Position { seq, ..*at });
        if expected != Some(*at) {
            // Stamps may be missing.
            (self.offsets, self.distance) = (None, None);
            self.line = match expected.is_some_and(|it| it.epoch == at.epoch) {
                true => std::mem::take(&mut self.line),
                false => Line::default(),
            };
        }
        if frame.class == Class::Cut {
            let layout = Cut::read(&frame.payload).and_then(|cut| cut.layout);
            let mapping = layout.map(|layout| layout.mapping);
            let mapping = mapping.or_else(|| Mapping::of_shift(&frame.payload));
            self.offsets = mapping.map(|it| it.offsets).or(self.offsets);
        }
        if !is_media(frame) {
            return None;
        }
        let time = match self.line.main(frame) {
            Some(medium) => self.place_main(medium, frame, now_ms),
            None => self.line.place(frame, Some(now_ms)),
        };
        let before = self.arrived_ms.replace(now_ms).unwrap_or(now_ms);
        self.rebase.pause(now_ms.saturating_sub(before));
        Some(self.rebase.map(at.epoch, time))
    }

    fn place_main(&mut self, medium: Medium, frame: &Frame, now_ms: u64) -> MediaTime {
        let wire = |offset: i64| MediaTime(offset.cast_unsigned()).wire();
        let stamped = self.offsets.map(|offsets| wire(offsets[medium]));
        if let (Some(offsets), None) = (self.offsets, self.distance)
            && medium == Medium::Audio
            && self.line.has(Medium::Video)
            && !self.line.has(Medium::Audio)
        {
            // Only the stamps know where audio with a clock of its own belongs.
            let video = wire(self.line.offset(Medium::Video));
            self.distance = Some(video.wrapping_sub(wire(offsets[Medium::Video])));
        }
        if let Some((stamped, distance)) = stamped.zip(self.distance) {
            let newest = self.line.newest();
            let wanted = frame
                .time
                .wire()
                .wrapping_add(stamped.wrapping_add(distance));
            let step = i64::from(wanted.wrapping_sub(newest.wire()).cast_signed());
            // The timeline has no longer step.
            if step.unsigned_abs() <= WITNESSED_GAP_MS + APART_MS {
                let offset = newest.0.wrapping_sub(frame.time.0).cast_signed() + step;
                return self.line.place_with(medium, frame, offset);
            }
        }
        let time = self.line.place(frame, Some(now_ms));
        self.distance = stamped.map(|it| wire(self.line.offset(medium)).wrapping_sub(it));
        time
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{Epoch, Kind};

    use super::*;
    use crate::Cutter;
    use crate::timeline::Reader;

    /// Video and audio every 100 ms for 12 s, as the publisher's edge sends them. `stamp` is the encoder's clock.
    fn publish(epoch: Epoch, stamp: impl Fn(Kind, u64) -> u64) -> Vec<(u64, Sequenced)> {
        let (mut cutter, mut sent) = (Cutter::default(), Vec::new());
        cutter.begin(epoch, None);
        for now in (0..12_000).step_by(100) {
            let video: &[u8] = match now % 2_000 {
                0 => b"\x17\x01\0\0\0\0\0\0\x01\x65",
                _ => b"\x27\x01\0\0\0\0\0\0\x01\x41",
            };
            for (kind, payload) in [(Kind::Video, video), (Kind::Audio, b"\xaf\x01\x21")] {
                let time = MediaTime(stamp(kind, now));
                let frame = flv::frame(kind, time, Bytes::from_static(payload));
                let frame = frame.unwrap().unwrap();
                for frame in cutter.note(&frame, now).into_iter().chain([frame]) {
                    let seq = sent.len() as u64;
                    let at = Position { epoch, seq };
                    sent.push((now, Sequenced { at, frame }));
                }
            }
        }
        sent
    }

    const HOUR: u64 = 3_600_000;

    #[test]
    fn times_follow_the_stamps_wherever_a_subscription_begins() {
        let sent = publish(Epoch(1), |kind, now| match (kind, now) {
            (Kind::Audio, _) => 7 * HOUR + now,
            (_, ..3_300) => HOUR + now,
            (_, 3_300..8_000) => now,
            (_, _) => 2 * HOUR + now,
        });
        let mut reader = Reader::default();
        let due: Vec<_> = sent.iter().map(|it| reader.place(&it.1.frame).0).collect();
        let keys = (0..sent.len()).filter(|it| sent[*it].1.frame.class == Class::Key);
        for first in keys {
            let mut times = Continuous::default();
            let all = sent[first..].iter().zip(&due[first..]);
            let mut errors: Vec<_> = all
                .filter_map(|((now, item), due)| {
                    Some(times.place(item, *now)?.0.wrapping_sub(*due))
                })
                .collect();
            errors.dedup();
            assert_eq!(errors.len(), 1, "from frame {first}: {errors:?}");
        }
    }

    #[test]
    fn audio_that_is_always_stamped_0_stays_with_the_video() {
        let sent = publish(Epoch(1), |kind, now| now * u64::from(kind == Kind::Video));
        let keys = (0..sent.len()).filter(|it| sent[*it].1.frame.class == Class::Key);
        for first in keys {
            let mut times = Continuous::default();
            for (now, item) in &sent[first..] {
                let time = times.place(item, *now);
                assert!(time.is_none_or(|it| it.0 == *now), "{time:?} at {now}");
            }
        }
    }

    #[test]
    fn the_next_publish_follows_after_the_pause_whatever_its_clock_does() {
        let (mut times, mut subscription) = (Continuous::default(), Rebase::default());
        let restarts = |_, now| if now < 5_000 { HOUR + now } else { now - 5_000 };
        for (epoch, began) in [(Epoch(1), 0), (Epoch(2), 15_000), (Epoch(3), 27_000)] {
            for (now, mut item) in publish(epoch, restarts) {
                item.frame.time = subscription.map(epoch, item.frame.time);
                if let Some(time) = times.place(&item, began + now) {
                    assert_eq!(time.0, HOUR + began + now, "{epoch}");
                }
            }
        }
    }
}
