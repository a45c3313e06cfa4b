//! When a changed row is written to the Raft log.

use crate::limits::{SAVE_MAX_MS, SAVE_MIN_MS, SAVE_URGENT_MS};

/// The writes of one row.
#[derive(Debug, Default)]
pub(crate) struct Saving {
    /// The last write of this leader.
    saved_ms: Option<u64>,
    /// The first change that is not stored, and how long after the last write the row is due.
    unsaved: Option<Unsaved>,
}

#[derive(Clone, Copy, Debug)]
struct Unsaved {
    since_ms: u64,
    interval_ms: u64,
}

/// How soon a change must be stored.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Urgency {
    /// A change that an operator waits to see: a beginning, an end or a peak.
    Soon,
    /// More time was watched, in a row that has been changing for so many milliseconds. A crash loses a tenth of a short broadcast.
    Regular(u64),
    /// Only time has passed.
    Low,
}

impl Saving {
    pub(crate) fn note(&mut self, urgency: Urgency, now_ms: u64) {
        let interval_ms = match urgency {
            Urgency::Soon => SAVE_URGENT_MS,
            Urgency::Regular(age_ms) => (age_ms / 10).clamp(SAVE_MIN_MS, SAVE_MAX_MS),
            Urgency::Low => SAVE_MAX_MS,
        };
        let unsaved = self.unsaved.get_or_insert(Unsaved {
            since_ms: now_ms,
            interval_ms,
        });
        unsaved.interval_ms = unsaved.interval_ms.min(interval_ms);
    }

    /// For how long the row has been due; `None` if it is not. The clock may have stepped in either direction.
    pub(crate) fn overdue_ms(&self, now_ms: u64) -> Option<u64> {
        let unsaved = self.unsaved?;
        let waited_ms = unsaved.since_ms.abs_diff(now_ms);
        let Some(saved_ms) = self.saved_ms else {
            return Some(waited_ms);
        };
        let overdue_ms = saved_ms.abs_diff(now_ms).checked_sub(unsaved.interval_ms)?;
        Some(overdue_ms.min(waited_ms))
    }

    pub(crate) const fn is_saved(&self) -> bool {
        self.unsaved.is_none()
    }

    /// Whether this leader has stored the row at all.
    pub(crate) const fn was_saved(&self) -> bool {
        self.saved_ms.is_some()
    }

    pub(crate) const fn handle_saved(&mut self, now_ms: u64) {
        (self.saved_ms, self.unsaved) = (Some(now_ms), None);
    }
}
