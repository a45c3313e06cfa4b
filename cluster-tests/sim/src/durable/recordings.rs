//! One stream is published again and again, from edges with different clocks, and recorded by the origin that carries it.

mod publish;
mod stores;

use std::collections::BTreeSet;
use std::time::Duration;

use ledger::tables::{self, Write};
use ledger::{Command, Ledger};
use model::{Epoch, LogIndex, Position, RecordMode, StreamKey, VhostName};
use recording::{Catalog, Piece, Recording, Timeline};

use self::publish::Publish;
use self::stores::Origin;
use super::Durable;
use super::log::{Fault, Log, ORIGINS};
use crate::dice::Dice;

/// The time between two frames.
const TICK: Duration = Duration::from_millis(500);

const STREAM: &str = "live/_definst_/a";

struct World<'a> {
    dice: Dice,
    now: Duration,
    key: StreamKey,
    log: Log,
    origins: [Origin; ORIGINS],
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
    let mut world = World {
        dice,
        now: Duration::ZERO,
        key: StreamKey::at_path(VhostName::default_vhost(), STREAM).unwrap(),
        log: Log::default(),
        origins: Default::default(),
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

impl World<'_> {
    fn play(&mut self, trouble: Duration) -> Result<(), String> {
        while self.now < trouble {
            self.disturb();
            self.tick();
            if self.dice.in_thousand(100) {
                self.played()?;
            }
        }
        self.log.faults = Default::default();
        self.tick();
        self.unpublish();
        for _ in 0..3 {
            for origin in 0..ORIGINS {
                self.begin_repair(origin);
                self.end_repair(origin);
            }
        }
        self.judge()
    }

    fn disturb(&mut self) {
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
            10..13 => self.replace_disk(origin),
            13..16 => self.move_to(origin),
            16..18 => self.restart_publish(),
            18..21 => self.unpublish(),
            21..40 if self.publish.is_none() => self.start_publish(origin),
            40 => self.delete(origin),
            41..70 => self.begin_repair(origin),
            70..90 => self.end_repair(origin),
            _ => {}
        }
    }

    fn tick(&mut self) {
        self.now += TICK;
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

    fn row(&self, ledger: &Ledger) -> (Catalog, LogIndex) {
        let found = ledger.tables().get::<Recording>(STREAM);
        let catalog = Catalog {
            recording: found.row.unwrap_or_default(),
            since: Epoch(ledger.tables().enabled().unwrap().0),
            bound: ledger.epoch_bound(&self.key),
            last: Epoch(0),
            start: recording::LogStart::default(),
            ..Catalog::default()
        };
        (catalog, found.version)
    }

    /// An origin changes the row as it knows it. Returns whether it has learned that the change is committed.
    fn update(&mut self, origin: usize, change: &dyn Fn(&mut Catalog, LogIndex)) -> bool {
        while self.log.faults[origin].is_heard() {
            let (mut catalog, version) = self.row(&self.log.ledgers[origin]);
            let before = catalog.clone();
            change(&mut catalog, version);
            if catalog.recording == before.recording {
                return true;
            }
            let write = Some(Write::new(STREAM, version, Some(&catalog.recording)));
            let is_current = self.row(&self.log.head).1 == version;
            self.log
                .commit(&Command::Tables(tables::Entry { number: 0, write }));
            if !self.log.barrier(origin) {
                return false;
            }
            if is_current {
                return true;
            }
        }
        false
    }

    /// The video frames that a player gets who reaches all origins.
    fn played(&self) -> Result<Vec<Position>, String> {
        let all = self
            .origins
            .iter()
            .flat_map(|origin| origin.folder.keys().copied());
        let timeline = Timeline::of(&self.row(&self.log.head).0, all);
        let mut played = Vec::new();
        for entry in timeline.entries() {
            let mut folders = self.origins.iter();
            let frames = folders
                .find_map(|origin| origin.folder.get(&entry.piece))
                .unwrap();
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
        let catalog = self.row(&self.log.head).0;
        let all: Vec<Piece> = self
            .origins
            .iter()
            .flat_map(|it| it.folder.keys().copied())
            .collect();
        if let Some(piece) = catalog.garbage(all.clone()).first() {
            return Err(format!(
                "{piece} is deleted or replaced, but stays on a disk"
            ));
        }
        let timeline = Timeline::of(&catalog, all.clone());
        for entry in timeline.entries() {
            if all.iter().filter(|piece| **piece == entry.piece).count() < stores::COPIES {
                return Err(format!("{} has too few copies", entry.piece));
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

    fn note(&self, what: std::fmt::Arguments<'_>) {
        if self.trace {
            println!("{:>8?} {what}", self.now);
        }
    }
}
