//! Finds holders whose leases have expired.

use std::collections::BTreeMap;
use std::time::Instant;

use model::LogIndex;

use super::{Entry, HolderId, Keep, Leases, TERM};
use crate::limits::LEASE_NAMES_MAX;

/// When one origin applied the last renewal of each holder. This is soft state: an origin that starts grants every holder a
/// full term.
#[derive(Debug, Default)]
pub struct Observer {
    seen: BTreeMap<HolderId, (LogIndex, Instant)>,
}

impl Observer {
    /// The leases may have changed. `now` must not be from before the change was committed.
    pub fn handle_leases(&mut self, leases: &Leases, now: Instant) {
        self.seen.retain(|id, _| leases.holders.contains_key(id));
        for (id, record) in &leases.holders {
            let seen = self.seen.entry(*id).or_insert((record.renewed, now));
            if seen.0 != record.renewed {
                *seen = (record.renewed, now);
            }
        }
    }

    /// The entry for a request. It ends the leases of expired holders that are in its way, and of those that are long gone.
    #[must_use]
    pub fn entry(&self, number: u64, keep: Keep, leases: &Leases, now: Instant) -> Entry {
        let is_in_the_way = |id: HolderId| {
            let mut wanted = keep.acquire.iter();
            wanted.any(|name| leases.grants.get(name).is_some_and(|grant| grant.0 == id))
        };
        let expired = self.seen.iter().filter(|(id, (_, at))| {
            let silent = now.saturating_duration_since(*at);
            silent >= TERM && (silent >= GONE_TERMS * TERM || is_in_the_way(**id))
        });
        let expired = expired.map(|(id, (renewed, _))| (*id, *renewed));
        let expired = expired.take(LEASE_NAMES_MAX).collect();
        Entry {
            number,
            keep,
            expired,
        }
    }
}

/// After this many terms a holder is removed although nobody wants its leases.
const GONE_TERMS: u32 = 100;
