//! Sends a file once or again and again: each round follows the one before.

use flv::file::Tag;
use model::{Class, MediaTime, Unwrapper};
use segment::timeline::Line;

/// The times of the tags of a file. They are sent as the file has them, plus the length of the earlier rounds.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    /// The length of the earlier rounds.
    offset_ms: u64,
    times: Unwrapper,
    /// The round as a server will play it. A sender must not wait for a jump of the file's clock.
    line: Line,
    /// The time of the first frame of the file.
    first: Option<MediaTime>,
}

/// The times of one tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timed {
    /// The timestamp to send.
    pub(crate) sent: u32,
    /// When a player reaches the tag.
    pub(crate) played: MediaTime,
    /// Whether the tag is video or audio. A sender does not wait for a configuration or data.
    pub(crate) is_frame: bool,
}

impl Rounds {
    pub(crate) fn place(&mut self, tag: &Tag) -> Timed {
        let mut time = self.times.unwrap(tag.time);
        let frame = tag
            .kind()
            .and_then(|kind| flv::frame(kind, time, tag.payload.clone()).ok()?);
        let mut played = frame.as_ref().map_or(time, |it| self.line.place(it, None));
        self.first = self.first.or(self.line.first());
        let class = frame.map(|frame| frame.class);
        let is_frame = matches!(class, Some(Class::Key | Class::Delta | Class::Audio));
        if let (None, Some(first)) = (self.line.first(), self.first) {
            // Configurations are often stamped 0, however late the frames begin.
            (time, played) = (first, first);
        }
        Timed {
            sent: MediaTime(time.0 + self.offset_ms).wire(),
            played: MediaTime(played.0 + self.offset_ms),
            is_frame: is_frame && self.line.first().is_some(),
        }
    }

    /// Begins the next round.
    pub(crate) fn again(&mut self) {
        self.offset_ms += std::mem::take(&mut self.line).length_ms();
        self.times = Unwrapper::default();
    }

    /// Whether there was video or audio.
    pub(crate) const fn has_begun(&self) -> bool {
        self.first.is_some()
    }

    /// Where the newest frame ends.
    pub(crate) fn end(&self) -> MediaTime {
        MediaTime(self.first.unwrap_or_default().0 + self.offset_ms + self.line.length_ms())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const CONFIG: &[u8] = b"\x17\0\0\0\0c";
    const KEY: &[u8] = b"\x17\x01\0\0\0k";

    /// The times at which the tags are sent and played.
    fn round(rounds: &mut Rounds, tags: &[(&'static [u8], u32)]) -> Vec<(u32, u64)> {
        let place = |&(payload, time): &(&'static [u8], u32)| {
            let (type_id, payload) = (9, Bytes::from_static(payload));
            let timed = rounds.place(&Tag {
                type_id,
                time,
                payload,
            });
            (timed.sent, timed.played.0)
        };
        tags.iter().map(place).collect()
    }

    #[test]
    fn a_late_first_time_is_kept_and_rounds_follow_by_one_step() {
        let mut rounds = Rounds::default();
        let tags = [(CONFIG, 0), (KEY, 5_000), (KEY, 5_040)];
        let expected = [(0, 0), (5_000, 5_000), (5_040, 5_040)];
        assert_eq!(round(&mut rounds, &tags), expected);
        rounds.again();
        let expected = [(5_080, 5_080), (5_080, 5_080), (5_120, 5_120)];
        assert_eq!(round(&mut rounds, &tags), expected);
        assert_eq!(rounds.end(), MediaTime(5_160));
    }

    #[test]
    fn a_jump_is_sent_and_not_waited_for() {
        let tags = [(KEY, 0), (KEY, 40), (KEY, 900_000), (KEY, 900_040)];
        let expected = [(0, 0), (40, 40), (900_000, 80), (900_040, 120)];
        assert_eq!(round(&mut Rounds::default(), &tags), expected);
    }
}
