//! The objects of a group that a script has and wants.
//!
//! Scripts tell before they are in the group, too, and a new membership after the loss of an edge knows nothing of them.

use std::ops::RangeInclusive;
use std::sync::Arc;

use client::{Error, NetGroup, Strategy};
use group::Ranges;
use group::limits::RANGES_MAX;
use parking_lot::{Mutex, MutexGuard};

/// See the [module](self). Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Objects(Arc<Mutex<Told>>);

#[derive(Clone, Default)]
struct Told {
    have: Ranges,
    want: Ranges,
    strategy: Option<Strategy>,
}

/// What a script does with numbers of objects.
#[derive(Clone, Copy)]
pub(super) enum Change {
    Have,
    HaveNot,
    Want,
    WantNot,
}

impl Objects {
    fn lock(&self) -> MutexGuard<'_, Told> {
        self.0.lock()
    }

    /// Returns false if the script has told of too many.
    pub(super) fn change(&self, change: Change, objects: RangeInclusive<u64>) -> bool {
        let mut told = self.lock();
        let Told { have, want, .. } = &mut *told;
        let ranges = match change {
            Change::Have | Change::HaveNot => have,
            Change::Want | Change::WantNot => want,
        };
        if ranges.len() >= RANGES_MAX {
            return false;
        }
        match change {
            Change::Have | Change::Want => ranges.insert(objects),
            Change::HaveNot | Change::WantNot => ranges.remove(objects),
        }
        true
    }

    pub(super) fn set_strategy(&self, strategy: Strategy) {
        self.lock().strategy = Some(strategy);
    }

    /// An object has arrived. Members do not want it any more.
    pub(super) fn note_fetched(&self, object: u64) {
        self.lock().want.remove(object..=object);
    }

    /// Tells a new membership.
    pub(super) async fn tell(&self, group: &NetGroup) -> Result<(), Error> {
        let told = self.lock().clone();
        if let Some(strategy) = told.strategy {
            group.set_replication_strategy(strategy).await?;
        }
        for objects in told.have.iter().cloned() {
            group.add_have_objects(objects).await?;
        }
        for objects in told.want.iter().cloned() {
            group.add_want_objects(objects).await?;
        }
        Ok(())
    }
}
