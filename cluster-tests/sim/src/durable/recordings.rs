//! One stream is published again and again, from edges with different clocks, and recorded by the origin that carries it.
//! Origins lag behind the Raft log, and some passes of their repair take many ticks.

mod operator;
mod publish;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ledger::tables::{self, Write};
use ledger::{Command, Ledger};
use model::{Epoch, LogIndex, Position, RecordMode, StreamKey, VhostName};
use recording::repair::pass::Row;
use recording::{Catalog, Recording, Segment, Timeline};

use self::publish::Publish;
use super::Durable;
use super::log::{Fault, Log, ORIGINS};
use super::origins::{COPIES, Cause, Cluster, Driver, Origins, RESCAN_MS};
use crate::dice::Dice;

/// The time between two frames.
const TICK: Duration = Duration::from_millis(500);

const STREAM: &str = "live/_definst_/a";

struct RecordingSimulation<'a> {
    dice: Dice,
    now: Duration,
    log: Log,
    origins: Origins,
    /// The video frames of each segment.
    frames: BTreeMap<Segment, Vec<Position>>,
    publish: Option<Publish>,
    /// The video frames that the recording must have, in order.
    expected: Vec<Position>,
    /// Frames that must never be played again.
    deleted: BTreeSet<Position>,
    /// Frames of the segment that was being made during a deletion. The new recording may begin with them.
    optional: BTreeSet<Position>,
    counts: &'a mut Durable,
    trace: bool,
}

pub(super) fn run(
    dice: Dice,
    trouble: Duration,
    trace: bool,
    counts: &mut Durable,
) -> Result<(), String> {
    let key = StreamKey::at_path(VhostName::default_vhost(), STREAM).unwrap();
    let mut world = RecordingSimulation {
        origins: Origins::new(key, &dice),
        dice,
        now: Duration::ZERO,
        log: Log::default(),
        frames: BTreeMap::new(),
        publish: None,
        expected: Vec::new(),
        deleted: BTreeSet::new(),
        optional: BTreeSet::new(),
        counts,
        trace,
    };
    world.next_epoch();
    for origin in 0..ORIGINS {
        world.log.barrier(origin);
    }
    let played = world.play(trouble);
    played.map_err(|error| format!("{:?}: {error}", world.now))
}

impl RecordingSimulation<'_> {
    fn play(&mut self, trouble: Duration) -> Result<(), String> {
        while self.now < trouble {
            self.disturb()?;
            self.tick();
            if self.dice.in_thousand(100) {
                self.played()?;
            }
        }
        self.log.faults = Default::default();
        self.tick();
        self.unpublish();
        for _ in 0..3 {
            self.origins.now_ms += RESCAN_MS;
            for origin in 0..ORIGINS {
                self.log.barrier(origin);
                let mut driver = Driver::new(self, origin);
                driver.finish_slow_work()?;
                driver.repair()?;
            }
        }
        self.judge()
    }

    fn disturb(&mut self) -> Result<(), String> {
        let origin = self.dice.below(ORIGINS);
        match self.dice.below(100) {
            0..5 => {
                let is_well = self.log.faults[origin] == Fault::None;
                let fault = if is_well {
                    Fault::draw(&mut self.dice)
                } else {
                    Fault::None
                };
                self.note(format_args!("origin-{origin}: {fault:?}"));
                self.log.faults[origin] = fault;
            }
            5..8 => self.log.faults = Default::default(),
            8..10 => self.kill(origin),
            10..13 => self.replace_disk(origin)?,
            13..16 => self.move_to(origin),
            16..18 => self.restart_publish(),
            18..21 => self.unpublish(),
            21..40 if self.publish.is_none() => self.start_publish(origin),
            40 => self.delete(origin)?,
            41..70 => Driver::dawdle(self, 1_000)?,
            70..90 => Driver::new(self, origin).repair()?,
            _ => {}
        }
        Ok(())
    }

    fn tick(&mut self) {
        self.now += TICK;
        self.origins.now_ms += TICK.as_millis() as u64;
        for origin in 0..ORIGINS {
            while self.dice.in_thousand(700) && self.log.apply_next(origin).is_some() {}
        }
        self.send_frame();
    }

    /// The log grants a publish.
    fn next_epoch(&mut self) -> Epoch {
        let entry = tables::Entry {
            number: 0,
            write: None,
        };
        Epoch(self.log.commit(&Command::Tables(entry)).index.0)
    }

    fn catalog(&self, ledger: &Ledger) -> (Catalog, LogIndex) {
        let found = ledger.tables().get::<Recording>(STREAM);
        let catalog = Catalog {
            recording: found.row.unwrap_or_default(),
            since: Epoch(ledger.tables().enabled().unwrap().0),
            bound: ledger.epoch_bound(&self.origins.key),
            last: Epoch(0),
            start: recording::LogStart::default(),
            ..Catalog::default()
        };
        (catalog, found.version)
    }

    /// An origin changes the row as it knows it. Returns whether it has learned that the change is committed.
    fn update(&mut self, origin: usize, change: &dyn Fn(&mut Catalog)) -> bool {
        loop {
            let (mut catalog, version) = self.catalog(&self.log.ledgers[origin]);
            let before = catalog.recording.clone();
            change(&mut catalog);
            if catalog.recording == before {
                return true;
            }
            match self.write(origin, version, Some(catalog.recording)) {
                Some(false) => {}
                written => return written.is_some(),
            }
        }
    }

    /// The video frames that a player gets who reaches all origins.
    fn played(&self) -> Result<Vec<Position>, String> {
        let timeline = Timeline::of(&self.catalog(&self.log.head).0, self.origins.segments());
        let mut played = Vec::new();
        for entry in timeline.entries() {
            let frames = &self.frames[&entry.segment];
            played.extend(frames.iter().filter(|frame| frame.seq >= entry.from));
        }
        match played.iter().find(|frame| self.deleted.contains(frame)) {
            Some(frame) => Err(format!("a deleted frame is played again: {frame:?}")),
            None => Ok(played),
        }
    }

    /// The rules for a cluster without faults, whose repair has run.
    fn judge(&mut self) -> Result<(), String> {
        let mut played = self.played()?;
        played.retain(|frame| !self.optional.contains(frame));
        self.counts.recorded += played.len() as u64;
        if played != self.expected {
            let same = played
                .iter()
                .zip(&self.expected)
                .take_while(|(a, b)| a == b)
                .count();
            let (got, due) = (played.get(same), self.expected.get(same));
            return Err(format!(
                "frame {same} of the recording is {got:?} instead of {due:?}"
            ));
        }
        let catalog = self.catalog(&self.log.head).0;
        let all: Vec<Segment> = self.origins.segments().collect();
        if let Some(segment) = catalog.garbage(all.clone()).first() {
            return Err(format!(
                "{segment} is deleted or replaced, but stays on a disk"
            ));
        }
        let timeline = Timeline::of(&catalog, all.clone());
        for entry in timeline.entries() {
            if all
                .iter()
                .filter(|segment| **segment == entry.segment)
                .count()
                < COPIES
            {
                return Err(format!("{} has too few copies", entry.segment));
            }
        }
        let listed = catalog.recording.summary().map_or(0, |it| it.bytes);
        match listed == timeline.bytes() {
            true => Ok(()),
            false => Err(format!(
                "the catalog lists {listed} bytes of {}",
                timeline.bytes()
            )),
        }
    }

    /// A publish that asks for `record` has its first frame stored.
    fn replace(&mut self, mode: RecordMode) {
        if mode == RecordMode::Replace {
            self.expected.clear();
        }
    }
}

impl Cluster for RecordingSimulation<'_> {
    fn origins(&self) -> &Origins {
        &self.origins
    }

    fn origins_mut(&mut self) -> &mut Origins {
        &mut self.origins
    }

    fn counts(&mut self) -> &mut Durable {
        self.counts
    }

    fn note(&self, what: std::fmt::Arguments<'_>) {
        if self.trace {
            println!("{:>8?} {what}", self.now);
        }
    }

    fn runs(&self, origin: usize) -> bool {
        self.log.faults[origin] != Fault::Paused
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        from == to || [from, to].map(|it| self.log.faults[it]) == [Fault::None; 2]
    }

    fn row(&self, origin: usize) -> Row {
        let (catalog, version) = self.catalog(&self.log.ledgers[origin]);
        Row { catalog, version }
    }

    fn barrier(&mut self, origin: usize) -> bool {
        self.log.barrier(origin)
    }

    fn write(&mut self, origin: usize, version: LogIndex, row: Option<Recording>) -> Option<bool> {
        if !self.log.faults[origin].is_heard() {
            return None;
        }
        let is_current = self.catalog(&self.log.head).1 == version;
        let write = Some(Write::new(STREAM, version, row.as_ref()));
        self.log
            .commit(&Command::Tables(tables::Entry { number: 0, write }));
        self.log.barrier(origin).then_some(is_current)
    }

    fn check_removal(&self, origin: usize, segment: &Segment, _: Cause) -> Result<(), String> {
        let own = self.origins.disks[origin].files.keys().copied();
        match self.catalog(&self.log.head).0.kept(own).contains(segment) {
            true => Err(format!(
                "{segment} is removed, although the Raft log's row plays it"
            )),
            false => Ok(()),
        }
    }
}
