//! Gives each session of a recording an ID that no other session has.
//!
//! Sessions can claim the same epoch although a new broadcast [avoids that](Broadcast::choose_id): release 0.5.0 has stored such
//! broadcasts, and the stores of two clusters can be merged. The newest session then keeps the epoch, because links lead to that
//! session. The others get their long IDs.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use model::Epoch;

use super::{Decisions, Session};
use crate::broadcast::{Broadcast, Visibility, long_id};

/// Sets the IDs of `sessions`, which are the oldest first. The result is the same in the timelines of viewers and of operators.
pub(super) fn assign(sessions: &mut [Session<'_>], decisions: &Decisions) {
    // A closed or deleted broadcast keeps its IDs, so that its links lead to no older broadcast.
    let mut closed: BTreeMap<Epoch, u64> = BTreeMap::new();
    for row in decisions.broadcasts() {
        if row.withholds_any() || row.visibility() != Visibility::Public {
            for id in row.short_ids() {
                let began_ms = closed.entry(id).or_default();
                *began_ms = row.began_ms.max(*began_ms);
            }
        }
    }
    // Viewers learn nothing of a hidden session without a row, so such a session chooses last.
    let mut choosing = Vec::from_iter(sessions.iter_mut().rev());
    choosing.sort_by_key(|session| {
        session.broadcast.is_none() && session.visibility == Visibility::Hidden
    });
    let mut taken = BTreeSet::new();
    for session in choosing {
        let began_ms = (session.broadcast).map_or(session.began_ms(), |row| row.began_ms);
        let mut is_free = |id: &Epoch| {
            closed
                .get(id)
                .is_none_or(|closed_ms| *closed_ms <= began_ms)
                && taken.insert(*id)
        };
        let mut claims = session.claims().into_iter();
        let id = claims.next().filter(&mut is_free);
        session.ids = vec![id.unwrap_or_else(|| session.long_id())];
        session.ids.extend(claims.filter(is_free));
    }
}

impl Session<'_> {
    /// The ID in commands, responses and URLs.
    #[must_use]
    pub fn id(&self) -> Epoch {
        self.ids[0]
    }

    /// [`Self::id`], and the epochs of later publishes, which name the session, too.
    #[must_use]
    pub fn ids(&self) -> &[Epoch] {
        &self.ids
    }

    /// An ID that names the session whatever other sessions are known.
    #[must_use]
    pub fn long_id(&self) -> Epoch {
        let first = &self.publishes[0][0].segment;
        let tag = first.label().map_or(0, |label| label.tag);
        let of_segment = long_id(first.epoch, tag, first.wall_ms);
        self.broadcast.map_or(of_segment, Broadcast::long_id)
    }

    /// Whether users may name the session by this ID.
    #[must_use]
    pub fn is_called(&self, id: Epoch) -> bool {
        self.ids.contains(&id) || self.long_id() == id
    }

    /// The IDs that the session has if no other session claims them.
    fn claims(&self) -> Vec<Epoch> {
        let epochs = self
            .publishes
            .iter()
            .map(|entries| entries[0].segment.epoch);
        let mut claims = Vec::from_iter(epochs);
        if let Some(row) = self.broadcast {
            // A publish that two broadcasts share names the earlier one.
            claims.retain(|epoch| *epoch > row.public_id());
            claims.insert(0, row.public_id());
        }
        claims.dedup();
        claims
    }
}
