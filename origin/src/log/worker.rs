//! The thread that writes the log.
//!
//! It takes all queued writes, makes them durable with one sync, and reports that. Meanwhile the
//! next batch gathers: under load one sync serves many proposals, and a single proposal does not
//! wait.
//!
//! Writing a snapshot takes seconds, and removing obsolete files also takes time. A second thread
//! does both, the [file thread](FileThread). The log's own thread gives a complete snapshot its
//! final name, and only then passes on the next one. Files are removed in the order in which they
//! became obsolete.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::SystemTime;

use bytes::Bytes;
use node::metrics::Histogram;
use tokio::sync::mpsc::UnboundedSender;

use super::{Draft, Error, Log, Snapshot, Write, remove};

/// A job. `T` are tickets, which only grow.
#[derive(Debug)]
pub enum Job<T> {
    /// Make a write durable.
    Write {
        /// Returned when the write is durable. A lazy write alone is never reported.
        ticket: T,
        /// The write.
        write: Write,
    },
    /// Save a snapshot of this origin.
    Save(Snapshot),
}

/// The result of a job.
#[derive(Debug)]
pub enum Done<T> {
    /// This write, and all before it, are durable.
    Written {
        /// The ticket of the write.
        ticket: T,
        /// When its last write began; it had waited for the one before.
        began: SystemTime,
    },
    /// A snapshot of this origin is saved.
    Saved {
        /// The last entry it includes.
        index: u64,
    },
    /// The disk failed, and no further job is done. Unreported writes may or may not be durable.
    Failed(Error),
}

/// Maximum number of writes per sync. With more, the first ones would wait for copying the last
/// ones.
const WRITES_MAX: usize = 1024;

/// Bytes of such writes, about.
const BYTES_MAX: usize = 8 << 20;

/// The log's thread. It ends when this value is dropped and all jobs are done.
#[derive(Debug)]
pub struct Worker<T> {
    tasks: Sender<Task<T>>,
    thread: Option<JoinHandle<Log>>,
    progress: Arc<AtomicU64>,
    /// Set when the worker ends: a snapshot that is being written is abandoned.
    stopping: Arc<AtomicBool>,
    /// A lazy write without entries. The thread would only keep it, so it is not woken for it.
    lazy: Option<(T, Bytes)>,
}

enum Task<T> {
    Job(Job<T>),
    /// The file thread has written a snapshot, has abandoned an outdated one, or has failed.
    Written(Result<(u64, u64), Error>),
    /// There will be no more jobs.
    End,
}

/// How long the disk takes, in seconds.
#[derive(Clone, Debug)]
pub struct Timing {
    /// Making the queued writes durable.
    pub append: Histogram,
    /// The sync alone.
    pub sync: Histogram,
    /// Writing a snapshot.
    pub save: Histogram,
}

impl<T: Send + 'static> Worker<T> {
    /// Starts the thread.
    ///
    /// # Errors
    /// The system cannot start a thread.
    pub fn start(log: Log, done: UnboundedSender<Done<T>>, timing: Timing) -> Result<Self, Error> {
        let (tasks, waiting) = channel();
        let progress = Arc::clone(&log.progress);
        let stopping = Arc::new(AtomicBool::new(false));
        let failed = |source| Error::io("start", "the thread of the log", source);
        let files = FileThread::start(&log, tasks.clone(), &stopping, &timing).map_err(failed)?;
        let thread = std::thread::Builder::new()
            .name("log".into())
            .spawn(move || {
                let (mut log, mut files) = (log, files);
                log.time_syncs(timing.sync.clone());
                if let Err(error) = run(&mut log, &waiting, &done, &mut files, &timing) {
                    // The receiver is gone if the origin has ended.
                    let _ = done.send(Done::Failed(error));
                }
                files.finish();
                log
            })
            .map_err(failed)?;
        Ok(Self {
            tasks,
            thread: Some(thread),
            progress,
            stopping,
            lazy: None,
        })
    }

    /// Queues a job. After a failure, which was reported, jobs are dropped.
    pub fn submit(&mut self, job: Job<T>) {
        let job = match job {
            Job::Write { ticket, mut write } if write.snapshot.is_none() => {
                let earlier = self.lazy.take().map(|(_, hard_state)| hard_state);
                write.hard_state = write.hard_state.or(earlier);
                if write.lazy && write.entries.is_empty() {
                    self.lazy = write.hard_state.map(|hard_state| (ticket, hard_state));
                    return;
                }
                Job::Write { ticket, write }
            }
            job @ (Job::Write { .. } | Job::Save(_)) => {
                self.pass_lazy();
                job
            }
        };
        let _ = self.tasks.send(Task::Job(job));
    }

    /// The number of the current turn, if any: an append, or naming a snapshot. Numbers are unique,
    /// and that of a long turn changes whenever it makes progress.
    pub fn appending(&self) -> Option<u64> {
        let progress = self.progress.load(Ordering::Relaxed);
        (progress % 2 == 1).then_some(progress)
    }

    /// Abandons the thread, which is in a system call that does not return.
    pub fn abandon(mut self) {
        self.thread = None;
    }

    /// Waits until all jobs are done, and returns the log. The folder is unlocked when the log is
    /// dropped. A snapshot that is being written is abandoned.
    pub fn finish(mut self) -> Option<Log> {
        let thread = self.thread.take()?;
        drop(self);
        thread.join().ok()
    }
}

impl<T> Worker<T> {
    fn pass_lazy(&mut self) {
        if let Some((ticket, hard_state)) = self.lazy.take() {
            let write = Write {
                hard_state: Some(hard_state),
                lazy: true,
                ..Write::default()
            };
            let _ = self.tasks.send(Task::Job(Job::Write { ticket, write }));
        }
    }
}

impl<T> Drop for Worker<T> {
    fn drop(&mut self) {
        self.pass_lazy();
        self.stopping.store(true, Ordering::Relaxed);
        let _ = self.tasks.send(Task::End);
    }
}

/// A task of the file thread.
enum FileTask {
    Write(Snapshot),
    Remove(Vec<String>),
}

/// The thread that writes snapshots and removes files.
struct FileThread {
    tasks: Sender<FileTask>,
    thread: JoinHandle<()>,
    /// It writes a snapshot. There is only one temporary file for them.
    is_writing: bool,
    /// The next snapshot.
    next: Option<Snapshot>,
}

impl FileThread {
    fn start<T: Send + 'static>(
        log: &Log,
        tasks: Sender<Task<T>>,
        stopping: &Arc<AtomicBool>,
        timing: &Timing,
    ) -> std::io::Result<Self> {
        let (sender, waiting) = channel();
        let (mut draft, mut disk) = (log.draft(), log.disk.share());
        let (stopping, seconds) = (Arc::clone(stopping), timing.save.clone());
        let thread = std::thread::Builder::new()
            .name("log-states".into())
            .spawn(move || {
                while let Ok(task) = waiting.recv() {
                    let done = match task {
                        FileTask::Write(snapshot) => {
                            write(&mut draft, snapshot, &stopping, &seconds)
                        }
                        FileTask::Remove(names) => remove(disk.as_mut(), &names).map(|()| None),
                    };
                    let failed = done.is_err();
                    if let Some(written) = done.transpose() {
                        let _ = tasks.send(Task::Written(written));
                    }
                    if failed {
                        return;
                    }
                }
            })?;
        Ok(Self {
            tasks: sender,
            thread,
            is_writing: false,
            next: None,
        })
    }

    fn submit(&self, task: FileTask) {
        // A failure was reported.
        let _ = self.tasks.send(task);
    }

    /// Starts writing the next snapshot, if there is one and none is being written.
    fn write_next(&mut self) {
        if !self.is_writing
            && let Some(next) = self.next.take()
        {
            self.is_writing = true;
            self.submit(FileTask::Write(next));
        }
    }

    fn finish(self) {
        drop(self.tasks);
        // A panic was reported by the hook.
        let _ = self.thread.join();
    }
}

/// Writes a snapshot, and returns its position for the log, or `None` if the origin ends before it
/// is complete.
fn write(
    draft: &mut Draft,
    snapshot: Snapshot,
    stopping: &AtomicBool,
    seconds: &Histogram,
) -> Result<Option<(u64, u64)>, Error> {
    let timer = seconds.start_timer();
    let whole = draft.write(&snapshot, &|| stopping.load(Ordering::Relaxed))?;
    if whole {
        timer.observe_duration();
    } else {
        timer.stop_and_discard();
    }
    let at = (snapshot.index, snapshot.term);
    // Drops here what the snapshot no longer shares with the ledger.
    drop(snapshot);
    Ok((whole || draft.is_outdated(at.0)).then_some(at))
}

fn run<T>(
    log: &mut Log,
    waiting: &Receiver<Task<T>>,
    done: &UnboundedSender<Done<T>>,
    files: &mut FileThread,
    timing: &Timing,
) -> Result<(), Error> {
    let mut writes = Vec::new();
    let mut ended = false;
    while !ended && let Ok(first) = waiting.recv() {
        let mut next = Some(first);
        let (mut newest, mut bytes) = (None, 0);
        let mut states = Vec::new();
        while let Some(task) = next.take() {
            match task {
                Task::Job(Job::Write { ticket, write }) => {
                    let payloads = write.entries.iter().map(|entry| entry.payload.len());
                    bytes += payloads.sum::<usize>();
                    newest = Some(ticket);
                    writes.push(write);
                }
                Task::Job(Job::Save(snapshot)) => files.next = Some(snapshot),
                Task::Written(at) => {
                    files.is_writing = false;
                    states.push(at?);
                }
                Task::End => {
                    ended = true;
                    break;
                }
            }
            if writes.len() < WRITES_MAX && bytes < BYTES_MAX {
                next = waiting.try_recv().ok();
            }
        }
        log.progress.fetch_add(1, Ordering::Relaxed);
        if let Some(ticket) = newest {
            let began = SystemTime::now();
            let timer = timing.append.start_timer();
            let durable = log.commit(&writes)?;
            timer.observe_duration();
            writes.clear();
            if durable {
                let _ = done.send(Done::Written { ticket, began });
            }
        }
        // After the entries that they include are durable.
        for at in states {
            if log.saved(at)? {
                let _ = done.send(Done::Saved { index: at.0 });
            }
        }
        log.progress.fetch_add(1, Ordering::Relaxed);
        if !log.obsolete.is_empty() {
            files.submit(FileTask::Remove(std::mem::take(&mut log.obsolete)));
        }
        if !ended {
            files.write_next();
        }
    }
    log.settle()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use std::sync::Mutex;

    use crate::log::{Contents, Disk, Entry, Faults, Found, Owner, Ram};
    use tokio::sync::mpsc::unbounded_channel;

    fn write(index: u64) -> Write {
        Write {
            entries: vec![Entry {
                index,
                term: 1,
                payload: Bytes::from_static(b"payload"),
            }],
            ..Write::default()
        }
    }

    fn timing() -> Timing {
        crate::metrics::timing(&node::metrics::Metrics::new("origin", "origin-0"))
    }

    fn open(disk: &Ram) -> Log {
        let owner = Owner {
            name: "origin-0".into(),
            node: 1,
            cluster: 1,
        };
        Log::open(Box::new(disk.clone()), owner, 7).unwrap().0
    }

    #[test]
    fn queued_writes_share_one_sync() {
        let disk = Ram::new();
        let mut log = open(&disk);
        log.append(&[write(1)]).unwrap();
        let (tasks, waiting) = channel();
        for index in 2..=100 {
            let ticket = index;
            let write = write(index);
            let job = Job::Write { ticket, write };
            tasks.send(Task::Job(job)).unwrap();
        }
        tasks.send(Task::End).unwrap();
        let before = disk.syncs();
        let (done, mut told) = unbounded_channel();
        let mut files = FileThread::start(&log, tasks, &Arc::default(), &timing()).unwrap();
        run(&mut log, &waiting, &done, &mut files, &timing()).unwrap();
        assert_eq!(disk.syncs() - before, 1);
        assert!(matches!(
            told.try_recv(),
            Ok(Done::Written { ticket: 100, .. })
        ));
        assert!(told.try_recv().is_err());
    }

    #[test]
    fn a_lazy_hard_state_is_written_with_the_next_entry_or_at_the_end() {
        let disk = Ram::new();
        let (done, mut told) = unbounded_channel();
        let lazy = |ticket, text: &'static str| Job::Write {
            ticket,
            write: Write {
                hard_state: Some(text.into()),
                lazy: true,
                ..Write::default()
            },
        };
        let mut worker = Worker::start(open(&disk), done, timing()).unwrap();
        worker.submit(lazy(1, "first"));
        worker.submit(lazy(2, "second"));
        let (ticket, write) = (3, write(1));
        worker.submit(Job::Write { ticket, write });
        let written = told.blocking_recv();
        assert!(matches!(written, Some(Done::Written { ticket: 3, .. })));
        let is_written = |text: &str| {
            let segment = disk.read(&crate::log::segment_name(1)).unwrap();
            segment.windows(text.len()).any(|it| it == text.as_bytes())
        };
        assert!(is_written("second") && !is_written("first"));
        worker.submit(lazy(4, "last"));
        assert!(!is_written("last"));
        drop(worker.finish());
        assert!(is_written("last"));
    }

    /// A snapshot whose content is complete when the other end of the channel is dropped.
    #[derive(Debug)]
    struct Held(Mutex<Receiver<()>>);

    impl Contents for Held {
        fn write(&self, sink: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
            let _ = self.0.lock().unwrap().recv();
            sink(b"held")
        }
    }

    #[test]
    fn a_snapshot_from_another_origin_replaces_one_that_is_being_written() {
        let disk = Ram::new();
        let mut log = open(&disk);
        log.append(&[write(1)]).unwrap();
        let (done, mut told) = unbounded_channel();
        let mut worker = Worker::start(log, done, timing()).unwrap();
        let state = |index, data: Arc<dyn Contents>| Snapshot {
            index,
            term: 1,
            data,
        };
        let usual = || Arc::new(Bytes::from_static(b"state"));
        let (go_on, held) = channel();
        worker.submit(Job::Save(state(1, Arc::new(Held(Mutex::new(held))))));
        let arrived = Write {
            snapshot: Some(state(10, usual())),
            ..write(11)
        };
        worker.submit(Job::Write {
            ticket: 1,
            write: arrived,
        });
        worker.submit(Job::Save(state(11, usual())));
        let written = told.blocking_recv();
        assert!(matches!(written, Some(Done::Written { ticket: 1, .. })));
        drop(go_on);
        let saved = told.blocking_recv();
        assert!(
            matches!(saved, Some(Done::Saved { index: 11 })),
            "{saved:?}"
        );
        drop(worker.finish());
        assert!(told.try_recv().is_err());
        let owner = open(&disk).owner.clone();
        let (_, recovered) = Log::open(Box::new(disk.clone()), owner, 7).unwrap();
        assert_eq!(recovered.snapshot, Some(Found { index: 11, term: 1 }));
        let names = disk.names().unwrap();
        let states = names.iter().filter(|name| name.contains("snapshot"));
        assert_eq!(states.count(), 2, "{names:?}");
    }

    #[test]
    fn a_failed_sync_is_reported_and_later_jobs_are_dropped() {
        let disk = Ram::new();
        let log = open(&disk);
        disk.set_faults(Faults {
            failing_syncs: true,
            ..Faults::default()
        });
        let (done, mut told) = unbounded_channel();
        let mut worker = Worker::start(log, done, timing()).unwrap();
        for index in 1..=2 {
            let ticket = index;
            let write = write(index);
            worker.submit(Job::Write { ticket, write });
        }
        drop(worker.finish());
        assert!(matches!(
            told.try_recv(),
            Ok(Done::Failed(Error::Io { .. }))
        ));
        assert!(told.try_recv().is_err());
    }
}
