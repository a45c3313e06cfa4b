//! The ID by which users name a broadcast.
//!
//! The ID is usually the broadcast's [number](Broadcast::id), which is an epoch. But a restored or new Raft log grants the epochs of
//! its predecessor again. A broadcast whose number may have been given out before has a *long ID* instead. The row stores that choice,
//! so the ID does not change when the other broadcast is deleted or expires.

use model::Epoch;

use super::Broadcast;

/// Long IDs have 14 digits, so they are above all epochs and imports, and JavaScript reads them exactly.
const LONG_IDS: u64 = 10_000_000_000_000;

/// A long ID is a 1, the seven digits of a tag, and the last six digits of an epoch.
const TAGS: u64 = 10_000_000;
const EPOCHS: u64 = 1_000_000;

/// The names of the segments have all three arguments, so a long ID survives the Raft log. `tag` is 0 for segments without a label.
pub(crate) const fn long_id(first: Epoch, tag: u64, began_ms: u64) -> Epoch {
    let tag = if tag == 0 { began_ms / 1_000 } else { tag };
    Epoch(LONG_IDS + tag % TAGS * EPOCHS + first.0 % EPOCHS)
}

impl Broadcast {
    /// The ID in commands, responses, events and URLs.
    #[must_use]
    pub fn public_id(&self) -> Epoch {
        if self.has_long_id {
            self.long_id()
        } else {
            self.id
        }
    }

    /// An ID that no broadcast of another Raft log has.
    #[must_use]
    pub fn long_id(&self) -> Epoch {
        if self.id.0 >= LONG_IDS {
            return self.id;
        }
        long_id(self.first_epoch(), self.tag, self.began_ms)
    }

    /// Whether users may name the broadcast by this ID.
    #[must_use]
    pub fn is_called(&self, id: Epoch) -> bool {
        id == self.long_id() || self.short_ids().any(|short| short == id)
    }

    /// The number and the later epochs, unless the broadcast has a long ID. A publish that two broadcasts share names the earlier one.
    pub(crate) fn short_ids(&self) -> impl Iterator<Item = Epoch> {
        let later = self.epochs.iter().filter(|epoch| **epoch > self.id);
        let all = [self.id].into_iter().chain(later.copied());
        all.filter(|_| !self.has_long_id)
    }
}
