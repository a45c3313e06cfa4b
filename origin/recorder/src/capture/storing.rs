//! Writes segments to the disk, in a thread of its own: a slow disk holds up nothing but recordings.
//!
//! If a machine loses power, its copies of the last half minute may be missing until other origins have restored them.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use fabric::v1::recorded::State;
use model::{Epoch, Position, StreamKey};
use recording::seal::{Provenance, Seal};
use recording::{Ends, Finished};
use tracing::{info, warn};

use crate::capture::tails::Tail;
use crate::capture::traces::{SegmentTrace, Trace};
use crate::store::folder::{Folder, Vouched};
use hub::stream::OnLink;
use origin_config::limits::RECORDINGS_UNWRITTEN;

/// What was being written when an origin crashed is removed once, so long after the next start. Files that are not changed for
/// so long are not written by others.
pub(crate) const TIDY_AFTER: Duration = Duration::from_secs(60);

/// What the thread does, in order.
pub(crate) enum Work {
    /// Writes a segment.
    Segment(StreamKey, Finished, Ending, SegmentTrace),
    /// Reports that a publish has ended at this position, after its last segment.
    End(StreamKey, Position),
    /// Writes the segments of a tail, and answers its edge.
    Tail(Tail),
}

/// Why a segment ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The next one begins.
    Boundary,
    /// This origin has no more frames. Another origin may store a longer one.
    Early,
}

/// The queue of the thread.
#[derive(Clone)]
pub(crate) struct Storing {
    works: mpsc::Sender<Work>,
    backlog: Arc<Backlog>,
}

/// What the disk has not taken.
#[derive(Debug, Default)]
struct Backlog {
    /// Bytes that were not written.
    unwritten: AtomicU64,
    /// Recordings lack frames, since the disk was too slow.
    has_lost: AtomicBool,
}

impl Backlog {
    /// So many bytes were written, or cannot be. Returns whether the disk has caught up, after frames were lost.
    fn handled(&self, bytes: u64) -> bool {
        let is_empty = self.unwritten.fetch_sub(bytes, Ordering::Relaxed) == bytes;
        is_empty && self.has_lost.swap(false, Ordering::Relaxed)
    }
}

/// What the thread tells others.
pub(crate) trait Told: Send {
    /// A segment is stored, or cannot be.
    fn handled(&self, key: &StreamKey);
    /// A segment is stored.
    fn stored(&self, key: &StreamKey, finished: Finished, ending: Ending, trace: SegmentTrace);
    /// Everything of a publish is stored.
    fn ended(&self, key: &StreamKey, epoch: Epoch);
    /// The tail that an edge has asked about is on the disk, or is not.
    fn answer(&self, by: OnLink, is_stored: bool);
    /// Segments of this stream can be written, or cannot for the reason in `failure`.
    fn state(&self, key: &StreamKey, state: State, failure: Option<String>);
}

impl Storing {
    /// Starts the thread. It ends when all handles are dropped and everything is written.
    pub(crate) fn start(
        folder: Folder,
        keep_free: u64,
        told: impl Told + 'static,
    ) -> io::Result<(Self, std::thread::JoinHandle<()>)> {
        let (works, queue) = mpsc::channel();
        let backlog = Arc::new(Backlog::default());
        let writer = Writer {
            folder,
            keep_free,
            told,
            backlog: backlog.clone(),
            is_failing: false,
            ends: Ends::default(),
        };
        let thread = std::thread::Builder::new().name("recordings".into());
        let thread = thread.spawn(move || writer.run(&queue))?;
        Ok((Self { works, backlog }, thread))
    }

    /// Whether more may be queued. Otherwise streams keep their frames, as long as they can.
    pub(crate) fn has_room(&self) -> bool {
        self.backlog.unwritten.load(Ordering::Relaxed) < RECORDINGS_UNWRITTEN
    }

    /// A stream could not keep its frames for as long as the disk needed. Returns whether it is the first one since the disk was
    /// fast enough.
    pub(crate) fn note_lost(&self) -> bool {
        !self.backlog.has_lost.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn push(&self, work: Work) {
        let bytes = match &work {
            Work::Segment(_, finished, ..) => finished.segment.bytes,
            Work::Tail(tail) => tail
                .segments
                .iter()
                .flatten()
                .map(|it| it.segment.bytes)
                .sum(),
            Work::End(..) => 0,
        };
        self.backlog.unwritten.fetch_add(bytes, Ordering::Relaxed);
        // The thread ends after its last handle.
        let _ = self.works.send(work);
    }
}

struct Writer<T> {
    folder: Folder,
    keep_free: u64,
    told: T,
    backlog: Arc<Backlog>,
    /// The last segment could not be written.
    is_failing: bool,
    ends: Ends,
}

impl<T: Told> Writer<T> {
    fn run(mut self, works: &mpsc::Receiver<Work>) {
        let mut tidy_at = Some(Instant::now() + TIDY_AFTER);
        loop {
            match works.recv_timeout(TIDY_AFTER) {
                Ok(Work::Segment(key, finished, ending, trace)) => {
                    self.write(key, finished, ending, trace);
                }
                Ok(Work::End(key, end)) => self.end(&key, end),
                Ok(Work::Tail(tail)) => self.write_tail(tail),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
            if tidy_at.is_some_and(|at| Instant::now() >= at) {
                tidy_at = None;
                if let Err(error) = self.folder.remove_unfinished(TIDY_AFTER) {
                    warn!(%error, "cannot remove what a crash has left of recordings");
                }
            }
        }
    }

    fn end(&mut self, key: &StreamKey, end: Position) {
        self.ends.note_end(key.clone(), end, Instant::now());
        self.told.ended(key, end.epoch);
    }

    fn write_tail(&mut self, Tail { of, by, segments }: Tail) {
        let Some(segments) = segments else {
            return self.told.answer(by, self.ends.is_stored(&of.key, of.end));
        };
        let (mut segments, mut is_stored) = (segments.into_iter().peekable(), true);
        while let Some(finished) = segments.next() {
            let ending = segments.peek().map_or(Ending::Early, |_| Ending::Boundary);
            let trace = Trace::default().segment(&finished.segment);
            is_stored &= self.write(of.key.clone(), finished, ending, trace);
        }
        if is_stored {
            self.end(&of.key, of.end);
        }
        self.told.answer(by, is_stored);
    }

    /// Returns whether the segment is on the disk.
    fn write(
        &mut self,
        key: StreamKey,
        finished: Finished,
        ending: Ending,
        mut trace: SegmentTrace,
    ) -> bool {
        let queued = finished.segment.bytes;
        let finished = finished.sealed(Provenance::new(self.folder.log(), &key));
        let vouched = finished.data.first().and_then(|head| Seal::read(head));
        let vouched = vouched.map(|Seal { checksum, .. }| Vouched {
            checksum,
            stored_ms: None,
        });
        let segment = finished.segment;
        let room = self.folder.make_room(self.keep_free, segment.bytes);
        let written = room.and_then(|()| self.folder.put(&key, &segment, &finished.data, vouched));
        let has_caught_up = self.backlog.handled(queued);
        self.told.handled(&key);
        match written {
            Ok(()) => {
                if std::mem::take(&mut self.is_failing) || has_caught_up {
                    info!(folder = %self.folder.path().display(), "recordings are written again");
                }
                // As long as the disk is too slow, the next frames may be lost, too.
                if !self.backlog.has_lost.load(Ordering::Relaxed) {
                    self.told.state(&key, State::Recording, None);
                }
                trace.stored(&segment);
                self.told.stored(&key, finished, ending, trace);
                true
            }
            Err(error) => {
                let is_full = matches!(
                    error.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                );
                let kind = if is_full { "disk_full" } else { "disk_error" };
                let why = format_args!("A segment of the recording is lost: {error}.");
                trace.recording().fail(kind, why);
                if !std::mem::replace(&mut self.is_failing, true) {
                    let folder = self.folder.path().display();
                    warn!(%folder, %error, stream = %key, "cannot record: the segments of some streams are lost");
                }
                let state = if is_full { State::Full } else { State::Failed };
                let failure = format!(
                    "Segments cannot be written to {}: {error}.",
                    self.folder.path().display()
                );
                self.told.state(&key, state, Some(failure));
                self.ends.note_failure(key, Instant::now());
                false
            }
        }
    }
}
