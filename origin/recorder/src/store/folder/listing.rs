//! Says which segments of a stream a folder has: by the index of a long recording, and otherwise by the folder itself.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use model::StreamKey;
use node::clock::now_ms;
use recording::index::{Page, Summary, UNINDEXED_MAX};
use recording::manifest::{Held, Manifest};
use recording::packed::List;
use recording::repair::Digest;
use recording::{Day, Outline, Segment};

use super::indexes::Stale;
use super::{Folder, segment};

/// The part of a recording that a listing has.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// When the segments began.
    pub walls: Range<u64>,
    /// The listing may end once it has so many segments, in order.
    pub enough: usize,
    /// A long recording may be outlined instead, if all of it is wanted.
    pub is_outline: bool,
}

/// The answer to [`Wanted`].
#[derive(Debug, Default)]
pub struct Listed {
    pub outline: Outline,
    /// The oldest segment, also if it is not wanted.
    pub oldest: Option<Segment>,
    /// The listing may differ from the folder, because the recording is being indexed.
    pub is_indexing: bool,
}

impl Folder {
    /// Answers without waiting for a scan.
    pub fn listing(&self, key: &StreamKey, wanted: &Wanted) -> io::Result<Listed> {
        let asked = self.ask(key, Stale::Accept, |index, disk| {
            let mut days = index.days(disk)?.values();
            let oldest = days.find_map(|it| it.outline.segments.first().copied());
            let outline = match wanted.is_outline && wanted.walls.start == 0 {
                true => index.outline(disk, now_ms())?,
                false => index.segments(disk, &wanted.walls, wanted.enough)?.into(),
            };
            Ok(Listed {
                outline,
                oldest,
                is_indexing: index.is_stale(),
            })
        });
        match asked {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(Listed {
                is_indexing: true,
                ..Listed::default()
            }),
            asked => asked?.map_or_else(|| self.list_folder(key, wanted), Ok),
        }
    }

    fn list_folder(&self, key: &StreamKey, wanted: &Wanted) -> io::Result<Listed> {
        let mut segments = self.list(key, segment)?;
        segments.sort_unstable();
        Ok(Listed {
            oldest: segments.first().copied(),
            outline: wanted.of(&segments),
            is_indexing: false,
        })
    }

    /// The segments with these wall times, in order.
    pub fn segments(&self, key: &StreamKey, walls: &Range<u64>) -> io::Result<Vec<Segment>> {
        let asked = self.ask(key, Stale::Wait, |index, disk| {
            index.segments(disk, walls, usize::MAX)
        });
        if let Some(segments) = asked? {
            return Ok(segments);
        }
        let mut segments = self.list(key, segment)?;
        segments.retain(|it| walls.contains(&it.wall_ms));
        segments.sort_unstable();
        Ok(segments)
    }

    /// The outline of the stream, and the first damaged file of each day.
    pub(crate) fn outline(&self, key: &StreamKey) -> io::Result<(Outline, Vec<Segment>)> {
        let damaged = self.days(key)?.into_values().filter_map(|it| it.damaged);
        let outline = match self.ask(key, Stale::Wait, |index, disk| {
            index.outline(disk, now_ms())
        })? {
            Some(outline) => outline,
            None => self.list_folder(key, &Wanted::OUTLINE)?.outline,
        };
        Ok((outline, damaged.collect()))
    }

    /// The summary of each day of the stream.
    pub(crate) fn days(&self, key: &StreamKey) -> io::Result<BTreeMap<Day, Summary>> {
        if let Some(days) = self.ask(key, Stale::Wait, |index, disk| index.days(disk).cloned())? {
            return Ok(days);
        }
        let all = self.survey_folder(key)?;
        let days = all.chunk_by(|one, next| Day::of(&one.segment) == Day::of(&next.segment));
        Ok(days
            .map(|it| (Day::of(&it[0].segment), Summary::of(it)))
            .collect())
    }

    /// How the segments with these wall times are, in order. No segment is read.
    pub(crate) fn survey(&self, key: &StreamKey, walls: &Range<u64>) -> io::Result<Vec<Held>> {
        let Some(days) = self.ask(key, Stale::Wait, |index, disk| index.days_in(disk, walls))?
        else {
            return self.recall(key, walls);
        };
        for day in days {
            self.check_files(key, day)?;
        }
        self.recall(key, walls)
    }

    /// Like [`Self::survey`], but the index of a long recording is believed.
    pub(crate) fn recall(&self, key: &StreamKey, walls: &Range<u64>) -> io::Result<Vec<Held>> {
        let asked = self.ask(key, Stale::Wait, |index, disk| {
            let days = index.days_in(disk, walls)?.into_iter();
            let pages = days.map(|day| Ok(index.page(disk, day)?.survey(now_ms())));
            pages.collect::<io::Result<Vec<_>>>().map(|it| it.concat())
        });
        let mut all = asked?.map_or_else(|| self.survey_folder(key), Ok)?;
        all.retain(|it| walls.contains(&it.segment.wall_ms));
        Ok(all)
    }

    /// Notes the files of one day that were changed in place, which the mark of the folder does not show.
    fn check_files(&self, key: &StreamKey, day: Day) -> io::Result<()> {
        let page = self.ask(key, Stale::Wait, |index, disk| index.page(disk, day))?;
        for known in page.iter().flat_map(Page::files) {
            let segment = known.segment;
            if super::manifests::file(segment, &self.file(key, &segment)) != Some(known) {
                self.hold(key).note(&segment, None);
                self.note_changed(key);
            }
        }
        Ok(())
    }

    /// `None` if the stream has no segment.
    pub(crate) fn digest(&self, key: &StreamKey) -> io::Result<Option<Digest>> {
        let asked = self.ask(key, Stale::Wait, |index, disk| {
            let days = index.days(disk)?.values();
            Ok(days.map(|it| it.digest).reduce(Digest::followed_by))
        });
        if let Some(digest) = asked? {
            return Ok(digest);
        }
        let held = self.survey_folder(key)?;
        Ok((!held.is_empty()).then(|| Digest::of(&held)))
    }

    /// The manifest, at least for the segments of these days.
    pub(crate) fn manifest_of(
        &self,
        key: &StreamKey,
        days: &BTreeSet<Day>,
    ) -> io::Result<Manifest> {
        let asked = self.ask(key, Stale::Wait, |index, disk| {
            let mut all = Manifest::default();
            for day in days {
                all.add(index.page(disk, *day)?.manifest);
            }
            Ok(all)
        });
        asked?.map_or_else(|| self.manifest(key), Ok)
    }
}

impl Wanted {
    const OUTLINE: Self = Self {
        walls: 0..u64::MAX,
        enough: usize::MAX,
        is_outline: true,
    };

    /// What is wanted of the segments in the object store.
    #[must_use]
    pub fn of_list(&self, all: &List) -> Outline {
        let is_outlined = self.is_outline && self.walls == Self::OUTLINE.walls;
        match all
            .last()
            .filter(|_| is_outlined && all.count() > UNINDEXED_MAX)
        {
            Some(newest) => all.outline(&Outline::recent(newest.wall_ms, now_ms())),
            None => self.of(&all.segments(&self.walls, self.enough)),
        }
    }

    /// What is wanted of all segments of a store, which are in order.
    fn of(&self, all: &[Segment]) -> Outline {
        let later = &all[all.partition_point(|it| it.wall_ms < self.walls.start)..];
        let within = &later[..later.partition_point(|it| it.wall_ms < self.walls.end)];
        match within.last() {
            Some(newest) if self.is_outline && within.len() > UNINDEXED_MAX => {
                Outline::of(within, &Outline::recent(newest.wall_ms, now_ms()))
            }
            Some(_) | None => {
                let last = within.get(self.enough).map_or(u64::MAX, |it| it.wall_ms);
                Vec::from(&within[..within.partition_point(|it| it.wall_ms <= last)]).into()
            }
        }
    }
}
