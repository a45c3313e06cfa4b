//! Compares the progress of recordings with the clock, and records their events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{Epoch, StreamKey};
use node::problems::Problems;
use parking_lot::Mutex;
use problems::recording::Progress;
use problems::{Code, Happening, Inspection, Subject, Tracing};
use recording::Segment;

/// What the recorder knows of streams that it does not record, or has recorded.
pub(crate) struct Outcomes {
    problems: Problems,
    /// Streams that should be recorded and have no subscription, with the code and the cause.
    unrecorded: Mutex<BTreeMap<StreamKey, (Code, String)>>,
    /// The publishes with the event `recording.began`, each with the time at which its last segment was stored, and the frame after that segment.
    begun: Mutex<BTreeMap<(StreamKey, Epoch), (Instant, u64)>>,
}

/// A publish without a segment for this long has moved to another origin, which records its end.
const MOVED_AFTER: Duration = Duration::from_secs(24 * 3600);

const TURNED_OFF: &str =
    "Recording was turned off for this name, by selvage record stop, the console or a script.";

impl Outcomes {
    pub(crate) fn new(problems: Problems) -> Self {
        Self {
            problems,
            unrecorded: Mutex::default(),
            begun: Mutex::default(),
        }
    }

    /// A rule or the publisher wants the stream recorded, but a command says otherwise.
    pub(crate) fn turned_off(&self, key: &StreamKey) {
        self.unrecorded
            .lock()
            .insert(key.clone(), (Code::RecordingOff, TURNED_OFF.to_owned()));
    }

    /// The recorder cannot subscribe to the stream.
    pub(crate) fn refused(&self, key: &StreamKey, why: &str) {
        let cause = format!("The recorder cannot read the stream: {why}.");
        self.unrecorded
            .lock()
            .insert(key.clone(), (Code::NotRecorded, cause));
    }

    /// Forgets why an earlier publish of the stream was not recorded.
    pub(crate) fn reconsider(&self, key: &StreamKey) {
        self.unrecorded.lock().remove(key);
    }

    /// A segment is on the disk. The first one of a publish begins its recording. Returns the frame after the previous segment.
    pub(crate) fn stored(&self, key: &StreamKey, segment: &Segment) -> Option<u64> {
        let (mut begun, epoch) = (self.begun.lock(), segment.epoch);
        let previous = begun.insert((key.clone(), epoch), (Instant::now(), segment.next));
        if previous.is_none() {
            begun.retain(|_, (at, _)| at.elapsed() < MOVED_AFTER);
            let (stream, epoch) = (key.path(), epoch.0);
            self.problems.record(
                &Happening::RecordingBegan { stream, epoch },
                Tracing::default(),
            );
        }
        previous.map(|(_, next)| next)
    }

    /// All segments of a publish are written.
    pub(crate) fn ended(&self, key: &StreamKey, epoch: Epoch) {
        if self.begun.lock().remove(&(key.clone(), epoch)).is_some() {
            let (stream, epoch) = (key.path(), epoch.0);
            self.problems.record(
                &Happening::RecordingEnded { stream, epoch },
                Tracing::default(),
            );
        }
    }

    /// Reports the streams without a subscription that `is_published` still finds at this origin.
    pub(crate) fn inspect(
        &self,
        is_published: impl Fn(&StreamKey) -> bool,
        inspection: &mut Inspection,
    ) {
        self.unrecorded.lock().retain(|key, (code, cause)| {
            let stays = is_published(key);
            if stays {
                inspection.find(*code, Subject::recording(&key.path()), cause);
            }
            stays
        });
    }
}

/// What the recorder counts of one stream.
#[derive(Default)]
pub(crate) struct Counts {
    /// See [`Progress::handled`].
    pub(crate) handled: u64,
    /// See [`Progress::failure`].
    pub(crate) failure: Option<String>,
    watch: problems::recording::Watch,
}

impl Counts {
    pub(crate) fn inspect(
        &mut self,
        key: &StreamKey,
        reads: u64,
        waiting: usize,
        inspection: &mut Inspection,
    ) {
        let progress = Progress {
            reads,
            handled: self.handled,
            waiting: waiting as u64,
            failure: self.failure.as_deref(),
        };
        self.watch.inspect(&progress, &|| key.path(), inspection);
    }
}

/// A listing of a folder that takes this long is a problem.
const SLOW_LISTING: Duration = Duration::from_secs(1);

/// The stream whose folder was last listed slowly, with the time and the duration of that listing. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct SlowListing(Arc<Mutex<Option<(StreamKey, Instant, Duration)>>>);

impl SlowListing {
    pub(crate) fn note(&self, key: &StreamKey, took: Duration) {
        let mut last = self.0.lock();
        if took >= SLOW_LISTING {
            *last = Some((key.clone(), Instant::now(), took));
        } else {
            last.take_if(|(slow, ..)| slow == key);
        }
    }

    pub(crate) fn inspect(&self, inspection: &mut Inspection) {
        let last = self.0.lock().clone();
        if let Some((key, _, took)) =
            last.filter(|(_, at, _)| at.elapsed() < inspection.settings.remember)
        {
            let cause = format!(
                "Listing the recording of {} took {:.1} s.",
                key.path(),
                took.as_secs_f64()
            );
            inspection.find_here(Code::ListingSlow, "record.folder", &cause);
        }
    }
}
