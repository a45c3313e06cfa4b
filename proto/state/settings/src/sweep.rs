//! Removes the chunks of [uploads](crate::upload) that have failed.

use std::collections::BTreeSet;

use ledger::tables::Draft;

use crate::channel::Channel;
use crate::deployment::Deployment;
use crate::upload::Chunk;

/// An upload that no row names after this time has failed.
const UPLOAD_SECONDS: u64 = 600;

/// Chunks of failed uploads that one transaction removes.
const SWEPT_CHUNKS_MAX: usize = 1_000;

/// Call this only after the migration, when rows name all uploads. Recent chunks stay, because another origin
/// may be receiving their file.
pub fn sweep(draft: &mut Draft<'_>, now: u64) {
    let tables = draft.peek();
    let posters = tables
        .rows::<Channel>()
        .flat_map(|(_, it)| it.poster.into_iter().chain(it.picture));
    let deployed = tables.rows::<Deployment>().flat_map(|(_, it)| it.uploads());
    let used: BTreeSet<_> = (posters.map(|it| it.id))
        .chain(deployed.map(|it| it.id))
        .collect();
    let is_abandoned = |key: &&str| {
        let id = key.split('/').next().unwrap_or_default();
        let uploaded = u64::from_str_radix(id.split('-').next().unwrap_or_default(), 16);
        !used.contains(id) && uploaded.is_ok_and(|at| now.saturating_sub(at) > UPLOAD_SECONDS)
    };
    let abandoned = tables.keys::<Chunk>("").filter(is_abandoned);
    let abandoned = Vec::from_iter(abandoned.take(SWEPT_CHUNKS_MAX).map(str::to_owned));
    if !abandoned.is_empty() {
        draft.depend_on::<Channel>("");
        draft.depend_on::<Deployment>("");
    }
    for key in abandoned {
        draft.remove::<Chunk>(&key);
    }
}
