//! The frames that the destination of a push gets.
//!
//! YouTube shows no video without audio. So while video goes on alone, a [`Feed`] adds silence: in the format of the stream's
//! audio, or as AAC if the stream has had none.

mod destination;

use std::collections::VecDeque;

use amf::Value;
use bytes::Bytes;
use media::{Configs, Limits};
use model::{Class, FourCc, Frame, Kind, MediaTime, Slot};
use segment::silence::Quiet;
use segment::timeline::is_media;

pub use self::destination::{EARLY, Linger, Skipping, Tick, closed_by};

/// See the [module](self). Drain [`Self::poll`] after each call.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Feed {
    /// `None` if the rule wants no silence.
    filler: Option<Filler>,
    configs: Configs,
    /// Whether the destination has the configurations.
    has_begun: bool,
    /// Whether the audio configuration is [`AAC`], and not one of the stream.
    is_invented: bool,
    /// After a change of connection, video waits for a key frame until this time.
    skips_until: Option<u64>,
    /// The times of the newest frames that were passed on.
    video: Option<u64>,
    audio: Option<u64>,
    ready: VecDeque<Frame>,
    /// See [`Self::with_audio_first`].
    awaits_audio: bool,
    /// See [`Self::take_displaced`].
    has_displaced: bool,
}

#[derive(Debug, Default)]
struct Filler {
    /// The newest audio frame of the stream, unless a configuration has followed it.
    like: Option<Frame>,
    /// Whether the stream has had an audio configuration or frame.
    has_audio: bool,
    /// How far that frame was behind the video.
    lag_ms: u64,
    /// The greatest such distance in the last [`LATE_KEPT_MS`], and the time of its frame. Audio that comes in long packets is late
    /// again and again, and silence must not take its place.
    latest: (u64, u64),
    /// The time of the first video frame since the newest audio frame, and when it came.
    alone: Option<(u64, u64)>,
    run: Option<Run>,
    /// The end of the newest silent frame.
    until: u64,
}

/// Silent frames in a row. Their times are counted in samples, so they do not drift.
#[derive(Debug)]
struct Run {
    quiet: Quiet,
    from: u64,
    frames: u64,
}

/// The configuration of AAC-LC in stereo at 48 kHz, which is the default of OBS.
const AAC: &[u8] = b"\xaf\0\x11\x90";

/// Audio has paused when video has advanced alone by this many milliseconds, and [`PAUSE_REAL_MS`] have really passed. Some
/// muxers send the tracks in alternating runs, each at once.
const PAUSE_MS: u64 = 1_000;
const PAUSE_REAL_MS: u64 = 500;

/// The wait for audio that has no configuration, such as MP3. MediaMTX ignores tracks that begin after 2 s.
const FIRST_AUDIO_MS: u64 = 500;

/// That wait if `onMetaData` names audio.
const ANNOUNCED_AUDIO_MS: u64 = 1_900;

/// That wait if the destination has the audio's configuration. A push may begin between two long packets of audio.
const CONFIGURED_AUDIO_MS: u64 = 3_000;

/// For how long one late audio frame lengthens the wait for the next ones.
const LATE_KEPT_MS: u64 = 30_000;

/// The frames that wait for the first audio, at most. The clock of the video may stand still.
const WAITING_MAX: usize = 256;

/// Silence ends this much before the time at which the stream's audio could return.
const MARGIN_MS: u64 = 100;

/// The most silence that is added at once, after a gap in the video.
const GAP_MS: u64 = 15_000;

/// How long a push waits for a key frame when it changes its connection. Video with intra-refresh has none.
pub const KEY_WAIT_MS: u64 = 10_000;

impl Feed {
    /// `adds_silence` is false if the destination gets only the frames of the stream.
    #[must_use]
    pub fn new(adds_silence: bool) -> Self {
        Self {
            filler: adds_silence.then(Filler::default),
            ..Self::default()
        }
    }

    /// Holds video back until the stream's audio or the silence begins. Receivers of MPEG-TS ignore tracks that the first table
    /// does not list.
    #[must_use]
    pub const fn with_audio_first(mut self) -> Self {
        self.awaits_audio = self.filler.is_some();
        self
    }

    /// Takes the next frame of track 0, with its time for the destination. `now_ms` is from any monotonic clock.
    pub fn push(&mut self, frame: &Frame, time: MediaTime, now_ms: u64) {
        let frame = Frame {
            time,
            ..frame.clone()
        };
        if matches!(frame.class, Class::Config | Class::Clear) {
            return self.configure(frame);
        }
        let is_wanted = match frame.kind {
            Kind::Video if is_media(&frame) => self.take_video(&frame, now_ms),
            Kind::Audio if is_media(&frame) => self.take_audio(&frame),
            Kind::Video | Kind::Audio | Kind::Data => true,
        };
        if is_wanted {
            self.begin();
            self.emit(frame);
        }
    }

    /// Sends the configurations, unless the destination has them. They wait for the first frame, which decides whether the
    /// metadata must announce silence.
    pub fn begin(&mut self) {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.emit_configs(|_| true);
        }
    }

    /// Whether another connection can begin with this frame.
    #[must_use]
    pub fn may_begin_with(&self, frame: &Frame) -> bool {
        frame.class == Class::Key || self.video.is_none()
    }

    /// The following frames go to another connection. Times continue.
    pub fn restart(&mut self) {
        self.ready.clear();
        self.has_begun = false;
        self.skips_until = self.video.map(|newest| newest + KEY_WAIT_MS);
    }

    /// The next frame for the destination.
    pub fn poll(&mut self) -> Option<Frame> {
        if self.awaits_audio {
            let first = self.ready.iter().position(|it| it.kind == Kind::Audio);
            self.awaits_audio = first.is_none() && self.ready.len() < WAITING_MAX;
            if self.awaits_audio {
                return None;
            }
            if let Some(audio) = first.and_then(|it| self.ready.remove(it)) {
                let configs = self
                    .ready
                    .iter()
                    .take_while(|it| it.kind != Kind::Audio && it.class == Class::Config);
                self.ready.insert(configs.count(), audio);
            }
        }
        self.ready.pop_front()
    }

    /// Whether an audio frame was dropped since the last call, because silence had taken its place.
    pub const fn take_displaced(&mut self) -> bool {
        std::mem::replace(&mut self.has_displaced, false)
    }

    /// The greatest time that was passed on.
    #[must_use]
    pub fn newest(&self) -> MediaTime {
        MediaTime(self.video.max(self.audio).unwrap_or_default())
    }

    fn configure(&mut self, config: Frame) {
        self.configs.note(&config, &Limits::DEFAULT);
        if let Some(filler) = self.filler.as_mut().filter(|_| config.kind == Kind::Audio) {
            (filler.like, filler.run, filler.has_audio) = (None, None, true);
            self.is_invented = false;
        }
        if self.has_begun {
            self.emit(config);
        }
    }

    /// Adds the silence before a video frame. Returns whether the frame is sent.
    fn take_video(&mut self, frame: &Frame, now_ms: u64) -> bool {
        let time = frame.time.0;
        let is_start = |until: &mut u64| frame.class == Class::Key || time >= *until;
        self.skips_until.take_if(is_start);
        if self.skips_until.is_some() {
            return false;
        }
        let Some(filler) = &mut self.filler else {
            return true;
        };
        let (since, since_real) = *filler.alone.get_or_insert((time, now_ms));
        let alone_ms = time.saturating_sub(since);
        if filler.has_audio {
            let pause = match self.audio {
                Some(_) => PAUSE_MS + filler.latest.0.saturating_sub(filler.lag_ms),
                None => CONFIGURED_AUDIO_MS,
            };
            if alone_ms >= pause && now_ms.saturating_sub(since_real) >= PAUSE_REAL_MS {
                let until = time.saturating_sub(filler.lag_ms + MARGIN_MS);
                self.fill(since, until);
            }
        } else if self.is_invented || alone_ms >= self.first_audio_wait() {
            self.invent();
            self.fill(since, time);
        }
        true
    }

    /// Ends a pause at an audio frame. Returns whether the frame is sent: silence may have taken its place.
    fn take_audio(&mut self, frame: &Frame) -> bool {
        let time = frame.time.0;
        if self.filler.as_ref().is_some_and(|it| it.run.is_some()) {
            self.fill(time, time);
        }
        let Some(filler) = &mut self.filler else {
            return true;
        };
        (filler.alone, filler.has_audio) = (None, true);
        let lag = self.video.unwrap_or_default().saturating_sub(time);
        if lag >= filler.latest.0 || time > filler.latest.1 + LATE_KEPT_MS {
            filler.latest = (lag, time);
        }
        if time < filler.until {
            self.has_displaced = true;
            return false;
        }
        (filler.like, filler.run) = (Some(frame.clone()), None);
        filler.lag_ms = lag;
        if std::mem::take(&mut self.is_invented) {
            self.configs.note(&invented(Class::Clear), &Limits::DEFAULT);
        }
        true
    }

    /// How long video goes on alone before a stream counts as one without audio.
    fn first_audio_wait(&self) -> u64 {
        let mut configs = self.configs.frames().iter();
        match configs.find(|it| (it.kind, it.slot) == (Kind::Data, flv::METADATA_SLOT)) {
            Some(metadata) if with_audio(metadata).is_some() => 0,
            Some(_) => ANNOUNCED_AUDIO_MS,
            None => FIRST_AUDIO_MS,
        }
    }

    fn invent(&mut self) {
        if !std::mem::replace(&mut self.is_invented, true) {
            self.configs
                .note(&invented(Class::Config), &Limits::DEFAULT);
            if self.has_begun {
                self.emit_configs(|it| it.kind == Kind::Audio || with_audio(it).is_some());
            }
        }
    }

    /// Adds the silent frames that end by `until`. They begin at `first` if the destination has had no audio.
    fn fill(&mut self, first: u64, until: u64) {
        self.begin();
        let Some(filler) = &mut self.filler else {
            return;
        };
        if filler.run.is_none()
            && let Some(quiet) = Quiet::of(self.configs.frames(), filler.like.as_ref())
        {
            let length = u64::from(quiet.samples) * 1_000 / u64::from(quiet.rate);
            let from = match &filler.like {
                Some(like) => like.time.0 + length,
                None => self.audio.map_or(first, |newest| newest + length),
            };
            let (from, frames) = (from.max(filler.until), 0);
            filler.run = Some(Run {
                quiet,
                from,
                frames,
            });
        }
        let Some(run) = &mut filler.run else { return };
        if until > run.time(0) + GAP_MS {
            (run.from, run.frames) = (until - GAP_MS, 0);
        }
        while run.time(1) <= until {
            let time = MediaTime(run.time(0));
            (self.audio, filler.until) = (Some(time.0), run.time(1));
            let silent = run.quiet.frame.clone();
            self.ready.push_back(Frame { time, ..silent });
            run.frames += 1;
        }
    }

    fn emit_configs(&mut self, is_wanted: impl Fn(&Frame) -> bool) {
        let configs = self.configs.frames().clone();
        for config in configs.iter().filter(|it| is_wanted(it)) {
            let time = match config.kind {
                Kind::Data => self.newest(),
                Kind::Video | Kind::Audio => MediaTime(0),
            };
            self.emit(Frame {
                time,
                ..config.clone()
            });
        }
    }

    /// Passes a frame on, never earlier than the one before it in its track.
    fn emit(&mut self, mut frame: Frame) {
        match frame.kind {
            Kind::Video | Kind::Audio => {
                let is_video = frame.kind == Kind::Video;
                let newest = if is_video {
                    &mut self.video
                } else {
                    &mut self.audio
                };
                frame.time.0 = frame.time.0.max(newest.unwrap_or_default());
                if frame.class != Class::Config {
                    *newest = Some(frame.time.0);
                }
            }
            Kind::Data if self.is_invented => {
                frame.payload = with_audio(&frame).unwrap_or(frame.payload);
            }
            Kind::Data => {}
        }
        self.ready.push_back(frame);
    }
}

impl Run {
    /// The time of the next frame, or of one that is so many later.
    fn time(&self, later: u64) -> u64 {
        let samples = (self.frames + later) * u64::from(self.quiet.samples);
        self.from + samples * 1_000 / u64::from(self.quiet.rate)
    }
}

const fn invented(class: Class) -> Frame {
    Frame {
        kind: Kind::Audio,
        class,
        slot: Slot(0),
        codec: FourCc(*b"mp4a"),
        time: MediaTime(0),
        payload: Bytes::from_static(AAC),
    }
}

/// If a frame is `onMetaData` that names no audio: its payload with the fields for [`AAC`].
fn with_audio(frame: &Frame) -> Option<Bytes> {
    if (frame.kind, frame.class, frame.slot) != (Kind::Data, Class::Config, flv::METADATA_SLOT) {
        return None;
    }
    let mut values = amf::amf0::read_all(&frame.payload).ok()?;
    let fields = values.get(1)?.pairs()?;
    let is_about_audio = |(name, value): &(std::sync::Arc<str>, Value)| {
        name.starts_with("audio") && !value.is_nothing()
    };
    if fields.iter().any(is_about_audio) {
        return None;
    }
    let added = [
        ("audiocodecid", Value::from(10.0)),
        ("audiosamplerate", Value::from(48_000.0)),
        ("audiosamplesize", Value::from(16.0)),
        ("audiochannels", Value::from(2.0)),
        ("stereo", Value::from(true)),
    ];
    let is_replaced = |name: &str| added.iter().any(|(own, _)| *own == name);
    let mut all: Vec<_> = fields
        .iter()
        .filter(|it| !is_replaced(&it.0))
        .cloned()
        .collect();
    all.extend(added.map(|(name, value)| (name.into(), value)));
    values[1] = Value::ecma_array(all);
    amf::amf0::write_all(&values).ok()
}
