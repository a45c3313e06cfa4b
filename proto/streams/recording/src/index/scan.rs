//! Makes the index of a folder anew, with the memory for one day.

use std::collections::BTreeMap;
use std::io;

use super::{Disk, Head, Page};
use crate::manifest::Manifest;
use crate::outline::Day;

/// Bytes of names and lines that wait in memory for the file of their day.
const BUFFERED_MAX: usize = 4 << 20;

/// Begins the names of a scan's own files.
const TEMPORARY: &str = "scan-";

const COMPACTED: &str = "scan-manifest";

/// See [`Index::begin_scan`](super::Index::begin_scan).
#[derive(Clone, Copy, Debug)]
pub struct Scan {
    /// The length of the manifest. The index has notes of later lines.
    pub(super) manifest: u64,
    pub(super) now_ms: u64,
}

/// The result of a [`Scan`].
#[derive(Debug)]
pub struct Scanned {
    pub(super) head: Head,
    /// The file with a much shorter text of the manifest.
    pub(super) compacted: Option<&'static str>,
}

/// Sorts lines into one file for each day.
struct Sorter<'a> {
    disk: &'a dyn Disk,
    days: BTreeMap<Day, Vec<u8>>,
    buffered: usize,
    lines: usize,
}

fn file_of(day: Day) -> String {
    format!("{TEMPORARY}{}", day.0)
}

impl Sorter<'_> {
    fn push(&mut self, day: Day, line: &[u8]) -> io::Result<()> {
        let text = self.days.entry(day).or_default();
        text.extend(line);
        text.push(b'\n');
        (self.buffered, self.lines) = (self.buffered + line.len(), self.lines + 1);
        match self.buffered < BUFFERED_MAX {
            true => Ok(()),
            false => self.flush(),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.buffered = 0;
        let mut waiting = self.days.iter_mut().filter(|(_, text)| !text.is_empty());
        waiting.try_for_each(|(day, text)| self.disk.append(&file_of(*day), &std::mem::take(text)))
    }
}

impl Scan {
    /// Reads the folder and the manifest, and writes the pages.
    ///
    /// # Errors
    /// The disk fails.
    pub fn run(self, disk: &dyn Disk) -> io::Result<Scanned> {
        disk.retain(&|name| !name.starts_with(TEMPORARY));
        let mut sorter = Sorter {
            disk,
            days: BTreeMap::new(),
            buffered: 0,
            lines: 0,
        };
        let folders = disk.list(&mut |it| sorter.push(Day::of(&it), it.to_string().as_bytes()))?;
        let files = sorter.lines;
        disk.lines(
            0..self.manifest,
            &mut |line| match Manifest::wall_in(line) {
                Some(wall_ms) => sorter.push(Day::at(wall_ms), line),
                None => Ok(()),
            },
        )?;
        sorter.flush()?;
        let is_bloated = Manifest::has_too_many(sorter.lines - files, files);
        let mut days = BTreeMap::new();
        for day in sorter.days.into_keys() {
            let text = disk.read(&file_of(day))?;
            let names = text.split(|it| *it == b'\n');
            let segments = names.filter_map(|it| std::str::from_utf8(it).ok()?.parse().ok());
            let page = Page {
                manifest: Manifest::read(&text),
                files: segments
                    .filter_map(|it| Some((it, disk.file(&it)?)))
                    .collect(),
            };
            if is_bloated {
                disk.append(COMPACTED, page.manifest.text().as_bytes())?;
            }
            if !page.is_empty() {
                days.insert(day, page.save(day, disk)?);
            }
        }
        let head = Head {
            days,
            manifest: self.manifest,
            scanned_ms: self.now_ms,
            folders,
        };
        Ok(Scanned {
            head,
            compacted: is_bloated.then_some(COMPACTED),
        })
    }
}
