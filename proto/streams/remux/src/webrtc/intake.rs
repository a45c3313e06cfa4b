//! Turns a WHIP publisher's media into frames, and decides when to ask for a key frame.

use model::{Class, FourCc, Frame, Kind};
use segment::limits::TARGET_MS;

use crate::Notice;
use crate::rtp::{Audio, Format, Packet, Reader, Video};

/// A request for a key frame is repeated after this time. OBS and FFmpeg ignore all of them.
const ASK_AGAIN_MS: i64 = 500;

/// Audio that is this much later than before, while video went on, has paused with its clock.
const PAUSE_MS: i64 = 300;
const AUDIO_TICKS_PER_MS: u32 = 48;

/// Turns one WHIP publisher's media into frames. In all methods, times are milliseconds of a monotonic clock.
#[derive(Debug)]
pub struct Intake {
    reader: Reader,
    /// The first timestamps of video and of audio.
    first: [Option<u32>; 2],
    /// Sender reports that have come before the first frame of their track.
    early_reports: [Option<(u32, u64)>; 2],
    /// When the publisher must next be asked for a key frame. Browsers send key frames only on request.
    ask_at: Option<i64>,
    asked: Option<i64>,
    lull: Option<Lull>,
}

/// The time since the last audio frame.
#[derive(Clone, Copy, Debug)]
struct Lull {
    /// The timestamp of that frame, and its arrival.
    stamp: u32,
    began: i64,
    /// The arrival of the newest frame of any track, and the longest time without one.
    heard: i64,
    longest: i64,
}

impl Intake {
    /// For H.264 or HEVC, and for Opus.
    #[must_use]
    pub fn new(video: Option<FourCc>, has_audio: bool) -> Self {
        let format = |encoding, rate| Format {
            encoding,
            rate,
            channels: 2,
            parameters: "",
        };
        let encoding = video.map(|it| if it.0 == *b"hvc1" { "h265" } else { "h264" });
        let video = encoding.and_then(|it| Video::new(&format(it, 90_000)));
        let audio = Audio::new(&format("opus", 48_000)).filter(|_| has_audio);
        Self {
            reader: Reader::new(video, audio),
            first: [None; 2],
            early_reports: [None; 2],
            ask_at: None,
            asked: None,
            lull: None,
        }
    }

    /// Takes a whole frame with the timestamp of RTP. Video has start codes.
    pub fn push(&mut self, frame: &Packet<'_>, now_ms: i64) {
        self.bridge_pause(frame, now_ms);
        let index = usize::from(frame.kind == Kind::Audio);
        let is_first = self.first[index].is_none();
        let mut packet = Packet {
            stamp: frame
                .stamp
                .wrapping_sub(*self.first[index].get_or_insert(frame.stamp)),
            follows_loss: frame.follows_loss && !is_first,
            ..*frame
        };
        if frame.kind == Kind::Audio {
            self.reader.push(&packet, now_ms);
        } else {
            if is_first || packet.follows_loss {
                self.ask_at = Some(now_ms);
            }
            let mut units = flv::nal::between_start_codes(frame.payload).peekable();
            while let Some(unit) = units.next() {
                (packet.payload, packet.is_marked) = (unit, units.peek().is_none());
                self.reader.push(&packet, now_ms);
                packet.follows_loss = false;
            }
        }
        if let Some((stamp, ntp)) = self.early_reports[index].take() {
            self.push_report(frame.kind, stamp, ntp);
        }
    }

    /// A browser stops the clock of its audio while the sender has no track. A stall of the network would delay the video, too.
    fn bridge_pause(&mut self, frame: &Packet<'_>, now_ms: i64) {
        if let Some(lull) = &mut self.lull {
            (lull.longest, lull.heard) = (lull.longest.max(now_ms - lull.heard), now_ms);
        }
        if frame.kind != Kind::Audio {
            return;
        }
        let next = Lull {
            stamp: frame.stamp,
            began: now_ms,
            heard: now_ms,
            longest: 0,
        };
        let (Some(lull), Some(first)) = (self.lull.replace(next), &mut self.first[1]) else {
            return;
        };
        let counted = frame.stamp.wrapping_sub(lull.stamp) / AUDIO_TICKS_PER_MS;
        let missed = now_ms - lull.began - i64::from(counted);
        if missed >= PAUSE_MS && 2 * lull.longest < missed {
            let missed = u32::try_from(missed).unwrap_or_default();
            *first = first.wrapping_sub(missed.wrapping_mul(AUDIO_TICKS_PER_MS));
        }
    }

    /// Takes a sender report: the timestamp that a track had at a time of NTP.
    pub fn push_report(&mut self, kind: Kind, stamp: u32, ntp: u64) {
        let index = usize::from(kind == Kind::Audio);
        match self.first[index] {
            Some(first) => (self.reader).push_report(kind, stamp.wrapping_sub(first), ntp),
            None => self.early_reports[index] = Some((stamp, ntp)),
        }
    }

    /// The next frame.
    pub fn poll_frame(&mut self, now_ms: i64) -> Option<Frame> {
        let frame = std::iter::from_fn(|| self.reader.poll_frame());
        let frame = { frame }.find(|it| !it.payload.is_empty())?;
        if frame.class == Class::Key {
            self.ask_at = Some(now_ms + i64::try_from(TARGET_MS).unwrap_or_default());
        }
        Some(frame)
    }

    /// Whether the publisher must be asked for a key frame now. Call it after the frames are polled.
    pub fn asks_for_key_frame(&mut self, now_ms: i64) -> bool {
        let is_due = self.ask_at.is_some_and(|at| at <= now_ms)
            && self.asked.is_none_or(|at| at + ASK_AGAIN_MS <= now_ms);
        if is_due {
            self.asked = Some(now_ms);
        }
        is_due
    }

    /// See [`Reader::poll_notice`].
    pub fn poll_notice(&mut self) -> Option<Notice> {
        self.reader.poll_notice()
    }

    /// See [`Reader::damaged`].
    #[must_use]
    pub const fn damaged(&self) -> u64 {
        self.reader.damaged()
    }

    /// See [`Reader::held`].
    #[must_use]
    pub fn held(&self) -> usize {
        self.reader.held()
    }
}
