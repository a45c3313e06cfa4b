//! One recording on the disks of three origins, with real files in memory. Files rot, are cut off or vanish; disks are read-only,
//! full, small or replaced; operators copy in the files of other servers; another cluster shares a folder; and the clocks of
//! edges and of one origin are days off. The row is always current here: [`super::recordings`] has origins that lag.
//!
//! 1. No file is removed without proof.
//! 2. No damaged byte is served, and a good copy is found if a running origin has one.
//! 3. When the cluster says that it is ready, every segment has all its copies, and each is verified.
//! 4. After the faults, every segment of this log that was not ended and has a good copy is played, and has its copies.

mod faults;
mod repair;

use std::collections::BTreeMap;
use std::time::Duration;

use model::{Epoch, StreamKey, VhostName};
use recording::manifest::{Change, Condition, File, Held, Manifest};
use recording::repair::unsettled;
use recording::{Catalog, LogStart, Piece, Timeline, seal};

use super::Durable;
use super::log::ORIGINS;
use crate::dice::Dice;

const NAMES: [&str; ORIGINS] = ["origin-0", "origin-1", "origin-2"];
const COPIES: usize = 2;

/// The names of this log, of a server whose files are copied in, and of the cluster that shares the first folder.
const THIS: u64 = 0xa;
const OTHER: u64 = 0xb;
const NEIGHBOUR: u64 = 0xc;

const START_MS: u64 = 1_766_000_000_000;
const HOUR_MS: u64 = 3_600_000;
const MAX_AGE_MS: u64 = 36 * HOUR_MS;

/// Each event stands for this much of a run's trouble.
const EVENT: Duration = Duration::from_millis(20);

struct World<'a> {
    dice: Dice,
    now_ms: u64,
    key: StreamKey,
    catalog: Catalog,
    disks: [Disk; ORIGINS],
    truth: BTreeMap<Piece, Truth>,
    /// 0 keeps recordings of any age.
    max_age_ms: u64,
    counts: &'a mut Durable,
    trace: bool,
}

/// What the checks know about a segment, and the origins do not.
struct Truth {
    /// The log that has recorded it, also if the segment has no seal.
    log: u64,
    content: Vec<u8>,
    /// The true time at which it was recorded or copied in.
    arrived_ms: u64,
    /// This log has deleted or replaced the recording since.
    is_ended: bool,
}

#[derive(Default)]
struct Disk {
    files: BTreeMap<Piece, Stored>,
    manifest: Manifest,
    is_down: bool,
    is_read_only: bool,
    is_full: bool,
    max_size: u64,
    evicted_before_ms: u64,
    /// How far the clock of its origin is ahead.
    ahead_ms: i64,
    writes: u64,
}

#[derive(Clone)]
struct Stored {
    content: Vec<u8>,
    stamp: u64,
    stored_ms: u64,
    /// The content has changed without a write, and nobody has read it since.
    has_rotted: bool,
}

pub(super) fn run(
    mut dice: Dice,
    trouble: Duration,
    trace: bool,
    counts: &mut Durable,
) -> Result<(), String> {
    let mut world = World {
        max_age_ms: if dice.in_thousand(400) { MAX_AGE_MS } else { 0 },
        dice,
        now_ms: START_MS,
        key: StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap(),
        catalog: Catalog {
            since: Epoch(2),
            bound: Epoch(4),
            start: LogStart {
                entry: 3,
                wall_ms: START_MS,
            },
            ..Catalog::default()
        },
        disks: Default::default(),
        truth: BTreeMap::new(),
        counts,
        trace,
    };
    let played = world.play(trouble);
    played.map_err(|error| format!("{} ms: {error}", world.now_ms - START_MS))
}

impl World<'_> {
    fn play(&mut self, trouble: Duration) -> Result<(), String> {
        for _ in 0..trouble.as_millis() / EVENT.as_millis() {
            self.now_ms += 30_000 + self.dice.draw() % HOUR_MS;
            self.catalog.bound.0 += 1;
            self.disturb()?;
        }
        for disk in &mut self.disks {
            (disk.is_down, disk.is_read_only, disk.is_full) = (false, false, false);
            (disk.max_size, disk.evicted_before_ms, disk.ahead_ms) = (0, 0, 0);
        }
        for _ in 0..4 {
            for origin in 0..ORIGINS {
                self.catalog.bound.0 += 1;
                self.scrub(origin, true);
                self.repair(origin, true)?;
            }
        }
        self.judge()
    }

    fn played(&self) -> Vec<Piece> {
        let all = self.disks.iter().flat_map(|it| it.files.keys().copied());
        let timeline = Timeline::of(&self.catalog, all);
        timeline.entries().iter().map(|it| it.piece).collect()
    }

    fn is_good(&self, origin: usize, piece: &Piece) -> bool {
        let file = self.disks[origin].files.get(piece);
        file.is_some_and(|it| it.content == self.truth[piece].content)
    }

    /// Rule 2: a viewer asks the origins for a segment, one after the other.
    fn serve(&mut self, piece: &Piece) -> Result<(), String> {
        let running: Vec<usize> = (0..ORIGINS).filter(|it| !self.disks[*it].is_down).collect();
        let has_good_copy = running.iter().any(|it| self.is_good(*it, piece));
        let served = running.iter().find_map(|it| self.disks[*it].read(piece));
        match served {
            Some((content, _)) if content != self.truth[piece].content => {
                Err(format!("a damaged copy of {piece} is served"))
            }
            None if has_good_copy => Err(format!("the good copy of {piece} is not served")),
            Some(_) | None => Ok(()),
        }
    }

    /// Rule 3: an operator runs `selvage cluster wait`. Returns whether the cluster is ready.
    fn wait(&mut self) -> Result<bool, String> {
        // A change of the row makes the origins look again.
        let (before, mut reports) = (self.catalog.recording.revision(), Vec::new());
        for (origin, name) in NAMES.into_iter().enumerate() {
            reports.push((name, self.repair(origin, false)?));
        }
        if unsettled(&reports).is_some() || self.catalog.recording.revision() != before {
            return Ok(false);
        }
        self.counts.ready += 1;
        let held = self.disks.each_ref().map(|disk| disk.survey(self.now_ms));
        for piece in self.played() {
            let copies = held
                .each_ref()
                .map(|all| all.iter().find(|it| it.piece == piece));
            let dates = || copies.iter().flatten().map(|it| it.dated_ms());
            let oldest_ms = dates().min().unwrap_or_default();
            if self.truth[&piece].log == NEIGHBOUR || oldest_ms < self.expired_before() {
                continue;
            }
            let is_verified = |origin: &usize| {
                let is_marked =
                    copies[*origin].is_some_and(|it| it.condition == Condition::Verified);
                is_marked
                    && (self.is_good(*origin, &piece)
                        || self.disks[*origin].files[&piece].has_rotted)
            };
            let verified = (0..ORIGINS).filter(is_verified).count();
            let has_room =
                |it: &usize| is_verified(it) || self.disks[*it].evicted_before_ms <= oldest_ms;
            if verified < COPIES.min((0..ORIGINS).filter(has_room).count()) {
                return Err(format!(
                    "the cluster is ready with {verified} verified copies of {piece}"
                ));
            }
        }
        Ok(true)
    }

    /// Rule 4.
    fn judge(&mut self) -> Result<(), String> {
        let played = self.played();
        for (piece, truth) in self.truth.iter().filter(|it| it.1.log == THIS) {
            let good = (0..ORIGINS).filter(|it| self.is_good(*it, piece)).count();
            let is_expired = truth.arrived_ms < self.expired_before();
            if truth.is_ended || good == 0 || is_expired {
                continue;
            }
            self.counts.recorded += 1;
            if !played.contains(piece) {
                return Err(format!("{piece} is not played"));
            }
            if good < COPIES {
                return Err(format!("{piece} has only one good copy"));
            }
        }
        Ok(())
    }

    fn note(&self, what: std::fmt::Arguments<'_>) {
        if self.trace {
            println!("{:>10} {what}", self.now_ms - START_MS);
        }
    }
}

impl Disk {
    const fn takes_files(&self) -> bool {
        !self.is_down && !self.is_read_only && !self.is_full
    }

    /// `checksum` is given if an origin vouches for the file.
    fn put(&mut self, piece: Piece, content: Vec<u8>, stored_ms: u64, checksum: Option<u32>) {
        self.writes += 1;
        let stamp = self.writes;
        let file = Stored {
            content,
            stamp,
            stored_ms,
            has_rotted: false,
        };
        self.files.insert(piece, file);
        if let Some(checksum) = checksum {
            self.note(&piece, Change::Verified { checksum, stamp });
        }
    }

    fn note(&mut self, piece: &Piece, change: Change) {
        if !self.is_read_only {
            self.manifest.apply(piece, change);
        }
    }

    fn survey(&self, now_ms: u64) -> Vec<Held> {
        let files = self.files.iter().map(|(piece, it)| File {
            piece: *piece,
            bytes: it.content.len() as u64,
            stamp: it.stamp,
            stored_ms: it.stored_ms,
        });
        self.manifest.survey(files.collect(), now_ms)
    }

    /// A verified file with its checksum. The manifest gets the result.
    fn read(&mut self, piece: &Piece) -> Option<(Vec<u8>, u32)> {
        let file = self.files.get_mut(piece)?;
        file.has_rotted &= self.is_read_only;
        let verified = seal::verify(piece, &file.content, || self.manifest.checksum(piece));
        let (stamp, content) = (file.stamp, file.content.clone());
        let result = match verified {
            Ok(checksum) => Change::Verified { checksum, stamp },
            Err(_) => Change::Damaged { stamp },
        };
        if self.manifest.is_changed_by(piece, result) {
            self.note(piece, result);
        }
        Some((content, verified.ok()?))
    }
}
