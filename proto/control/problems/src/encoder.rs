//! Judges what a publisher sends.
//!
//! A track that pauses by nature, such as slides, must raise no alarm. So a track counts as stopped only if its past promises
//! more frames: it ran without gaps, or its pauses were regular.

use std::collections::VecDeque;
use std::time::Duration;

use model::{Class, Frame, Kind};

use crate::code::Code;
use crate::inspection::{Counted, Inspection};
use crate::problem::Subject;

/// What the ingest counts of a publish.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    video: Track,
    audio: Track,
    /// Data messages other than metadata. A stream may consist of them alone.
    messages: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Track {
    /// Whether frames are expected: the encoder's SDP lists this track, or the encoder has sent its codec configuration.
    is_announced: bool,
    has_config: bool,
    frames: u64,
    /// The sum of all forward steps of the timestamps.
    played_ms: u64,
    /// The newest timestamp.
    time_ms: u64,
    /// Frames and media time since the last pause.
    run_frames: u64,
    run_ms: u64,
    /// The last pauses, the newest first; 0 where there was none.
    pauses_ms: [u64; 3],
    /// The sum of all pauses.
    paused_ms: u64,
    has_key_frame: bool,
    /// Its codec cannot be decoded without a configuration.
    needs_config: bool,
    /// It is MPEG audio of layer II, which FLV labels as MP3.
    is_mp2: bool,
}

/// What the ingest has measured of the encoder's settings.
#[derive(Clone, Copy, Debug, Default)]
pub struct Format<'a> {
    /// The name of the video codec, or empty.
    pub video: &'a str,
    /// The name of the audio codec, or empty.
    pub audio: &'a str,
    /// 0 until it is known.
    pub key_frame_interval_ms: u64,
    /// Codecs that HLS cannot carry.
    pub uncarried: &'a [String],
    /// Tracks that HLS carries and browsers cannot play: the kind of each, and the cause.
    pub unplayable: &'a [(&'a str, &'a str)],
    /// Live HLS has the audio in a form that browsers play.
    pub is_converted: bool,
    /// The publish is recorded, with its original audio.
    pub is_recorded: bool,
}

/// Follows one publish.
#[derive(Debug, Default)]
pub struct Watch {
    video: TrackWatch,
    audio: TrackWatch,
    any: Counted,
}

#[derive(Debug, Default)]
struct TrackWatch {
    frames: Counted,
    /// Uptime and played time of inspections that found new frames, back to the beginning of the speed window.
    marks: VecDeque<(Duration, u64)>,
}

/// The state of a track in one inspection.
struct Verdict {
    /// For how long no frame has arrived, if one is overdue.
    stopped: Option<Duration>,
    /// Media time in percent of wall time, if frames have arrived throughout the speed window.
    speed: Option<u64>,
}

/// A longer step of the timestamps is a pause.
const PAUSE_MS: u64 = 1_500;

/// A track is continuous after this many frames without a pause. One that has paused before must also have run for
/// [`RUN_MS`], because slides come with short transitions.
const RUN_FRAMES: u64 = 10;
const RUN_MS: u64 = 5_000;

/// The shortest speed window. Inspections are half a second apart, so a shorter one would be too coarse.
const WINDOW_MIN: Duration = Duration::from_secs(4);

/// Below these speeds, in percent of real time, a stream is slow or stands still.
const SLOW: u64 = 75;
const STILL: u64 = 10;

/// From this key frame interval on, viewers wait noticeably for their first frame, and HLS is more than 12 s behind.
const KEY_FRAMES_APART_MS: u64 = 4_500;

/// The bytes of an H.264 message before its picture.
const AVC_HEADER: usize = 5;

/// Codecs whose frames need a sequence header.
const CONFIGURED_CODECS: [&[u8; 4]; 3] = [b"avc1", b"hvc1", b"mp4a"];

/// For how much media time a track may lack its first key frame or its sequence header. A pull may join in the middle of a
/// group of pictures.
const UNDECODABLE_MS: u64 = 12_000;

/// Flash Player sends no frames of these codecs while the microphone is silent.
const VOICE_CODECS: [&str; 2] = ["Speex", "Nellymoser"];

impl Progress {
    /// Whether a frame of this kind has arrived.
    pub(crate) const fn has(&self, kind: Kind) -> bool {
        0 < match kind {
            Kind::Video => self.video.frames,
            Kind::Audio => self.audio.frames,
            Kind::Data => self.messages,
        }
    }

    /// Records that the encoder's SDP lists a track, so that missing frames of that track become a problem.
    pub const fn announce(&mut self, kind: Kind) {
        match kind {
            Kind::Video => self.video.is_announced = true,
            Kind::Audio => self.audio.is_announced = true,
            Kind::Data => {}
        }
    }

    /// Counts a frame.
    pub fn note(&mut self, frame: &Frame) {
        let track = match frame.kind {
            Kind::Video => &mut self.video,
            Kind::Audio => &mut self.audio,
            Kind::Data => return self.messages += u64::from(frame.class == Class::Data),
        };
        match frame.class {
            Class::Key | Class::Delta
                if frame.codec.0 == *b"avc1" && frame.payload.len() <= AVC_HEADER => {}
            Class::Key | Class::Delta | Class::Audio => {
                track.has_key_frame |= frame.class != Class::Delta;
                track.needs_config = CONFIGURED_CODECS.contains(&&frame.codec.0);
                track.is_mp2 = frame.codec.0 == *b".mp3"
                    && matches!(frame.payload[..], [_, 0xff, second, ..] if second & 0xe6 == 0xe4);
                track.note(frame.time.0);
            }
            Class::Config => (track.is_announced, track.has_config) = (true, true),
            // The encoder has ended the track on purpose.
            Class::Clear => *track = Track::default(),
            Class::Data | Class::Cut => {}
        }
    }
}

impl Track {
    fn note(&mut self, time_ms: u64) {
        let before = if self.frames == 0 {
            time_ms
        } else {
            self.time_ms
        };
        let step = time_ms.saturating_sub(before);
        // Tracks of a multitrack stream interleave, so only a long step back is a new clock.
        if time_ms >= before || before - time_ms > PAUSE_MS {
            self.time_ms = time_ms;
        }
        self.frames += 1;
        self.played_ms = self.played_ms.saturating_add(step);
        if step > PAUSE_MS {
            self.pauses_ms = [step, self.pauses_ms[0], self.pauses_ms[1]];
            self.paused_ms = self.paused_ms.saturating_add(step);
            (self.run_frames, self.run_ms) = (0, 0);
        } else {
            (self.run_frames, self.run_ms) = (self.run_frames + 1, self.run_ms + step);
        }
    }

    const fn is_continuous(&self) -> bool {
        let runs = self.run_frames >= RUN_FRAMES && (self.paused_ms == 0 || self.run_ms >= RUN_MS);
        // A camera that stutters is no slide show.
        let has_only_hiccups = self.played_ms >= RUN_MS && self.paused_ms <= self.played_ms / 4;
        runs || has_only_hiccups && self.frames > RUN_FRAMES
    }

    /// What a decoder has never got of the track.
    fn lacks(&self) -> Option<&'static str> {
        if self.played_ms < UNDECODABLE_MS {
            None
        } else if self.needs_config && !self.has_config {
            Some("sequence header")
        } else {
            (!self.has_key_frame).then_some("key frame")
        }
    }

    /// How long the next frame may take; `None` if the track promises none.
    fn timeout(&self, stall: Duration) -> Option<Duration> {
        if self.is_continuous() || self.frames == 0 && self.is_announced {
            return Some(stall);
        }
        let (shortest, longest) = (*self.pauses_ms.iter().min()?, *self.pauses_ms.iter().max()?);
        let is_regular = shortest > 0 && longest - shortest <= shortest / 10;
        is_regular.then(|| stall.max(Duration::from_millis(longest.saturating_mul(3))))
    }
}

impl TrackWatch {
    fn judge(&mut self, track: &Track, inspection: &Inspection) -> Verdict {
        let stall = inspection.settings.stall;
        let (now, window) = (inspection.now.uptime, stall.max(WINDOW_MIN));
        let still = self.frames.still_for(track.frames, inspection);
        if still >= window / 2 || track.frames == 0 {
            self.marks.clear();
        } else if still.is_zero() {
            self.marks.push_back((now, track.played_ms));
            while self.marks.get(1).is_some_and(|(at, _)| *at + window <= now) {
                self.marks.pop_front();
            }
        }
        let speed = self.marks.front().zip(self.marks.back());
        let speed = speed.filter(|(first, last)| last.0 - first.0 >= window);
        let speed = speed.and_then(|(first, last)| {
            let played = u128::from(last.1.checked_sub(first.1)?);
            (100 * played / (last.0 - first.0).as_millis())
                .try_into()
                .ok()
        });
        let is_overdue = track.timeout(stall).is_some_and(|it| still >= it);
        Verdict {
            stopped: is_overdue.then_some(still),
            speed,
        }
    }
}

impl Watch {
    /// `path` returns the path of the stream. It is called only for a finding, so a healthy stream costs no allocation.
    pub fn inspect(
        &mut self,
        progress: &Progress,
        format: Format<'_>,
        path: &dyn Fn() -> String,
        inspection: &mut Inspection,
    ) {
        let Progress {
            video,
            audio,
            messages,
        } = progress;
        let settings = inspection.settings;
        let video_verdict = self.video.judge(video, inspection);
        let mut audio_verdict = self.audio.judge(audio, inspection);
        let is_voice = VOICE_CODECS.iter().any(|it| format.audio.starts_with(it));
        audio_verdict.stopped.take_if(|_| is_voice);

        let media = video.frames + audio.frames;
        let silent = self.any.still_for(media, inspection);
        let has_stopped = video_verdict.stopped.or(audio_verdict.stopped).is_some();
        let is_silent = match media {
            0 if *messages > 0 && !has_stopped => false,
            0 => silent >= settings.stall,
            _ if has_stopped => silent >= settings.stall / 2,
            _ if is_voice || video.timeout(settings.stall).is_some() => false,
            _ => silent >= settings.long_stall(),
        };
        let mut find = |code, cause: &str, lasted| {
            inspection
                .find(code, Subject::stream(&path()), cause)
                .lasted = lasted;
        };
        if is_silent {
            let cause = "The encoder is connected, but sends nothing.";
            find(Code::NoMedia, cause, silent);
        } else {
            let tracks = [
                (Code::VideoStopped, "video", video, &video_verdict),
                (Code::AudioStopped, "audio", audio, &audio_verdict),
            ];
            for (code, name, track, verdict) in tracks {
                let Some(lasted) = verdict.stopped else {
                    continue;
                };
                let cause = match track.frames {
                    0 => format!("The encoder has announced {name}, but sends none."),
                    _ => format!("The {name} has stopped, while the other track goes on."),
                };
                find(code, &cause, lasted);
            }
        }

        let lacking =
            [("video", video), ("audio", audio)].map(|(name, it)| Some((name, it.lacks()?)));
        if let Some((name, what)) = lacking.into_iter().flatten().next() {
            let cause = format!("The {name} has no {what}, so nobody can play it.");
            find(Code::Undecodable, &cause, Duration::ZERO);
        }
        let speeds = || video_verdict.speed.into_iter().chain(audio_verdict.speed);
        if speeds().any(|speed| speed < STILL) {
            let cause = "Frames arrive, but their timestamps do not advance.";
            find(Code::TimeStopped, cause, settings.stall);
        } else if speeds().max().is_some_and(|speed| speed < SLOW) {
            let cause = "The stream arrives more slowly than real time, so viewers stall.";
            find(Code::EncoderSlow, cause, Duration::ZERO);
        } else if let Some((own, other)) = video_verdict.speed.zip(audio_verdict.speed)
            && video.is_continuous()
            && audio.is_continuous()
            && own.min(other).saturating_mul(100) < own.max(other).saturating_mul(SLOW)
        {
            let cause =
                "The clocks of audio and video run at different speeds, so the tracks drift apart.";
            // A jump of one clock changes its speed for one window.
            let finding = inspection.find(Code::OutOfSync, Subject::stream(&path()), cause);
            finding.confirm = 2 * settings.stall.max(WINDOW_MIN);
        }
        if audio.is_mp2 && !format.is_converted {
            let cause = "Browsers and FFmpeg's FLV reader cannot play MP2; send AAC, or install FFmpeg, which converts the audio.";
            let finding = inspection.find(Code::NotInHls, Subject::stream(&path()), cause);
            finding.subject.part = Some("MP2".to_owned());
        }

        // Slides have no frames between their key frames that a shorter interval could turn into one.
        let mut format = format;
        format.key_frame_interval_ms *= u64::from(video.is_continuous());
        for (code, part, cause) in format.faults() {
            let mut subject = Subject::stream(&path());
            subject.part = part.map(str::to_owned);
            let finding = inspection.find(code, subject, &cause);
            // The conversion of the audio needs a moment to start.
            if (code, part) == (Code::NotInBrowsers, Some("audio")) {
                finding.confirm = settings.stall;
            }
        }
    }
}

/// Follows one publish while it is on standby.
#[derive(Debug, Default)]
pub struct Standby(Counted);

impl Standby {
    /// `path` is as in [`Watch::inspect`].
    pub fn inspect(
        &mut self,
        progress: &Progress,
        priority: u8,
        path: &dyn Fn() -> String,
        inspection: &mut Inspection,
    ) {
        let (tracks, settings) = ([&progress.video, &progress.audio], inspection.settings);
        let silent = self.0.still_for(
            progress.messages + tracks[0].frames + tracks[1].frames,
            inspection,
        );
        let timeout = match tracks
            .iter()
            .filter_map(|it| it.timeout(settings.stall))
            .min()
        {
            Some(timeout) => timeout,
            None if tracks.iter().all(|it| it.frames == 0) && progress.messages == 0 => {
                settings.stall
            }
            None => settings.long_stall(),
        };
        if silent >= timeout {
            let cause = format!(
                "The source with priority {priority} is connected, but sends nothing, so it cannot go on air."
            );
            let mut subject = Subject::stream(&path());
            subject.part = Some(format!("priority {priority}"));
            inspection.find(Code::StandbySilent, subject, &cause).lasted = silent;
        }
    }
}

impl<'a> Format<'a> {
    /// What should be changed in the encoder's settings: the code, the codec or track if that is the part, and the cause.
    #[must_use]
    pub fn faults(&self) -> Vec<(Code, Option<&'a str>, String)> {
        let mut all = Vec::new();
        if self.key_frame_interval_ms >= KEY_FRAMES_APART_MS {
            let seconds = self.key_frame_interval_ms.saturating_add(500) / 1_000;
            let cause = format!("Key frames are {seconds} s apart; set 2 s in the encoder.");
            all.push((Code::KeyFrames, None, cause));
        }
        for codec in self.uncarried {
            let cause = format!("HLS and browsers cannot play {codec}; send H.264 and AAC.");
            all.push((Code::NotInHls, Some(codec.as_str()), cause));
        }
        for (track, cause) in self.unplayable {
            let cause = match (self.is_converted && *track == "audio", self.is_recorded) {
                (false, _) => (*cause).to_owned(),
                (true, true) => format!(
                    "The audio is converted for live viewers, but not in the recording. {cause}"
                ),
                (true, false) => continue,
            };
            all.push((Code::NotInBrowsers, Some(*track), cause));
        }
        let video = self.video;
        if !["", "H.264"].contains(&video) && !self.uncarried.iter().any(|it| it == video) {
            let cause = format!("Some browsers cannot play {video}; all play H.264.");
            all.push((Code::VideoCodec, None, cause));
        }
        all
    }
}
