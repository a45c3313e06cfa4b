//! The folders of the origins, their repair, and deletions.

use std::collections::BTreeMap;

use model::{Class, LogIndex, Position};
use recording::manifest::{Condition, Held};
use recording::repair::{Plan, Policy, Store, Survey, preference};
use recording::{Evidence, Owner, Piece};

use super::World;
use crate::durable::log::{Fault, ORIGINS};

pub(super) const COPIES: usize = 2;

const NAMES: [&str; ORIGINS] = ["origin-0", "origin-1", "origin-2"];

type Lists = [Option<Vec<Piece>>; ORIGINS];

#[derive(Default)]
pub(super) struct Origin {
    /// Its segments, with their video frames.
    pub(super) folder: BTreeMap<Piece, Vec<Position>>,
    /// A repair that has read the row's version and listed the folders. Anything may happen before it goes on.
    repair: Option<(LogIndex, Lists)>,
}

fn others(origin: usize) -> [usize; ORIGINS - 1] {
    std::array::from_fn(|index| index + usize::from(index >= origin))
}

impl World<'_> {
    fn reaches(&self, from: usize, to: usize) -> bool {
        from == to || [from, to].map(|it| self.log.faults[it]) == [Fault::None; 2]
    }

    fn lists(&self, origin: usize) -> Lists {
        std::array::from_fn(|other| {
            let pieces = self.origins[other].folder.keys().copied();
            self.reaches(origin, other).then(|| pieces.collect())
        })
    }

    fn plan(&self, origin: usize, lists: &Lists) -> Plan {
        let store = |other: usize| Store {
            name: NAMES[other],
            pieces: lists[other].as_deref(),
            ..Store::default()
        };
        let held = |piece: &Piece| Held {
            piece: *piece,
            condition: Condition::Verified,
            stored_ms: 0,
        };
        let survey = Survey {
            key: &self.key,
            catalog: &self.row(&self.log.ledgers[origin]).0,
            name: NAMES[origin],
            own: &lists[origin].iter().flatten().map(held).collect::<Vec<_>>(),
            others: &others(origin).map(store),
        };
        survey.plan(Policy {
            copies: COPIES,
            expired_before_ms: 0,
        })
    }

    fn copy(&mut self, from: usize, to: usize, piece: &Piece) -> bool {
        let frames = self.origins[from].folder.get(piece).cloned();
        let frames = frames.filter(|_| self.reaches(from, to));
        let copied = frames.map(|frames| self.origins[to].folder.insert(*piece, frames));
        copied.is_some()
    }

    pub(super) fn copy_new(&mut self, from: usize, piece: &Piece) {
        let others = (0..ORIGINS).filter(|other| *other != from && self.reaches(from, *other));
        if let Some(to) = others.min_by_key(|other| preference(&self.key, NAMES[*other])) {
            self.copy(from, to, piece);
        }
    }

    pub(super) fn begin_repair(&mut self, origin: usize) {
        if self.log.faults[origin] != Fault::Paused {
            let version = self.row(&self.log.ledgers[origin]).1;
            self.origins[origin].repair = Some((version, self.lists(origin)));
        }
    }

    pub(super) fn end_repair(&mut self, origin: usize) {
        let Some((before, lists)) = self.origins[origin].repair.take() else {
            return;
        };
        let is_all = lists.iter().all(Option::is_some);
        let pieces = || lists.iter().flatten().flatten().copied();
        let own = lists[origin].clone().unwrap_or_default();
        if !self.log.barrier(origin)
            || !self.update(origin, &|catalog, version| {
                catalog.adopt(pieces(), is_all && version == before);
                let replacing = catalog.replacing(pieces());
                for first in replacing.iter().filter(|it| own.contains(it)) {
                    catalog.settle(first, Owner::This, pieces());
                }
            })
        {
            return;
        }
        let plan = self.plan(origin, &lists);
        let evidence = Evidence {
            owner: Owner::This,
            is_claimed: true,
            claims_since_ms: 0,
            may_be_shared: false,
        };
        let evidence: Vec<_> = own.iter().map(|piece| (*piece, evidence)).collect();
        let catalog = self.row(&self.log.ledgers[origin]).0;
        for piece in &catalog.verdicts(&own, &evidence).removed {
            self.note(format_args!("origin-{origin} removes {piece}"));
            self.origins[origin].folder.remove(piece);
        }
        for shortage in &plan.shortages {
            for to in shortage.stores.iter().take(shortage.missing) {
                let copied = self.copy(origin, others(origin)[*to], &shortage.held.piece);
                self.counts.repaired += u64::from(copied);
            }
        }
    }

    pub(super) fn kill(&mut self, origin: usize) {
        self.note(format_args!("origin-{origin} is killed and starts again"));
        self.origins[origin].repair = None;
        self.log.faults[origin] = Fault::None;
        if self.publish.as_ref().is_some_and(|it| it.carrier == origin) {
            self.move_to(origin);
        }
    }

    /// An operator replaces a disk when all origins run and none reports a missing copy.
    pub(super) fn replace_disk(&mut self, origin: usize) {
        if !(0..ORIGINS).all(|it| self.log.barrier(it))
            || (0..ORIGINS).any(|it| self.plan(it, &self.lists(it)).missing() > 0)
        {
            return;
        }
        self.note(format_args!("origin-{origin} gets an empty disk"));
        self.origins[origin].folder.clear();
        self.kill(origin);
    }

    pub(super) fn delete(&mut self, origin: usize) {
        let carrier = self
            .publish
            .as_ref()
            .map_or(origin, |publish| publish.carrier);
        if !self.reaches(origin, carrier) || !self.log.barrier(origin) {
            return;
        }
        self.note(format_args!("origin-{origin} deletes the recording"));
        let lists = self.lists(origin);
        let live = self.publish.as_ref().map(|publish| publish.epoch);
        let open = self
            .publish
            .as_ref()
            .map_or(0..0, |it| it.open..it.sent.len() as u64);
        // The clock of this origin is behind all others.
        let now_ms = 1_765_000_000_000;
        assert!(self.update(origin, &|catalog, _| {
            catalog.adopt(lists.iter().flatten().flatten().copied(), false);
            catalog.delete(live, open.clone(), now_ms);
        }));
        self.counts.deletions += 1;
        self.deleted.extend(self.expected.drain(..));
        self.deleted.extend(std::mem::take(&mut self.optional));
        if let Some(publish) = &self.publish {
            let open = publish.sent[publish.open as usize..].iter();
            for item in open.filter(|item| item.frame.class != Class::Cut) {
                self.deleted.remove(&item.at);
                self.optional.insert(item.at);
            }
        }
    }
}
