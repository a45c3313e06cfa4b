//! What an origin does about its disk, in the order of the real repair.

use recording::manifest::{Change, Condition, Held};
use recording::repair::{Digest, Policy, Report, Shortage, Store, Survey};
use recording::retention::{self, is_due, takes_space};
use recording::seal::{self, Seal};
use recording::{Evidence, Owner, Piece, Verdicts};

use super::{COPIES, NAMES, NEIGHBOUR, START_MS, THIS, World};
use crate::durable::log::ORIGINS;

impl World<'_> {
    fn owner(&self, origin: usize, piece: &Piece) -> Owner {
        let file = self.disks[origin].files.get(piece);
        let sealed = file
            .and_then(|it| Seal::read(&it.content))
            .and_then(|it| it.log_of(&self.key));
        let neighbours: &[u64] = if origin == 0 { &[NEIGHBOUR] } else { &[] };
        Owner::of(sealed, THIS, neighbours)
    }

    pub(super) fn expired_before(&self) -> u64 {
        let clocks = self.disks.each_ref().map(|disk| {
            Some(self.now_ms.saturating_add_signed(disk.ahead_ms)).filter(|_| !disk.is_down)
        });
        retention::expired_before(retention::trusted_now(&clocks), self.max_age_ms)
    }

    /// Compares one disk with the others and with the row. Returns what the origin reports afterwards.
    pub(super) fn repair(&mut self, origin: usize, copies: bool) -> Result<Option<Report>, String> {
        if self.disks[origin].is_down {
            return Ok(None);
        }
        self.update_row(origin);
        let disk = &self.disks[origin];
        for piece in self.catalog.kept(disk.files.keys().copied()) {
            if !self.disks[origin].manifest.has(&piece)
                && self.owner(origin, &piece) != Owner::Neighbour
            {
                self.disks[origin].note(&piece, Change::Claimed);
            }
        }
        let report = self.restore(origin, copies);
        let strays = self.tidy(origin)?;
        if !strays.is_empty() && self.disks.iter().all(|it| !it.is_down && !it.is_read_only) {
            for other in 0..ORIGINS {
                self.tidy(other)?;
            }
            self.note(format_args!(
                "origin-{origin} adopts {} and more",
                strays[0]
            ));
            self.counts.adopted += strays.len() as u64;
            self.catalog.revive(strays);
        }
        Ok(Some(report))
    }

    fn update_row(&mut self, origin: usize) {
        let running = self.disks.iter().filter(|it| !it.is_down);
        let all: Vec<Piece> = running.flat_map(|it| it.files.keys().copied()).collect();
        self.catalog
            .adopt(all.clone(), self.disks.iter().all(|it| !it.is_down));
        for first in self.catalog.replacing(all.clone()).into_iter().rev() {
            if self.disks[origin].files.contains_key(&first) {
                let owner = self.owner(origin, &first);
                self.note(format_args!("origin-{origin} settles {first} of {owner:?}"));
                self.catalog.settle(&first, owner, all.clone());
                if self.truth[&first].log == THIS {
                    self.end(|truth| truth.log != THIS);
                }
            }
        }
    }

    fn restore(&mut self, origin: usize, copies: bool) -> Report {
        let others: Vec<usize> = (0..ORIGINS).filter(|it| *it != origin).collect();
        let held = self.disks.each_ref().map(|disk| disk.survey(self.now_ms));
        let offered = held.each_ref().map(|all| {
            let offered = all.iter().filter(|it| it.is_offered());
            offered.map(|it| it.piece).collect::<Vec<_>>()
        });
        let store = |other: &usize| Store {
            name: NAMES[*other],
            pieces: Some(&offered[*other][..]).filter(|_| !self.disks[*other].is_down),
            evicted_before_ms: self.disks[*other].evicted_before_ms,
            is_unwritable: self.disks[*other].is_read_only,
        };
        let survey = Survey {
            key: &self.key,
            catalog: &self.catalog,
            name: NAMES[origin],
            own: &held[origin],
            others: &others.iter().map(store).collect::<Vec<_>>(),
        };
        let plan = survey.plan(Policy {
            copies: COPIES,
            expired_before_ms: self.expired_before(),
        });
        let is_vanished = |it: &&Held| it.condition == Condition::Vanished;
        let vanished = plan.lost.iter().filter(is_vanished).map(|it| &it.piece);
        for piece in vanished.chain(&plan.forgotten) {
            self.disks[origin].note(piece, Change::Removed);
        }
        if copies {
            for Shortage { held, stores, .. } in &plan.fetches {
                stores.iter().any(|it| self.copy(others[*it], origin, held));
            }
            for Shortage {
                held,
                missing,
                stores,
            } in &plan.shortages
            {
                let made = stores
                    .iter()
                    .filter(|it| self.copy(origin, others[**it], held));
                made.take(*missing).for_each(drop);
            }
        }
        Report {
            // What is played may change with a forgotten segment, so the origin looks again.
            is_current: !plan.lost.iter().any(|it| is_vanished(&it)),
            is_failing: self.disks[origin].is_read_only,
            missing: plan.missing(),
            unverified: Digest::of(&held[origin]).unverified,
            lost: plan.lost.iter().filter(|it| !is_vanished(it)).count() as u64,
        }
    }

    fn copy(&mut self, from: usize, to: usize, held: &Held) -> bool {
        let piece = held.piece;
        let read = self.disks[from]
            .read(&piece)
            .filter(|_| self.disks[to].takes_files());
        let Some((content, _)) = read else {
            return false;
        };
        let Ok(checksum) = seal::verify(&piece, &content, || {
            self.disks[to].manifest.checksum(&piece)
        }) else {
            return false;
        };
        self.note(format_args!("origin-{from} copies {piece} to origin-{to}"));
        let stored_ms = self.disks[from].files[&piece].stored_ms;
        self.disks[to].put(piece, content, stored_ms, Some(checksum));
        self.counts.repaired += 1;
        true
    }

    /// Rule 1 for deletions. Returns the segments to adopt.
    fn tidy(&mut self, origin: usize) -> Result<Vec<Piece>, String> {
        let all: Vec<Piece> = self.disks[origin].files.keys().copied().collect();
        let evidence = self.catalog.garbage(all.clone()).into_iter().map(|piece| {
            let evidence = Evidence {
                owner: self.owner(origin, &piece),
                is_claimed: self.disks[origin].manifest.has(&piece),
                claims_since_ms: START_MS,
                may_be_shared: false,
            };
            (piece, evidence)
        });
        let Verdicts {
            removed, strays, ..
        } = self.catalog.verdicts(&all, &evidence.collect::<Vec<_>>());
        for piece in removed {
            let truth = &self.truth[&piece];
            // A copy of a neighbour's segment in another folder is ours.
            if !truth.is_ended
                && (truth.log != NEIGHBOUR || origin == 0 && !self.disks[0].manifest.has(&piece))
            {
                return Err(format!(
                    "{piece} is removed, although no entry of this log has ended it"
                ));
            }
            self.remove(origin, &piece);
        }
        Ok(strays)
    }

    fn remove(&mut self, origin: usize, piece: &Piece) {
        if !self.disks[origin].is_read_only {
            self.note(format_args!("origin-{origin} removes {piece}"));
            self.disks[origin].files.remove(piece);
            self.disks[origin].note(piece, Change::Removed);
        }
    }

    /// Verifies the new and changed files of an origin, or all.
    pub(super) fn scrub(&mut self, origin: usize, is_whole: bool) {
        let disk = &mut self.disks[origin];
        for held in disk.survey(self.now_ms) {
            if !disk.is_down && (is_whole || held.condition == Condition::Unverified) {
                disk.read(&held.piece);
            }
        }
    }

    /// Rule 1 for retention.
    pub(super) fn retain(&mut self, origin: usize) -> Result<(), String> {
        if self.disks[origin].is_down {
            return Ok(());
        }
        let expired_ms = self.expired_before();
        for held in self.disks[origin].survey(self.now_ms) {
            if is_due(&held, expired_ms) {
                let age_ms = self.now_ms - self.truth[&held.piece].arrived_ms;
                if self.max_age_ms == 0 || age_ms < self.max_age_ms {
                    return Err(format!("{} expires at an age of {age_ms} ms", held.piece));
                }
                self.remove(origin, &held.piece);
            }
        }
        let disk = &mut self.disks[origin];
        let mut all = disk.survey(self.now_ms);
        all.retain(takes_space);
        let sizes = all.iter().map(|it| (it.dated_ms(), it.piece.bytes));
        let evicted_ms =
            retention::evicted_before(sizes.collect(), disk.max_size, disk.evicted_before_ms);
        disk.evicted_before_ms = evicted_ms;
        let is_over = disk.max_size > 0 && Digest::of(&all).bytes > disk.max_size;
        for held in all.iter().filter(|it| is_due(it, evicted_ms)) {
            if !is_over {
                return Err(format!("{} is evicted from a disk with room", held.piece));
            }
            self.remove(origin, &held.piece);
        }
        Ok(())
    }
}
