//! Logs that continue a backup, or a copy of a data folder.

use bytes::{Buf as _, Bytes};
use consensus::{Entry, EntryKind, HardState};
use ledger::Command;
use ledger::tables::{self, Schema, Tables, Write};
use member::{Restored, State};
use model::LogIndex;

use super::record;
use crate::log::{self, COPIED, Log, RESTORE};

/// The entry at which a log was restored. Rows with a lower version are from the backup.
struct RestoredAt(LogIndex);

impl Schema for RestoredAt {
    const TABLE: &'static str = "restores";

    fn encode(&self) -> Bytes {
        self.0.0.to_be_bytes().to_vec().into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        Some(Self(LogIndex(bytes.try_get_u64().ok()?)))
    }
}

/// The entry of the last restore; 0 if there was none.
pub fn restored_at(tables: &Tables) -> LogIndex {
    let all = tables.rows::<RestoredAt>().map(|(_, row)| row.0);
    all.max().unwrap_or_default()
}

/// Writes the state of a backup into an empty log.
pub fn write_state(log: &mut Log, state: State) -> Result<(), log::Error> {
    let restored = Restored {
        hard_state: HardState {
            term: state.term(),
            vote: None,
            commit: state.index(),
        },
        saved: Some(state),
        entries: Vec::new(),
    };
    log.append(&[record::founding(&restored)]).map(drop)
}

/// Returns the file in the folder that asks for a new cluster, if there is one. For [`RESTORE`], it also adds an entry that
/// notes the restore: the new cluster then has it from its first moment, so that no restored push can start.
pub(super) fn prepare(
    log: &Log,
    restored: &mut Restored,
) -> Result<Option<&'static str>, log::Error> {
    if !log.is_marked(RESTORE)? {
        return Ok(log.is_marked(COPIED)?.then_some(COPIED));
    }
    let saved = restored.saved.as_ref().map(|it| (it.index(), it.term()));
    let last = restored.entries.last().map(|it| (it.index, it.term));
    let (last, term) = saved.max(last).unwrap_or_default();
    let index = LogIndex(last.0 + 1);
    // A write needs the version of its row, so each restore has a new row.
    let write = Write::new(&index.to_string(), LogIndex(0), Some(&RestoredAt(index)));
    let entry = tables::Entry {
        number: 0,
        write: Some(write),
    };
    restored.entries.push(Entry {
        index,
        term,
        kind: EntryKind::Command,
        data: Command::Tables(entry).encode(),
    });
    Ok(Some(RESTORE))
}
