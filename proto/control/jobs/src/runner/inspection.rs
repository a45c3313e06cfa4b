//! Describes a job to the watch that finds its problems.

use problems::job::{Activity, Progress};
use problems::link::Figures;
use problems::{Code, Inspection, Subject};

use super::Runner;
use crate::fallback::DEFAULT_RULE;
use crate::retries::BUSY;
use crate::rule::Kind;
use crate::wire::{Role, State};

/// The codes of failures that follow a time without progress.
const TIMEOUT_CODES: [&str; 2] = ["stalled", "absent"];

impl Runner {
    /// Compares the job's progress with the clock. `wrong_passphrases` is the number of SRT handshakes that have failed so far.
    pub fn inspect(&mut self, wrong_passphrases: u64, inspection: &mut Inspection) {
        let activity = self.activity();
        let (status, progress) = (&self.status, &mut self.progress);
        let error = status.error.as_ref();
        let counted = Progress {
            activity,
            awaits_key_frame: matches!(self.kind, Kind::Renditions | Kind::Conversion),
            // An exchange stays in `Connecting` while its group has no members or no publisher.
            may_wait: self.kind == Kind::Exchange,
            bytes: status.bytes,
            is_behind: progress.is_behind,
            is_destination_busy: error.is_some_and(|it| it.code == BUSY),
            is_on_fallback: progress.is_on_spare_url,
            lost_audio: progress.lost_audio.as_deref(),
            audio_hangs: progress.audio_hangs,
            is_audio_late: progress.is_audio_late,
            unsent: progress.unsent,
            is_unproven: self.is_pulled_by_name,
            skips: status.skips,
            failures: status.failures,
            error: error.map_or("", |it| &it.message),
            has_timed_out: progress.timeout == Some(status.failures)
                || error.is_some_and(|it| TIMEOUT_CODES.contains(&it.code.as_str())),
            wrong_passphrases,
        };
        let subject = || Subject::job(&status.id.rule, &status.id.stream);
        let before = inspection.findings.len();
        progress.watch.inspect(&counted, &subject, inspection);
        // No operator has asked for the default fallback, so its failure is not critical.
        if let Some(finding) = inspection.findings.get_mut(before)
            && finding.code == Code::JobFailed
            && status.id.rule == DEFAULT_RULE
        {
            finding.code = Code::FallbackUnready;
        }
        if let Some(link) = status.srt {
            let figures = Figures {
                latency_ms: link.latency_ms,
                round_trip_ms: link.round_trip_ms.unwrap_or(0),
                dropped_packets: link.dropped_packets,
            };
            progress.watch.link.inspect(figures, &subject, inspection);
        }
        self.status.is_stalled = progress.watch.is_stalled();
    }

    const fn activity(&self) -> Activity {
        match (self.status.state, self.status.role) {
            (State::Waiting, _) => Activity::BackingOff,
            (State::Connecting, _) => Activity::Connecting,
            (State::Running, _) => Activity::Running,
            (State::Idle, Role::Worker) if self.status.epoch == 0 => Activity::AwaitingLease,
            (State::Idle, Role::Worker) if self.listens => Activity::Listening,
            (State::Idle, _) => Activity::Idle,
        }
    }
}
