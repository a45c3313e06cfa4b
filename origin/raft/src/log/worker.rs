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
//!
//! A write that the disk refuses is repeated until it succeeds, and later writes wait. A snapshot that
//! fails is given up, and a removal that fails is repeated with the next one: the log needs neither.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use node::metrics::Histogram;
use tokio::sync::mpsc::UnboundedSender;

use super::{Draft, Error, Log, Snapshot, Supervisor, Write, remove};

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
    /// A snapshot of this origin could not be saved.
    Unsaved {
        /// The last entry it includes.
        index: u64,
        /// The reason.
        error: Error,
    },
    /// The disk has refused a write, which is repeated.
    Failing(Error),
    /// The disk has taken the write that it had refused.
    Resumed,
    /// The reserve of the log has become low, or is sufficient again.
    Reserve {
        /// Less than half of it is left, and the disk has no room to fill it.
        is_low: bool,
    },
    /// The log has ended, and no further job is done. Unreported writes may or may not be durable.
    Failed(Error),
}

/// Maximum number of writes per sync. With more, the first ones would wait for copying the last
/// ones.
const WRITES_MAX: usize = 1024;

/// Bytes of such writes, about.
const BYTES_MAX: usize = 8 << 20;

/// The pause before a failed write is repeated, or an incomplete reserve is filled.
const AGAIN: Duration = Duration::from_millis(250);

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
    Written((u64, u64), Result<(), Error>),
    /// There will be no more jobs.
    End,
}

/// Reports failed writes, and has them repeated until the worker ends.
struct Repeating<T> {
    done: UnboundedSender<Done<T>>,
    stopping: Arc<AtomicBool>,
}

impl<T: Send> Supervisor for Repeating<T> {
    fn failed(&mut self, error: Error) -> Result<(), Error> {
        if self.stopping.load(Ordering::Relaxed) {
            return Err(error);
        }
        let _ = self.done.send(Done::Failing(error));
        std::thread::sleep(AGAIN);
        Ok(())
    }

    fn resumed(&mut self) {
        let _ = self.done.send(Done::Resumed);
    }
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
        let supervisor = Box::new(Repeating {
            done: done.clone(),
            stopping: Arc::clone(&stopping),
        });
        let thread = std::thread::Builder::new()
            .name("log".into())
            .spawn(move || {
                let (mut log, mut files) = (log, files);
                log.time_syncs(timing.sync.clone());
                log.supervisor = Some(supervisor);
                if let Err(error) = run(&mut log, &waiting, &done, &mut files, &timing) {
                    // The receiver is gone if the origin has ended.
                    let _ = done.send(Done::Failed(error));
                }
                files.finish();
                log.supervisor = None;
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

    /// Queues a job. After [`Done::Failed`], jobs are dropped.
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
                self.pass_lazy(true);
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
    /// Makes the last lazy write durable without waiting for the next entry.
    pub fn flush(&mut self) {
        self.pass_lazy(false);
    }

    fn pass_lazy(&mut self, lazy: bool) {
        if let Some((ticket, hard_state)) = self.lazy.take() {
            let write = Write {
                hard_state: Some(hard_state),
                lazy,
                ..Write::default()
            };
            let _ = self.tasks.send(Task::Job(Job::Write { ticket, write }));
        }
    }
}

impl<T> Drop for Worker<T> {
    fn drop(&mut self) {
        self.pass_lazy(true);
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
                let mut obsolete = Vec::new();
                while let Ok(task) = waiting.recv() {
                    match task {
                        FileTask::Write(snapshot) => {
                            let at = (snapshot.index, snapshot.term);
                            let written = write(&mut draft, snapshot, &stopping, &seconds);
                            if !matches!(written, Ok(false)) {
                                let _ = tasks.send(Task::Written(at, written.map(drop)));
                            }
                        }
                        FileTask::Remove(names) => {
                            for name in names {
                                if !obsolete.contains(&name) {
                                    obsolete.push(name);
                                }
                            }
                            match remove(disk.as_mut(), &obsolete) {
                                Ok(()) => obsolete.clear(),
                                Err(error) => {
                                    let error = node::process::chain(&error);
                                    tracing::warn!(error, "old files of the Raft log stay for now");
                                }
                            }
                        }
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
        // A panic was reported by the hook.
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

/// Writes a snapshot. Returns false if the origin ends before it is complete.
fn write(
    draft: &mut Draft,
    snapshot: Snapshot,
    stopping: &AtomicBool,
    seconds: &Histogram,
) -> Result<bool, Error> {
    let timer = seconds.start_timer();
    let whole = draft.write(&snapshot, &|| stopping.load(Ordering::Relaxed))?;
    if whole {
        timer.observe_duration();
    } else {
        timer.stop_and_discard();
    }
    let index = snapshot.index;
    // Drops here what the snapshot no longer shares with the ledger.
    drop(snapshot);
    Ok(whole || draft.is_outdated(index))
}

fn run<T>(
    log: &mut Log,
    waiting: &Receiver<Task<T>>,
    done: &UnboundedSender<Done<T>>,
    files: &mut FileThread,
    timing: &Timing,
) -> Result<(), Error> {
    let mut writes = Vec::new();
    let (mut ended, mut was_low) = (false, false);
    while !ended {
        let is_low = log.is_reserve_low();
        if std::mem::replace(&mut was_low, is_low) != is_low {
            let _ = done.send(Done::Reserve { is_low });
        }
        let first = match log.lacks_reserve() {
            true => waiting.recv_timeout(AGAIN),
            false => waiting.recv().map_err(RecvTimeoutError::from),
        };
        let mut next = match first {
            Err(RecvTimeoutError::Disconnected) => break,
            first => first.ok(),
        };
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
                Task::Written(at, written) => {
                    files.is_writing = false;
                    states.push((at, written));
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
        } else {
            log.fill_reserve();
        }
        // After the entries that they include are durable.
        for (at @ (index, _), written) in states {
            let _ = match written.and_then(|()| log.saved(at)) {
                Ok(true) => done.send(Done::Saved { index }),
                Ok(false) => Ok(()),
                Err(error) => done.send(Done::Unsaved { index, error }),
            };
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
mod tests;
