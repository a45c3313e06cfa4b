//! The stamp at a segment boundary.

use model::{Frame, MediaTime, Slot};

use crate::format::Signature;
use crate::limits::{FIRST_TARGET_MS, SEGMENTS_MIN, WINDOW_MS};
use crate::mapping::{Both, Mapping, Medium};
use crate::stamp::{self, Numbers};
use crate::track;

/// What an edge must know of a segment that its frames do not say. The publisher's edge sends it before the segment's
/// first frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cut {
    /// The media sequence number. It goes on from publish to publish.
    pub number: u64,
    /// Counts the changes of the tracks, and the publishes that do not continue the times of the one before.
    pub discontinuity: u64,
    /// The time at which the segment began: milliseconds since 1970. Between two cuts as much time passes as in
    /// the media.
    pub wall_ms: u64,
    /// Milliseconds from which the target duration is rounded.
    pub longest_ms: u64,
    /// `None` in recordings of release 0.2.0.
    pub layout: Option<Layout>,
}

/// Where a segment is on the [timeline](crate::timeline), and which tracks it has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are flags on the wire")]
pub struct Layout {
    /// Where the segment begins.
    pub(crate) time: MediaTime,
    /// Until when the last video frame of the segment before is shown.
    pub(crate) shown_until: MediaTime,
    /// The usual distance between video frames, or 0.
    pub(crate) step_ms: u64,
    /// By how much the date is in the future, because the publisher is faster than real time.
    pub(crate) early_ms: u64,
    pub(crate) mapping: Mapping,
    /// The tracks of its init segment.
    pub(crate) has: Both<bool>,
    /// Audio is track 1 of the MP4, because there was no video when the publish began. Otherwise video is.
    pub(crate) is_audio_first: bool,
    /// Segment boundaries follow the times of video frames, even if HLS cannot carry those.
    pub(crate) is_led_by_video: bool,
    /// The tracks and the target duration are known. Until then a track may begin without a discontinuity.
    pub(crate) is_settled: bool,
    /// A recording segment may begin here.
    pub(crate) is_major: bool,
    /// The segment has no frames: it fills a gap in all tracks.
    pub(crate) is_gap: bool,
    /// It begins with a key frame, or there is no video.
    pub(crate) is_start: bool,
    /// The audio track is MP3, which has no configuration that would say so during a pause.
    pub(crate) has_mp3: bool,
    /// The frames may be taken from a recording or from another stream.
    pub(crate) is_replay: bool,
    /// The formats of the tracks of a live publish.
    pub(crate) formats: Both<Signature>,
    /// One millisecond after the newest frame of each track, or 0. Only an [`Ending`](crate::Ending) sets them.
    pub(crate) ends: Both<u64>,
}

/// The name of the data message that carries a cut.
const NAME: &str = "onSelvageCut";

impl Cut {
    /// The stamp for a segment of a VOD file, which names the tracks of the file with their IDs.
    #[must_use]
    pub fn of_file(video: Option<u8>, audio: Option<u8>, is_audio_first: bool) -> Self {
        let mut layout = Layout {
            has: Both([video.is_some(), audio.is_some()]),
            is_audio_first,
            is_settled: true,
            is_major: true,
            ..Layout::default()
        };
        layout.mapping.ids = Both([video, audio].map(Option::unwrap_or_default));
        Self {
            layout: Some(layout),
            ..Self::default()
        }
    }

    /// The stamp for frames that have none.
    pub(crate) fn of_frames(configs: &[Frame], has_video: bool) -> Self {
        let mut layout = Layout::configured(configs);
        layout.is_audio_first &= !has_video;
        Self {
            layout: Some(layout),
            ..Self::default()
        }
    }

    /// The same cut on a timeline that begins so many milliseconds later.
    #[must_use]
    pub fn moved_back(mut self, ms: u64) -> Self {
        if let Some(layout) = &mut self.layout {
            for time in [&mut layout.time, &mut layout.shown_until] {
                time.0 = time.0.saturating_sub(ms);
            }
            layout.mapping.move_back(ms);
        }
        self
    }

    /// The frame that carries it.
    #[must_use]
    pub fn frame(&self, time: MediaTime) -> Frame {
        let (number, discontinuity) = (self.number, self.discontinuity);
        let own = [number, discontinuity, self.wall_ms, self.longest_ms].map(u64::cast_signed);
        let layout = self.layout.iter().flat_map(Layout::numbers);
        stamp::frame(NAME, own.into_iter().chain(layout), self.slot(), time)
    }

    /// Reads the payload of such a frame.
    #[must_use]
    pub fn read(payload: &[u8]) -> Option<Self> {
        let mut numbers = Numbers::of(NAME, payload)?;
        Some(Self {
            number: numbers.unsigned()?,
            discontinuity: numbers.unsigned()?,
            wall_ms: numbers.unsigned()?,
            longest_ms: numbers.unsigned()?,
            layout: Layout::read(&mut numbers),
        })
    }

    /// The date of a recording segment that begins here. It is never far in the future: a recording counts as growing
    /// until its date has passed.
    #[must_use]
    pub fn recorded_ms(&self) -> u64 {
        self.wall_ms
            .saturating_sub(self.layout.map_or(0, |layout| layout.early_ms))
    }

    /// Whether a recording segment may begin here.
    #[must_use]
    pub fn is_major(&self) -> bool {
        self.layout.is_none_or(|layout| layout.is_major)
    }

    /// Whether decoders can begin here.
    #[must_use]
    pub fn is_start(&self) -> bool {
        self.layout.is_none_or(|layout| layout.is_start)
    }

    /// Whether the beginning of the publish, where tracks are still awaited, is over.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.layout.is_none_or(|layout| layout.is_settled)
    }

    /// See [`Cutter::of_replay`](crate::Cutter::of_replay).
    pub(crate) fn is_replay(&self) -> bool {
        self.layout.is_some_and(|layout| layout.is_replay)
    }

    /// The usual milliseconds between video frames, if they are known.
    #[must_use]
    pub fn step_ms(&self) -> Option<u64> {
        self.layout.map(|it| it.step_ms).filter(|step| *step > 0)
    }

    /// Whether the segment begins with its earliest frame, which need not be the first: so it is when a publish begins.
    pub(crate) fn may_begin_earlier(&self) -> bool {
        self.is_major() && !self.is_settled()
    }

    pub(crate) fn slot(&self) -> Slot {
        match self.layout.is_none_or(|it| it.is_major && it.is_start) {
            true => Slot::MAJOR_CUT,
            false => Slot::MINOR_CUT,
        }
    }

    /// Milliseconds that the segment may last: they round to the target duration (RFC 8216, 4.3.3.1).
    pub(crate) fn limit_ms(&self) -> u64 {
        let longest = match self.is_settled() {
            true => self.longest_ms.min(FIRST_TARGET_MS),
            false => FIRST_TARGET_MS,
        };
        target(longest) * 1_000 + 499
    }
}

impl Layout {
    /// The tracks of a segment whose stamp does not name them: the first configured one of each kind.
    pub(crate) fn configured(configs: &[Frame]) -> Self {
        let mut layout = Self::default();
        for medium in Medium::BOTH {
            let own = configs.iter().filter(|it| it.kind == medium.kind());
            let id = own
                .filter(|it| track::is_carried(it.codec))
                .map(track::id)
                .min();
            (layout.has[medium], layout.mapping.ids[medium]) =
                (id.is_some(), id.unwrap_or_default());
        }
        layout.is_audio_first = !layout.has[Medium::Video];
        layout
    }

    fn numbers(&self) -> impl Iterator<Item = i64> {
        let flags = [
            self.has.0[0],
            self.has.0[1],
            self.is_audio_first,
            self.is_led_by_video,
            self.is_settled,
            self.is_major,
            self.is_gap,
            self.has_mp3,
            self.is_start,
            self.is_replay,
        ];
        let flags = flags.iter().rfold(0, |all, it| all << 1 | u64::from(*it));
        let own = [
            flags,
            self.time.0,
            self.shown_until.0,
            self.step_ms,
            self.early_ms,
        ];
        let own = own.map(u64::cast_signed);
        // Stamps of files have the bytes that release 0.3.0 makes, because the length of a segment is in its name.
        let later = [
            self.formats.0[0].0,
            self.formats.0[1].0,
            self.ends.0[0],
            self.ends.0[1],
        ];
        let count = later
            .iter()
            .rposition(|it| *it > 0)
            .map_or(0, |last| last + 1);
        own.into_iter()
            .chain(self.mapping.numbers())
            .chain(later.into_iter().take(count).map(u64::cast_signed))
    }

    fn read(numbers: &mut Numbers<'_>) -> Option<Self> {
        let flags = numbers.unsigned()?;
        let flag = |bit: u8| flags >> bit & 1 == 1;
        Some(Self {
            time: MediaTime(numbers.unsigned()?),
            shown_until: MediaTime(numbers.unsigned()?),
            step_ms: numbers.unsigned()?,
            early_ms: numbers.unsigned()?,
            mapping: Mapping::read(numbers)?,
            formats: Both([(); 2].map(|()| Signature(numbers.unsigned().unwrap_or_default()))),
            ends: Both([(); 2].map(|()| numbers.unsigned().unwrap_or_default())),
            has: Both([flag(0), flag(1)]),
            is_audio_first: flag(2),
            is_led_by_video: flag(3),
            is_settled: flag(4),
            is_major: flag(5),
            is_gap: flag(6),
            has_mp3: flag(7),
            is_start: flag(8),
            is_replay: flag(9),
        })
    }
}

/// Players are told the length of the longest segment in seconds.
pub(crate) const fn target(longest_ms: u64) -> u64 {
    (longest_ms + 500) / 1_000
}

/// Milliseconds of finished segments in a playlist, at least.
#[must_use]
pub fn window_ms(longest_ms: u64) -> u64 {
    WINDOW_MS.max(SEGMENTS_MIN as u64 * 1_000 * target(longest_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    const EARLIER: Cut = Cut {
        number: 1_766_000_000,
        discontinuity: 3,
        wall_ms: 1_766_000_000_123,
        longest_ms: 2_000,
        layout: None,
    };

    #[test]
    fn a_recorded_cut_of_release_0_2_0_is_read_and_nothing_shorter() {
        let payload = EARLIER.frame(MediaTime(7)).payload;
        assert_eq!(payload.len(), 15 + 4 * 9);
        assert_eq!(Cut::read(&payload), Some(EARLIER));
        for len in 0..payload.len() {
            assert_eq!(Cut::read(&payload[..len]), None, "{len}");
        }
    }

    #[test]
    fn the_layout_follows_the_numbers_that_every_cut_has() {
        let layout = Cut::of_file(Some(2), None, true).layout;
        let cut = Cut { layout, ..EARLIER };
        let payload = cut.frame(MediaTime(7)).payload;
        assert!(payload.starts_with(&EARLIER.frame(MediaTime(7)).payload));
        assert_eq!(Cut::read(&payload), Some(cut));
    }
}
