//! A recording in the trace of its publish.
//!
//! ```text
//!  origin.publish ── record ─┬─ record.segment ── record.copy
//!                            ├─ record.error
//!                            └─ record.end
//! ```
//!
//! A recording may last for months, so only its first segments and its first failures have spans.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::{Epoch, StreamKey};
use node::telemetry::{Kind, Phase, SpanPlace};
use recording::Segment;

/// Segments of a publish that have spans: enough to see how long the disk and the copies take.
const SEGMENTS_TRACED: u64 = 3;

/// Failures of a publish that have spans. `record.end` counts all.
const FAILURES_TRACED: u64 = 8;

/// The recording of one publish at this origin. Clones are the same, and the last one ends it. Empty if the publish is
/// not traced.
#[derive(Clone, Default)]
pub(crate) struct Trace(Option<Arc<Inner>>);

struct Inner {
    key: StreamKey,
    place: Option<SpanPlace>,
    segments: AtomicU64,
    bytes: AtomicU64,
    failures: AtomicU64,
}

/// A segment on its way to the disk and to other origins.
pub(crate) struct SegmentTrace {
    recording: Trace,
    phase: Phase,
}

impl Trace {
    /// The publish with this span is recorded from now on.
    pub(crate) fn begin(key: &StreamKey, epoch: Epoch, publish: Option<SpanPlace>) -> Self {
        let mut phase = Phase::child("record", Kind::Internal, publish);
        describe(&mut phase, key);
        phase.count("selvage.epoch", epoch.0);
        Self(phase.is_wanted().then(|| {
            Arc::new(Inner {
                key: key.clone(),
                place: phase.place(),
                segments: AtomicU64::new(0),
                bytes: AtomicU64::new(0),
                failures: AtomicU64::new(0),
            })
        }))
    }

    /// A segment is complete, and waits for the disk.
    pub(crate) fn segment(&self, segment: &Segment) -> SegmentTrace {
        let parent = self.0.as_ref().and_then(|inner| {
            inner.bytes.fetch_add(segment.bytes, Ordering::Relaxed);
            let before = inner.segments.fetch_add(1, Ordering::Relaxed);
            inner.place.filter(|_| before < SEGMENTS_TRACED)
        });
        let phase = Phase::child("record.segment", Kind::Internal, parent);
        let recording = self.clone();
        SegmentTrace { recording, phase }
    }

    /// The recording lacks something.
    pub(crate) fn fail(&self, kind: &'static str, why: impl std::fmt::Display) {
        if let Some(inner) = &self.0
            && inner.failures.fetch_add(1, Ordering::Relaxed) < FAILURES_TRACED
        {
            let mut phase = Phase::child("record.error", Kind::Internal, inner.place);
            describe(&mut phase, &inner.key);
            phase.set("error.type", kind);
            phase.fail(why.to_string());
        }
    }
}

impl SegmentTrace {
    /// The trace of its recording.
    pub(crate) const fn recording(&self) -> &Trace {
        &self.recording
    }

    /// The segment is on the disk, which ends its span.
    pub(crate) fn stored(&mut self, segment: &Segment) {
        self.phase.show("selvage.file", segment);
        self.phase.count("selvage.bytes", segment.bytes);
        self.phase.end_in_place();
    }

    /// The span of a copy to another origin.
    pub(crate) fn copy(&self, origin: &str) -> Phase {
        let mut phase = Phase::child("record.copy", Kind::Client, self.phase.place());
        phase.show("selvage.origin", origin);
        phase
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        let mut phase = Phase::child("record.end", Kind::Internal, self.place);
        describe(&mut phase, &self.key);
        phase.count("selvage.segments", *self.segments.get_mut());
        phase.count("selvage.bytes", *self.bytes.get_mut());
        phase.count("selvage.failures", *self.failures.get_mut());
    }
}

fn describe(phase: &mut Phase, key: &StreamKey) {
    if phase.is_wanted() {
        phase.show("selvage.stream.key", key);
        phase.set("selvage.stream.path", key.path());
    }
}
