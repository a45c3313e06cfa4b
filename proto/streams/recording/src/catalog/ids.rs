//! What the catalog knows about the [IDs of broadcasts](crate::broadcast::Broadcast::public_id).

use std::ops::RangeInclusive;

use model::Epoch;

use super::{IMPORTS, Rank, Recording};
use crate::broadcast::Broadcast;

impl Recording {
    /// Whether the row lists a publish to which another log has granted this epoch.
    fn has_foreign_publish(&self, epoch: Epoch) -> bool {
        self.foreign_epochs().any(|foreign| foreign == epoch)
    }

    /// Whether another log has granted this epoch or a greater one to a recorded publish.
    fn has_foreign_epoch_from(&self, epoch: Epoch) -> bool {
        let of_eras = self.eras.iter().map(|era| Epoch(*era.epochs.end()));
        let mut all = of_eras.chain(self.foreign_epochs());
        all.any(|foreign| (epoch..IMPORTS).contains(&foreign))
    }

    fn foreign_epochs(&self) -> impl Iterator<Item = Epoch> {
        let listed = self.sessions.iter();
        let foreign = listed.filter(|publish| publish.rank != Rank::of(publish.epoch));
        foreign.map(|publish| publish.epoch)
    }

    /// The ID of a broadcast without a row, which was on air at these wall times and ended with the publish `last`. `None` if nothing
    /// is recorded of those times.
    #[must_use]
    pub fn id_during(&self, walls: &RangeInclusive<u64>, last: Epoch) -> Option<Epoch> {
        let overlaps = |from_ms, until_ms| from_ms <= *walls.end() && until_ms >= *walls.start();
        let mut listed = self.sessions.iter();
        listed.find(|publish| overlaps(publish.began_ms, publish.ended_ms))?;
        let exact = self.publishes();
        let exact = exact.filter(|publish| overlaps(publish.span.from_ms, publish.ended_ms));
        // The oldest publishes are not listed one by one. The epoch of any publish names its broadcast, too.
        exact.map(|publish| publish.span.epoch).chain([last]).min()
    }
}

impl Broadcast {
    /// Gives the broadcast of a running publish a long ID if it needs one. `newest` is the stream's newest row so far, and `listed` is
    /// the stream's row in the catalog.
    pub fn choose_id(&mut self, newest: Option<&Self>, listed: &Recording) {
        let is_stored = newest.is_some_and(|row| (row.id, row.tag) == (self.id, self.tag));
        self.has_long_id |= if is_stored {
            // An encoder may return before the catalog of a new log has found the stored segments.
            listed.has_foreign_publish(self.id)
        } else {
            // Nothing tells how far a log went after its backup, so all broadcasts after a restore get long IDs.
            newest.is_some_and(|row| row.log != self.log || row.has_long_id)
                || listed.has_foreign_epoch_from(self.id)
        };
    }
}
