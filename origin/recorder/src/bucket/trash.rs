//! Segments that the repair has removed from a bucket wait in `selvage-trash/SECONDS/STREAM`.

use std::io;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::StreamKey;
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _};
use recording::Piece;

use super::{Bucket, REQUESTS, plain};
use crate::TRASHED;

const TRASH: &str = "selvage-trash";

/// Segments that are copied before they are removed together. An interrupted removal repeats no more than these.
const BATCH: usize = 1_000;

impl Bucket {
    /// Moves segments of a stream to the trash.
    pub(crate) async fn discard(&self, key: &StreamKey, pieces: &[Piece]) -> io::Result<()> {
        let seconds = node::clock::since_1970().as_secs();
        let trash = &self.folder(&format!("{TRASH}/{seconds}/{key}"));
        for some in pieces.chunks(BATCH) {
            let copies = stream::iter(some.to_vec()).map(|piece| {
                node::task::boxed(async move {
                    let to = trash.clone().join(format!("{piece}{TRASHED}"));
                    match self.store.copy(&self.path(key, &piece), &to).await {
                        Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
                        Err(error) => Err(plain(error)),
                    }
                })
            });
            copies
                .buffer_unordered(REQUESTS)
                .try_collect::<()>()
                .await?;
            self.remove(key, some).await?;
        }
        Ok(())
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
                removed.try_collect::<()>().await.map_err(plain)?;
            }
        }
        Ok(())
    }
}
