//! Sets of numbers that mostly follow each other.

use std::ops::RangeInclusive;

use rangemap::RangeInclusiveSet;

/// A set of numbers. Unlike the set inside, it accepts empty ranges, which a neighbour may send.
#[derive(Clone, Debug, Default, PartialEq, Eq, derive_more::Deref)]
pub struct Ranges(RangeInclusiveSet<u64>);

impl Ranges {
    /// The first and the last number.
    pub(crate) fn bounds(&self) -> Option<(u64, u64)> {
        Some((*self.first()?.start(), *self.last()?.end()))
    }

    /// This number, or the next one.
    pub(crate) fn from(&self, number: u64) -> Option<u64> {
        let range = self.overlapping(number..=u64::MAX).next()?;
        Some(number.max(*range.start()))
    }

    /// Adds the numbers of a range.
    pub fn insert(&mut self, range: RangeInclusive<u64>) {
        if !range.is_empty() {
            self.0.insert(range);
        }
    }

    /// Removes the numbers of a range.
    pub fn remove(&mut self, range: RangeInclusive<u64>) {
        if !range.is_empty() {
            self.0.remove(range);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_is_a_set(steps in prop::collection::vec((any::<bool>(), 0_u64..60, 0_u64..9), 0..80)) {
            let (mut ranges, mut set) = (Ranges::default(), BTreeSet::new());
            for (adds, first, more) in steps {
                if adds {
                    ranges.insert(first..=first + more);
                    set.extend(first..=first + more);
                } else {
                    ranges.remove(first..=first + more);
                    set.retain(|number| !(first..=first + more).contains(number));
                }
                let all: Vec<u64> = ranges.iter().cloned().flatten().collect();
                prop_assert_eq!(&all, &set.iter().copied().collect::<Vec<_>>());
                prop_assert_eq!(ranges.from(9), set.range(9..).next().copied());
                let bounds = set.first().copied().zip(set.last().copied());
                prop_assert_eq!(ranges.bounds(), bounds);
                prop_assert!((0..80).all(|number| ranges.contains(&number) == set.contains(&number)));
                let bounds: Vec<_> = ranges.iter().collect();
                prop_assert!(bounds.windows(2).all(|pair| pair[0].end() + 1 < *pair[1].start()));
            }
        }
    }

    #[test]
    fn the_greatest_numbers_are_in_range() {
        let mut ranges = Ranges::default();
        ranges.insert(0..=u64::MAX);
        assert_eq!((ranges.bounds(), ranges.len()), (Some((0, u64::MAX)), 1));
        ranges.remove(u64::MAX..=u64::MAX);
        assert!(!ranges.contains(&u64::MAX) && ranges.contains(&(u64::MAX - 1)));
        ranges.remove(0..=u64::MAX);
        assert!(ranges.is_empty());
    }
}
