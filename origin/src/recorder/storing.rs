//! Writes pieces to the disk, in a thread of its own: a slow disk holds up nothing but recordings.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use fabric::v1::recorded::State;
use model::{Epoch, StreamKey};
use recording::{Finished, Piece};
use tracing::{info, warn};

use super::folder::Folder;
use super::traces::SegmentTrace;
use crate::config::{Record, Rules};
use crate::limits::RECORDINGS_UNWRITTEN;

/// How often old recordings are looked for.
const CLEAN_EVERY: Duration = Duration::from_secs(60);

/// What was being written when an origin crashed is removed once, so long after the next start. Files that are not changed for
/// so long are not written by others.
const TIDY_AFTER: Duration = Duration::from_secs(60);

/// What the thread does, in order.
pub(super) enum Work {
    /// Writes a piece.
    Piece(StreamKey, Finished, Ending, SegmentTrace),
    /// Tells that all pieces of a publish are written.
    End(StreamKey, Epoch),
}

/// Why a segment ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// The next one begins.
    Boundary,
    /// This origin has no more frames. Another origin may store a longer one.
    Early,
}

/// The queue of the thread.
#[derive(Clone)]
pub(super) struct Storing {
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
pub(super) trait Told: Send {
    /// A piece is stored, or cannot be.
    fn handled(&self, key: &StreamKey);
    /// A piece is stored.
    fn stored(&self, key: &StreamKey, finished: Finished, ending: Ending, trace: SegmentTrace);
    /// Everything of a publish is stored.
    fn ended(&self, key: &StreamKey, epoch: Epoch);
    /// Pieces of this stream can be written, or cannot for the reason in `failure`.
    fn state(&self, key: &StreamKey, state: State, failure: Option<String>);
    /// Old recordings were removed, or cannot be.
    fn cleaned(&self, result: &io::Result<()>);
    /// The oldest piece was removed for lack of space.
    fn evicted(&self, piece: &Piece);
}

impl Storing {
    /// Starts the thread. It ends when all handles are dropped and everything is written.
    pub(super) fn start(
        folder: Folder,
        settings: Record,
        rules: Arc<Rules>,
        told: impl Told + 'static,
    ) -> io::Result<(Self, std::thread::JoinHandle<()>)> {
        let (works, queue) = mpsc::channel();
        let backlog = Arc::new(Backlog::default());
        let writer = Writer {
            folder,
            settings,
            rules,
            told,
            backlog: backlog.clone(),
            is_failing: false,
        };
        let thread = std::thread::Builder::new().name("recordings".into());
        let thread = thread.spawn(move || writer.run(&queue))?;
        Ok((Self { works, backlog }, thread))
    }

    /// Whether more may be queued. Otherwise streams keep their frames, as long as they can.
    pub(super) fn has_room(&self) -> bool {
        self.backlog.unwritten.load(Ordering::Relaxed) < RECORDINGS_UNWRITTEN
    }

    /// A stream could not keep its frames for as long as the disk needed. Returns whether it is the first one since the disk was
    /// fast enough.
    pub(super) fn note_lost(&self) -> bool {
        !self.backlog.has_lost.swap(true, Ordering::Relaxed)
    }

    pub(super) fn push(&self, work: Work) {
        if let Work::Piece(_, finished, ..) = &work {
            let bytes = finished.piece.bytes;
            self.backlog.unwritten.fetch_add(bytes, Ordering::Relaxed);
        }
        // The thread ends after its last handle.
        let _ = self.works.send(work);
    }
}

struct Writer<T> {
    folder: Folder,
    settings: Record,
    rules: Arc<Rules>,
    told: T,
    backlog: Arc<Backlog>,
    /// The last piece could not be written.
    is_failing: bool,
}

impl<T: Told> Writer<T> {
    fn run(mut self, works: &mpsc::Receiver<Work>) {
        let mut clean_at = Instant::now();
        let mut tidy_at = Some(clean_at + TIDY_AFTER);
        loop {
            match works.recv_timeout(clean_at.saturating_duration_since(Instant::now())) {
                Ok(Work::Piece(key, finished, ending, trace)) => {
                    self.write(key, finished, ending, trace);
                }
                Ok(Work::End(key, epoch)) => self.told.ended(&key, epoch),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
            if tidy_at.is_some_and(|at| Instant::now() >= at) {
                tidy_at = None;
                if let Err(error) = self.folder.remove_unfinished(TIDY_AFTER) {
                    warn!(%error, "cannot remove what a crash has left of recordings");
                }
            }
            if Instant::now() >= clean_at {
                let cleaned = self.clean();
                self.told.cleaned(&cleaned);
                if let Err(error) = cleaned {
                    warn!(%error, "cannot remove old recordings");
                }
                clean_at = Instant::now() + CLEAN_EVERY;
            }
        }
    }

    fn write(
        &mut self,
        key: StreamKey,
        finished: Finished,
        ending: Ending,
        mut trace: SegmentTrace,
    ) {
        let piece = finished.piece;
        let written = match self.folder.free() {
            Ok(free) if free < self.settings.keep_free.saturating_add(piece.bytes) => {
                Err(io::ErrorKind::StorageFull.into())
            }
            Ok(_) | Err(_) => self.folder.put(&key, &piece, &finished.data),
        };
        let has_caught_up = self.backlog.handled(piece.bytes);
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
                trace.stored();
                self.told.stored(&key, finished, ending, trace);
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
                    warn!(%folder, %error, stream = %key, "cannot record: the pieces of some streams are lost");
                }
                let (state, why) = match is_full {
                    true => (
                        State::Full,
                        "its disk is full, or has less than record.keep_free left".to_owned(),
                    ),
                    false => (State::Failed, error.to_string()),
                };
                let failure = format!(
                    "Segments cannot be written to {}: {why}.",
                    self.folder.path().display()
                );
                self.told.state(&key, state, Some(failure));
            }
        }
    }

    /// Removes what is too old for its stream, and then the oldest pieces if there are too many.
    fn clean(&self) -> io::Result<()> {
        let max_size = self.settings.max_size;
        if max_size == 0 && !self.rules.any(|rule| !rule.max_age.is_zero()) {
            return Ok(());
        }
        let now = node::clock::since_1970();
        let mut removed = 0;
        let mut kept: Vec<(Piece, StreamKey)> = Vec::new();
        for (key, pieces) in self.folder.all()? {
            let max_age = self.rules.of(&key).max_age;
            let oldest = match max_age.is_zero() {
                true => 0,
                false => millis(now.saturating_sub(max_age)),
            };
            let is_old = |piece: &Piece| piece.wall_ms + piece.duration_ms < oldest;
            let (old, others): (Vec<_>, Vec<_>) = pieces.into_iter().partition(is_old);
            if !old.is_empty() {
                removed += self.folder.remove(&key, &old)?;
            }
            kept.extend(others.into_iter().map(|piece| (piece, key.clone())));
        }
        // Names sort by time.
        kept.sort();
        let mut bytes: u64 = kept.iter().map(|(piece, _)| piece.bytes).sum();
        for (piece, key) in &kept {
            if max_size == 0 || bytes <= max_size {
                break;
            }
            removed += self.folder.remove(key, [piece])?;
            bytes -= piece.bytes;
            self.told.evicted(piece);
        }
        if removed > 0 {
            info!(pieces = removed, "removed old recordings");
        }
        Ok(())
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use model::{MediaTime, RecordMode, VhostName};

    use super::*;
    use crate::config::{RuleSettings, Time};

    struct Nobody;

    impl Told for Nobody {
        fn handled(&self, _: &StreamKey) {}
        fn stored(&self, _: &StreamKey, _: Finished, _: Ending, _: SegmentTrace) {}
        fn ended(&self, _: &StreamKey, _: Epoch) {}
        fn cleaned(&self, _: &io::Result<()>) {}

        fn state(&self, _: &StreamKey, _: State, _: Option<String>) {}
        fn evicted(&self, _: &Piece) {}
    }

    const DAY: Duration = Duration::from_secs(86_400);

    /// A piece of 1,000 bytes and this age in days.
    fn piece(days: u32) -> Piece {
        let now = node::clock::since_1970();
        Piece {
            wall_ms: millis(now - days * DAY),
            epoch: Epoch(1),
            first: 0,
            next: 1,
            time: MediaTime(0),
            duration_ms: 6_000,
            discontinuity: 0,
            bytes: 1_000,
            mode: RecordMode::Append,
        }
    }

    #[test]
    fn each_stream_is_kept_for_as_long_as_its_rule_says() {
        let rule = |stream: &str, max_age| RuleSettings {
            streams: vec![stream.into()],
            max_age: Some(Time(max_age)),
            ..RuleSettings::default()
        };
        let settings = Record {
            max_age: 30 * DAY,
            rules: vec![rule("live/cam*", 7 * DAY), rule("lectures", Duration::ZERO)],
            ..Record::default()
        };
        let temporary = tempfile::tempdir().unwrap();
        let mut writer = Writer {
            folder: Folder::new(temporary.path().join("recordings")),
            rules: Arc::new(settings.rules().unwrap()),
            settings,
            told: Nobody,
            backlog: Arc::default(),
            is_failing: false,
        };
        let streams = ["lectures/a", "live/a", "live/cam1"];
        let streams =
            streams.map(|path| StreamKey::at_path(VhostName::default_vhost(), path).unwrap());
        for key in &streams {
            for days in [1, 10, 40] {
                writer.folder.put(key, &piece(days), &[]).unwrap();
            }
        }
        let left = |writer: &Writer<Nobody>| {
            let pieces = streams.each_ref().map(|key| writer.folder.pieces(key));
            pieces.map(|pieces| pieces.unwrap().len())
        };
        writer.clean().unwrap();
        assert_eq!(left(&writer), [3, 2, 1]);
        // The oldest two of all that are left.
        writer.settings.max_size = 4_000;
        writer.clean().unwrap();
        assert_eq!(left(&writer), [1, 2, 1]);
    }
}
