//! The index of a long recording in a folder, so that no question reads the whole folder.
//!
//! The index has one file for each [`Day`], with what the folder and its [manifest](crate::manifest) say about that day's segments.
//! Its *head* names these files, and has the [outline](Outline) and the [`Digest`] of each day. The manifest is the index's
//! log: changes are appended there, and reach the files of the index a few hundred at a time.
//!
//! The index is derived data, and is never synced. It is trusted only while the [`Mark`] of the folder is the one that the last
//! own change has left. Otherwise it is *stale*: its answers say so until a [`Scan`] has replaced it.

mod codec;
mod scan;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

pub use self::scan::{Scan, Scanned};
use crate::manifest::{Change, Condition, File, Held, Manifest};
use crate::outline::{Day, Outline};
use crate::repair::Digest;
use crate::seal::checksum;
use crate::segment_name::Segment;

/// A folder with more files of one stream gets an index: about three hours. Listing fewer takes a millisecond.
pub const UNINDEXED_MAX: usize = 2_000;

/// The name of the file that exists if a recording has an index.
pub const HEAD: &str = "head";

const MARK: &str = "mark";

/// Changes after which the files of the index are written.
const CHANGES_MAX: usize = 512;

/// A start replays no more of the manifest than this.
const REPLAYED_BYTES_MAX: u64 = 4 << 20;

/// A mark misses a file that is changed in place, or during an own change. So the folder is scanned again after this time for each
/// segment, which takes about a thousandth of a core.
const TRUSTED_MS: u64 = 20;

/// The files of one recording, and those of its index.
#[expect(
    clippy::missing_errors_doc,
    reason = "each method fails if the disk does"
)]
pub trait Disk {
    /// The present mark.
    fn mark(&self) -> io::Result<Mark>;

    /// The file of a segment, if there is one.
    fn file(&self, segment: &Segment) -> Option<File>;

    /// Visits the segments in the recording's folder, and returns the names of the folders in it.
    fn list(&self, visit: &mut dyn FnMut(Segment) -> io::Result<()>) -> io::Result<Vec<String>>;

    /// Visits the lines in a range of the manifest.
    fn lines(
        &self,
        bytes: Range<u64>,
        visit: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()>;

    /// Replaces the first `bytes` of the manifest by a file of the index, atomically and durably.
    fn replace_manifest(&self, bytes: u64, name: &str) -> io::Result<()>;

    /// Reads a file of the index.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Writes a file of the index.
    fn write(&self, name: &str, data: &[u8]) -> io::Result<()>;

    /// Appends to a file of the index, which need not exist.
    fn append(&self, name: &str, data: &[u8]) -> io::Result<()>;

    /// Removes the files of the index that are not needed.
    fn retain(&self, is_needed: &dyn Fn(&str) -> bool);
}

/// Differs after anybody has added, removed or renamed a file of the recording, or has written to its manifest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The time of change of the recording's folder; 0 if there is no folder.
    pub folder: u64,
    /// The length of the manifest.
    pub manifest: u64,
}

/// What the folder and the manifest have of one day.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The claims.
    pub manifest: Manifest,
    files: BTreeMap<Segment, File>,
}

/// A [`Page`] in a few numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The segments that have files.
    pub outline: Outline,
    /// Of all segments of the day.
    pub digest: Digest,
    /// The first damaged file.
    pub damaged: Option<Segment>,
    /// Of the page's file; `None` if the page has only changes so far.
    checksum: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Head {
    days: BTreeMap<Day, Summary>,
    /// The pages have the manifest up to here.
    manifest: u64,
    scanned_ms: u64,
    folders: Vec<String>,
}

/// A change of one segment, and its file after that change.
#[derive(Clone, Copy, Debug)]
struct Note {
    segment: Segment,
    change: Option<Change>,
    file: Option<File>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Index {
    head: Option<Head>,
    /// The checksum of the head's file, while that file and the manifest have everything.
    saved: Option<u32>,
    /// What the files of the pages lack.
    notes: Vec<Note>,
    /// The days whose summaries lack some of those notes.
    outdated: BTreeSet<Day>,
    mark: Mark,
    is_stale: bool,
    /// While a scan runs: the notes from before it, and whether others have changed the folder since.
    scan: Option<(usize, bool)>,
    /// The number of notes at which saving has last failed.
    unsaved: usize,
}

impl Page {
    /// How each segment is, in order.
    #[must_use]
    pub fn survey(&self, now_ms: u64) -> Vec<Held> {
        self.manifest.survey(self.files().collect(), now_ms)
    }

    /// The files, in order.
    pub fn files(&self) -> impl Iterator<Item = File> {
        self.files.values().copied()
    }

    /// A file that is still being copied counts as unclaimed here, so that the repair looks at its day again.
    fn held(&self) -> Vec<Held> {
        self.survey(u64::MAX)
    }

    fn apply(&mut self, note: &Note) {
        if let Some(change) = note.change {
            self.manifest.apply(&note.segment, change);
        }
        match note.file {
            Some(file) => self.files.insert(note.segment, file),
            None => self.files.remove(&note.segment),
        };
    }

    fn is_empty(&self) -> bool {
        self.files.is_empty() && self.manifest.count() == 0
    }

    /// Writes the page's file.
    fn save(&self, day: Day, disk: &dyn Disk) -> io::Result<Summary> {
        let data = self.encode();
        let checksum = checksum([&*data]);
        // A reader may be using a file with this content.
        let name = page_name(day, checksum);
        if disk.read(&name).ok().as_ref() != Some(&data) {
            disk.write(&name, &data)?;
        }
        Ok(Summary {
            checksum: Some(checksum),
            ..Summary::of(&self.held())
        })
    }
}

impl Summary {
    /// The summary of one day's survey.
    #[must_use]
    pub fn of(held: &[Held]) -> Self {
        let present = held.iter().filter(|it| it.condition != Condition::Vanished);
        let damaged = held.iter().find(|it| it.condition == Condition::Damaged);
        Self {
            outline: Outline::of(&Vec::from_iter(present.map(|it| it.segment)), &(0..0)),
            digest: Digest::of(held),
            damaged: damaged.map(|it| it.segment),
            checksum: None,
        }
    }
}

fn page_name(day: Day, checksum: u32) -> String {
    format!("{}.{checksum:08x}", day.0)
}

fn unavailable() -> io::Error {
    io::Error::new(io::ErrorKind::WouldBlock, "the recording is being indexed")
}

impl Index {
    /// Reads the head, and replays the end of the manifest.
    #[must_use]
    pub fn open(disk: &dyn Disk) -> Self {
        let mark = disk.mark().unwrap_or_default();
        let mut this = Self {
            mark,
            is_stale: true,
            ..Self::default()
        };
        let data = disk.read(HEAD).unwrap_or_default();
        let Some(head) = Head::decode(&data) else {
            return this;
        };
        let (from, saved) = (head.manifest, Head::checksum_in(&data));
        this.head = Some(head);
        let mut replay = |line: &[u8]| {
            if let Some((segment, change)) = Change::read(line) {
                this.note(disk, &segment, Some(change));
            }
            Ok(())
        };
        let is_replayed = mark.manifest.checked_sub(from).is_some_and(|bytes| {
            bytes <= REPLAYED_BYTES_MAX && disk.lines(from..mark.manifest, &mut replay).is_ok()
        });
        if is_replayed && disk.read(MARK).is_ok_and(|it| it == mark.encode(saved)) {
            (this.saved, this.is_stale) = (Some(saved), false);
        }
        this
    }

    /// Whether the answers may differ from the folder.
    #[must_use]
    pub const fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Whether the recording has neither a folder nor a manifest, as of the last [`Self::compare`].
    #[must_use]
    pub fn is_gone(&self) -> bool {
        self.mark == Mark::default()
    }

    /// Whether a scan should begin.
    #[must_use]
    pub fn needs_scan(&self, now_ms: u64) -> bool {
        let is_overdue = |head: &Head| {
            let count: u64 = head.days.values().map(|it| it.digest.count).sum();
            now_ms.abs_diff(head.scanned_ms) >= count.max(UNINDEXED_MAX as u64) * TRUSTED_MS
        };
        self.is_stale || self.head.as_ref().is_none_or(is_overdue)
    }

    // ----- changes: no two threads may be between `compare` and `commit`

    /// Finds out whether others have changed the folder. Precedes every own change, and every question.
    pub fn compare(&mut self, disk: &dyn Disk) {
        match disk.mark() {
            Ok(mark) if mark == self.mark => {}
            mark => {
                self.mark = mark.unwrap_or(self.mark);
                self.distrust();
            }
        }
    }

    fn distrust(&mut self) {
        self.is_stale = true;
        self.scan = self.scan.map(|(notes, _)| (notes, true));
    }

    /// The file of a segment has changed, or the manifest has got the line `change`.
    pub fn note(&mut self, disk: &dyn Disk, segment: &Segment, change: Option<Change>) {
        if self.head.is_none() && self.scan.is_none() {
            return;
        }
        self.saved = self.saved.filter(|_| change.is_some());
        self.outdated.insert(Day::of(segment));
        self.notes.push(Note {
            segment: *segment,
            change,
            file: disk.file(segment),
        });
    }

    /// Ends an own change.
    pub fn commit(&mut self, disk: &dyn Disk) {
        let before = self.mark;
        match disk.mark() {
            Ok(mark) => self.mark = mark,
            Err(_) => self.distrust(),
        }
        if self.notes.len() >= self.unsaved + CHANGES_MAX && self.scan.is_none() {
            if self.save(disk).is_err() {
                self.unsaved = self.notes.len();
            }
        } else if self.mark != before {
            self.save_mark(disk);
        }
    }

    /// Without the present mark, the next start scans the folder.
    fn save_mark(&self, disk: &dyn Disk) {
        if let Some(saved) = self.saved.filter(|_| !self.is_stale) {
            let _ = disk.write(MARK, &self.mark.encode(saved));
        }
    }

    fn save(&mut self, disk: &dyn Disk) -> io::Result<()> {
        for day in BTreeSet::from_iter(self.notes.iter().map(|it| Day::of(&it.segment))) {
            let page = self.page(disk, day)?;
            let summary = (!page.is_empty()).then(|| page.save(day, disk));
            self.set_summary(day, summary.transpose()?);
        }
        let head = self.head.as_mut().ok_or_else(unavailable)?;
        head.manifest = self.mark.manifest;
        let data = head.encode();
        self.saved = None;
        disk.write(HEAD, &data)?;
        let pages = head.days.iter();
        let pages = pages.filter_map(|(day, it)| Some(page_name(*day, it.checksum?)));
        let needed = BTreeSet::from_iter(pages);
        disk.retain(&|name| [HEAD, MARK].contains(&name) || needed.contains(name));
        (self.saved, self.unsaved) = (Some(Head::checksum_in(&data)), 0);
        self.notes = Vec::new();
        self.save_mark(disk);
        Ok(())
    }

    fn set_summary(&mut self, day: Day, summary: Option<Summary>) {
        self.outdated.remove(&day);
        match (&mut self.head, summary) {
            (Some(head), Some(summary)) => drop(head.days.insert(day, summary)),
            (Some(head), None) => drop(head.days.remove(&day)),
            (None, _) => {}
        }
    }

    // ----- scans: begin and finish them between `compare` and `commit`, and one at a time

    /// The scan runs beside changes and questions.
    pub const fn begin_scan(&mut self, now_ms: u64) -> Scan {
        self.scan = Some((self.notes.len(), false));
        Scan {
            manifest: self.mark.manifest,
            now_ms,
        }
    }

    /// Takes the result of [`Scan::run`].
    ///
    /// # Errors
    /// The scan has failed, or its result cannot be written.
    pub fn finish_scan(&mut self, disk: &dyn Disk, scanned: io::Result<Scanned>) -> io::Result<()> {
        let (earlier, is_disturbed) = self.scan.take().ok_or_else(unavailable)?;
        let Scanned { head, compacted } = scanned?;
        if let Some(name) = compacted.filter(|_| !is_disturbed) {
            // The long manifest is as good.
            let _ = disk.replace_manifest(head.manifest, name);
            self.mark.manifest = disk.mark()?.manifest;
        }
        self.notes.drain(..earlier);
        (self.head, self.saved, self.is_stale) = (Some(head), None, is_disturbed);
        self.outdated = self.notes.iter().map(|it| Day::of(&it.segment)).collect();
        self.save(disk)
    }

    // ----- questions

    /// One day. An index whose file is damaged becomes unavailable.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] until a scan has finished.
    pub fn page(&mut self, disk: &dyn Disk, day: Day) -> io::Result<Page> {
        let mut page = self.read(disk, day, Page::decode)?;
        self.notes_of(day).for_each(|it| page.apply(it));
        Ok(page)
    }

    /// The segments of one day, in order. They take a fraction of the time of the whole page.
    fn names(&mut self, disk: &dyn Disk, day: Day) -> io::Result<Vec<Segment>> {
        let mut all = self.read(disk, day, Page::decode_names)?;
        for note in self.notes_of(day) {
            match (all.binary_search(&note.segment), note.file) {
                (Err(index), Some(_)) => all.insert(index, note.segment),
                (Ok(index), None) => drop(all.remove(index)),
                (Ok(_), Some(_)) | (Err(_), None) => {}
            }
        }
        Ok(all)
    }

    fn notes_of(&self, day: Day) -> impl Iterator<Item = &Note> {
        self.notes
            .iter()
            .filter(move |it| Day::of(&it.segment) == day)
    }

    fn read<T: Default>(
        &mut self,
        disk: &dyn Disk,
        day: Day,
        decode: fn(&[u8]) -> Option<T>,
    ) -> io::Result<T> {
        let days = &self.head.as_ref().ok_or_else(unavailable)?.days;
        let Some(expected) = days.get(&day).and_then(|it| it.checksum) else {
            return Ok(T::default());
        };
        let data = disk.read(&page_name(day, expected)).ok();
        let whole = data.filter(|it| checksum([&**it]) == expected);
        whole.and_then(|it| decode(&it)).ok_or_else(|| {
            (self.head, self.is_stale) = (None, true);
            unavailable()
        })
    }

    /// The summary of each day.
    ///
    /// # Errors
    /// As [`Self::page`].
    pub fn days(&mut self, disk: &dyn Disk) -> io::Result<&BTreeMap<Day, Summary>> {
        while let Some(day) = self.outdated.first().copied() {
            let held = self.page(disk, day)?.held();
            let known = self.head.as_ref().and_then(|it| it.days.get(&day));
            let summary = Summary {
                checksum: known.and_then(|it| it.checksum),
                ..Summary::of(&held)
            };
            self.set_summary(day, Some(summary));
        }
        Ok(&self.head.as_ref().ok_or_else(unavailable)?.days)
    }

    /// The outline of the whole recording, with the [recent](Outline::recent) segments unfolded.
    ///
    /// # Errors
    /// As [`Self::page`].
    pub fn outline(&mut self, disk: &dyn Disk, now_ms: u64) -> io::Result<Outline> {
        let days = self.days(disk)?;
        let newest = days
            .values()
            .rev()
            .find_map(|it| it.outline.segments.last());
        let recent = Outline::recent(newest.map_or(0, |it| it.wall_ms), now_ms);
        let (mut all, mut unfolded) = (Outline::default(), Vec::new());
        for (day, summary) in days {
            match (Day::at(recent.start)..=Day::at(recent.end)).contains(day) {
                true => unfolded.push(*day),
                false => all.add(&summary.outline),
            }
        }
        for day in unfolded {
            all.add(&Outline::of(&self.names(disk, day)?, &recent));
        }
        Ok(all)
    }

    /// The segments with these wall times, in order. The list ends with the day on which it reaches `enough` segments.
    ///
    /// # Errors
    /// As [`Self::page`].
    pub fn segments(
        &mut self,
        disk: &dyn Disk,
        walls: &Range<u64>,
        enough: usize,
    ) -> io::Result<Vec<Segment>> {
        let mut all = Vec::new();
        for day in self.days_in(disk, walls)? {
            if all.len() >= enough {
                break;
            }
            let files = self.names(disk, day)?.into_iter();
            all.extend(files.filter(|it| walls.contains(&it.wall_ms)));
        }
        Ok(all)
    }

    /// The days that have segments, among those with these wall times.
    ///
    /// # Errors
    /// As [`Self::page`].
    pub fn days_in(&mut self, disk: &dyn Disk, walls: &Range<u64>) -> io::Result<Vec<Day>> {
        let later = self
            .days(disk)?
            .range(Day::at(walls.start)..)
            .map(|it| *it.0);
        Ok(later
            .take_while(|it| it.walls().start < walls.end)
            .collect())
    }

    /// The names of the folders in the recording's folder, which have other streams. `None` if the index is stale.
    #[must_use]
    pub fn folders(&self) -> Option<&[String]> {
        Some(&self.head.as_ref().filter(|_| !self.is_stale)?.folders)
    }
}

#[cfg(feature = "fuzzing")]
pub(crate) use self::codec::fuzz;
