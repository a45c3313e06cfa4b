//! Audio whose clock stands still. Some cameras and SDKs stamp every audio frame 0.

use model::{Frame, Kind, MediaTime};

use crate::track::{self, Track};

/// Gives such frames their times by their lengths, and keeps them near the video.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Standing {
    /// The publisher's time of the newest frame, and how many frames before it had the same one.
    newest: Option<(MediaTime, u32)>,
    /// While the clock stands: the time of the newest frame on the timeline, in microseconds.
    placed_us: Option<u64>,
}

/// A clock stands after this many repetitions of a time other than 0. Encoders that stamp frames in bursts make fewer.
const REPEATS: u32 = 50;

/// Audio that is this many milliseconds behind the video has paused, or has lost frames. It continues at the video's time.
const BEHIND_MS: u64 = 500;

impl Standing {
    /// The time of the next frame on the timeline; `None` if its own timestamp counts. `audio` and `video` are the times
    /// of the newest frames there.
    pub(super) fn place(
        &mut self,
        frame: &Frame,
        described: Option<&Track>,
        (audio, video): (Option<u64>, Option<u64>),
    ) -> Option<u64> {
        let same = self.newest.filter(|(time, _)| *time == frame.time);
        let repeats = same.map_or(0, |(_, repeats)| repeats.saturating_add(1));
        self.newest = Some((frame.time, repeats));
        let before_us = self.placed_us.take();
        if repeats < if frame.time.wire() == 0 { 1 } else { REPEATS } {
            return None;
        }
        let length_us = length_us(frame, described);
        let due_us = before_us.unwrap_or(audio?.saturating_mul(1_000));
        let due_us = due_us.saturating_add(length_us.unwrap_or(1_000));
        let tolerance_us = length_us.map_or(0, |_| BEHIND_MS * 1_000);
        let video_us = video.map(|it| it.saturating_mul(1_000));
        let ahead_us = video_us.filter(|it| it.saturating_sub(due_us) > tolerance_us);
        self.placed_us = Some(ahead_us.unwrap_or(due_us));
        self.placed_us.map(|it| it / 1_000)
    }
}

/// `None` for a codec whose frames are not read.
fn length_us(frame: &Frame, described: Option<&Track>) -> Option<u64> {
    let data = track::sample(frame)?.data;
    if matches!(&frame.codec.0, b"alaw" | b"ulaw") {
        return Some(data.len() as u64 * 125);
    }
    let of = |track: &Track| {
        let rate = u64::from(track.timescale.get());
        (u64::from(track.length(&data)) * 1_000_000 + rate / 2) / rate
    };
    let own = || Track::of(&[], (Kind::Audio, track::id(frame)), Some(frame));
    described.map(of).or_else(|| own().as_ref().map(of))
}
