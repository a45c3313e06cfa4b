//! The lists that `selvage backup` reads.

use std::collections::BTreeSet;

use messages::v1::RecordingList;
use model::StreamKey;
use recording::{Piece, packed};

use crate::response::{ApplicationFile, ApplicationFiles, StoredSegments, StoredStreams};
use crate::{Page, owned, recordings};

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

/// A page of the segments in the lists of the origins, except those that were deleted or replaced. Unlike an export, a backup
/// also takes segments that are kept but not played.
#[must_use]
pub fn segments(lists: &[RecordingList], silent: &[String], page: &Page) -> StoredSegments {
    let rows = lists.iter().filter_map(|list| list.catalog.as_ref());
    let catalog = rows.max_by_key(|row| (row.version, row.bound));
    let mut catalog = catalog.and_then(recordings::catalog).unwrap_or_default();
    catalog.decisions = crate::sessions::Reports::of(lists).grouping.decisions;
    let recorded = catalog.recording.summary().map(|it| it.epoch);
    let mut pieces = BTreeSet::new();
    for list in lists {
        // A VOD file of the same name is listed like an import.
        let is_vod = |it: &Piece| list.is_file && it.is_imported() && Some(it.epoch) != recorded;
        let listed = packed::unpack(&list.packed).unwrap_or_default();
        pieces.extend(listed.into_iter().filter(|it| !is_vod(it)));
    }
    for piece in catalog.garbage(pieces.clone()) {
        pieces.remove(&piece);
    }
    let has_failed = |it: &RecordingList| it.store_is_slow || !it.store_error.is_empty();
    let is_short = (!silent.is_empty() || lists.iter().any(has_failed))
        && recorded.is_some()
        && recordings::is_short(lists, &recordings::join(lists));
    let named = pieces.iter().map(|piece| (piece.to_string(), ()));
    let (segments, paging) = page.of(named, |name, ()| name.to_owned());
    StoredSegments {
        segments,
        live: lists.iter().any(|it| it.published),
        carried: lists.iter().any(|it| it.carries),
        recording: lists.iter().any(|it| it.recording),
        open: lists.iter().find_map(|it| owned(&it.newest)),
        complete: !is_short,
        silent: silent.to_vec(),
        paging,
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
