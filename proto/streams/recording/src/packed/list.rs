//! The names of a recording in memory, packed by day. A question unpacks only the days that it is about.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::{pack, pack_all, unpack, unpack_each};
use crate::outline::{Day, Outline};
use crate::segment_name::Segment;

/// A set of segments. Clones share their days. An origin's list of a recording in a bucket grows with the recording. Only the repair
/// unpacks the whole list.
#[derive(Clone, Debug, Default)]
pub struct List(BTreeMap<Day, Arc<Names>>);

/// The segments of one day, in order. There is at least one.
#[derive(Debug)]
struct Names {
    packed: Box<[u8]>,
    outline: Outline,
    count: usize,
    bytes: u64,
}

impl Names {
    fn segments(&self) -> Vec<Segment> {
        unpack(&self.packed).unwrap_or_default()
    }
}

impl List {
    /// Reads a packed list without holding more than a day of it unpacked; `None` if the bytes are no list.
    #[must_use]
    pub fn unpack(bytes: &[u8]) -> Option<Self> {
        let (mut this, mut day) = (Self::default(), Vec::new());
        unpack_each(bytes, &mut |segment| {
            if day
                .last()
                .is_some_and(|it| Day::of(it) != Day::of(&segment))
            {
                this.insert(&day);
                day.clear();
            }
            day.push(segment);
        })?;
        this.insert(&day);
        Some(this)
    }

    /// All segments as one packed list.
    #[must_use]
    pub fn pack(&self) -> Vec<u8> {
        pack_all(
            &mut self.0.values().flat_map(|it| it.segments()),
            self.count(),
        )
    }

    /// Adds segments. That is quickest if they are in order.
    pub fn insert(&mut self, segments: &[Segment]) {
        for some in segments.chunk_by(|one, next| Day::of(one) == Day::of(next)) {
            let day = Day::of(&some[0]);
            let mut all = self.0.get(&day).map(|it| it.segments()).unwrap_or_default();
            if some.iter().all(|it| all.binary_search(it).is_ok()) {
                continue;
            }
            all.extend(some);
            all.sort();
            all.dedup();
            let names = Names {
                packed: pack(&all).into(),
                outline: Outline::of(&all, &(0..0)),
                count: all.len(),
                bytes: all.iter().map(|it| it.bytes).fold(0, u64::saturating_add),
            };
            self.0.insert(day, Arc::new(names));
        }
    }

    /// Adds the segments of another list from this wall time on.
    pub fn add(&mut self, other: &Self, since_ms: u64) {
        for (day, names) in other.0.range(Day::at(since_ms)..) {
            if self.0.contains_key(day) || day.walls().start < since_ms {
                let mut segments = names.segments();
                segments.retain(|it| it.wall_ms >= since_ms);
                self.insert(&segments);
            } else {
                self.0.insert(*day, names.clone());
            }
        }
    }

    /// The oldest segment.
    #[must_use]
    pub fn first(&self) -> Option<Segment> {
        self.0.values().next()?.outline.segments.first().copied()
    }

    /// The newest segment.
    #[must_use]
    pub fn last(&self) -> Option<Segment> {
        self.0
            .values()
            .next_back()?
            .outline
            .segments
            .last()
            .copied()
    }

    /// The number of segments.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.values().map(|it| it.count).sum()
    }

    /// The bytes of their files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0
            .values()
            .map(|it| it.bytes)
            .fold(0, u64::saturating_add)
    }

    /// The segments with these wall times, in order. The list ends with the day on which it exceeds `enough` segments.
    #[must_use]
    pub fn segments(&self, walls: &Range<u64>, enough: usize) -> Vec<Segment> {
        let mut all = Vec::new();
        for (day, names) in self.0.range(Day::at(walls.start)..) {
            if all.len() > enough || day.walls().start >= walls.end {
                break;
            }
            all.extend(
                names
                    .segments()
                    .iter()
                    .filter(|it| walls.contains(&it.wall_ms)),
            );
        }
        all
    }

    /// Like [`Outline::of`] for all segments.
    #[must_use]
    pub fn outline(&self, kept: &Range<u64>) -> Outline {
        let mut all = Outline::default();
        for (day, names) in &self.0 {
            match day.walls().start < kept.end && kept.start < day.walls().end {
                true => all.add(&Outline::of(&names.segments(), kept)),
                false => all.add(&names.outline),
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    /// The segments of these hours, in order.
    fn hours(numbers: impl IntoIterator<Item = u64>) -> Vec<Segment> {
        let name = |it: u64| {
            let (wall_ms, next) = (1_766_000_000_000 + it * HOUR_MS, it + 1);
            format!(
                "{wall_ms}-7-{it}-{next}-{}-{HOUR_MS}-0-900a.flv",
                it * HOUR_MS
            )
        };
        let mut all = Vec::from_iter(
            numbers
                .into_iter()
                .map(|it| name(it).parse::<Segment>().unwrap()),
        );
        all.sort();
        all.dedup();
        all
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(84),
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_list_answers_like_its_segments(
            own in proptest::collection::vec(0..100_u64, 0..40),
            (other, since, from, until) in (0..100_u64, 0..100_u64, 0..100_u64, 0..100_u64),
        ) {
            let wall = |hour| hours([hour])[0].wall_ms;
            let mut list = List::default();
            own.iter().for_each(|it| list.insert(&hours([*it])));
            list.add(&List::unpack(&pack(&hours(0..other))).unwrap(), wall(since));
            let (all, walls) = (hours(own.into_iter().chain(since..other)), wall(from)..wall(until));
            prop_assert_eq!(list.pack(), pack(&all));
            prop_assert_eq!([list.first(), list.last()], [all.first().copied(), all.last().copied()]);
            prop_assert_eq!((list.count(), list.bytes()), (all.len(), 900 * all.len() as u64));
            prop_assert_eq!(list.outline(&walls), Outline::of(&all, &walls));
            let within = Vec::from_iter(all.into_iter().filter(|it| walls.contains(&it.wall_ms)));
            prop_assert_eq!(&list.segments(&walls, usize::MAX), &within);
            let some = list.segments(&walls, 5);
            prop_assert!(within.starts_with(&some) && (within.len().min(6)..30).contains(&some.len()));
        }
    }
}
