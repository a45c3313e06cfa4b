//! When the state is saved, which entries are then dropped, and how another state replaces it.

use std::sync::Arc;

use consensus::SnapshotMeta;
use model::LogIndex;

use super::Member;
use crate::limits::{SAVED_PART, TAIL_BYTES, TAIL_PART};
use crate::output::{Output, Setup};
use crate::state::{Snapshot, State};

impl Member {
    /// The state as it is now. This takes well below a millisecond, however large it is.
    #[must_use]
    pub fn snapshot(&self) -> Arc<Snapshot> {
        Arc::new(Snapshot {
            meta: self.at.clone(),
            ledger: self.ledger.freeze(),
        })
    }

    pub(super) fn advance(&mut self, index: LogIndex, term: u64, bytes: usize) {
        self.at.index = index;
        self.at.term = term;
        self.since_saved.0 += 1;
        self.since_saved.1 += bytes as u64;
        self.trim();
        let (entries, bytes) = self.since_saved;
        let part = (self.ledger.counts().object_bytes / SAVED_PART) as u64;
        let enough =
            entries >= self.setup.snapshot_entries || bytes >= self.setup.snapshot_bytes.max(part);
        if enough && self.saving.is_none() && self.now >= self.save_after {
            self.save();
        }
    }

    fn save(&mut self) {
        self.since_saved = (0, 0);
        self.saving = Some(self.at.index);
        let state = self.snapshot();
        self.outputs.push_back(Output::SaveSnapshot { state });
    }

    /// Limits the bytes that are kept for members that are behind.
    pub(super) fn trim(&mut self) {
        let part = self.ledger.counts().object_bytes / TAIL_PART;
        self.node.trim(TAIL_BYTES.max(part));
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
        self.since_saved = head_start(&self.setup);
        self.saving = None;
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

/// Members that were founded together would all save their states at the same entry, and a member
/// is slow meanwhile: so each begins at another index.
pub(super) fn head_start(setup: &Setup) -> (u64, u64) {
    let eighths = (setup.consensus.id.0.get() - 1) % 8;
    let part = |of: u64| of / 8 * eighths;
    (part(setup.snapshot_entries), part(setup.snapshot_bytes))
}
