//! Moves pieces from the folder to the bucket. While the bucket cannot be reached, they stay in the folder.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use model::{RecordMode, StreamKey};
use recording::Piece;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tracing::{info, warn};

use super::bucket::Bucket;
use super::folder::Folder;

/// How long the next attempt waits after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// How many pieces are uploaded at a time. Each is in memory.
const UPLOADS: usize = 8;

/// How much of an error is logged. Servers may answer with whole pages.
const ERROR_MAX: usize = 300;

/// Uploads until it is stopped.
pub(super) struct Uploading {
    mover: Arc<Mover>,
    task: Mutex<Option<JoinHandle<()>>>,
}

struct Mover {
    folder: Folder,
    bucket: Arc<Bucket>,
    wake: Notify,
}

impl Uploading {
    /// Must be called in a tokio runtime.
    pub(super) fn start(folder: Folder, bucket: Arc<Bucket>) -> Self {
        let mover = Arc::new(Mover {
            folder,
            bucket,
            wake: Notify::new(),
        });
        let task = node::task::spawn(run(mover.clone()));
        Self {
            mover,
            task: Mutex::new(Some(task)),
        }
    }

    /// There is a new piece in the folder.
    pub(super) fn wake(&self) {
        self.mover.wake.notify_one();
    }

    /// Uploads what is left, and ends.
    pub(super) async fn finish(&self) {
        let task = {
            let mut task = self.task.lock().unwrap_or_else(PoisonError::into_inner);
            task.take()
        };
        if let Some(task) = task {
            task.abort();
        }
        if let Err(error) = self.mover.upload_all().await {
            let folder = self.mover.folder.path().display();
            warn!(%folder, %error, "the last pieces of recordings are uploaded after the next start");
        }
    }
}

async fn run(mover: Arc<Mover>) {
    let mut is_failing = false;
    loop {
        let folder = mover.folder.path().display();
        match mover.upload_all().await {
            Ok(()) => {
                if std::mem::take(&mut is_failing) {
                    info!(%folder, "recordings are uploaded again");
                }
                mover.wake.notified().await;
            }
            Err(error) => {
                if !std::mem::replace(&mut is_failing, true) {
                    warn!(%folder, %error, "cannot upload recordings: they stay in the folder until it is possible");
                }
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

impl Mover {
    async fn upload_all(&self) -> io::Result<()> {
        let folder = self.folder.clone();
        let all = in_thread(move || folder.all()).await?;
        let mut pieces: Vec<(Piece, StreamKey)> = Vec::new();
        for (key, of) in all {
            pieces.extend(of.into_iter().map(|piece| (piece, key.clone())));
        }
        // The oldest first.
        pieces.sort();
        let uploads = pieces
            .into_iter()
            .map(|(piece, key)| Ok(self.upload(key, piece)));
        let uploads = stream::iter(uploads).try_buffer_unordered(UPLOADS);
        uploads.try_for_each(|()| async { Ok(()) }).await
    }

    async fn upload(&self, key: StreamKey, piece: Piece) -> io::Result<()> {
        let (folder, of) = (self.folder.clone(), key.clone());
        let read = in_thread(move || folder.read(&of, &piece)).await;
        let file = match read {
            // A crash of the machine left it behind, and it cannot be played.
            Ok(file) if file.len() as u64 != piece.bytes => return Ok(()),
            // It was deleted.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            read => Bytes::from(read?),
        };
        let bucket = &self.bucket;
        bucket.put(&key, piece, file).await.map_err(plain)?;
        if piece.mode == RecordMode::Replace {
            let (mut old, _) = bucket.pieces(&key, 0).await.map_err(plain)?;
            old.retain(|old| old.is_replaced_by(&piece));
            if !old.is_empty() {
                bucket.remove(&key, &old).await.map_err(plain)?;
            }
        }
        let folder = self.folder.clone();
        in_thread(move || folder.remove(&key, [&piece])).await?;
        Ok(())
    }
}

/// An error of the object store, in one line.
pub(crate) fn plain(error: object_store::Error) -> io::Error {
    if matches!(error, object_store::Error::NotFound { .. }) {
        return io::ErrorKind::NotFound.into();
    }
    let text = error.to_string();
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    io::Error::other(line.chars().take(ERROR_MAX).collect::<String>())
}

async fn in_thread<T: Send + 'static>(
    act: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let done = node::task::spawn_blocking(act).await;
    done.map_err(io::Error::other)?
}
