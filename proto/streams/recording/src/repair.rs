//! Keeps the stores and the catalog equal, and every segment in its number of copies. Each origin runs these machines for itself:
//!
//! | machine | decides |
//! |---|---|
//! | [`Schedule`] | which recordings need work, and when failed work is tried again |
//! | [`Pass`] | what is listed, claimed, verified, copied, removed and adopted for one recording, and in which order |
//! | [`Expiry`](expiry::Expiry) | the same for one round of retention |
//!
//! A pass gets its copies from a [`Plan`], which every origin makes from the same lists. Of the origins that have a segment, the
//! first in the stream's order sends it. An origin whose own copy is damaged or gone fetches a good one. Copies beyond the wanted
//! number stay, because two origins may share one folder. [`Catalog::verdict`] decides what may be removed.

mod agenda;
mod digest;
pub mod expiry;
mod members;
pub mod pass;
mod readiness;
pub mod schedule;

use std::collections::BTreeMap;

use model::StreamKey;

pub use self::agenda::Fault;
pub use self::digest::{Digest, Offer};
pub use self::members::{Health, Member, Members};
pub use self::pass::Pass;
pub use self::readiness::{Report, Unsettled, unsettled};
pub use self::schedule::Schedule;
use crate::catalog::Catalog;
use crate::manifest::{Condition, Held};
use crate::segment_name::Segment;
use crate::timeline::Timeline;

/// The folder of another member of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Store<'a> {
    /// The name of the origin.
    pub name: &'a str,
    /// The segments of the stream that it [offers](Held::is_offered); `None` if it does not answer.
    pub segments: Option<&'a [Segment]>,
    /// Its disk takes no files.
    pub is_unwritable: bool,
}

/// One recording in all folders, as one origin sees it.
#[derive(Clone, Copy, Debug)]
pub struct Survey<'a> {
    /// The stream.
    pub key: &'a StreamKey,
    /// Its row.
    pub catalog: &'a Catalog,
    /// The name of this origin.
    pub name: &'a str,
    /// The folder of this origin, in order.
    pub own: &'a [Held],
    /// The other members.
    pub others: &'a [Store<'a>],
}

/// What is wanted of the stores.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// How many origins keep each segment.
    pub copies: usize,
    /// Segments that are [dated](Held::dated_ms) before this time are about to be removed for their age.
    pub expired_before_ms: u64,
}

/// What one origin does about one recording.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Segments with too few copies that it sends.
    pub shortages: Vec<Shortage>,
    /// Segments that are damaged or gone here. `stores` have a copy; it is empty while the only hope is an origin that does
    /// not answer.
    pub fetches: Vec<Shortage>,
    /// Segments that are damaged or gone here, and of which no origin has a good copy.
    pub lost: Vec<Held>,
    /// Segments that are gone here, and are not needed.
    pub forgotten: Vec<Segment>,
}

/// A segment that must be copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// The segment at this origin.
    pub held: Held,
    /// How many copies are missing.
    pub missing: usize,
    /// Indexes in [`Survey::others`] of the origins that can take part, the best first.
    pub stores: Vec<usize>,
}

/// A segment of [`Survey::own`] that is played.
struct Played {
    held: Held,
    /// The other origins that offer it, in the stream's order.
    holders: Vec<usize>,
}

impl Survey<'_> {
    /// What this origin does.
    #[must_use]
    pub fn plan(&self, policy: Policy) -> Plan {
        let (order, mut plan) = (self.order(), Plan::default());
        let rank = |name| preference(self.key, name);
        let precedes: Vec<bool> = self
            .others
            .iter()
            .map(|it| (rank(it.name), it.name) < (rank(self.name), self.name))
            .collect();
        let all_answer = self.others.iter().all(|it| it.segments.is_some());
        let mut played = self.played(&order);
        played.retain(|it| it.held.dated_ms() >= policy.expired_before_ms);
        let is_played = |segment| {
            played
                .binary_search_by_key(segment, |it| it.held.segment)
                .is_ok()
        };
        let gone = self
            .own
            .iter()
            .filter(|it| it.condition == Condition::Vanished);
        plan.forgotten = gone
            .filter(|it| !is_played(&it.segment))
            .map(|it| it.segment)
            .collect();
        for Played { held, holders } in played {
            let wanted = policy.copies.min(1 + self.others.len());
            if held.is_offered() {
                let missing = wanted.saturating_sub(1 + holders.len());
                if missing > 0 && !holders.iter().any(|it| precedes[*it]) {
                    let lacking = order.iter().filter(|store| !holders.contains(store));
                    let lacking = lacking.copied().collect();
                    plan.shortages.push(self.shortage(held, missing, lacking));
                }
            } else if holders.is_empty() && all_answer {
                plan.lost.push(held);
            } else if held.condition == Condition::Vanished && holders.len() >= wanted {
                plan.forgotten.push(held.segment);
            } else {
                plan.fetches.push(Shortage {
                    held,
                    missing: 1,
                    stores: holders,
                });
            }
        }
        plan
    }

    /// The segments that would leave the cluster with this origin. [`Self::others`] must have only the origins that stay.
    #[must_use]
    pub fn stranded(&self) -> Vec<Shortage> {
        let order = self.order();
        let played = self.played(&order).into_iter();
        let alone = played.filter(|it| it.held.is_offered() && it.holders.is_empty());
        alone
            .map(|it| self.shortage(it.held, 1, order.clone()))
            .collect()
    }

    fn order(&self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.others.len()).collect();
        order.sort_by_cached_key(|store| preference(self.key, self.others[*store].name));
        order
    }

    /// In the order of [`Self::own`].
    fn played(&self, order: &[usize]) -> Vec<Played> {
        let own = self.own.iter().map(|held| (held.segment, Vec::new()));
        let mut holders: BTreeMap<Segment, Vec<usize>> = own.collect();
        for store in order {
            for segment in self.others[*store].segments.into_iter().flatten() {
                holders.entry(*segment).or_default().push(*store);
            }
        }
        let timeline = Timeline::of(self.catalog, holders.keys().copied());
        let played = timeline.entries().iter().filter_map(|entry| {
            let index = self
                .own
                .binary_search_by_key(&entry.segment, |it| it.segment);
            Some(Played {
                held: self.own[index.ok()?],
                holders: holders.remove(&entry.segment)?,
            })
        });
        let mut played: Vec<Played> = played.collect();
        played.sort_by_key(|it| it.held.segment);
        played
    }

    fn shortage(&self, held: Held, missing: usize, mut stores: Vec<usize>) -> Shortage {
        stores.retain(|it| self.others[*it].segments.is_some() && !self.others[*it].is_unwritable);
        Shortage {
            held,
            missing,
            stores,
        }
    }
}

impl Plan {
    /// The copies that are missing.
    #[must_use]
    pub fn missing(&self) -> u64 {
        let all = self.shortages.iter().chain(&self.fetches);
        all.map(|it| it.missing as u64).sum()
    }
}

/// Origins with a smaller value get the copies of a stream. Each stream has its own order, so that copies are spread.
#[must_use]
pub fn preference(key: &StreamKey, origin: &str) -> u64 {
    // FNV-1a. The name comes first, since the last bytes hardly change the order.
    let text = format!("{origin} {key}\0\0\0\0");
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests;
