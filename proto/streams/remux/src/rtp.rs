//! Frames from the RTP packets of one video track and one audio track.
//!
//! ```text
//!  packets ─┬─▶ Video: access units, decoding times ─┬─▶ frames
//!           └─▶ Audio ───────────────────────────────┘
//!  sender reports, times of arrival ─▶ Sync: one time for both tracks
//! ```
//!
//! The packets of a track must be in order, as they are over TCP. Invalid packets cost only the frames that depend on them.

mod audio;
mod sync;
mod video;

use std::collections::VecDeque;

use bytes::Bytes;
use model::{Class, Frame, Kind, MediaTime, Slot};

pub use self::audio::Audio;
use self::sync::Sync;
pub use self::video::Video;
use crate::Notice;
use crate::notice::Notices;

/// How a session description describes a track.
#[derive(Clone, Copy, Debug)]
pub struct Format<'a> {
    /// The encoding name, in lower case.
    pub encoding: &'a str,
    /// Ticks of its timestamps in a second.
    pub rate: u32,
    /// 1 if the description names none.
    pub channels: u16,
    /// See [`parameters`].
    pub parameters: &'a str,
}

/// One RTP packet.
#[derive(Clone, Copy, Debug)]
pub struct Packet<'a> {
    /// Video or audio.
    pub kind: Kind,
    /// Its timestamp, less the one that `RTP-Info` names for the track, or less the track's first one.
    pub stamp: u32,
    /// The marker bit.
    pub is_marked: bool,
    /// The sequence numbers have a gap before it.
    pub follows_loss: bool,
    /// Without header and padding.
    pub payload: &'a [u8],
}

/// See the [module](self).
///
/// Audio waits for the first key frame, because browsers cannot add video to a playlist that has begun. If the session joins
/// between two key frames, audio begins with the next one. Until then each skipped video frame yields a frame without a
/// payload, as a sign of life.
#[derive(Debug)]
pub struct Reader {
    video: Option<Video>,
    audio: Option<Audio>,
    sync: Sync,
    /// The arrival of the first packet.
    began_ms: Option<i64>,
    has_video_packets: bool,
    has_skipped_video: bool,
    has_key_frame: bool,
    /// The newest audio frames, until audio is passed on.
    waiting: Option<VecDeque<Frame>>,
    frames: VecDeque<Frame>,
    notices: Notices,
    damaged: u64,
}

/// How long audio waits for a video track that sends nothing, and for the key frame of one that sends.
const SILENT_VIDEO_MS: i64 = 3_000;
const KEY_FRAME_MS: i64 = 30_000;

/// The waiting audio frames that are kept: [`SILENT_VIDEO_MS`] of usual codecs. After skipped video, they may be only
/// [`LEAD_MS`] before the key frame.
const WAITING_MAX: usize = 160;
const LEAD_MS: u64 = 200;

/// The value of `a=fmtp` for a payload type, in the first section of a session description that has it. `media` is
/// `video` or `audio`.
#[must_use]
pub fn parameters<'a>(description: &'a str, media: &str, payload_type: u8) -> &'a str {
    let mut sections = description.split("\nm=").skip(1);
    let of_line = |line: &'a str| {
        let (number, value) = line.strip_prefix("a=fmtp:")?.split_once(' ')?;
        (number.parse() == Ok(payload_type)).then_some(value.trim())
    };
    let of_section = |section: &'a str| section.strip_prefix(media)?.lines().find_map(of_line);
    sections.find_map(of_section).unwrap_or_default()
}

impl<'a> Format<'a> {
    fn parameter(&self, name: &str) -> Option<&'a str> {
        let mut pairs = self
            .parameters
            .split(';')
            .filter_map(|it| it.split_once('='));
        let found = pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.trim())
    }
}

impl Reader {
    /// A reader of these tracks.
    #[must_use]
    pub fn new(video: Option<Video>, audio: Option<Audio>) -> Self {
        let rates = [
            video.as_ref().map(|it| it.rate),
            audio.as_ref().map(|it| it.rate),
        ];
        Self {
            sync: Sync::new(rates),
            video,
            audio,
            began_ms: None,
            has_video_packets: false,
            has_skipped_video: false,
            has_key_frame: false,
            waiting: Some(VecDeque::new()),
            frames: VecDeque::new(),
            notices: Notices::default(),
            damaged: 0,
        }
    }

    /// Takes a packet that has arrived at `now_ms` of a monotonic clock.
    pub fn push(&mut self, packet: &Packet<'_>, now_ms: i64) {
        let waited = now_ms - *self.began_ms.get_or_insert(now_ms);
        let ms = self.sync.place(packet.kind, packet.stamp, now_ms);
        let before = self.frames.len();
        match (packet.kind, &mut self.video, &mut self.audio) {
            (Kind::Video, Some(video), _) => {
                self.has_video_packets = true;
                let has_ended_one = video.push(packet, ms, &mut self.frames);
                self.damaged += video.take_dropped();
                if let Some(notice) = video.take_notice() {
                    self.notices.add(notice);
                }
                if self.has_key_frame || !has_ended_one {
                    return;
                }
                let Some(first) = self.frames.get(before) else {
                    self.has_skipped_video = true;
                    return self.frames.push_back(Frame {
                        kind: Kind::Video,
                        class: Class::Delta,
                        slot: Slot(0),
                        codec: video.fourcc(),
                        time: MediaTime(0),
                        payload: Bytes::new(),
                    });
                };
                self.has_key_frame = true;
                self.begin(before, first.time);
            }
            (Kind::Audio, video, Some(audio)) => {
                let Some(waiting) = &mut self.waiting else {
                    return audio.push(packet, ms, self.sync.audio_floor(), &mut self.frames);
                };
                audio.push(packet, ms, None, waiting);
                let timeout = match (video, self.has_video_packets) {
                    (None, _) => 0,
                    (Some(_), false) => SILENT_VIDEO_MS,
                    (Some(_), true) => KEY_FRAME_MS,
                };
                // The first frame is the configuration, if the codec has one.
                while waiting.len() > WAITING_MAX {
                    waiting.remove(1);
                }
                if let Some(newest) = waiting.back().filter(|_| waited >= timeout) {
                    let time = newest.time;
                    self.begin(before, time);
                }
            }
            (Kind::Video | Kind::Audio | Kind::Data, ..) => {}
        }
    }

    /// Takes a sender report: the timestamp, as in [`Packet::stamp`], that the track had at a time of NTP.
    pub fn push_report(&mut self, kind: Kind, stamp: u32, ntp: u64) {
        self.sync.report(kind, stamp, ntp);
    }

    /// Bytes of the video frame that is being received, and of waiting audio.
    #[must_use]
    pub fn held(&self) -> usize {
        let waiting = self.waiting.iter().flatten().map(|it| it.payload.len());
        self.video.as_ref().map_or(0, Video::held) + waiting.sum::<usize>()
    }

    /// The next frame.
    pub fn poll_frame(&mut self) -> Option<Frame> {
        self.frames.pop_front()
    }

    /// The number of video frames that were dropped after a loss.
    #[must_use]
    pub const fn damaged(&self) -> u64 {
        self.damaged
    }

    /// The next notice.
    pub fn poll_notice(&mut self) -> Option<Notice> {
        self.notices.poll()
    }

    /// Puts the metadata before the frame at `index`, which has this time, and passes the waiting audio on.
    fn begin(&mut self, index: usize, time: MediaTime) {
        let Some(waiting) = self.waiting.take() else {
            return;
        };
        // An announced track that sends nothing would delay the first playlist more than missing metadata does.
        if self.audio.is_some() != waiting.is_empty() && self.video.is_some() == self.has_key_frame
        {
            let video = self.video.as_ref().map(Video::fourcc);
            let audio = self.audio.as_ref().map(Audio::fourcc);
            self.frames
                .insert(index, crate::metadata(video, audio, time));
        }
        let from = time.0.saturating_sub(LEAD_MS) * u64::from(self.has_skipped_video);
        let is_wanted = |it: &Frame| it.class == Class::Config || it.time.0 >= from;
        let timed = |it: Frame| match it.class == Class::Config {
            true => Frame { time, ..it },
            false => it,
        };
        self.frames
            .extend(waiting.into_iter().filter(is_wanted).map(timed));
    }
}
