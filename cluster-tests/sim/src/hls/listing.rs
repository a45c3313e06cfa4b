//! The rule that a playlist never withdraws what it has listed (RFC 8216, 6.2.1).

use std::collections::BTreeSet;

use super::Outcome;

/// The last version of one playlist of one packager.
#[derive(Default)]
pub(super) struct Listing(String);

/// A segment or a part in a playlist.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry<'a> {
    /// The epoch and the number of the segment.
    segment: (u64, u64),
    is_part: bool,
    name: &'a str,
}

impl Listing {
    /// Takes the next version. It may lack the segments before its first one, and the parts of finished segments.
    pub(super) fn advance(&mut self, next: &str) -> Outcome {
        let listed: BTreeSet<Entry<'_>> = entries(next).collect();
        let first = listed.first().map(|first| first.segment);
        let is_finished = |segment| listed.iter().any(|it| it.segment == segment && !it.is_part);
        let withdrawn = entries(&self.0).find(|old| {
            Some(old.segment) >= first
                && !listed.contains(old)
                && !(old.is_part && is_finished(old.segment))
        });
        if let Some(Entry { name, .. }) = withdrawn {
            return Err(format!("withdraws {name}:\n{}\n{next}", self.0));
        }
        next.clone_into(&mut self.0);
        Ok(())
    }
}

fn entries(playlist: &str) -> impl Iterator<Item = Entry<'_>> {
    playlist.lines().filter_map(|line| {
        let is_part = line.starts_with("#EXT-X-PART:");
        let name = match is_part {
            true => line.split('"').nth(1).unwrap(),
            false => Some(line).filter(|line| !line.starts_with('#'))?,
        };
        let mut numbers = name
            .trim_start_matches(char::is_alphabetic)
            .split(['-', '.']);
        let mut number = || numbers.next().unwrap().parse().unwrap();
        Some(Entry {
            segment: (number(), number()),
            is_part,
            name,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_oldest_segments_and_the_parts_of_finished_ones_may_leave() {
        let part = "#EXT-X-PART:DURATION=0.5,URI=\"1-7.0.m4s\"";
        let first = format!("1-5.m4s\nv1-6.ts\n{part}");
        for (next, is_allowed) in [
            (format!("v1-6.ts\n{part}"), true),
            ("v1-6.ts\n1-7.m4s".to_owned(), true),
            ("2-3.m4s".to_owned(), true),
            ("1-5.m4s\nv1-6.ts".to_owned(), false),
            (format!("1-5.m4s\n{part}"), false),
            (format!("1-5.m4s\n1-6-99.m4s\n{part}"), false),
        ] {
            let outcome = Listing(first.clone()).advance(&next);
            assert_eq!(outcome.is_ok(), is_allowed, "{next}");
        }
    }
}
