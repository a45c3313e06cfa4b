//! Finds holders whose leases have expired.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::LogIndex;

use super::{Entry, HolderId, Keep, Leases, TERM};
use crate::limits::LEASE_NAMES_MAX;

/// When one origin applied the last renewal of each holder. This is soft state: an origin that starts grants every holder a
/// full term.
#[derive(Debug, Default)]
pub struct Observer {
    seen: BTreeMap<HolderId, (LogIndex, Instant)>,
    /// The [`Holder::since`](super::Holder::since) of each node, and when this origin last heard from it without the log.
    contacts: BTreeMap<String, (LogIndex, Instant)>,
    /// When this origin last heard from any node.
    heard: Option<Instant>,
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

    /// A node shows that it is alive, which it does once a second. Its leases do not expire here within a term, if it has
    /// had them `since` this entry. A late request may have acquired others, which the node would never give back.
    pub fn handle_contact(&mut self, node: String, since: LogIndex, now: Instant) {
        self.hear(now);
        if self.contacts.insert(node, (since, now)).is_none() {
            let is_recent = |at: Instant| now.saturating_duration_since(at) < GONE_TERMS * TERM;
            self.contacts.retain(|_, (_, at)| is_recent(*at));
        }
    }

    /// An origin that has heard nobody was paused or cut off itself, so every node gets another term to return.
    fn hear(&mut self, now: Instant) {
        if self
            .heard
            .replace(now)
            .is_some_and(|at| now > at + DEAF_AFTER)
        {
            self.contacts.values_mut().for_each(|(_, at)| *at = now);
        }
    }

    /// The entry for a request. It ends the leases of expired holders that are in its way, and of those that are long gone.
    #[must_use]
    pub fn entry(&mut self, number: u64, keep: Keep, leases: &Leases, now: Instant) -> Entry {
        // The requests of origins say nothing about the network to the edges.
        if self.contacts.contains_key(&keep.node) {
            self.hear(now);
        }
        let is_in_contact = |id: HolderId| {
            leases.holders.get(&id).is_some_and(|record| {
                let contact = self.contacts.get(&record.node);
                contact.is_some_and(|(since, at)| *since == record.since && now < *at + TERM)
            })
        };
        let is_in_the_way = |id: HolderId| {
            let mut wanted = keep.acquire.iter();
            wanted.any(|name| leases.grants.get(name).is_some_and(|grant| grant.0 == id))
        };
        let expired = self.seen.iter().filter(|(id, (_, at))| {
            let silent = now.saturating_duration_since(*at);
            silent >= TERM
                && !is_in_contact(**id)
                && (silent >= GONE_TERMS * TERM || is_in_the_way(**id))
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

/// Two contacts of every node are missing after this time.
const DEAF_AFTER: Duration = Duration::from_millis(2_200);

/// After this many terms a holder is removed although nobody wants its leases.
const GONE_TERMS: u32 = 100;
