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
use recording::packed::List;
use recording::{Recording, Segment, Summary};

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
pub(super) struct Index {
    objects: Vec<Path>,
    segments: List,
    through_ms: u64,
    has_damage: bool,
}

impl Index {
    /// Whether it has what the catalog lists.
    fn has_all(&self, listed: &Summary) -> bool {
        let outline = self.segments.outline(&(0..0));
        let is_last = |it: &Segment| {
            let ends = it.wall_ms + it.duration_ms >= listed.ended_ms;
            it.epoch == listed.epoch && ends && !outline.folds.contains_key(it)
        };
        self.objects.len() <= OBJECTS_MAX
            && self.segments.bytes() >= listed.bytes
            && outline.segments.iter().any(is_last)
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
    /// All segments of a stream. `indexed` is what the catalog says of a recording that is long enough for an index. `index` is
    /// the one that was read last.
    pub(super) async fn list_whole(
        &self,
        key: &StreamKey,
        indexed: Option<Summary>,
        age: Age,
        index: &mut Index,
    ) -> io::Result<List> {
        // MinIO reads the whole folder for each page. So a player does without the first page if the index begins right, and
        // without the last one if it ends right.
        let begins_with_index = indexed.is_some() && age != Age::Now;
        if begins_with_index {
            self.read_index(key, index).await?;
        }
        let mut segments = List::default();
        if begins_with_index && self.has_oldest(key, index).await? {
            if indexed.is_some_and(|it| index.has_all(&it)) {
                return Ok(index.segments.clone());
            }
        } else {
            let has_more;
            (segments, has_more) = self.first_page(key).await?;
            if !has_more {
                return Ok(segments);
            }
            if !begins_with_index {
                self.read_index(key, index).await?;
            }
        }
        // A lifecycle rule removes the oldest segments, but not their names from the index.
        let listed_ms = segments.last().map_or(0, |segment| segment.wall_ms);
        segments.add(&index.segments, listed_ms);
        let since_ms = listed_ms.max(index.through_ms.saturating_sub(LATE_MS));
        let newer = self.list_since(key, since_ms).await?;
        let has_ended = indexed.is_some_and(|it| it.ended_ms + LATE_MS < node::clock::now_ms());
        let lacks_end = has_ended && newer.last().is_some_and(|it| it.wall_ms > index.through_ms);
        let is_due =
            lacks_end || newer.count() > UNINDEXED_MAX || index.objects.len() > OBJECTS_MAX;
        segments.add(&newer, 0);
        if indexed.is_some() && is_due {
            // The list is right without it.
            if let Ok(written) = self.put_index(key, &segments, true).await {
                let replaced = std::mem::take(index).objects.into_iter();
                let _ = self
                    .delete(replaced.filter(|path| *path != written).collect())
                    .await;
            }
        }
        Ok(segments)
    }

    /// Writes the index of a recording whose segments were all listed, if it is long enough.
    pub async fn index(
        &self,
        key: &StreamKey,
        recording: &Recording,
        segments: &[Segment],
    ) -> io::Result<()> {
        if segments.len() > UNINDEXED_MAX && is_indexed(recording) {
            self.write_index(key, segments, true).await?;
        }
        Ok(())
    }

    /// Writes an index object. `is_all`: the store has no other segment up to the last of these.
    pub(crate) async fn write_index(
        &self,
        key: &StreamKey,
        segments: &[Segment],
        is_all: bool,
    ) -> io::Result<Path> {
        let mut list = List::default();
        list.insert(segments);
        self.put_index(key, &list, is_all).await
    }

    async fn put_index(&self, key: &StreamKey, segments: &List, is_all: bool) -> io::Result<Path> {
        let last = segments.last().filter(|_| is_all);
        let (through_ms, data) = (last.map_or(0, |last| last.wall_ms), segments.pack());
        let name = format!(
            "{through_ms:013}-{}-{:08x}",
            segments.count(),
            crc32c::crc32c(&data)
        );
        let path = self.index_folder(key).join(name);
        self.store.put(&path, data.into()).await.map_err(plain)?;
        Ok(path)
    }

    /// The paths of the index objects of a stream.
    pub(super) async fn index_objects(&self, key: &StreamKey) -> io::Result<Vec<Path>> {
        self.objects(&self.index_folder(key)).await
    }

    /// Whether the store still has the oldest segment of an index.
    async fn has_oldest(&self, key: &StreamKey, index: &Index) -> io::Result<bool> {
        let Some(oldest) = index.segments.first() else {
            return Ok(false);
        };
        match self.store.head(&self.path(key, &oldest)).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(plain(error)),
        }
    }

    async fn read_index(&self, key: &StreamKey, index: &mut Index) -> io::Result<()> {
        // Another origin may replace the objects while they are read.
        match self.read_objects(key, index).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.read_objects(key, index).await
            }
            read => read,
        }
    }

    /// The name of an object has its checksum, so the objects that `known` was read from are not read again.
    async fn read_objects(&self, key: &StreamKey, known: &mut Index) -> io::Result<()> {
        let objects = self.index_objects(key).await?;
        if objects == known.objects && !known.has_damage {
            return Ok(());
        }
        let mut index = Index::default();
        for some in objects.chunks(OBJECTS_MAX) {
            let read = some.iter().map(|path| self.get(path));
            for (path, data) in some.iter().zip(try_join_all(read).await?) {
                let mut fields = path.filename().unwrap_or_default().split('-');
                let through_ms = fields.next().and_then(|field| field.parse().ok());
                let is_whole = fields.nth(1) == Some(&format!("{:08x}", crc32c::crc32c(&data)));
                // What a damaged one has is listed from the store.
                if let (Some(through_ms), true) = (through_ms, is_whole)
                    && let Some(segments) = List::unpack(&data)
                {
                    index.segments.add(&segments, 0);
                    index.through_ms = index.through_ms.max(through_ms);
                } else {
                    index.has_damage = true;
                }
            }
        }
        *known = Index { objects, ..index };
        Ok(())
    }

    fn index_folder(&self, key: &StreamKey) -> Path {
        self.folder(&format!("{INDEXES}/{}", hashed_name(key)))
    }
}
