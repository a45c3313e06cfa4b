//! Sets of numbers that mostly follow each other.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A set of numbers: the last number of each range by its first. Ranges do not touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges(BTreeMap<u64, u64>);

impl Ranges {
    pub(crate) fn contains(&self, number: u64) -> bool {
        let range = self.0.range(..=number).next_back();
        range.is_some_and(|(_, last)| number <= *last)
    }

    /// How many ranges there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The ranges, in order.
    pub fn iter(&self) -> impl Iterator<Item = RangeInclusive<u64>> {
        self.0.iter().map(|(first, last)| *first..=*last)
    }

    /// The first and the last number.
    pub(crate) fn bounds(&self) -> Option<(u64, u64)> {
        let (first, _) = self.0.first_key_value()?;
        let (_, last) = self.0.last_key_value()?;
        Some((*first, *last))
    }

    /// This number, or the next one.
    pub(crate) fn from(&self, number: u64) -> Option<u64> {
        if self.contains(number) {
            return Some(number);
        }
        self.0.range(number..).next().map(|(first, _)| *first)
    }

    /// Adds the numbers of a range.
    pub fn insert(&mut self, range: RangeInclusive<u64>) {
        let (mut first, mut last) = range.into_inner();
        if first > last {
            return;
        }
        // Ranges that touch this one become part of it.
        while let Some((start, end)) = self.0.range(..=last.saturating_add(1)).next_back() {
            let (start, end) = (*start, *end);
            if end.saturating_add(1) < first {
                break;
            }
            (first, last) = (first.min(start), last.max(end));
            self.0.remove(&start);
        }
        self.0.insert(first, last);
    }

    /// Removes the numbers of a range.
    pub fn remove(&mut self, range: RangeInclusive<u64>) {
        let (first, last) = range.into_inner();
        while let Some((start, end)) = self.0.range(..=last).next_back() {
            let (start, end) = (*start, *end);
            if end < first || first > last {
                break;
            }
            self.0.remove(&start);
            if end > last {
                self.0.insert(last + 1, end);
            }
            if start < first {
                self.0.insert(start, first - 1);
            }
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
                let all: Vec<u64> = ranges.iter().flatten().collect();
                prop_assert_eq!(&all, &set.iter().copied().collect::<Vec<_>>());
                prop_assert_eq!(ranges.from(9), set.range(9..).next().copied());
                let bounds = set.first().copied().zip(set.last().copied());
                prop_assert_eq!(ranges.bounds(), bounds);
                prop_assert!((0..80).all(|number| ranges.contains(number) == set.contains(&number)));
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
        assert!(!ranges.contains(u64::MAX) && ranges.contains(u64::MAX - 1));
        ranges.remove(0..=u64::MAX);
        assert!(ranges.is_empty());
    }
}
