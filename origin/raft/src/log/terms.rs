//! The terms of the entries in a log.

/// The newest entry, and the terms of all known ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Terms {
    /// The index of the newest entry, or of the snapshot that replaces it.
    last: u64,
    /// The first index of each term: (index, term). The first pair is for the entry before the
    /// first.
    first_of: Vec<(u64, u64)>,
}

impl Terms {
    /// The terms of a log that continues after this entry.
    pub(super) fn after(index: u64, term: u64) -> Self {
        Self {
            last: index,
            first_of: vec![(index, term)],
        }
    }

    /// The index of the newest entry.
    pub(super) const fn last(&self) -> u64 {
        self.last
    }

    /// Index and term of the newest entry.
    pub(super) fn last_entry(&self) -> (u64, u64) {
        (self.last, self.of(self.last).unwrap_or_default())
    }

    /// The term of an entry, if it is known.
    pub(super) fn of(&self, index: u64) -> Option<u64> {
        if index > self.last {
            return None;
        }
        let behind = self.first_of.partition_point(|&(from, _)| from <= index);
        let at = behind.checked_sub(1)?;
        self.first_of.get(at).map(|&(_, term)| term)
    }

    /// Adds the next entry.
    pub(super) fn push(&mut self, index: u64, term: u64) {
        self.last = index;
        if self.first_of.last().is_none_or(|&(_, last)| last != term) {
            self.first_of.push((index, term));
        }
    }

    /// Removes the entries from this index on.
    pub(super) fn truncate(&mut self, from: u64) {
        self.last = from.saturating_sub(1);
        // The first pair is for the entry before the first, which is never truncated.
        while self.first_of.len() > 1
            && self
                .first_of
                .last()
                .is_some_and(|&(first, _)| first >= from)
        {
            self.first_of.pop();
        }
    }

    /// Forgets the terms of entries before this one.
    pub(super) fn forget_before(&mut self, index: u64) {
        let known = self.first_of.partition_point(|&(from, _)| from <= index);
        self.first_of.drain(..known.saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_follow_the_entries() {
        let mut terms = Terms::after(10, 2);
        for (index, term) in [(11, 2), (12, 3), (13, 3), (14, 5)] {
            terms.push(index, term);
        }
        let of = |terms: &Terms| (9..=15).map(|index| terms.of(index)).collect::<Vec<_>>();
        let all = [None, Some(2), Some(2), Some(3), Some(3), Some(5), None];
        assert_eq!(of(&terms), all);
        assert_eq!(terms.last_entry(), (14, 5));

        terms.truncate(13);
        assert_eq!(terms.last_entry(), (12, 3));
        assert_eq!(terms.of(13), None);
        terms.push(13, 6);
        terms.forget_before(12);
        assert_eq!(
            (terms.of(11), terms.of(12), terms.of(13)),
            (None, Some(3), Some(6))
        );

        terms.truncate(1);
        assert_eq!(terms.last(), 0);
    }
}
