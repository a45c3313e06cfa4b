//! Turns the progress of attempts into the job's status, and into events for the log, spans and metrics.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use problems::job::{Unsent, Watch};

use super::Runner;
use crate::fallback::Memo;
use crate::wire::{Failure, Link, State, Status};

/// A failure after media has flowed for this long is news, even if its reason is that of the last failure.
const RECOVERED_AFTER: Duration = Duration::from_secs(5);

/// What the driver logs, traces, counts and reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The job has this new state. The origins need a report.
    Entered(State),
    /// Another part of the status has changed that the origins need at once.
    Changed,
    /// Media has begun to flow.
    Began {
        /// The last failure was a repetition, so this beginning is probably one, too.
        is_repeated: bool,
    },
    /// Media no longer flows. Each [`Self::Began`] has one such event.
    Ended,
    /// An attempt has failed.
    Failed {
        /// The reason.
        failure: Failure,
        /// The last error was the same, and the job has not recovered since.
        is_repeated: bool,
    },
    /// Something has failed, and the attempt continues.
    Fault {
        /// The reason.
        failure: Failure,
        /// The last error was the same.
        is_repeated: bool,
    },
}

/// What a job knows about its attempts besides its [`Status`].
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Progress {
    /// When the job entered its state.
    entered: Instant,
    is_failure_repeated: bool,
    /// The number of the last failure that was a timeout although its code does not say so.
    pub(super) timeout: Option<u64>,
    pub(super) is_behind: bool,
    pub(super) is_on_spare_url: bool,
    pub(super) lost_audio: Option<String>,
    pub(super) audio_hangs: u64,
    pub(super) is_audio_late: bool,
    pub(super) unsent: Option<(u64, Unsent)>,
    pub(super) watch: Watch,
    events: VecDeque<Event>,
}

impl Progress {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            entered: now,
            is_failure_repeated: false,
            timeout: None,
            is_behind: false,
            is_on_spare_url: false,
            lost_audio: None,
            audio_hangs: 0,
            is_audio_late: false,
            unsent: None,
            watch: Watch::default(),
            events: VecDeque::new(),
        }
    }
}

impl Runner {
    /// What the worker reports about the job. The driver fills in [`Status::since`] with the date of [`Self::entered`].
    #[must_use]
    pub const fn status(&self) -> &Status {
        &self.status
    }

    /// When the present state began.
    #[must_use]
    pub const fn entered(&self) -> Instant {
        self.progress.entered
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.progress.events.pop_front()
    }

    /// The attempt is in this state.
    pub fn handle_state(&mut self, state: State, now: Instant) {
        let before = std::mem::replace(&mut self.status.state, state);
        if before == state {
            return;
        }
        let progress = &mut self.progress;
        progress.entered = now;
        (progress.is_behind, progress.is_audio_late) = (false, false);
        progress.events.push_back(Event::Entered(state));
        if state == State::Running {
            let is_repeated = progress.is_failure_repeated;
            progress.events.push_back(Event::Began { is_repeated });
        } else if before == State::Running {
            progress.events.push_back(Event::Ended);
        }
    }

    /// Counts a failure. An attempt calls this when it recovers by itself; otherwise it ends with the failure.
    pub fn handle_failure(&mut self, failure: Failure, now: Instant) {
        let has_recovered =
            self.status.state == State::Running && now >= self.progress.entered + RECOVERED_AFTER;
        let is_repeated = !has_recovered && self.status.error.as_ref() == Some(&failure);
        self.progress.is_failure_repeated = is_repeated;
        self.status.failures += 1;
        self.status.error = Some(failure.clone());
        self.progress.events.push_back(Event::Failed {
            failure,
            is_repeated,
        });
        self.handle_state(State::Waiting, now);
    }

    /// Something has failed, and the attempt continues. The failure becomes the job's last error, and is not counted.
    pub fn handle_fault(&mut self, failure: Failure) {
        let is_repeated = self.status.error.replace(failure.clone()).as_ref() == Some(&failure);
        self.progress.events.push_back(Event::Fault {
            failure,
            is_repeated,
        });
        if !is_repeated {
            self.progress.events.push_back(Event::Changed);
        }
    }

    /// The worker drops the job.
    pub fn stop(&mut self, now: Instant) {
        self.handle_state(State::Idle, now);
    }

    /// The attempt has sent or published this much media.
    pub const fn handle_media(&mut self, bytes: usize) {
        self.status.bytes += bytes as u64;
    }

    /// A slow destination has missed frames.
    pub const fn handle_skip(&mut self) {
        self.status.skips += 1;
    }

    /// The attempt is about to fail for lack of progress.
    pub const fn handle_stall(&mut self) {
        self.progress.timeout = Some(self.status.failures + 1);
    }

    /// The FFmpeg that converts the audio has hung, and is replaced.
    pub const fn handle_audio_hang(&mut self) {
        self.progress.audio_hangs += 1;
    }

    /// The conversion of the audio is behind the video. A change of state resets this.
    pub const fn set_audio_late(&mut self, is_late: bool) {
        self.progress.is_audio_late = is_late;
    }

    /// A frame of the stream is not sent to the destination.
    pub fn handle_unsent(&mut self, why: Unsent) {
        let before = self.progress.unsent.map_or(0, |(frames, _)| frames);
        self.progress.unsent = Some((before + 1, why));
    }

    /// The job leaves out the source's audio for this reason. `None` means that the audio is back.
    pub fn set_lost_audio(&mut self, why: Option<Failure>) {
        self.progress.lost_audio = why.as_ref().map(|it| it.message.clone());
        if let Some(why) = why {
            self.handle_fault(why);
        }
    }

    /// Media waits for the destination or for FFmpeg. A change of state resets this.
    pub const fn set_behind(&mut self, is_behind: bool) {
        self.progress.is_behind = is_behind;
    }

    /// A pull reads the URL with this index.
    pub const fn set_url(&mut self, index: usize) {
        self.progress.is_on_spare_url = index > 0;
    }

    /// See [`Status::srt`].
    pub const fn set_link(&mut self, link: Option<Link>) {
        self.status.srt = link;
    }

    /// See [`Status::rungs`].
    pub fn set_rungs(&mut self, rungs: Vec<String>) {
        self.status.rungs = rungs;
    }

    /// See [`Status::lag_ms`].
    pub const fn set_lag(&mut self, ms: u64) {
        self.status.lag_ms = ms;
    }

    /// See [`Status::memo`].
    pub fn set_memo(&mut self, memo: Option<Memo>) {
        if std::mem::replace(&mut self.status.memo, memo) != memo {
            self.progress.events.push_back(Event::Changed);
        }
    }

    pub(super) fn set_epoch(&mut self, epoch: u64) {
        if std::mem::replace(&mut self.status.epoch, epoch) != epoch {
            self.progress.events.push_back(Event::Changed);
        }
    }
}
