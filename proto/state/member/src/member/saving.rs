//! When the state is saved, which entries are then dropped, and how another state replaces it.

use std::sync::Arc;
use std::time::Duration;

use consensus::SnapshotMeta;
use ledger::{Command, tables};
use model::LogIndex;

use super::Member;
use crate::limits::{
    READ_BYTES_PER_MS, READ_ROWS_PER_MS, REPLAY_MAX, SAVE_AGAIN, SAVE_EVERY, SAVED_PART, TAIL_PART,
};
use crate::output::{Output, Setup};
use crate::state::{Snapshot, State};

/// What was applied since the state was saved, and a start would apply again.
#[derive(Debug, Default)]
pub(super) struct Unsaved {
    entries: u64,
    bytes: u64,
    work: Duration,
    /// The state is saved after the next entry in any case.
    pub(super) is_due: bool,
}

impl Unsaved {
    /// Members that were founded together would all save their states at the same entry, and a member
    /// is slow meanwhile: so each begins at another index.
    pub(super) fn head_start(setup: &Setup) -> Self {
        let eighths = u32::try_from((setup.consensus.id.0.get() - 1) % 8).unwrap_or_default();
        let part = |of: u64| of / 8 * u64::from(eighths);
        Self {
            entries: part(setup.snapshot_entries),
            bytes: part(setup.snapshot_bytes),
            work: REPLAY_MAX / 8 * eighths,
            is_due: false,
        }
    }
}

impl Member {
    /// The state as it is now. This takes well below a millisecond, however large it is.
    #[must_use]
    pub fn snapshot(&self) -> Arc<Snapshot> {
        Arc::new(Snapshot {
            meta: self.at.clone(),
            ledger: self.ledger.freeze(),
        })
    }

    /// The state to save when the process stops, unless the disk has it.
    #[must_use]
    pub fn unsaved_snapshot(&self) -> Option<Arc<Snapshot>> {
        (self.at.index > self.saved).then(|| self.snapshot())
    }

    pub(super) fn advance(&mut self, index: LogIndex, term: u64, bytes: usize) {
        self.at.index = index;
        self.at.term = term;
        self.unsaved.entries += 1;
        self.unsaved.bytes += bytes as u64;
        self.unsaved.work += self.ledger.take_work();
        self.trim();
        if self.should_save() && self.saving.is_none() && self.now >= self.save_after {
            self.save();
        }
    }

    fn should_save(&self) -> bool {
        let (unsaved, counts) = (&self.unsaved, self.ledger.counts());
        let part = (counts.object_bytes / SAVED_PART) as u64;
        let bytes = counts.object_bytes + self.ledger.tables().bytes();
        let read_ms =
            bytes / READ_BYTES_PER_MS + (counts.objects + counts.sessions) / READ_ROWS_PER_MS;
        // A start holds these entries in memory.
        let affordable = self.own_space().share() as u64 / 2;
        unsaved.is_due
            || unsaved.entries >= self.setup.snapshot_entries
            || unsaved.bytes >= self.setup.snapshot_bytes.min(affordable).max(part)
            || unsaved.work >= REPLAY_MAX.max(Duration::from_millis(read_ms as u64))
    }

    /// Only a state with a later entry replaces older files, so a quiet cluster gets an entry that changes nothing.
    pub(super) fn save_in_time(&mut self) {
        if self.now < self.save_by {
            return;
        }
        (self.unsaved.is_due, self.save_by) = (true, self.now + SAVE_AGAIN);
        if self.ledger.tables().enabled().is_some() && self.waiting.is_empty() {
            let (number, write) = (0, None);
            self.queue(Command::Tables(tables::Entry { number, write }).encode());
        }
    }

    fn save(&mut self) {
        (self.unsaved, self.save_by) = (Unsaved::default(), self.now + SAVE_EVERY);
        self.saving = Some(self.at.index);
        let state = self.snapshot();
        self.outputs.push_back(Output::SaveSnapshot { state });
    }

    /// Limits the bytes that are kept for members that are behind.
    pub(super) fn trim(&mut self) {
        let part = self.ledger.counts().object_bytes / TAIL_PART;
        self.node.trim(self.own_space().tail_bytes().max(part));
    }

    pub(super) fn compact(&mut self, saved: LogIndex) {
        let tail = saved.0.saturating_sub(self.setup.tail_entries);
        self.node.compact(LogIndex(tail));
        // The node may be at a state of the leader's that is not written yet.
        let first = self.node.status().first.min(LogIndex(tail + 1));
        self.outputs.push_back(Output::Compacted { first });
    }

    pub(super) fn restore(&mut self, snapshot: SnapshotMeta) {
        let Some(State { ledger, .. }) = self.incoming.take() else {
            return;
        };
        let before = std::mem::replace(&mut self.ledger, ledger);
        self.unsaved = Unsaved::head_start(&self.setup);
        (self.saving, self.saved) = (None, snapshot.index);
        self.watchers.handle_restored(&self.ledger);
        let now = self.lease_time();
        self.leases.handle_role(self.leads, &self.ledger, now);
        let SnapshotMeta {
            index,
            term,
            membership,
        } = snapshot;
        (self.at.index, self.at.term) = (index, term);
        self.set_membership(membership.clone());
        self.outputs.push_back(Output::Restored { index });
        self.outputs.push_back(Output::Discarded(Box::new(before)));
        self.outputs.push_back(Output::Membership(membership));
    }
}
