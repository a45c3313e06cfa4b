//! One recording on the disks of three origins, with real files in memory. Files rot, are cut off or vanish; disks are read-only,
//! full, small or replaced; operators copy in the files of other servers; another cluster shares a folder; and the clocks of
//! edges and of one origin are days off. The row is always current here: [`super::recordings`] has origins that lag.
//! Some passes of the repair take many events, so other passes overtake them.
//!
//! 1. No file is removed without proof.
//! 2. No damaged byte is served, and a good copy is found if a running origin has one.
//! 3. When the cluster says that it is ready, every segment has all its copies, and each is verified.
//! 4. After the faults, every segment of this log that was not ended and has a good copy is played, and has its copies.

mod faults;

use std::collections::BTreeMap;
use std::time::Duration;

use model::{Epoch, LogIndex, StreamKey, VhostName};
use recording::manifest::Condition;
use recording::repair::pass::Row;
use recording::{Catalog, LogStart, Recording, Segment, Timeline, retention};

use super::Durable;
use super::log::ORIGINS;
use super::origins::{
    self, COPIES, Cause, Cluster, Driver, NEIGHBOUR, Origins, RESCAN_MS, START_MS, THIS,
};
use crate::dice::Dice;

/// The Raft log of a server whose files are copied in.
const OTHER: u64 = 0xb;

const HOUR_MS: u64 = 3_600_000;
const MAX_AGE_MS: u64 = 36 * HOUR_MS;

/// Each event stands for this much of a run's trouble.
const EVENT: Duration = Duration::from_millis(20);

struct DiskSimulation<'a> {
    dice: Dice,
    origins: Origins,
    catalog: Catalog,
    /// Grows with each change of the row.
    version: LogIndex,
    truth: BTreeMap<Segment, Truth>,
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

pub(super) fn run(
    mut dice: Dice,
    trouble: Duration,
    trace: bool,
    counts: &mut Durable,
) -> Result<(), String> {
    let key = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
    let mut origins = Origins::new(key, &dice);
    origins.max_age_ms = if dice.in_thousand(400) { MAX_AGE_MS } else { 0 };
    origins.disks[0].is_shared = true;
    let mut world = DiskSimulation {
        dice,
        origins,
        catalog: Catalog {
            since: Epoch(2),
            bound: Epoch(4),
            start: LogStart {
                entry: 3,
                wall_ms: START_MS,
            },
            ..Catalog::default()
        },
        version: LogIndex(0),
        truth: BTreeMap::new(),
        counts,
        trace,
    };
    let played = world.play(trouble);
    played.map_err(|error| format!("{} ms: {error}", world.origins.now_ms - START_MS))
}

impl DiskSimulation<'_> {
    fn play(&mut self, trouble: Duration) -> Result<(), String> {
        for _ in 0..trouble.as_millis() / EVENT.as_millis() {
            self.origins.now_ms += 30_000 + self.dice.draw() % HOUR_MS;
            self.catalog.bound.0 += 1;
            self.disturb()?;
            Driver::dawdle(self, 300)?;
        }
        for disk in &mut self.origins.disks {
            (disk.is_down, disk.is_read_only, disk.is_full) = (false, false, false);
            (disk.max_size, disk.ahead_ms) = (0, 0);
        }
        for _ in 0..4 {
            self.origins.now_ms += RESCAN_MS;
            for origin in 0..ORIGINS {
                self.catalog.bound.0 += 1;
                let mut driver = Driver::new(self, origin);
                driver.finish_slow_work()?;
                driver.scrub()?;
                driver.repair()?;
            }
        }
        self.judge()
    }

    fn played(&self) -> Vec<Segment> {
        let timeline = Timeline::of(&self.catalog, self.origins.segments());
        timeline.entries().iter().map(|it| it.segment).collect()
    }

    fn expired_before(&self) -> u64 {
        let clock = |it| self.runs(it).then(|| self.origins.clock_ms(it));
        let clocks: Vec<_> = (0..ORIGINS).map(clock).collect();
        retention::expired_before(retention::trusted_now(&clocks), self.origins.max_age_ms)
    }

    fn is_good(&self, origin: usize, segment: &Segment) -> bool {
        let file = self.origins.disks[origin].files.get(segment);
        file.is_some_and(|it| it.content == self.truth[segment].content)
    }

    /// Rule 2: a viewer asks the origins for a segment, one after the other.
    fn serve(&mut self, segment: &Segment) -> Result<(), String> {
        let running: Vec<usize> = (0..ORIGINS)
            .filter(|it| !self.origins.disks[*it].is_down)
            .collect();
        let has_good_copy = running.iter().any(|it| self.is_good(*it, segment));
        let served = running
            .iter()
            .find_map(|it| self.origins.disks[*it].read(segment));
        match served {
            Some((content, _)) if content != self.truth[segment].content => {
                Err(format!("a damaged copy of {segment} is served"))
            }
            None if has_good_copy => Err(format!("the good copy of {segment} is not served")),
            Some(_) | None => Ok(()),
        }
    }

    /// Rule 3: an operator runs `selvage cluster wait`. Returns whether the cluster is ready.
    fn wait(&mut self) -> Result<bool, String> {
        if !origins::wait(self)? {
            return Ok(false);
        }
        self.counts.ready += 1;
        let held = self
            .origins
            .disks
            .each_ref()
            .map(|disk| disk.survey(self.origins.now_ms));
        for segment in self.played() {
            let copies = held
                .each_ref()
                .map(|all| all.iter().find(|it| it.segment == segment));
            let dates = || copies.iter().flatten().map(|it| it.dated_ms());
            let oldest_ms = dates().min().unwrap_or_default();
            if self.truth[&segment].log == NEIGHBOUR || oldest_ms < self.expired_before() {
                continue;
            }
            let is_verified = |origin: &usize| {
                let is_marked =
                    copies[*origin].is_some_and(|it| it.condition == Condition::Verified);
                is_marked
                    && (self.is_good(*origin, &segment)
                        || self.origins.disks[*origin].files[&segment].has_rotted)
            };
            let verified = (0..ORIGINS).filter(is_verified).count();
            if verified < COPIES {
                return Err(format!(
                    "the cluster is ready with {verified} verified copies of {segment}"
                ));
            }
        }
        Ok(true)
    }

    /// Rule 4.
    fn judge(&mut self) -> Result<(), String> {
        let played = self.played();
        for (segment, truth) in self.truth.iter().filter(|it| it.1.log == THIS) {
            let good = (0..ORIGINS).filter(|it| self.is_good(*it, segment)).count();
            let is_expired = truth.arrived_ms < self.expired_before();
            if truth.is_ended || good == 0 || is_expired {
                continue;
            }
            self.counts.recorded += 1;
            if !played.contains(segment) {
                return Err(format!("{segment} is not played"));
            }
            if good < COPIES {
                return Err(format!("{segment} has only one good copy"));
            }
        }
        Ok(())
    }
}

impl Cluster for DiskSimulation<'_> {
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
            println!("{:>10} {what}", self.origins.now_ms - START_MS);
        }
    }

    fn runs(&self, origin: usize) -> bool {
        !self.origins.disks[origin].is_down
    }

    fn reaches(&self, _: usize, to: usize) -> bool {
        self.runs(to)
    }

    fn row(&self, _: usize) -> Row {
        Row {
            catalog: self.catalog.clone(),
            version: self.version,
        }
    }

    fn barrier(&mut self, _: usize) -> bool {
        true
    }

    fn write(&mut self, _: usize, version: LogIndex, row: Option<Recording>) -> Option<bool> {
        if version != self.version {
            return Some(false);
        }
        let before = self.catalog.replacing(self.origins.segments());
        (self.catalog.recording, self.version.0) = (row.unwrap_or_default(), version.0 + 1);
        // A publish of this log that no origin had noted replaces the recording only now.
        let after = self.catalog.replacing(self.origins.segments());
        if before
            .iter()
            .any(|it| self.truth[it].log == THIS && !after.contains(it))
        {
            self.end(|truth| truth.log != THIS);
        }
        Some(true)
    }

    /// Rule 1.
    fn check_removal(&self, origin: usize, segment: &Segment, cause: Cause) -> Result<(), String> {
        let truth = &self.truth[segment];
        let (age_ms, max_age_ms) = (
            self.origins.now_ms - truth.arrived_ms,
            self.origins.max_age_ms,
        );
        // A copy of a neighbour's segment in another folder is ours.
        let is_copy =
            truth.log == NEIGHBOUR && (origin != 0 || self.origins.disks[0].manifest.has(segment));
        match cause {
            Cause::Verdict if !truth.is_ended && !is_copy => Err(format!(
                "{segment} is removed, although no entry of this log has ended it"
            )),
            Cause::Age if max_age_ms == 0 || age_ms < max_age_ms => {
                Err(format!("{segment} expires at an age of {age_ms} ms"))
            }
            Cause::Verdict | Cause::Age => Ok(()),
        }
    }
}
