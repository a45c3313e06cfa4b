//! Indexes of long recordings in the object store: listing 30 days of segments takes 432 requests, one after the other.
//!
//! A recording has any number of index objects, which are never changed. Each lists segments, and its name says up to which
//! wall time it has all. What is newer is listed from the store. A segment that is uploaded late gets an index object of its
//! own. So the segments of a recording are the union of all that, and origins need not agree on who writes an index.

use std::io;

use futures_util::future::try_join_all;
use model::StreamKey;
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use recording::{Piece, Recording, Summary, packed};

use super::{Age, Bucket, LATE_MS, plain};
use crate::hashed_name;

/// The folder of all indexes, beside the applications.
const INDEXES: &str = "selvage-index";

/// Recordings of this length have an index.
const INDEXED_MS: u64 = 3_600_000;

/// The index is written anew when so many segments are newer, or it has so many objects.
const UNINDEXED_MAX: usize = 500;
const OBJECTS_MAX: usize = 8;

/// What the index objects of a recording say together.
#[derive(Default)]
struct Index {
    objects: Vec<Path>,
    pieces: Vec<Piece>,
    through_ms: u64,
}

impl Index {
    /// Whether it has what the catalog lists. Its segments must be unique.
    fn has_all(&self, listed: &Summary) -> bool {
        let is_last =
            |it: &Piece| it.epoch == listed.epoch && it.wall_ms + it.duration_ms >= listed.ended_ms;
        let bytes: u64 = self.pieces.iter().map(|it| it.bytes).sum();
        self.objects.len() <= OBJECTS_MAX
            && bytes >= listed.bytes
            && self.pieces.iter().any(is_last)
    }
}

/// Whether a recording is long enough for an index.
pub(super) fn is_indexed(recording: &Recording) -> bool {
    recording
        .summary()
        .is_some_and(|it| it.duration_ms >= INDEXED_MS)
}

/// Whether it may have one by now, for an origin whose catalog may be behind.
pub(crate) fn may_be_indexed(recording: &Recording) -> bool {
    recording
        .summary()
        .is_some_and(|it| it.duration_ms >= INDEXED_MS / 2)
}

impl Bucket {
    /// All segments of a stream, in order. `indexed` is what the catalog says of a recording that is long enough for an index.
    pub(super) async fn list_whole(
        &self,
        key: &StreamKey,
        indexed: Option<Summary>,
        age: Age,
    ) -> io::Result<Vec<Piece>> {
        // MinIO reads the whole folder for each page. So a player does without the first page if the index begins right, and
        // without the last one if it ends right.
        let read = match indexed.is_some() && age != Age::Now {
            true => Some(self.read_index(key).await?),
            false => None,
        };
        let (mut pieces, index) = match read {
            Some(mut index) if self.has_oldest(key, &index).await? => {
                index.pieces.sort();
                index.pieces.dedup();
                if indexed.is_some_and(|it| index.has_all(&it)) {
                    return Ok(index.pieces);
                }
                (Vec::new(), index)
            }
            read => match (self.first_page(key).await?, read) {
                ((pieces, false), _) => return Ok(pieces),
                ((pieces, true), Some(index)) => (pieces, index),
                ((pieces, true), None) => (pieces, self.read_index(key).await?),
            },
        };
        // A lifecycle rule removes the oldest segments, but not their names from the index.
        let listed_ms = pieces.last().map_or(0, |piece| piece.wall_ms);
        let known = index.pieces.into_iter();
        pieces.extend(known.filter(|piece| piece.wall_ms >= listed_ms));
        let since_ms = listed_ms.max(index.through_ms.saturating_sub(LATE_MS));
        let newer = self.list_since(key, since_ms).await?;
        let has_ended = indexed.is_some_and(|it| it.ended_ms + LATE_MS < node::clock::now_ms());
        let lacks_end = has_ended && newer.iter().any(|it| it.wall_ms > index.through_ms);
        let is_due = lacks_end || newer.len() > UNINDEXED_MAX || index.objects.len() > OBJECTS_MAX;
        pieces.extend(newer);
        pieces.sort();
        pieces.dedup();
        if indexed.is_some() && is_due {
            // The list is right without it.
            if let Ok(written) = self.write_index(key, &pieces, true).await {
                let replaced = index.objects.into_iter().filter(|path| *path != written);
                let _ = self.delete(replaced.collect()).await;
            }
        }
        Ok(pieces)
    }

    /// Writes the index of a recording whose segments were all listed, if it is long enough.
    pub async fn index(
        &self,
        key: &StreamKey,
        recording: &Recording,
        pieces: &[Piece],
    ) -> io::Result<()> {
        if pieces.len() > UNINDEXED_MAX && is_indexed(recording) {
            self.write_index(key, pieces, true).await?;
        }
        Ok(())
    }

    /// Writes an index object. `is_all`: the store has no other segment up to the last of these.
    pub(crate) async fn write_index(
        &self,
        key: &StreamKey,
        pieces: &[Piece],
        is_all: bool,
    ) -> io::Result<Path> {
        let last = pieces.last().filter(|_| is_all);
        let (through_ms, data) = (last.map_or(0, |last| last.wall_ms), packed::pack(pieces));
        let name = format!(
            "{through_ms:013}-{}-{:08x}",
            pieces.len(),
            crc32c::crc32c(&data)
        );
        let path = self.index_folder(key).join(name);
        self.store.put(&path, data.into()).await.map_err(plain)?;
        Ok(path)
    }

    /// The paths of the index objects of a stream.
    pub(super) async fn index_objects(&self, key: &StreamKey) -> io::Result<Vec<Path>> {
        self.objects(&self.index_folder(key), None).await
    }

    /// Whether the store still has the oldest segment of an index.
    async fn has_oldest(&self, key: &StreamKey, index: &Index) -> io::Result<bool> {
        let Some(oldest) = index.pieces.iter().min() else {
            return Ok(false);
        };
        match self.store.head(&self.path(key, oldest)).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(plain(error)),
        }
    }

    async fn read_index(&self, key: &StreamKey) -> io::Result<Index> {
        // Another origin may replace the objects while they are read.
        match self.read_objects(key).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.read_objects(key).await,
            read => read,
        }
    }

    async fn read_objects(&self, key: &StreamKey) -> io::Result<Index> {
        let objects = self.index_objects(key).await?;
        let mut index = Index::default();
        for some in objects.chunks(OBJECTS_MAX) {
            let read = some.iter().map(|path| self.get(path));
            for (path, data) in some.iter().zip(try_join_all(read).await?) {
                let mut fields = path.filename().unwrap_or_default().split('-');
                let through_ms = fields.next().and_then(|field| field.parse().ok());
                let is_whole = fields.nth(1) == Some(&format!("{:08x}", crc32c::crc32c(&data)));
                // What a damaged one has is listed from the store.
                if let (Some(through_ms), true) = (through_ms, is_whole)
                    && let Some(pieces) = packed::unpack(&data)
                {
                    index.pieces.extend(pieces);
                    index.through_ms = index.through_ms.max(through_ms);
                }
            }
        }
        Ok(Index { objects, ..index })
    }

    fn index_folder(&self, key: &StreamKey) -> Path {
        self.folder(&format!("{INDEXES}/{}", hashed_name(key)))
    }
}
