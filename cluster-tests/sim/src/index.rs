//! The index of a long recording, on a disk that other programs change, and that loses and damages the index's files.
//!
//! The rule: an answer is that of the folder, or the index says that it is stale or unavailable. After a scan it is neither.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use model::{Epoch, MediaTime, RecordMode};
use recording::index::{Disk, Index, Mark, Scan, Scanned};
use recording::manifest::{Change, File, Held, Manifest};
use recording::{Catalog, Segment, Timeline};

use crate::Dice;

const START_MS: u64 = 1_800_000_000_000;

/// Long segments, so that a run has many days.
const SEGMENT_MS: u64 = 900_000;

type Files = BTreeMap<String, Vec<u8>>;

#[derive(Default)]
struct State {
    segments: BTreeMap<Segment, File>,
    /// Counts the changes of the folder.
    stamp: u64,
    manifest: Vec<u8>,
    index: Files,
    is_full: bool,
}

#[derive(Default)]
struct Memory(RefCell<State>);

/// What the runs have covered.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Answers that had to be right.
    pub trusted: u64,
    /// Answers that said that they are stale or unavailable.
    pub stale: u64,
    /// Starts that needed no scan.
    pub quick_starts: u64,
    /// Manifests that a scan has shortened.
    pub compacted: u64,
}

impl Memory {
    fn put(&self, segment: Segment) -> u64 {
        let state = &mut *self.0.borrow_mut();
        state.stamp += 1;
        let file = File {
            segment,
            bytes: segment.bytes,
            stamp: state.stamp,
            stored_ms: segment.wall_ms,
        };
        state.segments.insert(segment, file);
        state.stamp
    }

    fn remove(&self, segment: &Segment) {
        let state = &mut *self.0.borrow_mut();
        state.stamp += 1;
        state.segments.remove(segment);
    }

    fn truth(&self) -> Vec<Held> {
        let state = self.0.borrow();
        Manifest::read(&state.manifest).survey(state.segments.values().copied().collect(), 0)
    }

    fn change(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let state = &mut *self.0.borrow_mut();
        if state.is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        change(state.index.entry(name.to_owned()).or_default());
        Ok(())
    }
}

impl Disk for Memory {
    fn mark(&self) -> io::Result<Mark> {
        let state = self.0.borrow();
        Ok(Mark {
            folder: state.stamp,
            manifest: state.manifest.len() as u64,
        })
    }

    fn file(&self, segment: &Segment) -> Option<File> {
        self.0.borrow().segments.get(segment).copied()
    }

    fn list(&self, visit: &mut dyn FnMut(Segment) -> io::Result<()>) -> io::Result<Vec<String>> {
        let all = Vec::from_iter(self.0.borrow().segments.keys().copied());
        all.into_iter()
            .rev()
            .try_for_each(visit)
            .map(|()| Vec::new())
    }

    fn lines(
        &self,
        bytes: Range<u64>,
        visit: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let text = self.0.borrow().manifest[bytes.start as usize..bytes.end as usize].to_vec();
        text.split(|it| *it == b'\n').try_for_each(visit)
    }

    fn replace_manifest(&self, bytes: u64, name: &str) -> io::Result<()> {
        let state = &mut *self.0.borrow_mut();
        let shorter = state.index.remove(name).ok_or(io::ErrorKind::NotFound)?;
        state.manifest.splice(..bytes as usize, shorter);
        Ok(())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let file = self.0.borrow().index.get(name).cloned();
        file.ok_or(io::ErrorKind::NotFound.into())
    }

    fn write(&self, name: &str, data: &[u8]) -> io::Result<()> {
        self.change(name, |it| data.clone_into(it))
    }

    fn append(&self, name: &str, data: &[u8]) -> io::Result<()> {
        self.change(name, |it| it.extend(data))
    }

    fn retain(&self, is_needed: &dyn Fn(&str) -> bool) {
        self.0.borrow_mut().index.retain(|name, _| is_needed(name));
    }
}

enum Scanning {
    Begun(Scan),
    Run(io::Result<Scanned>),
}

struct IndexSimulation {
    dice: Dice,
    disk: Memory,
    index: Index,
    scanning: Option<Scanning>,
    /// Counts the segments that were ever made.
    made: u64,
    /// The files of the index at an earlier time, to which a loss of power may return any of them.
    synced: Files,
}

impl IndexSimulation {
    fn new_segment(&mut self) -> Segment {
        self.made += 1 + u64::from(self.dice.in_thousand(10));
        let (epoch, number) = (self.made / 400, self.made % 400);
        Segment {
            wall_ms: START_MS + self.made * SEGMENT_MS,
            epoch: Epoch(epoch),
            first: number * 10,
            next: number * 10 + 10,
            time: MediaTime(number * SEGMENT_MS),
            duration_ms: SEGMENT_MS,
            discontinuity: 0,
            bytes: 900,
            mode: RecordMode::Append,
        }
    }

    fn any_segment(&mut self, is_oldest: bool) -> Option<Segment> {
        let state = self.disk.0.borrow();
        let skipped = self.dice.below(state.segments.len().max(1));
        state
            .segments
            .keys()
            .nth(if is_oldest { 0 } else { skipped })
            .copied()
    }

    /// An own change, of which only so many steps happen: the file, the line in the manifest, and the commit.
    fn change(&mut self, adds: bool, steps: usize) {
        self.index.compare(&self.disk);
        let (segment, change) = match self.any_segment(true).filter(|_| !adds) {
            Some(segment) => {
                self.disk.remove(&segment);
                (segment, Some(Change::Removed))
            }
            None => {
                let segment = self.new_segment();
                let stamp = self.disk.put(segment);
                let is_vouched = !self.dice.in_thousand(2);
                (
                    segment,
                    is_vouched.then_some(Change::Verified { checksum: 7, stamp }),
                )
            }
        };
        if let Some(change) = change.filter(|_| steps > 1) {
            let line = change.line(&segment);
            self.disk.0.borrow_mut().manifest.extend(line.as_bytes());
        }
        if steps > 2 {
            self.index.note(&self.disk, &segment, change);
            self.index.commit(&self.disk);
        }
    }

    fn restart(&mut self, counts: &mut Counts) {
        (self.index, self.scanning) = (Index::open(&self.disk), None);
        counts.quick_starts += u64::from(!self.index.is_stale());
    }

    /// One of the three steps of a scan.
    fn scan(&mut self, counts: &mut Counts) {
        self.index.compare(&self.disk);
        self.scanning = match self.scanning.take() {
            None => Some(Scanning::Begun(self.index.begin_scan(START_MS))),
            Some(Scanning::Begun(scan)) => Some(Scanning::Run(scan.run(&self.disk))),
            Some(Scanning::Run(scanned)) => {
                let before = self.disk.0.borrow().manifest.len();
                let _ = self.index.finish_scan(&self.disk, scanned);
                counts.compacted += u64::from(self.disk.0.borrow().manifest.len() < before);
                None
            }
        };
        self.index.commit(&self.disk);
    }

    fn damage_index(&mut self) {
        let index = &mut self.disk.0.borrow_mut().index;
        // A scan reads its own files only moments after it has written them.
        let names = Vec::from_iter(index.keys().filter(|it| !it.starts_with("scan")).cloned());
        let Some(name) = names.get(self.dice.below(names.len().max(1))) else {
            return;
        };
        let mut data = index.remove(name).unwrap();
        let at = self.dice.below(data.len().max(1));
        match self.dice.below(3) {
            0 => return,
            1 => data.truncate(at),
            _ => data.iter_mut().skip(at).take(1).for_each(|it| *it ^= 4),
        }
        index.insert(name.clone(), data);
    }

    fn lose_power(&mut self) {
        let index = &mut self.disk.0.borrow_mut().index;
        index.retain(|_, _| self.dice.below(8) > 0);
        let older = self.synced.clone().into_iter();
        index.extend(older.filter(|_| self.dice.below(2) == 0));
    }

    fn act(&mut self, counts: &mut Counts) {
        match self.dice.below(24) {
            0..=4 => (0..self.dice.below(200)).for_each(|_| self.change(true, 3)),
            5..=7 => (0..self.dice.below(250)).for_each(|_| self.change(false, 3)),
            8..=14 => self.scan(counts),
            15..=16 => self.restart(counts),
            17 => {
                let (adds, steps) = (self.dice.below(2) == 0, 1 + self.dice.below(2));
                self.change(adds, steps);
                self.restart(counts);
            }
            18 => {
                let segment = self.new_segment();
                self.disk.put(segment);
            }
            19 => self
                .any_segment(false)
                .iter()
                .for_each(|it| self.disk.remove(it)),
            20 => self.damage_index(),
            21 => self.synced = self.disk.0.borrow().index.clone(),
            22 => {
                self.lose_power();
                self.restart(counts);
            }
            _ => self.disk.0.borrow_mut().is_full = self.dice.below(2) == 0,
        }
    }

    /// Returns whether the index has vouched for its answers.
    fn check(&mut self) -> Result<bool, String> {
        let (index, disk) = (&mut self.index, &self.disk);
        index.compare(disk);
        let truth = disk.truth();
        let present = Vec::from_iter(disk.0.borrow().segments.keys().copied());
        let now_ms = START_MS + self.made * SEGMENT_MS;
        // Each answer counts by itself, because a later question may find damage.
        if let (Ok(outline), false) = (index.outline(disk, now_ms), index.is_stale()) {
            let figures = |it: Timeline| (it.segments(), it.duration_ms(), it.bytes());
            if figures(outline.timeline(&Catalog::default()))
                != figures(Timeline::new(present.clone()))
            {
                return Err("the outline is not that of the folder".to_owned());
            }
        }
        let pages = index.days_in(disk, &(0..u64::MAX)).and_then(|days| {
            let held = days
                .into_iter()
                .map(|it| Ok(index.page(disk, it)?.survey(0)));
            held.collect::<io::Result<Vec<_>>>()
        });
        match (pages, index.is_stale()) {
            (Ok(pages), false) if pages.concat() != truth => Err("the survey is wrong".to_owned()),
            (Ok(_), false) => Ok(true),
            (Err(error), false) => Err(format!("the index will not be made anew: {error}")),
            (_, true) => Ok(false),
        }
    }
}

/// Plays the run of a seed.
///
/// # Errors
/// The rule that was broken.
pub fn run(seed: u64, counts: &mut Counts) -> Result<(), String> {
    let disk = Memory::default();
    let mut world = IndexSimulation {
        dice: Dice::new(seed ^ 0x1de8),
        index: Index::open(&disk),
        disk,
        scanning: None,
        made: 0,
        synced: Files::new(),
    };
    for step in 0..60 {
        world.act(counts);
        match world.check().map_err(|why| format!("step {step}: {why}"))? {
            true => counts.trusted += 1,
            false => counts.stale += 1,
        }
    }
    world.disk.0.borrow_mut().is_full = false;
    while world.scanning.is_some() {
        world.scan(counts);
    }
    let before = world.disk.truth();
    (0..3).for_each(|_| world.scan(counts));
    world.restart(counts);
    match world.check()? && world.disk.truth() == before {
        true => Ok(()),
        false => {
            Err("a scan and a restart leave the index stale, or have changed the claims".to_owned())
        }
    }
}
