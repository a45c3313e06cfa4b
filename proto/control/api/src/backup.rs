//! The lists that `selvage backup` reads.

use std::collections::{BTreeMap, BTreeSet};

use model::StreamKey;
use recording::Segment;
use recording::listing::Answers;
use recording::sessions::Decisions;

use crate::Page;
use crate::response::{ApplicationFile, ApplicationFiles, Paging, StoredSegments, StoredStreams};

/// The lists repeat the segments of the page before that began in its last millisecond. No recording has this many.
const SAME_TIME_MAX: u64 = 1_000;

/// A file that an application has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct File {
    /// When it was last changed: milliseconds since 1970.
    pub changed_ms: u64,
}

/// A page of streams. `silent` has the origins that did not name theirs.
#[must_use]
pub fn streams(all: &BTreeSet<StreamKey>, silent: &[String], page: &Page) -> StoredStreams {
    let named = all.iter().map(|key| (key.path(), ()));
    let (streams, paging) = page.of(named, |name, ()| name.to_owned());
    StoredStreams {
        streams,
        silent: silent.to_vec(),
        paging,
    }
}

/// What [`segments`] needs for a page: the wall time from which the stores list, and how many segments are enough.
#[must_use]
pub fn extent(page: &Page) -> (u64, u64) {
    let since_ms = page.after.get(..13).and_then(|digits| digits.parse().ok());
    let enough = (page.limit as u64).saturating_add(SAME_TIME_MAX);
    (since_ms.unwrap_or_default(), enough)
}

/// A page of the segments in the lists of the origins, except those that were deleted or replaced. Unlike an export, a backup
/// also takes segments that are kept but not played.
#[must_use]
pub fn segments(answers: Answers, rows: &Decisions, page: &Page) -> StoredSegments {
    let (catalog, state) = (answers.catalog_with(rows), answers.state.clone());
    let recorded = catalog.recording.summary().map(|listed| listed.epoch);
    // A VOD file of the same name is listed like an import.
    let is_vod = |it: &Segment| state.is_file && it.is_imported() && Some(it.epoch) != recorded;
    let mut first: BTreeMap<String, Segment> = BTreeMap::new();
    for segment in answers.outline.segments.iter().copied() {
        let last = first.last_key_value().filter(|_| first.len() > page.limit);
        if is_vod(&segment) || last.is_some_and(|(_, last)| segment.wall_ms > last.wall_ms) {
            continue;
        }
        first.extend(Some((segment.to_string(), segment)).filter(|it| it.0 > page.after));
        if first.len().saturating_sub(1) > page.limit {
            first.pop_last();
        }
    }
    let has_more = first.len() > page.limit && first.pop_last().is_some();
    let next = first.keys().next_back().filter(|_| has_more).cloned();
    for segment in catalog.garbage(first.values().copied()) {
        first.remove(&segment.to_string());
    }
    let is_whole = page.after.is_empty() && !has_more;
    let is_short = !state.is_all()
        && recorded.is_some()
        && (!is_whole || state.is_file || answers.join(rows).is_short());
    let total = first.len() + usize::from(has_more);
    StoredSegments {
        segments: first.into_keys().collect(),
        live: state.is_live,
        carried: state.is_carried,
        recording: state.is_recorded,
        open: state.open.map(|open| open.to_string()),
        complete: !is_short,
        expected: None,
        silent: state.silent,
        paging: Paging { next, total },
    }
}

/// A page of files, which are named by their paths.
#[must_use]
pub fn files(all: Vec<(String, File)>, page: &Page) -> ApplicationFiles {
    let (files, paging) = page.of(all.into_iter(), |path, file| ApplicationFile {
        path: path.to_owned(),
        changed_ms: file.changed_ms,
    });
    ApplicationFiles { files, paging }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_of_overlapping_lists_have_each_segment_once() {
        let name = |it: u64| {
            format!(
                "{}-7-{it}-{}-0-1-0-9a.flv",
                1_766_000_000_000 + it / 3,
                it + 1
            )
        };
        let all: Vec<Segment> = (0..30).map(|it| name(it).parse().unwrap()).collect();
        let names: BTreeSet<String> = (0..30).map(name).collect();
        for limit in [1, 2, 7, 30] {
            let (mut page, mut seen) = (
                Page {
                    after: String::new(),
                    limit,
                },
                Vec::new(),
            );
            loop {
                let mut answers = Answers::default();
                for some in [&all[12..], &all[..20]] {
                    let skipped = some.partition_point(|it| it.wall_ms < extent(&page).0);
                    answers.outline.add_listed(&some[skipped..], &[]);
                }
                let listed = segments(answers, &Decisions::default(), &page);
                assert!(listed.segments.len() <= limit);
                seen.extend(listed.segments);
                let Some(next) = listed.paging.next else {
                    break;
                };
                page.after = next;
            }
            assert!(seen.iter().eq(&names), "{limit}: {seen:?}");
        }
    }
}
