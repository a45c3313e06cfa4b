//! The newest applied entries, so that an edge that changes its origin misses nothing, not even
//! messages to all subscribers, which are in no state.

use std::collections::VecDeque;

use model::LogIndex;

use crate::codec::{Coded as _, Reader};
use crate::effect::Applied;

/// Entries that are remembered: at ten thousand a second, enough for an edge that attaches to
/// another origin at once.
const ENTRIES_MAX: usize = 16 * 1024;

/// Their bytes.
const BYTES_MAX: usize = 16 * 1024 * 1024;

/// The newest entries with effects, without a gap.
///
/// They are kept encoded, one behind the other: few are ever read, and freeing the many small
/// allocations of an old entry costs more than applying a new one.
#[derive(Debug, Default)]
pub(super) struct Recent {
    /// The index and the length of each.
    entries: VecDeque<(LogIndex, usize)>,
    bytes: VecDeque<u8>,
    /// The entry that is being encoded.
    scratch: Vec<u8>,
    /// All entries after this one are here; `None` before the first entry of this process, which
    /// may begin with a saved state.
    from: Option<LogIndex>,
}

impl Recent {
    /// An entry was applied.
    pub(super) fn push(&mut self, applied: &Applied) {
        let before = LogIndex(applied.index.0.saturating_sub(1));
        self.from.get_or_insert(before);
        self.scratch.clear();
        applied.put(&mut self.scratch);
        let len = self.scratch.len();
        while self.entries.len() >= ENTRIES_MAX || self.bytes.len() + len > BYTES_MAX {
            let Some((oldest, len)) = self.entries.pop_front() else {
                return self.restart(applied.index);
            };
            self.bytes.drain(..len);
            self.from = Some(oldest);
        }
        self.entries.push_back((applied.index, len));
        // A ring touches all of its memory, so it must not grow beyond the limit.
        let room = (self.bytes.len() + len).next_power_of_two();
        self.bytes.reserve_exact(room - self.bytes.len());
        self.bytes.extend(&self.scratch);
    }

    /// The entries up to this one are not known here.
    pub(super) fn restart(&mut self, at: LogIndex) {
        *self = Self {
            from: Some(at),
            ..Self::default()
        };
    }

    /// The entries after this one; `None` if not all of them are remembered.
    pub(super) fn since(&self, seen: LogIndex) -> Option<Vec<Applied>> {
        self.from.filter(|from| *from <= seen)?;
        let first = self.entries.partition_point(|(index, _)| *index <= seen);
        let skipped: usize = self.entries.range(..first).map(|(_, len)| len).sum();
        let bytes: Vec<u8> = self.bytes.range(skipped..).copied().collect();
        let mut reader = Reader::copying(&bytes);
        let newer = self.entries.range(first..);
        newer.map(|_| Applied::take(&mut reader).ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_entries_come_back_as_they_were() {
        let entry = |index: u64| Applied {
            index: LogIndex(index),
            trace: index.to_string().into(),
            effects: Vec::new(),
        };
        let (mut recent, kept) = (Recent::default(), ENTRIES_MAX as u64);
        let last = 5 * kept;
        (1..=last).for_each(|index| recent.push(&entry(index)));
        for seen in [last - kept, last - 7, last] {
            let newer = (seen + 1..=last).map(entry).collect();
            assert_eq!(recent.since(LogIndex(seen)), Some(newer));
        }
        assert_eq!(recent.since(LogIndex(last - kept - 1)), None);
    }
}
