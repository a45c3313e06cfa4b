//! Reads and writes the catalog of recordings in the log.

use std::collections::BTreeMap;

use futures_util::StreamExt as _;
use ledger::tables::{Draft, Write};
use model::{Epoch, LogIndex, OriginId, StreamKey, VhostName};
use recording::{Catalog, LogStart, Recording, Segment, Started};
use tokio::sync::mpsc;
use tonic::Status;
use tracing::debug;

use super::capture::storing::Ending;
use origin_raft::{RaftHandle, not_enabled};

/// Rows that are written at a time. The log commits them together.
pub(super) const WRITES: usize = 64;

/// The row of a recording in the state of this origin.
#[derive(Clone, Debug)]
pub struct Row {
    pub catalog: Catalog,
    pub version: LogIndex,
    /// The publish that holds the name.
    pub live: Option<Epoch>,
    /// The origin that carries it.
    pub carrier: Option<OriginId>,
}

/// Notes that the log begins now, unless its beginning is known. It precedes the first look at a store. A new log that
/// `inherits` the recordings of another one is [closed](settings::closure) by the same entry.
pub(super) async fn note_start(raft: &RaftHandle, inherits: bool) -> Result<(), Status> {
    let (log, entry) = raft.read(|it| (it.name().0, it.applied().0)).await?;
    let wall_ms = node::clock::now_ms();
    let start = LogStart { entry, wall_ms };
    let stored = raft.tables().get::<Started>("").row;
    if stored.is_some_and(|row| row.log == log) {
        return Ok(());
    }
    let note = |draft: &mut Draft<'_>| {
        if draft.get::<Started>("").is_none() && inherits {
            settings::closure::close(draft, LogIndex(entry));
        }
        draft.put("", Some(&Started::of(draft.peek(), log, start)));
        Ok(())
    };
    raft.transact(note).await
}

/// The stream of a row.
pub fn stream_named(name: &str) -> Option<StreamKey> {
    StreamKey::at_path(VhostName::default_vhost(), name).ok()
}

/// Reads a row, which may be behind the log. `None` if the cluster has no catalog yet.
pub async fn read(raft: &RaftHandle, key: &StreamKey) -> Result<Option<Row>, Status> {
    let key = key.clone();
    raft.read(move |ledger| {
        let since = Epoch(ledger.tables().enabled()?.0);
        let found = ledger.tables().get::<Recording>(&key.to_string());
        let decisions = settings::broadcast::decisions(ledger.tables(), &key);
        let stream = ledger.stream(&key);
        let start = ledger.tables().get::<Started>("").row;
        let start = start.filter(|it| it.log == ledger.name().0);
        Some(Row {
            catalog: Catalog {
                recording: found.row.unwrap_or_default(),
                since,
                bound: ledger.epoch_bound(&key),
                last: stream.epoch,
                start: start.map_or(LogStart::UNKNOWN, |it| it.start),
                decisions: decisions.into(),
            },
            version: found.version,
            live: stream.holder.map(|_| stream.epoch),
            carrier: stream.origin,
        })
    })
    .await
}

/// Changes a row, and returns it. `change` is called again if another origin was faster.
pub(super) async fn update(
    raft: &RaftHandle,
    key: &StreamKey,
    change: &mut (dyn FnMut(&mut Row) + Send),
) -> Result<Row, Status> {
    loop {
        let mut row = read(raft, key).await?.ok_or_else(not_enabled)?;
        let before = row.catalog.recording.clone();
        change(&mut row);
        let after = &row.catalog.recording;
        let stored = Some(after).filter(|after| !after.is_blank());
        let write = Write::new(&key.to_string(), row.version, stored);
        if *after == before || raft.write(write).await? {
            return Ok(row);
        }
    }
}

/// Changes a row together with other rows, in one transaction. `change` is called again after a conflict.
pub(super) async fn transact(
    raft: &RaftHandle,
    key: &StreamKey,
    change: &mut (dyn FnMut(&mut Row, &mut Draft<'_>) -> Result<(), Status> + Send),
) -> Result<(), Status> {
    loop {
        let tables = raft.tables();
        let mut row = read(raft, key).await?.ok_or_else(not_enabled)?;
        if tables.get::<Recording>(&key.to_string()).version != row.version {
            continue;
        }
        let mut draft = Draft::new(&tables);
        change(&mut row, &mut draft)?;
        let stored = Some(&row.catalog.recording).filter(|it| !it.is_blank());
        draft.put(&key.to_string(), stored);
        if raft.commit(draft).await? {
            return Ok(());
        }
    }
}

/// Lists segments that were found in a store.
pub(super) async fn adopt(
    raft: &RaftHandle,
    key: &StreamKey,
    segments: &[Segment],
) -> Result<Row, Status> {
    raft.barrier().await?;
    let adopt = &mut |row: &mut Row| row.catalog.adopt(segments.iter().copied(), false);
    update(raft, key, adopt).await
}

/// What the recorder of this origin has done.
#[derive(Clone, Copy, Debug)]
pub(super) enum Note {
    Stored(Segment, Ending),
    /// See [`Catalog::note_replaced`].
    Replaced(Epoch),
    /// See [`Catalog::note_complete`].
    Complete(Epoch),
}

/// Writes notes until the queue is closed. `missed` gets the streams whose rows must be compared with the stores.
pub(super) async fn write_notes(
    raft: RaftHandle,
    mut queue: mpsc::Receiver<(StreamKey, Note)>,
    missed: impl Fn(&StreamKey) + Sync,
) {
    let mut batch = Vec::new();
    // The names of segments do not say this, so it is kept until the log has it.
    let mut replaced: BTreeMap<StreamKey, Epoch> = BTreeMap::new();
    while queue.recv_many(&mut batch, queue.max_capacity()).await > 0 {
        let mut stored: BTreeMap<StreamKey, Vec<Note>> = BTreeMap::new();
        for (key, note) in batch.drain(..) {
            match note {
                Note::Stored(..) | Note::Complete(_) => stored.entry(key).or_default().push(note),
                Note::Replaced(began) => drop(replaced.insert(key, began)),
            }
        }
        if raft.tables().enabled().is_none() {
            replaced.clear();
            continue;
        }
        let writes = stored.into_iter().map(|(key, notes)| {
            let began = replaced.get(&key).copied();
            node::task::boxed(write_note(&raft, key, began, notes))
        });
        let writes: Vec<_> = writes.collect();
        let mut written = futures_util::stream::iter(writes).buffer_unordered(WRITES);
        while let Some((key, is_whole)) = written.next().await {
            if is_whole.is_some() {
                replaced.remove(&key);
            }
            if is_whole != Some(true) {
                missed(&key);
            }
        }
    }
}

/// Returns whether the row had all segments before these; `None` if it was not written.
async fn write_note(
    raft: &RaftHandle,
    key: StreamKey,
    began: Option<Epoch>,
    notes: Vec<Note>,
) -> (StreamKey, Option<bool>) {
    let mut is_whole = true;
    let note = &mut |row: &mut Row| {
        if let Some(began) = began {
            row.catalog.note_replaced(began);
        }
        for note in &notes {
            match note {
                Note::Stored(segment, ending) => {
                    is_whole &= row.catalog.note_stored(segment);
                    is_whole &= row.catalog.is_numbered(segment);
                    if *ending == Ending::Boundary {
                        row.catalog.note_whole(segment);
                    }
                }
                Note::Complete(epoch) => row.catalog.note_complete(*epoch),
                Note::Replaced(began) => row.catalog.note_replaced(*began),
            }
        }
    };
    let written = update(raft, &key, note).await;
    if let Err(why) = &written {
        debug!(stream = %key, why = why.message(), "the catalog lacks a segment for now");
    }
    (key, written.ok().map(|_| is_whole))
}
