//! Logs that continue a backup, or a copy of a data folder.
//!
//! A data folder may be copied while its origin runs; the copy has everything that was acknowledged up to five seconds before.
//! Without the file `restore`, a snapshot of a volume is not recognized, and its data is not closed.

use consensus::{Entry, EntryKind, HardState};
use ledger::Command;
use ledger::tables::{self, Write};
use member::{Restored, State};
use model::LogIndex;
use settings::rule::RestoredAt;

use super::record;
use crate::log::{self, COPIED, Log, RESTORE};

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

/// Returns the file in the folder that asks for a new cluster, if there is one. It also adds an entry that closes the data, and for
/// [`RESTORE`] one that pauses the pushes. The new cluster has them from its first moment.
pub(super) fn prepare(
    log: &Log,
    restored: &mut Restored,
) -> Result<Option<&'static str>, log::Error> {
    let mark = if log.is_marked(RESTORE)? {
        // A write needs the version of its row, so each restore has a new row.
        append(restored, |index| {
            Write::new(&index.to_string(), LogIndex(0), Some(&RestoredAt(index)))
        });
        RESTORE
    } else if log.is_marked(COPIED)? {
        COPIED
    } else {
        return Ok(None);
    };
    append(restored, settings::closure::after_restore);
    Ok(Some(mark))
}

fn append(restored: &mut Restored, write: impl FnOnce(LogIndex) -> Write) {
    let saved = restored.saved.as_ref().map(|it| (it.index(), it.term()));
    let last = restored.entries.last().map(|it| (it.index, it.term));
    let (last, term) = saved.max(last).unwrap_or_default();
    let index = LogIndex(last.0 + 1);
    let entry = tables::Entry {
        number: 0,
        write: Some(write(index)),
    };
    restored.entries.push(Entry {
        index,
        term,
        kind: EntryKind::Command,
        data: Command::Tables(entry).encode(),
    });
}
