//! Compares the stores with the catalog: what one origin removes, and what it copies to others.
//!
//! Every origin plans for itself, from the same lists. Of the origins that have a segment, the first in the stream's order
//! sends it. Copies beyond the wanted number stay: two origins may share one folder.

use std::collections::BTreeMap;

use model::StreamKey;

use crate::catalog::Catalog;
use crate::piece::Piece;
use crate::timeline::Timeline;

/// The folder of one member of the cluster.
#[derive(Clone, Debug)]
pub struct Store<'a> {
    /// The name of the origin.
    pub name: &'a str,
    /// Its segments of the stream; `None` if it does not answer.
    pub pieces: Option<Vec<Piece>>,
}

/// What is wanted of the stores.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// How many origins keep each segment.
    pub copies: usize,
    /// Segments that began before this wall time are removed for their age, or for space. They are not restored.
    pub kept_since_ms: u64,
}

/// What one origin does about one recording.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Its segments that were deleted or replaced.
    pub garbage: Vec<Piece>,
    /// The segments with too few copies that it is responsible for.
    pub shortages: Vec<Shortage>,
}

/// A segment with too few copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// The segment.
    pub piece: Piece,
    /// How many copies are missing.
    pub missing: usize,
    /// Indexes of the stores that can take one, the best first.
    pub targets: Vec<usize>,
}

impl Plan {
    /// The plan of the origin with the store `own`. See [`Catalog`] for when it may remove the garbage.
    #[must_use]
    pub fn new(
        key: &StreamKey,
        catalog: &Catalog,
        (stores, own): (&[Store<'_>], usize),
        policy: Policy,
    ) -> Self {
        let mut order: Vec<usize> = (0..stores.len()).collect();
        order.sort_by_cached_key(|store| preference(key, stores[*store].name));
        let mut holders: BTreeMap<Piece, Vec<usize>> = BTreeMap::new();
        for store in &order {
            for piece in stores[*store].pieces.iter().flatten() {
                holders.entry(*piece).or_default().push(*store);
            }
        }
        let mut garbage = catalog.garbage(holders.keys().copied());
        garbage.retain(|piece| holders[piece].contains(&own));
        let wanted = policy.copies.min(stores.len());
        let timeline = Timeline::of(catalog, holders.keys().copied());
        let shortages = timeline.entries().iter().filter_map(|entry| {
            let (piece, holders) = (entry.piece, &holders[&entry.piece]);
            let missing = wanted.saturating_sub(holders.len());
            let can_take =
                |store: &usize| stores[*store].pieces.is_some() && !holders.contains(store);
            (missing > 0 && holders[0] == own && piece.wall_ms >= policy.kept_since_ms).then(|| {
                let targets = order.iter().copied().filter(can_take).collect();
                Shortage {
                    piece,
                    missing,
                    targets,
                }
            })
        });
        Self {
            garbage,
            shortages: shortages.collect(),
        }
    }

    /// The copies that are missing.
    #[must_use]
    pub fn missing(&self) -> u64 {
        self.shortages.iter().map(|it| it.missing as u64).sum()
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
mod tests {
    use model::VhostName;

    use super::*;

    fn piece(first: u64) -> Piece {
        let (wall_ms, next) = (1_766_000_000_000 + first, first + 1);
        let name = format!("{wall_ms}-7-{first}-{next}-{first}-1-0-100a.flv");
        name.parse().unwrap()
    }

    /// The shortages of all origins together: segment, sender, targets.
    fn shortages(lists: [Option<&[u64]>; 3], since: u64) -> Vec<(u64, usize, Vec<usize>)> {
        let key = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
        let store = |(name, list): (&'static str, Option<&[u64]>)| Store {
            name,
            pieces: list.map(|list| list.iter().copied().map(piece).collect()),
        };
        let stores: Vec<_> = ["a", "b", "c"].into_iter().zip(lists).map(store).collect();
        let policy = Policy {
            copies: 2,
            kept_since_ms: piece(since).wall_ms,
        };
        let mut all = Vec::new();
        for own in 0..3 {
            let plan = Plan::new(&key, &Catalog::default(), (&stores, own), policy);
            for mut shortage in plan.shortages {
                shortage.targets.sort_unstable();
                all.push((shortage.piece.first, own, shortage.targets));
            }
        }
        all
    }

    #[test]
    fn the_origin_with_the_only_copy_sends_it_to_one_that_answers() {
        let lists = [Some(&[0, 1][..]), Some(&[1, 2]), Some(&[])];
        assert_eq!(
            shortages(lists, 0),
            [(0, 0, vec![1, 2]), (2, 1, vec![0, 2])]
        );
        let one_is_down = [Some(&[0][..]), None, Some(&[])];
        assert_eq!(shortages(one_is_down, 0), [(0, 0, vec![2])]);
    }

    #[test]
    fn what_another_origin_has_removed_for_its_age_is_not_restored() {
        assert_eq!(shortages([Some(&[0, 1]), Some(&[1]), Some(&[])], 1), []);
    }
}
