//! Replaces the [marks](Marks) of release 0.4.0 by rows. Until then, a stream's segments without a label are hidden.

use ledger::tables::{Draft, Tables};
use model::StreamKey;
use recording::broadcast::{Broadcast, Visibility};
use recording::sessions::{Decisions, Unlabelled};
use recording::{Marks, Recording, Timeline, Witnessed};

use super::{change_unlabelled, key, own_rows, prefix, with_catalog};

/// Rows that one transaction adds.
const CONVERTED_MAX: usize = 200;

/// No label has this tag or a greater one.
const UNUSED_TAGS: u64 = 10_000_000;

/// The names of the streams that still have marks.
pub fn unconverted(tables: &Tables) -> impl Iterator<Item = &str> {
    tables.keys::<Marks>("")
}

/// Converts some marks of a stream, and removes the row of marks after the last ones. `timeline` has what the stores have listed.
pub fn convert(draft: &mut Draft<'_>, stream: &StreamKey, timeline: &Timeline, gap_ms: u64) {
    let name = stream.to_string();
    draft.depend_on::<Broadcast>(&prefix(stream));
    let Some(marks) = draft.get::<Marks>(&name) else {
        if unconverted(draft.peek()).any(|other| other == name) {
            // A row that cannot be read may have hidden anything.
            change_unlabelled(draft, stream, |row| {
                *row = Unlabelled::all(Visibility::Hidden);
            });
            draft.remove::<Marks>(&name);
        }
        return;
    };
    let tables = draft.peek();
    let (unlabelled, stored) = own_rows(tables, stream);
    let mut own = Decisions::new(unlabelled, stored);
    own.witnessed = Witnessed::of(tables);
    let own = with_catalog(own, tables, stream);
    let listed = tables.get::<Recording>(&name).row.unwrap_or_default();
    let mut missing = marks.convert(&own, (&listed, timeline), gap_ms);
    // An earlier transaction may have stored some of the deletions.
    let extent = |row: &Broadcast| (row.id, row.began_ms, row.aired_ms);
    let deleted = own.broadcasts().iter().filter(|row| row.is_deleted);
    let deleted = Vec::from_iter(deleted.map(extent));
    missing.retain(|row| !row.is_deleted || !deleted.contains(&extent(row)));
    if missing.len() <= CONVERTED_MAX {
        draft.remove::<Marks>(&name);
    }
    for mut row in missing.into_iter().take(CONVERTED_MAX) {
        // Two logs may have granted the same epoch, and a publish may be deleted in part.
        while draft.get::<Broadcast>(&key(stream, &row)).is_some() {
            row.tag = UNUSED_TAGS.max(row.tag + 1);
        }
        draft.put(&key(stream, &row), Some(&row));
    }
}
