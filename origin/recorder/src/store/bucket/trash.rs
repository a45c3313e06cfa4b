//! Segments that the repair has removed from a bucket wait in `selvage-trash/SECONDS/STREAM`.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::StreamKey;
use object_store::path::Path;
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _};
use recording::Segment;

use super::{Bucket, REQUESTS, plain};
use crate::{TRASHED, hashed_name};

const TRASH: &str = "selvage-trash";

/// While segments are moved, an object in this folder has the `SECONDS` of their trash. So every attempt of every origin uses
/// the same trash, and a move that keeps failing copies each segment once.
const MOVES: &str = "selvage-moves";

/// How long a failed removal is a problem. This origin tries again sooner, unless another one has succeeded.
const ERROR_SHOWN_FOR: Duration = Duration::from_secs(120);

/// Segments that are copied before they are removed together. An interrupted removal repeats no more than these.
const BATCH: usize = 1_000;

impl Bucket {
    /// Moves segments of a stream to the trash.
    pub(crate) async fn discard(&self, key: &StreamKey, segments: &[Segment]) -> io::Result<()> {
        for some in segments.chunks(BATCH) {
            let note = self.folder(&format!("{MOVES}/{}-{}", hashed_name(key), some[0].wall_ms));
            if let Err(error) = self.copy_to_trash(key, some, &note).await {
                return self.note_removal(Some(key), Err(error));
            }
            self.remove(key, some).await?;
            self.delete(vec![note]).await?;
        }
        Ok(())
    }

    async fn copy_to_trash(
        &self,
        key: &StreamKey,
        segments: &[Segment],
        note: &Path,
    ) -> io::Result<()> {
        let begun = match self.get(note).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            text => String::from_utf8_lossy(&text?).parse::<u64>().ok(),
        };
        let seconds = begun.unwrap_or_else(|| node::clock::since_1970().as_secs());
        let trash = self.folder(&format!("{TRASH}/{seconds}/{key}"));
        let mut copied = BTreeSet::new();
        if begun.is_some() {
            copied.extend(self.objects(&trash).await?);
        } else {
            let written = self.store.put(note, seconds.to_string().into()).await;
            written.map_err(plain)?;
        }
        let in_trash = |segment: &Segment| trash.clone().join(format!("{segment}{TRASHED}"));
        let moves = segments.iter().map(|it| (self.path(key, it), in_trash(it)));
        let moves: Vec<_> = moves.filter(|(_, to)| !copied.contains(to)).collect();
        let copies = stream::iter(moves).map(|(from, to)| {
            node::task::boxed(async move {
                match self.store.copy(&from, &to).await {
                    Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
                    Err(error) => Err(plain(error)),
                }
            })
        });
        copies.buffer_unordered(REQUESTS).try_collect().await
    }

    /// Empties the trash of what was removed before this wall time.
    pub(crate) async fn empty_trash(&self, before_ms: u64) -> io::Result<()> {
        let trash = self.folder(TRASH);
        let listed = self.store.list_with_delimiter(Some(&trash)).await;
        for batch in listed.map_err(plain)?.common_prefixes {
            let seconds = batch.filename().and_then(|it| it.parse::<u64>().ok());
            if seconds.is_some_and(|it| it < before_ms / 1_000) {
                let paths = self.store.list(Some(&batch)).map_ok(|it| it.location);
                let removed = self.store.delete_stream(paths.boxed()).map_ok(drop);
                self.note_removal(None, removed.try_collect().await.map_err(plain))?;
            }
        }
        Ok(())
    }

    /// Remembers the result of a removal for the problems, and returns it.
    pub(super) fn note_removal(
        &self,
        key: Option<&StreamKey>,
        result: io::Result<()>,
    ) -> io::Result<()> {
        let mut errors = self.removal_errors.lock();
        match &result {
            Ok(()) => errors.remove(&key.cloned()),
            Err(error) => errors.insert(key.cloned(), (Instant::now(), error.to_string())),
        };
        result
    }

    /// Why segments that should be gone are still in the bucket.
    pub(crate) fn removal_error(&self) -> Option<String> {
        let mut errors = self.removal_errors.lock();
        errors.retain(|_, (at, _)| at.elapsed() < ERROR_SHOWN_FOR);
        errors.values().next().map(|(_, why)| why.clone())
    }
}
