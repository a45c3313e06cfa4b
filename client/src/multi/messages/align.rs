//! Matches the messages of two servers by their content, for servers that name no positions, as those of other makers do.
//! The result is wrong if either sequence has a gap.

use std::collections::VecDeque;

use bytes::Bytes;

/// How one server's messages continue another's.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Alignment {
    /// Messages from the new server that the old one had not delivered.
    pub(super) missed: Vec<Bytes>,
    /// Messages from the old server that the new one will still deliver.
    pub(super) awaited: VecDeque<Bytes>,
}

/// Aligns the messages in `reported`, delivered by one server, with those `given` by another. Both
/// are the latest parts of one sequence without numbers: they are aligned at their longest overlap.
/// Without an overlap, everything in `given` is new; if `given` is empty, everything in `reported`
/// will be repeated.
pub(super) fn align(reported: &VecDeque<Bytes>, given: &VecDeque<Bytes>) -> Alignment {
    // `given[i]` is aligned with `reported[i + reported.len() - shift]`, or beyond its end.
    let agreement = |shift: usize| {
        let (skip_told, skip_given) = offsets(reported.len(), shift);
        let mut pairs = reported
            .iter()
            .skip(skip_told)
            .zip(given.iter().skip(skip_given));
        let length = pairs.len();
        (length > 0 && pairs.all(|(a, b)| a == b)).then_some(length)
    };
    let best = (1..reported.len() + given.len())
        .filter_map(|shift| agreement(shift).map(|length| (length, shift)))
        // Of equal overlaps the one with the fewest new messages.
        .max();
    let Some((_, shift)) = best else {
        let awaited = if given.is_empty() {
            reported
        } else {
            &VecDeque::new()
        };
        return Alignment {
            missed: given.iter().cloned().collect(),
            awaited: awaited.clone(),
        };
    };
    let (skip_told, skip_given) = offsets(reported.len(), shift);
    let over_told = reported.len() - skip_told;
    let over_given = given.len() - skip_given;
    Alignment {
        missed: given.iter().skip(skip_given + over_told).cloned().collect(),
        awaited: reported
            .iter()
            .skip(skip_told + over_given)
            .cloned()
            .collect(),
    }
}

/// Where the overlap begins in each, if `given` begins `shift` messages before the end of
/// `reported`.
const fn offsets(reported: usize, shift: usize) -> (usize, usize) {
    if shift <= reported {
        (reported - shift, 0)
    } else {
        (0, shift - reported)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(text: &str) -> VecDeque<Bytes> {
        text.chars()
            .map(|c| Bytes::from(c.to_string().into_bytes()))
            .collect()
    }

    fn text<'a>(row: impl IntoIterator<Item = &'a Bytes>) -> String {
        row.into_iter()
            .map(|b| String::from_utf8(b.to_vec()).unwrap())
            .collect()
    }

    fn joined(reported: &str, given: &str) -> (String, String) {
        let joint = align(&row(reported), &row(given));
        (text(&joint.missed), text(&joint.awaited))
    }

    fn is(missed: &str, awaited: &str) -> (String, String) {
        (missed.to_owned(), awaited.to_owned())
    }

    #[test]
    fn messages_of_two_servers_are_aligned_at_their_longest_overlap() {
        assert_eq!(joined("abcd", "abcd"), is("", ""));
        assert_eq!(joined("abcd", "bcdef"), is("ef", ""));
        assert_eq!(joined("abcd", "ab"), is("", "cd"));
        assert_eq!(joined("cd", "abcdef"), is("ef", ""));
        assert_eq!(joined("abcdef", "cd"), is("", "ef"));
        assert_eq!(joined("", "ab"), is("ab", ""));
        assert_eq!(joined("ab", ""), is("", "ab"));
        assert_eq!(joined("", ""), is("", ""));
        assert_eq!(joined("ab", "xy"), is("xy", ""));
        // The same message repeated.
        assert_eq!(joined("aaa", "aaa"), is("", ""));
        assert_eq!(joined("baa", "baaa"), is("a", ""));
    }
}
