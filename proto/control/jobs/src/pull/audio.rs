//! Keeps, drops or converts the audio of a pull. Video passes at once.
//!
//! FFmpeg gets the source's times without their jumps and long pauses. It fills short gaps and absorbs drift, so that its
//! output follows those times. [`Splice`]s then give each converted frame the source's time back.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use amf::Value;
use bytes::Bytes;
use flv::file::Tag;
use model::{Class, FourCc, Frame, Kind, MediaTime};
use segment::timeline::is_media;

use super::matroska::{self, Format};
use crate::limits::STALL;
use crate::wire::Failure;
use crate::{Definition, Retries};

/// What a pull does with the audio of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// It stays as it is.
    Keep,
    /// It is not published.
    Drop,
    /// The first track becomes AAC that browsers play. Further tracks are published only if they are AAC.
    Convert,
    /// Only Opus, AC-3 and E-AC-3 become AAC, for the destination of a push.
    ForDestination,
    /// The first track becomes Opus in stereo, for WebRTC.
    MakeOpus,
}

/// What the driver must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AudioAction {
    /// Publishes a frame.
    Publish(Frame),
    /// Starts an FFmpeg with [`crate::ffmpeg::convert`]. If there is one, the new one replaces it.
    Start,
    /// Writes to FFmpeg, unless too much waits for it already.
    Write(Bytes),
    /// Ends FFmpeg.
    Stop,
    /// The stream lacks its audio for this reason. `None` when the audio is back.
    Lost(Option<Failure>),
}

/// The audio of one publish. See the [module](self). Drain [`Self::poll`] after every other call.
#[derive(Debug)]
pub struct Audio {
    treatment: Treatment,
    /// The codec and the configuration of the first track.
    config: Option<(FourCc, Bytes)>,
    process: Option<Process>,
    retries: Retries,
    /// The next FFmpeg starts no earlier.
    due: Option<Instant>,
    is_lost: bool,
    actions: VecDeque<AudioAction>,
}

/// One FFmpeg.
#[derive(Debug)]
struct Process {
    format: Format,
    started: Instant,
    /// The oldest applies to FFmpeg's next frame, and the newest to the source's next frame.
    splices: VecDeque<Splice>,
    /// The last frame that FFmpeg was given: its time for FFmpeg, and when it arrived.
    written: i64,
    written_at: Instant,
    /// The usual distance between the source's frames.
    step: i64,
    /// The time of the last frame that FFmpeg has written.
    read: i64,
    /// Converted frames before this time are not published.
    late: i64,
    /// Since when FFmpeg has had enough input to write something.
    awaited: Option<Instant>,
    /// FFmpeg's configuration, until its first frame.
    config: Option<Frame>,
}

/// From a time of FFmpeg on, the source's times differ from FFmpeg's by an offset.
#[derive(Clone, Copy, Debug)]
struct Splice {
    from: i64,
    offset: i64,
}

const AAC: FourCc = FourCc(*b"mp4a");

/// The audio codecs that most destinations refuse.
const REPLACED: [&[u8; 4]; 3] = [b"Opus", b"ac-3", b"ec-3"];

/// The time of FFmpeg's first frame. The encoder begins somewhat before its input.
pub(super) const FIRST_MS: i64 = 10_000;

/// FFmpeg writes times of 31 bits, so it is replaced after 23 days.
const LAST_MS: i64 = 2_000_000_000;

/// FFmpeg itself handles the steps in this range. Others are spliced.
const STEPS_MS: std::ops::RangeInclusive<i64> = -100..=1_100;

/// The longest pause before another FFmpeg.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// After a pause of this length, the frames that the encoder has kept would come too late.
const LATE: Duration = Duration::from_secs(1);

/// A healthy FFmpeg keeps at most two [steps](STEPS_MS) of its input.
const LAG_MAX_MS: i64 = 3_000;

/// Bytes of a frame that is converted. FLAC has the largest ones.
const FRAME_MAX: usize = 32 * 1024;

/// Splices that wait for FFmpeg's output. A source with more has no usable clock.
const SPLICES_MAX: usize = 1_024;

impl Treatment {
    /// The treatment of a rule, for a source that is or is not RTMP.
    #[must_use]
    pub const fn of(rule: &Definition, is_rtmp: bool) -> Self {
        if rule.drop_audio {
            Self::Drop
        } else if rule.copy_audio || is_rtmp {
            Self::Keep
        } else {
            Self::Convert
        }
    }
}

impl Audio {
    /// `seed` is for the jitter of back-offs.
    #[must_use]
    pub const fn new(treatment: Treatment, seed: u64) -> Self {
        Self {
            treatment,
            config: None,
            process: None,
            retries: Retries::new(PAUSE_MAX, seed),
            due: None,
            is_lost: false,
            actions: VecDeque::new(),
        }
    }

    /// What becomes of the audio.
    #[must_use]
    pub const fn treatment(&self) -> Treatment {
        self.treatment
    }

    /// Takes the source's next frame, of any kind.
    pub fn push(&mut self, frame: Frame, now: Instant) {
        let frame = match (frame.kind, self.treatment) {
            (Kind::Video, _) | (_, Treatment::Keep) => Some(frame),
            (Kind::Data, _) => Some(self.describe(frame)),
            (Kind::Audio, Treatment::Drop) => None,
            (Kind::Audio, Treatment::Convert | Treatment::ForDestination | Treatment::MakeOpus) => {
                self.convert(frame, now)
            }
        };
        self.actions.extend(frame.map(AudioAction::Publish));
    }

    /// FFmpeg has written a tag.
    pub fn handle_output(&mut self, tag: Tag) {
        let Some(process) = self.process.as_mut() else {
            return;
        };
        let time = i64::from(tag.time);
        let frame = flv::frame(Kind::Audio, MediaTime(0), tag.payload);
        let frame = frame.ok().flatten();
        let Some(frame) = frame.filter(|_| tag.type_id == flv::type_id(Kind::Audio)) else {
            return;
        };
        if frame.class == Class::Config {
            process.config = Some(frame);
            return;
        }
        (process.read, process.awaited) = (time, None);
        while process.splices.get(1).is_some_and(|it| it.from <= time) {
            process.splices.pop_front();
        }
        let offset = process.splices.front().map_or(0, |it| it.offset);
        if time < process.late {
            return;
        }
        let time = MediaTime(time.wrapping_add(offset).max(0).cast_unsigned());
        let frames = process.config.take().into_iter().chain([frame]);
        self.actions
            .extend(frames.map(|it| AudioAction::Publish(Frame { time, ..it })));
        self.recover();
    }

    /// FFmpeg has ended, or has not started.
    pub fn handle_exit(&mut self, failure: &Failure, now: Instant) {
        let Some(process) = self.process.take() else {
            return;
        };
        let lasted = now.saturating_duration_since(process.started);
        self.due = Some(now + self.retries.pause(true, lasted));
        self.is_lost = true;
        let codec = if self.treatment == Treatment::MakeOpus {
            "Opus"
        } else {
            "AAC"
        };
        let why = format!(
            "the stream has no audio, because it cannot be converted to {codec}: {}",
            failure.message
        );
        let lost = AudioAction::Lost(Some(Failure::new(&failure.code, &why)));
        self.actions.extend([AudioAction::Stop, lost]);
    }

    /// Gives up an FFmpeg that hangs. Returns whether it has.
    pub fn handle_tick(&mut self, now: Instant) -> bool {
        let awaited = self.process.as_ref().and_then(|it| it.awaited);
        let hangs = awaited.is_some_and(|since| now >= since + STALL);
        if hangs {
            let why = format!("FFmpeg has written nothing for {} s", STALL.as_secs());
            self.handle_exit(&Failure::new("ffmpeg", &why), now);
        }
        hangs
    }

    /// Whether FFmpeg is so far behind that listeners notice. The video does not wait for the audio.
    #[must_use]
    pub fn is_late(&self) -> bool {
        (self.process.as_ref())
            .is_some_and(|it| it.written - it.read > LAG_MAX_MS && it.read > FIRST_MS)
    }

    /// The next thing to do.
    pub fn poll(&mut self) -> Option<AudioAction> {
        self.actions.pop_front()
    }

    /// Returns the frame if it needs no conversion.
    fn convert(&mut self, frame: Frame, now: Instant) -> Option<Frame> {
        if segment::track_id(&frame) != 0 {
            return (frame.codec == AAC || self.treatment == Treatment::ForDestination)
                .then_some(frame);
        }
        let data = flv::content(Kind::Audio, &frame.payload)?.data;
        if frame.class == Class::Config && frame.slot.0 == 0 {
            self.config = Some((frame.codec, data.clone()));
        }
        let config = self.config.as_ref();
        let config = config.filter(|it| it.0 == frame.codec).map(|it| &it.1);
        let passes = match &frame.codec.0 {
            codec if self.treatment == Treatment::ForDestination => !REPLACED.contains(&codec),
            _ if self.treatment == Treatment::MakeOpus => false,
            // Browsers do not play channel configuration 0.
            b"mp4a" => config.is_none_or(|it| flv::aac::has_standard_layout(it)),
            // Only FLV has these, and it is published as an RTMP source is.
            b"lpcm" | b"adpc" | b"nmos" | b"spex" => true,
            _ => false,
        };
        if passes {
            if self.process.take().is_some() {
                self.actions.push_back(AudioAction::Stop);
            }
            self.recover();
            return Some(frame);
        }
        if is_media(&frame) && data.len() <= FRAME_MAX {
            let format = Format::of(frame.codec, config, &data)?;
            self.write(format, frame.time.0.cast_signed(), &data, now);
        }
        None
    }

    fn write(&mut self, format: Format, time: i64, data: &[u8], now: Instant) {
        let fits = |it: &Process| it.format == format && it.written < LAST_MS;
        if !self.process.as_ref().is_some_and(fits) {
            if self.due.is_some_and(|due| now < due) {
                return;
            }
            // A source that changes its format with each frame must not start as many processes.
            self.due = Some(now + LATE);
            let header = AudioAction::Write(format.header());
            self.actions.extend([AudioAction::Start, header]);
            self.process = Some(Process::new(format, time, now));
        }
        if let Some(ms) = self.process.as_mut().and_then(|it| it.place(time, now)) {
            let cluster = matroska::cluster(ms, data);
            self.actions.push_back(AudioAction::Write(cluster));
        }
    }

    fn recover(&mut self) {
        if std::mem::take(&mut self.is_lost) {
            self.actions.push_back(AudioAction::Lost(None));
        }
    }

    /// Makes `onMetaData` name the audio that is published. The first playlist would wait for a track that was dropped.
    fn describe(&self, frame: Frame) -> Frame {
        let replaced = REPLACED.map(|it| Value::from(f64::from(u32::from_be_bytes(*it))));
        let rewrite = || {
            let values = amf::amf0::read_all(&frame.payload).ok()?;
            let pairs = values.get(1)?.pairs()?.iter().filter_map(|(key, value)| {
                let value = match (&**key, self.treatment) {
                    ("audiocodecid", Treatment::Convert) => Value::from(10.0),
                    ("audiocodecid", Treatment::ForDestination) if replaced.contains(value) => {
                        Value::from(10.0)
                    }
                    (_, Treatment::ForDestination) => value.clone(),
                    (key, _) if key.starts_with("audio") || key == "stereo" => return None,
                    _ => value.clone(),
                };
                Some((key.clone(), value))
            });
            amf::amf0::write_all(&[values.first()?.clone(), Value::ecma_array(pairs)]).ok()
        };
        let is_metadata = frame.class == Class::Config && frame.slot == flv::METADATA_SLOT;
        match is_metadata.then(rewrite).flatten() {
            Some(payload) => Frame { payload, ..frame },
            None => frame,
        }
    }
}

impl Process {
    fn new(format: Format, time: i64, now: Instant) -> Self {
        let (from, offset) = (0, time.wrapping_sub(FIRST_MS));
        Self {
            format,
            started: now,
            splices: [Splice { from, offset }].into(),
            written: FIRST_MS,
            written_at: now,
            step: 20,
            read: FIRST_MS,
            // The encoder's first frame is silence from before its input.
            late: FIRST_MS,
            awaited: None,
            config: None,
        }
    }

    /// FFmpeg's time for the source's next frame; `None` if the frame is dropped.
    fn place(&mut self, time: i64, now: Instant) -> Option<u32> {
        let offset = self.splices.back().map_or(0, |it| it.offset);
        let step = time.wrapping_sub(offset).wrapping_sub(self.written);
        if STEPS_MS.contains(&step) {
            self.written += step.max(0);
            if (1..=200).contains(&step) {
                self.step = step;
            }
        } else if self.splices.len() < SPLICES_MAX {
            self.written += self.step;
            let (from, offset) = (self.written, time.wrapping_sub(self.written));
            self.splices.push_back(Splice { from, offset });
            if now >= self.written_at + LATE {
                self.late = from;
            }
        } else {
            return None;
        }
        self.written_at = now;
        if self.written > self.read + 2 * STEPS_MS.end() {
            self.awaited.get_or_insert(now);
        }
        u32::try_from(self.written).ok()
    }
}

#[cfg(test)]
#[allow(
    clippy::disallowed_methods,
    reason = "a test needs one instant to count from"
)]
mod tests {
    use remux::audio::{Codec, frame};

    use super::*;

    #[test]
    fn ffmpeg_is_replaced_before_its_clock_overflows() {
        let (mut audio, start) = (Audio::new(Treatment::Convert, 1), Instant::now());
        let starts = [0, 1, 2].map(|second| {
            let g711 = frame(Codec::Alaw, 0, MediaTime(second * 1_000), b"a");
            audio.push(g711, start + Duration::from_secs(second));
            if second == 0 {
                // The next frame is the first beyond the limit.
                let process = audio.process.as_mut().unwrap();
                process.written = LAST_MS - 1;
                process.splices[0].offset = 1 - LAST_MS;
            }
            std::iter::from_fn(|| audio.poll()).any(|it| it == AudioAction::Start)
        });
        assert_eq!((starts, audio.is_lost), ([true, false, true], false));
    }
}
