//! Judges a push, a pull, a transcode or an exchange with a group.
//!
//! One failed attempt is no problem if the next one works: destinations drop connections now and then.

use std::time::Duration;

use model::Kind;

use crate::code::Code;
use crate::inspection::{Counted, Held, Inspection};
use crate::problem::Subject;

/// What a job does at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Activity {
    /// It has no lease yet.
    #[default]
    AwaitingLease,
    /// It waits for its stream, or has nothing to do.
    Idle,
    /// It listens for an SRT encoder.
    Listening,
    /// An attempt has begun, and has moved no media yet.
    Connecting,
    /// An attempt has moved media.
    Running,
    /// It waits for its next attempt.
    BackingOff,
}

/// Why the destination of a push does not get a frame of the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsent {
    /// The audio frame has come after the silence that took its place.
    Displaced,
    /// MPEG-TS cannot carry the codec of this track.
    NotCarried(Kind),
}

/// So many unsent frames in a row are a problem. A frame or two may overlap the end of a pause.
const UNSENT_FRAMES: u64 = 5;

/// What a job counts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress<'a> {
    /// What it does.
    pub activity: Activity,
    /// Whether it needs a key frame before it can move media.
    pub awaits_key_frame: bool,
    /// Whether it may take any time to connect.
    pub may_wait: bool,
    /// Bytes of media that it has sent or published.
    pub bytes: u64,
    /// Whether media waits for the destination or for FFmpeg. A job without input is not to blame for its silence.
    pub is_behind: bool,
    /// How often a slow destination has missed frames.
    pub skips: u64,
    /// Failed attempts.
    pub failures: u64,
    /// The message of the last failure.
    pub error: &'a str,
    /// Whether the last failure was a timeout, so that the job had made no progress for a while before it.
    pub has_timed_out: bool,
    /// Whether the last failure was that the destination of a push has another publisher under the name.
    pub is_destination_busy: bool,
    /// Whether a pull uses another URL than its first.
    pub is_on_fallback: bool,
    /// Why a pull publishes its stream without the source's audio.
    pub lost_audio: Option<&'a str>,
    /// How often the FFmpeg that converts its audio was replaced because it hung.
    pub audio_hangs: u64,
    /// Whether the conversion of its audio is seconds behind the video.
    pub is_audio_late: bool,
    /// How many frames of the stream a push has not sent, and the reason for the last one.
    pub unsent: Option<(u64, Unsent)>,
    /// Whether a viewer has chosen its stream, so that the name may not exist.
    pub is_unproven: bool,
    /// SRT handshakes that have failed for a wrong or missing passphrase.
    pub wrong_passphrases: u64,
}

/// Follows one job.
#[derive(Debug, Default)]
pub struct Watch {
    /// Follows its SRT connection.
    pub link: crate::link::Watch,
    failures: u64,
    failing: Option<Failing>,
    /// When the last series of failures began, the newest first.
    series: [Option<Duration>; 3],
    /// When media last waited for the destination, and when the destination last missed frames because of that.
    behind_at: Option<Duration>,
    skipped_at: Option<Duration>,
    /// The uptime at which the encoder of an SRT listener left.
    left_at: Option<Duration>,
    wrong_passphrases: u64,
    refused_at: Option<Duration>,
    has_run: bool,
    /// It has worked for long enough since its last failure.
    has_recovered: bool,
    bytes: Counted,
    skips: u64,
    working: Held,
    starting: Held,
    behind: Held,
    running: Held,
    audio_hangs: Counted,
    audio_late: Held,
    unsent: Counted,
    /// The count of unsent frames before their present series.
    unsent_before: u64,
    is_stalled: bool,
}

/// Failures without a healthy period between them.
#[derive(Debug)]
struct Failing {
    first: Duration,
    last: Duration,
    /// Once it is set, a short recovery does not end the problem.
    is_confirmed: bool,
}

impl Watch {
    /// Whether the job has run without moving media for [`stall`](crate::Settings::stall), as of the last inspection. If its
    /// stream is silent, the problem is the stream's and the job has none.
    #[must_use]
    pub const fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// `subject` is called only for a finding.
    pub fn inspect(
        &mut self,
        progress: &Progress<'_>,
        subject: &dyn Fn() -> Subject,
        inspection: &mut Inspection,
    ) {
        let still = self.bytes.still_for(progress.bytes, inspection);
        let running = (self.running).held_for(progress.activity == Activity::Running, inspection);
        self.is_stalled = still.min(running) >= inspection.settings.stall;
        let on_fallback = progress.is_on_fallback && progress.activity == Activity::Running;
        let cause = "The pull uses a fallback, because its first URL has failed.";
        let lost_audio = progress
            .lost_audio
            .filter(|_| progress.activity == Activity::Running);
        // The next FFmpeg may work before the loss is confirmed, although listeners have had a long silence.
        let since_hang = self.audio_hangs.still_for(progress.audio_hangs, inspection);
        let has_hung = progress.audio_hangs > 0 && since_hang < inspection.settings.stall;
        let hang = "The audio was missing for 10 s, because the FFmpeg that converts it hung.";
        let lost_audio = lost_audio.or(has_hung.then_some(hang));
        let found = [
            self.judge_encoder(progress, inspection),
            self.judge_failures(progress, still, inspection),
            self.judge_flow(progress, still, inspection),
            on_fallback.then_some((Code::OnFallback, cause, Duration::ZERO)),
            lost_audio.map(|cause| (Code::AudioLost, cause, Duration::ZERO)),
            self.judge_tracks(progress, inspection),
        ];
        // The first is the most specific, and the others are its consequences.
        if let Some((code, cause, lasted)) = found.into_iter().flatten().next() {
            // A viewer's typing error must not wake the operator.
            let code = if progress.is_unproven && progress.bytes == 0 {
                Code::DemandUnmet
            } else {
                code
            };
            let finding = inspection.find(code, subject(), cause);
            finding.lasted = lasted;
            // The timeout of the attempt has confirmed it already.
            if code == Code::JobFailed && progress.has_timed_out {
                finding.confirm = Duration::ZERO;
            }
        }
    }

    /// The bytes of a job may flow while one of its tracks is missing or late.
    fn judge_tracks(
        &mut self,
        progress: &Progress<'_>,
        inspection: &Inspection,
    ) -> Option<(Code, &'static str, Duration)> {
        let stall = inspection.settings.stall;
        let late = self.audio_late.held_for(progress.is_audio_late, inspection);
        let (frames, why) = progress.unsent.unwrap_or((0, Unsent::Displaced));
        if self.unsent.still_for(frames, inspection) >= 2 * stall {
            self.unsent_before = frames;
        }
        if frames.saturating_sub(self.unsent_before) >= UNSENT_FRAMES {
            let cause = match why {
                Unsent::Displaced => {
                    "The audio arrives seconds after its video, so the destination has got silence in its place."
                }
                Unsent::NotCarried(Kind::Video) => {
                    "The destination gets no video, because MPEG-TS cannot carry its codec; send H.264 or HEVC."
                }
                Unsent::NotCarried(Kind::Audio | Kind::Data) => {
                    "The destination gets no audio, because MPEG-TS cannot carry its codec; send AAC."
                }
            };
            return Some((Code::TrackNotSent, cause, Duration::ZERO));
        }
        let cause = "The audio falls behind the video, because the FFmpeg that converts the audio is too slow.";
        (late >= stall / 2).then_some((Code::AudioLate, cause, late))
    }

    fn judge_encoder(
        &mut self,
        progress: &Progress<'_>,
        inspection: &Inspection,
    ) -> Option<(Code, &'static str, Duration)> {
        let (now, settings) = (inspection.now.uptime, inspection.settings);
        let is_running = progress.activity == Activity::Running;
        let before = std::mem::replace(&mut self.wrong_passphrases, progress.wrong_passphrases);
        if is_running {
            (self.refused_at, self.left_at, self.has_run) = (None, None, true);
        } else if before != progress.wrong_passphrases {
            self.refused_at = Some(now);
        }
        if progress.activity == Activity::Listening && std::mem::take(&mut self.has_run) {
            self.left_at = Some(now);
        }
        let age = |at: Option<Duration>| {
            let age = at.map(|at| inspection.since(at));
            age.filter(|age| *age < settings.remember)
        };
        if age(self.refused_at).is_some() {
            let cause =
                "An SRT connection was refused, because the passphrases of its two ends differ.";
            return Some((Code::WrongPassphrase, cause, Duration::ZERO));
        }
        let away = age(self.left_at).filter(|away| *away >= settings.stall)?;
        let cause = "The SRT encoder has disconnected, and has not returned.";
        (progress.activity == Activity::Listening).then_some((Code::PublisherLost, cause, away))
    }

    fn judge_failures<'a>(
        &mut self,
        progress: &Progress<'a>,
        still: Duration,
        inspection: &Inspection,
    ) -> Option<(Code, &'a str, Duration)> {
        let (now, stall) = (inspection.now.uptime, inspection.settings.stall);
        let has_failed =
            std::mem::replace(&mut self.failures, progress.failures) != progress.failures;
        let works = match progress.activity {
            Activity::Running => !progress.is_behind,
            Activity::Idle | Activity::Listening => true,
            Activity::AwaitingLease | Activity::Connecting | Activity::BackingOff => false,
        };
        // A connection that has moved nothing since its beginning proves no repair.
        let idle = if progress.activity == Activity::Running {
            still
        } else {
            Duration::ZERO
        };
        let worked = self
            .working
            .held_for(works && !has_failed, inspection)
            .saturating_sub(idle);
        let long_stall = inspection.settings.long_stall();
        if has_failed && (self.failing.is_none() || self.has_recovered) {
            self.series = [Some(now), self.series[0], self.series[1]];
        }
        let flaps = self.series[2].is_some_and(|at| inspection.since(at) < long_stall);
        self.has_recovered = worked >= stall;
        if self.has_recovered && !flaps {
            self.failing = None;
        }
        if has_failed {
            let failing = self.failing.get_or_insert(Failing {
                first: now,
                last: now,
                is_confirmed: false,
            });
            failing.last = now;
            failing.is_confirmed |= progress.has_timed_out;
        }
        let failing = self.failing.as_mut()?;
        let lasted = inspection.since(failing.first);
        let is_down = !works && progress.activity != Activity::Running && lasted >= stall * 3 / 4;
        let repeats = failing.last - failing.first >= stall * 3 / 8;
        failing.is_confirmed |= is_down || repeats || flaps;
        let code = match progress.is_destination_busy {
            true => Code::DestinationBusy,
            false => Code::JobFailed,
        };
        (failing.is_confirmed).then_some((code, progress.error, lasted))
    }

    fn judge_flow(
        &mut self,
        progress: &Progress<'_>,
        still: Duration,
        inspection: &Inspection,
    ) -> Option<(Code, &'static str, Duration)> {
        let (activity, stall) = (progress.activity, inspection.settings.stall);
        let is_starting = matches!(activity, Activity::AwaitingLease | Activity::Connecting);
        let starting = self
            .starting
            .held_for(is_starting && !progress.may_wait, inspection);
        let is_behind = activity == Activity::Running && progress.is_behind;
        let behind = self.behind.held_for(is_behind, inspection);
        let is_within =
            |at: Option<Duration>, time| at.is_some_and(|at| inspection.since(at) < time);
        let now = Some(inspection.now.uptime);
        self.behind_at = now.filter(|_| is_behind).or(self.behind_at);
        // A reader also skips over a gap in the stream.
        if std::mem::replace(&mut self.skips, progress.skips) != progress.skips
            && is_within(self.behind_at, stall)
        {
            self.skipped_at = now;
        }
        let has_skipped = is_within(self.skipped_at, 2 * stall);
        let start_max = match progress.awaits_key_frame {
            true => stall * 3 / 2,
            false => stall,
        };

        if starting >= start_max {
            let cause = match activity == Activity::AwaitingLease {
                true => {
                    "The job has no lease: the origins have no majority, or another worker still holds it."
                }
                false => "The job has started, but has moved no media yet.",
            };
            Some((Code::JobStalled, cause, starting))
        } else if behind.min(still) >= stall * 3 / 4 {
            let cause = "The stream goes on, but the destination or FFmpeg takes nothing.";
            Some((Code::JobStalled, cause, still))
        } else if behind >= stall / 2 && behind - still.min(behind) >= stall / 4 || has_skipped {
            let cause = "The destination or FFmpeg is slower than the stream.";
            Some((Code::JobLagging, cause, behind))
        } else {
            None
        }
    }
}
