//! Judges the recording of a stream, and the copies of recordings.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::code::Code;
use crate::inspection::{Counted, Held, Inspection};
use crate::problem::Subject;

/// What the recorder counts of one stream.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress<'a> {
    /// How often the recorder has found new frames.
    pub reads: u64,
    /// Segments that the disk has stored or refused.
    pub handled: u64,
    /// Complete segments that wait for the disk.
    pub waiting: u64,
    /// Why frames are being lost.
    pub failure: Option<&'a str>,
}

/// Follows one recording.
#[derive(Debug, Default)]
pub struct Watch {
    reads: Counted,
    segments: Counted,
    flowing: Held,
    /// The number of a segment that waits for the disk, and the uptime at which it was first seen waiting.
    awaited: Option<(u64, Duration)>,
    is_stalled: bool,
}

/// Follows the copies that one origin has to make.
#[derive(Debug, Default)]
pub struct CopiesWatch {
    missing: u64,
    is_origin_away: bool,
    /// The uptime at which the repair last made progress.
    advanced_at: Duration,
}

/// Follows the recorded publishes of an edge whose last seconds no origin has stored.
#[derive(Debug, Default)]
pub struct TailsWatch {
    /// By the stream's path and the epoch. The value is `None` while the edge keeps the frames.
    lost: BTreeMap<(String, u64), Option<Held>>,
}

impl TailsWatch {
    /// The edge keeps the last seconds of this publish for another origin.
    pub fn note_waiting(&mut self, path: String, epoch: u64) {
        self.lost.insert((path, epoch), None);
    }

    /// An origin has stored the last seconds of this publish.
    pub fn note_stored(&mut self, path: String, epoch: u64) {
        self.lost.remove(&(path, epoch));
    }

    /// The edge has dropped the last seconds of this publish.
    pub fn note_lost(&mut self, path: String, epoch: u64) {
        self.lost.insert((path, epoch), Some(Held::default()));
    }

    /// A loss is reported for [`remember`](crate::Settings::remember).
    pub fn inspect(&mut self, inspection: &mut Inspection) {
        self.lost.retain(|(path, _), lost| {
            let cause = match lost.as_mut().map(|it| it.held_for(true, inspection)) {
                None => "No origin has stored the last seconds of a publish yet. The edge keeps them for up to 10 minutes.",
                Some(age) if age < inspection.settings.remember => {
                    "No origin has confirmed the last seconds of a publish, and the edge has dropped them."
                }
                Some(_) => return false,
            };
            inspection.find(Code::RecordingTruncated, Subject::recording(path), cause);
            true
        });
    }
}

impl Watch {
    /// `path` returns the path of the stream. It is called only for a finding.
    pub fn inspect(
        &mut self,
        progress: &Progress<'_>,
        path: &dyn Fn() -> String,
        inspection: &mut Inspection,
    ) {
        let settings = inspection.settings;
        let complete = progress.handled + progress.waiting;
        let without_segment = self.segments.still_for(complete, inspection);
        let without_frames = self.reads.still_for(progress.reads, inspection);
        // A whiteboard may pause for hours, and its next segment is complete some seconds after the next message.
        let is_flowing = without_frames < settings.confirm();
        let without_segment = without_segment.min(self.flowing.held_for(is_flowing, inspection));
        // A stall ends when the disk has caught up, and not with each segment that it takes.
        self.awaited.take_if(|(number, _)| {
            *number <= progress.handled && (progress.waiting == 0 || !self.is_stalled)
        });
        if self.awaited.is_none() && progress.waiting > 0 {
            self.awaited = Some((complete, inspection.now.uptime));
        }
        let waited = self.awaited.map(|(_, since)| inspection.since(since));
        self.is_stalled = waited.is_some_and(|it| it >= settings.stall);

        let (code, cause, lasted) = if let Some(failure) = progress.failure {
            (Code::NotRecorded, failure, Duration::ZERO)
        } else if let Some(waited) = waited.filter(|_| self.is_stalled) {
            let cause = "Segments of the recording wait for the disk, which hangs or is slower than the streams.";
            (Code::RecordingStalled, cause, waited)
        } else if without_segment >= settings.long_stall() {
            let cause = "Frames arrive, but no segment is complete: the stream lacks key frames, or its audio and video have stopped.";
            (Code::NotRecorded, cause, without_segment)
        } else {
            return;
        };
        let finding = inspection.find(code, Subject::recording(&path()), cause);
        finding.lasted = lasted;
    }
}

impl CopiesWatch {
    /// Copies count as missing once the repair has stopped making them. An origin that restarts comes back with its copies, so
    /// it gets more time. `recordings` is the number of recordings that they belong to.
    pub fn inspect(
        &mut self,
        missing: u64,
        recordings: usize,
        is_origin_away: bool,
        inspection: &mut Inspection,
    ) {
        let before = std::mem::replace(&mut self.missing, missing);
        let was_away = std::mem::replace(&mut self.is_origin_away, is_origin_away);
        if before == 0 || missing < before || was_away != is_origin_away {
            self.advanced_at = inspection.now.uptime;
        }
        let (lasted, settings) = (inspection.since(self.advanced_at), inspection.settings);
        let (timeout, why) = match is_origin_away {
            true => (settings.long_stall(), "another origin does not answer"),
            false => (settings.stall, "no other origin stores them"),
        };
        if missing > 0 && lasted >= timeout {
            let cause = format!(
                "Segments of {recordings} of the recordings here lack copies, because {why}."
            );
            inspection.find_here(Code::CopiesMissing, "", &cause).lasted = lasted;
        }
    }
}
