//! Remembers where the archives have each segment, without holding all names.
//!
//! The segments of the base stay in its index, which is read again part by part. Each segment that this backup has copied takes
//! about 30 bytes, because an archive on standard output cannot be read again.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;

use archive::{Extent, Id, Item, Name};
use model::StreamKey;
use recording::{Segment, packed};

use super::stored::Stored;
use cli_exit::Failure;

/// The segments that this archive or an earlier one has.
pub(super) struct Extents {
    own: Id,
    base: Option<Base>,
    chunks: HashMap<StreamKey, Vec<Chunk>>,
}

struct Base {
    stored: Stored,
    /// The archives that exist. The segments of others are copied again.
    usable: BTreeSet<Id>,
    /// The part of the index that was read last. It may have thousands of short recordings.
    cached: Option<(usize, Vec<Item>)>,
}

/// Some thousand segments of one recording.
struct Chunk {
    walls: RangeInclusive<u64>,
    place: Place,
}

enum Place {
    /// This part of the base's index.
    Base(usize),
    /// The packed names, and the offset, the length and the checksum of each entry.
    Own(Box<[u8]>, Box<[(u64, u32, u32)]>),
}

/// The segments of a recording that began within a range of wall times.
pub(super) struct Window {
    pub(super) walls: RangeInclusive<u64>,
    pub(super) extents: BTreeMap<Segment, Extent>,
}

impl Extents {
    /// For the archive with this ID.
    pub(super) fn new(own: Id) -> Self {
        Self {
            own,
            base: None,
            chunks: HashMap::new(),
        }
    }

    /// Takes the segments of a base that are in the `usable` archives.
    pub(super) async fn reuse(
        &mut self,
        stored: Stored,
        usable: BTreeSet<Id>,
    ) -> Result<(), Failure> {
        for (number, part) in stored.manifest.index.iter().enumerate() {
            for item in stored.items(part).await? {
                let Name::Segment(key, Segment { wall_ms, .. }) = item.name else {
                    continue;
                };
                let chunks = self.chunks.entry(key).or_default();
                match chunks.last_mut() {
                    Some(Chunk {
                        walls,
                        place: Place::Base(last),
                    }) if *last == number => {
                        *walls = wall_ms.min(*walls.start())..=wall_ms.max(*walls.end());
                    }
                    Some(_) | None => chunks.push(Chunk {
                        walls: wall_ms..=wall_ms,
                        place: Place::Base(number),
                    }),
                }
            }
        }
        let cached = None;
        self.base = Some(Base {
            stored,
            usable,
            cached,
        });
        Ok(())
    }

    /// This archive has these segments now.
    pub(super) fn add(&mut self, key: &StreamKey, copied: &BTreeMap<Segment, Extent>) {
        let segments: Vec<Segment> = copied.keys().copied().collect();
        let Some((first, last)) = segments.first().zip(segments.last()) else {
            return;
        };
        // No entry is longer than `archive::ENTRY_BYTES_MAX`.
        let entry = |it: &Extent| (it.offset, it.bytes.try_into().unwrap_or(u32::MAX), it.crc);
        self.chunks.entry(key.clone()).or_default().push(Chunk {
            walls: first.wall_ms..=last.wall_ms,
            place: Place::Own(
                packed::pack(&segments).into(),
                copied.values().map(entry).collect(),
            ),
        });
    }

    /// The first window of `rest`, which is shortened by it. `None` if `rest` is used up.
    pub(super) async fn next_window(
        &mut self,
        key: &StreamKey,
        rest: &mut Option<RangeInclusive<u64>>,
    ) -> Result<Option<Window>, Failure> {
        let Some((from_ms, last_ms)) = rest.take().map(RangeInclusive::into_inner) else {
            return Ok(None);
        };
        let chunks = self.chunks.get(key).into_iter().flatten();
        let chunks = chunks.filter(|it| *it.walls.end() >= from_ms);
        let ends = chunks.clone().map(|it| *it.walls.end());
        let until_ms = ends.fold(last_ms, u64::min);
        *rest = (until_ms < last_ms).then(|| until_ms + 1..=last_ms);
        let (walls, mut extents) = (from_ms..=until_ms, BTreeMap::new());
        for chunk in chunks.filter(|it| *it.walls.start() <= until_ms) {
            let all = match (&chunk.place, &mut self.base) {
                (Place::Base(number), Some(base)) => base.segments(key, *number).await?,
                (Place::Base(_), None) => Vec::new(),
                (Place::Own(names, entries), _) => {
                    let extents = entries.iter().map(|&(offset, bytes, crc)| Extent {
                        archive: self.own,
                        offset,
                        bytes: bytes.into(),
                        crc,
                    });
                    packed::unpack(names)
                        .into_iter()
                        .flatten()
                        .zip(extents)
                        .collect()
                }
            };
            extents.extend(
                all.into_iter()
                    .filter(|(it, _)| walls.contains(&it.wall_ms)),
            );
        }
        Ok(Some(Window { walls, extents }))
    }
}

impl Base {
    async fn segments(
        &mut self,
        key: &StreamKey,
        number: usize,
    ) -> Result<Vec<(Segment, Extent)>, Failure> {
        let items = match self.cached.take() {
            Some((cached, items)) if cached == number => items,
            Some(_) | None => {
                self.stored
                    .items(&self.stored.manifest.index[number])
                    .await?
            }
        };
        let usable = items
            .iter()
            .filter(|it| self.usable.contains(&it.extent.archive));
        let segments = usable.filter_map(|it| match &it.name {
            Name::Segment(of, segment) => (of == key).then_some((*segment, it.extent)),
            Name::Token | Name::State(_) | Name::File { .. } => None,
        });
        let segments = segments.collect();
        self.cached = Some((number, items));
        Ok(segments)
    }
}

impl Window {
    /// Those of these segments, which are in order, that began within the window.
    pub(super) fn cut<'a>(&self, segments: &'a [Segment]) -> &'a [Segment] {
        let begun = &segments[..segments.partition_point(|it| it.wall_ms <= *self.walls.end())];
        &begun[begun.partition_point(|it| it.wall_ms < *self.walls.start())..]
    }
}
