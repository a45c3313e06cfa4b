//! The name of a log.

use model::LogIndex;

/// Identifies a log. Entries of two logs have the same indexes and different contents, so an edge
/// or origin that has seen a part of one must know whether it continues with the same log.
///
/// 0 is a log that is not known yet: of an edge that was never attached, or an origin that has not
/// received its first state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogName(pub u64);

impl LogName {
    /// The log that these founders begin, each with the stamp of its folder. Their order does not
    /// matter; another stamp gives another name.
    #[must_use]
    pub fn founded_by(founders: impl IntoIterator<Item = (u64, u64)>) -> Self {
        let mut founders: Vec<(u64, u64)> = founders.into_iter().collect();
        founders.sort_unstable();
        // FNV-1a: stamps are random, so any mixture of them will do.
        let numbers = founders.iter().flat_map(|(id, stamp)| [*id, *stamp]);
        let bytes = numbers.flat_map(u64::to_be_bytes);
        let hash = bytes.fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        Self(hash.max(1))
    }

    /// Whether it is known.
    #[must_use]
    pub fn is_known(self) -> bool {
        self.0 != 0
    }
}

/// How a state relates to what an edge has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coverage {
    /// It includes everything that was seen.
    Includes,
    /// It does not include all of it yet.
    Behind,
    /// It is of another log: what was seen is void.
    Other,
}

impl Coverage {
    /// Compares a state of `log` up to `applied` with an edge that has seen `seen` of `theirs`.
    pub(crate) fn of(
        (log, applied): (LogName, LogIndex),
        (theirs, seen): (LogName, LogIndex),
    ) -> Self {
        match (log.is_known(), theirs.is_known()) {
            (true, true) if log != theirs => Self::Other,
            // It will receive a state, and it is not known of which log.
            (false, true) => Self::Behind,
            _ if applied < seen => Self::Behind,
            _ => Self::Includes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_the_founders_does_not_change_the_name() {
        let name = LogName::founded_by([(1, 10), (2, 20)]);
        assert_eq!(name, LogName::founded_by([(2, 20), (1, 10)]));
        assert_ne!(name, LogName::founded_by([(1, 10), (2, 21)]));
        assert_ne!(name, LogName::founded_by([(1, 10)]));
        assert!(name.is_known());
    }

    #[test]
    fn only_logs_with_known_and_different_names_are_different() {
        let (none, a, b) = (LogName(0), LogName(1), LogName(2));
        let at = LogIndex;
        assert_eq!(Coverage::of((a, at(3)), (b, at(9))), Coverage::Other);
        assert_eq!(Coverage::of((a, at(9)), (b, at(3))), Coverage::Other);
        assert_eq!(Coverage::of((none, at(0)), (b, at(3))), Coverage::Behind);
        assert_eq!(Coverage::of((a, at(2)), (a, at(3))), Coverage::Behind);
        assert_eq!(Coverage::of((a, at(3)), (a, at(3))), Coverage::Includes);
        assert_eq!(Coverage::of((a, at(3)), (none, at(0))), Coverage::Includes);
    }
}
