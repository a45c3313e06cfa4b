use super::*;
use std::io;

use parking_lot::Mutex;

use crate::log::{Contents, Crash, Disk, Entry, Faults, Found, Owner, Ram};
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
fn a_lazy_hard_state_is_written_with_the_next_entry_on_request_or_at_the_end() {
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
    worker.submit(lazy(4, "flushed"));
    worker.flush();
    let written = told.blocking_recv();
    assert!(matches!(written, Some(Done::Written { ticket: 4, .. })));
    assert!(is_written("flushed"));
    worker.submit(lazy(5, "last"));
    assert!(!is_written("last"));
    drop(worker.finish());
    assert!(is_written("last"));
}

/// A snapshot whose content is complete when the other end of the channel is dropped.
#[derive(Debug)]
struct Held(Mutex<Receiver<()>>);

impl Contents for Held {
    fn write(&self, sink: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let _ = self.0.lock().recv();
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

fn reopened(disk: &Ram) -> Vec<u64> {
    let owner = open(&Ram::new()).owner.clone();
    let (_, recovered) = Log::open(Box::new(disk.clone()), owner, 7).unwrap();
    recovered.entries.iter().map(|it| it.index).collect()
}

fn failing_syncs() -> Faults {
    Faults {
        failing_syncs: true,
        ..Faults::default()
    }
}

#[test]
fn a_write_whose_sync_failed_is_acknowledged_only_when_it_survives_a_crash() {
    let disk = Ram::new();
    let mut log = open(&disk);
    log.append(&[write(1)]).unwrap();
    disk.set_faults(failing_syncs());
    let (done, mut told) = unbounded_channel();
    let mut worker = Worker::start(log, done, timing()).unwrap();
    for ticket in 2..=3 {
        let write = write(ticket);
        worker.submit(Job::Write { ticket, write });
        assert!(matches!(told.blocking_recv(), Some(Done::Failing(_))));
    }
    for keeps in 0..=disk.unsynced() {
        let found = reopened(&disk.crash(Crash::Keeps(keeps)));
        assert!(found == [1] || found == [1, 2], "{keeps}: {found:?}");
    }
    disk.set_faults(Faults::default());
    let mut told =
        std::iter::from_fn(|| told.blocking_recv()).skip_while(|it| matches!(it, Done::Failing(_)));
    assert!(matches!(told.next(), Some(Done::Resumed)));
    assert!(told.any(|it| matches!(it, Done::Written { ticket: 3, .. })));
    assert_eq!(reopened(&disk.crash(Crash::Keeps(0))), [1, 2, 3]);
}

#[test]
fn a_worker_ends_while_its_disk_fails() {
    let disk = Ram::new();
    let log = open(&disk);
    disk.set_faults(failing_syncs());
    let (done, mut told) = unbounded_channel();
    let mut worker = Worker::start(log, done, timing()).unwrap();
    let (ticket, write) = (1, write(1));
    worker.submit(Job::Write { ticket, write });
    assert!(matches!(told.blocking_recv(), Some(Done::Failing(_))));
    drop(worker.finish());
    let mut rest =
        std::iter::from_fn(|| told.try_recv().ok()).filter(|it| !matches!(it, Done::Failing(_)));
    assert!(matches!(rest.next(), Some(Done::Failed(Error::Io { .. }))));
    assert!(rest.next().is_none());
}

#[test]
fn on_a_full_disk_a_snapshot_is_given_up_and_entries_use_the_reserve() {
    let disk = Ram::new();
    let owner = open(&Ram::new()).owner.clone();
    let (log, _) = Log::open_with(Box::new(disk.clone()), owner, 7, 4096).unwrap();
    disk.set_faults(Faults {
        room: Some(0),
        ..Faults::default()
    });
    let (done, mut told) = unbounded_channel();
    let mut worker = Worker::start(log, done, timing()).unwrap();
    worker.submit(Job::Save(Snapshot {
        index: 0,
        term: 0,
        data: Arc::new(Bytes::from_static(b"state")),
    }));
    assert!(matches!(told.blocking_recv(), Some(Done::Unsaved { .. })));
    let names = disk.names().unwrap();
    assert!(!names.iter().any(|it| it.contains("snapshot")), "{names:?}");
    // Three frames of 49 bytes are more than an eighth of the reserve.
    for ticket in 1..=3 {
        let write = write(ticket);
        worker.submit(Job::Write { ticket, write });
        assert!(matches!(told.blocking_recv(), Some(Done::Written { .. })));
    }
    let reserve = told.blocking_recv();
    assert!(matches!(reserve, Some(Done::Reserve { is_low: true })));
    disk.set_faults(Faults::default());
    let reserve = told.blocking_recv();
    assert!(matches!(reserve, Some(Done::Reserve { is_low: false })));
}
