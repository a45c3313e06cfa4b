//! What publishers, operators, other servers and failing hardware do to the disks.

use bytes::Bytes;
use flv::file::Writer;
use model::{Epoch, MediaTime, RecordMode};
use recording::seal::{Provenance, Seal};
use recording::{Finished, Segment};

use super::{DiskSimulation, HOUR_MS, OTHER, Truth};
use crate::durable::log::ORIGINS;
use crate::durable::origins::{Cluster as _, Disk, Driver, NEIGHBOUR, THIS};

const SEGMENT_MS: u64 = 6_000;

/// How far a wrong clock is off.
const WRONG_MS: i64 = 48 * HOUR_MS.cast_signed();

/// Room for about four segments.
const SMALL_DISK: u64 = 330;

impl DiskSimulation<'_> {
    pub(super) fn disturb(&mut self) -> Result<(), String> {
        let origin = self.dice.below(ORIGINS);
        match self.dice.below(100) {
            0..12 => self.record(origin),
            12..15 => self.copy_in(origin, OTHER),
            15..17 => self.copy_in(0, NEIGHBOUR),
            17..19 => self.delete()?,
            19..27 => self.damage(origin),
            27..32 => self.break_disk(origin),
            32..40 => {
                for disk in &mut self.origins.disks {
                    (disk.is_down, disk.is_read_only, disk.is_full) = (false, false, false);
                }
            }
            40..42 => {
                let ahead_ms = self.wrong_clock();
                self.note(format_args!(
                    "the clock of origin-{origin} is {ahead_ms} ms ahead"
                ));
                for (number, disk) in self.origins.disks.iter_mut().enumerate() {
                    disk.ahead_ms = if number == origin { ahead_ms } else { 0 };
                }
            }
            42..54 => {
                if self.wait()? && self.dice.in_thousand(300) {
                    self.note(format_args!("origin-{origin} gets an empty disk"));
                    self.origins.disks[origin] = Disk {
                        is_shared: origin == 0,
                        ..Disk::default()
                    };
                    self.origins.restart(origin);
                }
            }
            54..62 => {
                let played = self.played();
                if !played.is_empty() {
                    let segment = played[self.dice.below(played.len())];
                    self.serve(&segment)?;
                }
            }
            62..68 => Driver::new(self, origin).retain()?,
            68..78 if self.dice.in_thousand(300) => Driver::new(self, origin).scrub()?,
            68..78 => Driver::new(self, origin).verify_new_files()?,
            _ => Driver::new(self, origin).repair()?,
        }
        Ok(())
    }

    fn wrong_clock(&mut self) -> i64 {
        [-WRONG_MS, 0, WRONG_MS][self.dice.below(3)]
    }

    /// The segments of a session, sealed unless `sealed_by` is `None`.
    fn session(&mut self, epoch: Epoch, began_ms: u64, sealed_by: Option<u64>) -> Vec<Finished> {
        let is_replacing = self.dice.in_thousand(250);
        let segments = (0..=self.dice.below(3) as u64).map(|number| {
            let time = number * SEGMENT_MS;
            let payload = [&b"\x17\x01\0\0\0"[..], &self.dice.draw().to_be_bytes()].concat();
            let tag = Writer::tag(9, time as u32, &payload).unwrap();
            let data: Vec<Bytes> = vec![Writer::header(false, true), tag];
            let segment = Segment {
                wall_ms: began_ms + time,
                epoch,
                first: number,
                next: number + 1,
                time: MediaTime(time),
                duration_ms: SEGMENT_MS,
                discontinuity: 0,
                bytes: data.concat().len() as u64,
                mode: if is_replacing {
                    RecordMode::Replace
                } else {
                    RecordMode::Append
                },
            };
            let finished = Finished { segment, data };
            match sealed_by {
                Some(log) => finished.sealed(Provenance::new(log, &self.origins.key)),
                None => finished,
            }
        });
        segments.collect()
    }

    fn arrive(&mut self, finished: &Finished, log: u64) -> Vec<u8> {
        let truth = Truth {
            log,
            content: finished.data.concat(),
            arrived_ms: self.origins.now_ms,
            is_ended: false,
        };
        self.truth.insert(finished.segment, truth);
        finished.data.concat()
    }

    fn record(&mut self, origin: usize) {
        if !self.origins.disks[origin].takes_files() {
            return;
        }
        // If the clocks of the edge and of the origin are both behind, nothing knows the time.
        let ahead_ms = self.origins.disks[origin].ahead_ms;
        let is_wrong = ahead_ms >= 0 && self.dice.in_thousand(300);
        let edge_ms = if is_wrong { self.wrong_clock() } else { 0 };
        self.catalog.bound.0 += 1;
        let epoch = self.catalog.bound;
        self.catalog.last = epoch;
        let segments = self.session(
            epoch,
            self.origins.now_ms.saturating_add_signed(edge_ms),
            Some(THIS),
        );
        if segments[0].segment.mode == RecordMode::Replace {
            self.end(|_| true);
        }
        let is_noted = self.dice.in_thousand(850);
        for finished in segments {
            let (segment, content) = (finished.segment, self.arrive(&finished, THIS));
            self.note(format_args!(
                "origin-{origin} records {segment}, noted: {is_noted}"
            ));
            let checksum = Seal::read(&content).map(|seal| seal.checksum);
            let stored_ms = self.origins.now_ms.saturating_add_signed(ahead_ms);
            self.origins.disks[origin].put(segment, content, stored_ms, checksum);
            if is_noted {
                self.catalog.note_stored(&segment);
                self.version.0 += 1;
            }
        }
    }

    /// The segments that exist now may be removed, as far as `is_meant`.
    pub(super) fn end(&mut self, is_meant: impl Fn(&Truth) -> bool) {
        for truth in self.truth.values_mut() {
            truth.is_ended |= truth.log != NEIGHBOUR && is_meant(truth);
        }
    }

    /// Another log has recorded a session of the same name. Its epoch may be one of ours.
    fn copy_in(&mut self, origin: usize, log: u64) {
        if !self.origins.disks[origin].takes_files() {
            return;
        }
        let epoch = Epoch(3 + self.dice.draw() % (self.catalog.bound.0 + 20));
        let age_ms = if log == OTHER {
            self.dice.draw() % (100 * HOUR_MS)
        } else {
            0
        };
        let sealed_by = (log == NEIGHBOUR || self.dice.in_thousand(500)).then_some(log);
        for finished in self.session(epoch, self.origins.now_ms - age_ms, sealed_by) {
            let content = self.arrive(&finished, log);
            self.note(format_args!(
                "origin-{origin} gets {} of {sealed_by:?}",
                finished.segment
            ));
            self.origins.disks[origin].put(finished.segment, content, self.origins.now_ms, None);
        }
    }

    fn delete(&mut self) -> Result<(), String> {
        for origin in 0..ORIGINS {
            Driver::new(self, origin).count()?;
        }
        self.note(format_args!("the recording is deleted"));
        let origin = self.dice.below(ORIGINS);
        let now_ms = self.origins.clock_ms(origin);
        self.catalog.delete(None, 0, now_ms);
        self.version.0 += 1;
        self.counts.deletions += 1;
        self.end(|_| true);
        Ok(())
    }

    fn damage(&mut self, origin: usize) {
        let disk = &mut self.origins.disks[origin];
        // Damage to a file without a seal cannot be found before its checksum is known.
        let has_checksum = |segment: &Segment| {
            Seal::read(&self.truth[segment].content).is_some()
                || disk.manifest.checksum(segment).is_some()
        };
        let all: Vec<Segment> = disk.files.keys().copied().filter(has_checksum).collect();
        if all.is_empty() {
            return;
        }
        let (segment, kind) = (all[self.dice.below(all.len())], self.dice.below(4));
        let (is_claimed, file) = (
            disk.manifest.checksum(&segment).is_some(),
            disk.files.get_mut(&segment).unwrap(),
        );
        // Without a claim, only the seal tells whose file it is.
        let from = if is_claimed {
            0
        } else {
            recording::seal::HEAD_BYTES
        };
        let at = from
            + self
                .dice
                .below(file.content.len().saturating_sub(from).max(1));
        match (kind, file.content.get_mut(at)) {
            (0 | 1, Some(byte)) => *byte ^= 1 << self.dice.below(8),
            (2, _) => file.content.truncate(at),
            _ => return drop(disk.files.remove(&segment)),
        }
        file.has_rotted = kind == 0;
        if !file.has_rotted {
            disk.writes += 1;
            file.stamp = disk.writes;
        }
        self.counts.damaged += 1;
        self.note(format_args!(
            "{segment} is damaged at origin-{origin} in way {kind}"
        ));
    }

    fn break_disk(&mut self, origin: usize) {
        let (disk, kind) = (&mut self.origins.disks[origin], self.dice.below(4));
        match kind {
            0 => disk.is_down = true,
            1 => disk.is_read_only = true,
            2 => disk.is_full = true,
            _ => {
                disk.max_size = SMALL_DISK - disk.max_size;
                self.origins.restart(origin);
            }
        }
        self.note(format_args!(
            "the disk of origin-{origin} breaks in way {kind}"
        ));
    }
}
