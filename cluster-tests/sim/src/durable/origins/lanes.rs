//! Drives the lanes of one origin's [`Schedule`].

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

use ledger::tables::Versioned;
use model::StreamKey;
use recording::Day;
use recording::repair::expiry::{self, Expiry};
use recording::repair::pass::{Before, Event, Extent, Listing, SAMPLE_BYTES, Scope, Tally, Work};
use recording::repair::schedule::{Due, stream_hash, sweep};
use recording::repair::{Digest, Fault, Health, Member, Members, Pass, Schedule};

use super::{COPIES, Cause, Cluster, Disk, NAMES, Running};
use crate::durable::log::ORIGINS;

/// Steps of the lanes at one point in time. A repair that needs more does not come to rest.
const STEPS_MAX: usize = 200;

/// One origin in its world. An origin that does not run does nothing.
pub(crate) struct Driver<'a> {
    pub(super) world: &'a mut dyn Cluster,
    pub(super) origin: usize,
}

impl<'a> Driver<'a> {
    pub(crate) fn new(world: &'a mut dyn Cluster, origin: usize) -> Self {
        Self { world, origin }
    }

    /// In so many of a thousand cases, some origin does a few steps of its slow work. Any viewer can cause such work.
    pub(crate) fn dawdle(world: &'a mut dyn Cluster, cases: u64) -> Result<(), String> {
        let dice = &mut world.origins_mut().dice;
        let (is_due, origin, steps) = (dice.in_thousand(cases), dice.below(ORIGINS), dice.below(8));
        let work = [Work::Tidy, Work::Count, Work::Copy][dice.below(3)];
        if !is_due || !world.runs(origin) {
            return Ok(());
        }
        let mut this = Self::new(world, origin);
        let slow = this.world.origins_mut().slow[origin].take();
        let slow = slow.unwrap_or_else(|| this.begin(work));
        this.world.origins_mut().slow[origin] = this.advance(slow, 1 + steps)?.err();
        Ok(())
    }

    pub(crate) fn finish_slow_work(&mut self) -> Result<(), String> {
        match self.world.origins_mut().slow[self.origin].take() {
            Some(slow) => self.advance(slow, usize::MAX).map(drop),
            None => Ok(()),
        }
    }

    /// Does everything that is due in the queue and in the sweep.
    pub(crate) fn repair(&mut self) -> Result<(), String> {
        if !self.world.runs(self.origin) {
            return Ok(());
        }
        let (key, now) = (self.key(), self.world.origins().instant());
        for _ in 0..STEPS_MAX {
            let view = self.members(0).view();
            let revision = self.world.row(self.origin).catalog.recording.revision();
            self.schedule().handle_view(view);
            self.schedule().handle_row(&key, revision);
            if let Due::Now(step) = self.schedule().poll_sweep(now) {
                let result = self.sweep(step)?;
                self.schedule().handle_swept(result, now);
                while self.schedule().poll_notice().is_some() {}
            } else if let Due::Now(_) = self.schedule().poll_queue(now) {
                if self.work(Work::Tidy)? {
                    self.schedule().handle_queue_failure(now);
                }
            } else {
                return Ok(());
            }
        }
        Err(format!(
            "the repair of origin-{} does not come to rest",
            self.origin
        ))
    }

    /// Updates the row and the claims, whatever the schedule says.
    pub(crate) fn count(&mut self) -> Result<(), String> {
        match self.world.runs(self.origin) {
            true => self.work(Work::Count).map(drop),
            false => Ok(()),
        }
    }

    pub(crate) fn list_for_deletion(&mut self) -> Result<Listing, String> {
        let mut pass = Pass::list(self.setup(), self.world.row(self.origin), Before::Claim);
        self.drive(&mut pass)?;
        Ok(pass.into_listing())
    }

    pub(crate) fn verify_new_files(&mut self) -> Result<(), String> {
        let now = self.world.origins().instant();
        if self.world.runs(self.origin)
            && matches!(self.schedule().poll_unverified(now), Due::Now(_))
        {
            self.verify(Scope::New)?;
            self.schedule().handle_verified(now);
        }
        Ok(())
    }

    /// Verifies all files.
    pub(crate) fn scrub(&mut self) -> Result<(), String> {
        match self.world.runs(self.origin) {
            true => self.verify(Scope::All(NonZeroU64::MAX)),
            false => Ok(()),
        }
    }

    /// Runs a round of retention if one is due.
    pub(crate) fn retain(&mut self) -> Result<(), String> {
        let (now, max_age) = (self.world.origins().instant(), self.setup().max_age);
        if !self.world.runs(self.origin) {
            return Ok(());
        }
        let Due::Now(()) = self.schedule().poll_retention(now) else {
            return Ok(());
        };
        let mut round = Expiry::new(expiry::Setup {
            trusted_now: self.members(0).trusted_now(),
            has_ages: !max_age.is_zero(),
            max_size: self.disk().max_size,
            keep_trash: Duration::ZERO,
        });
        while let Some(step) = round.poll_step() {
            match self.expire(step)? {
                Ok(answer) => round.handle_answer(answer),
                Err(fault) => drop(round.handle_failure(fault)),
            }
        }
        self.schedule().handle_retained(Duration::ZERO, now);
        Ok(())
    }

    pub(crate) fn health(&mut self, audit: u64) -> Health {
        let (now_ms, is_read_only) = (
            self.world.origins().clock_ms(self.origin),
            self.disk().is_read_only,
        );
        self.schedule().set_unwritable(is_read_only);
        self.schedule().health(audit, now_ms)
    }

    /// Polls the other origins. The number of a member is its index plus 1.
    pub(super) fn members(&mut self, audit: u64) -> Members {
        let (origin, own) = (self.origin, self.health(audit));
        let leads = (0..origin).all(|it| !self.world.runs(it));
        let others = (0..ORIGINS).filter(|it| *it != origin).map(|other| Member {
            node: other as u64 + 1,
            name: NAMES[other].to_owned(),
            health: self.reach(other).map(|mut it| it.health(audit)),
            unseen_for: Duration::ZERO,
        });
        Members {
            name: NAMES[origin].to_owned(),
            node: origin as u64 + 1,
            incarnation: own.incarnation,
            now_ms: own.now_ms,
            leads,
            copies: COPIES,
            repair_after: Duration::ZERO,
            others: others.collect(),
        }
    }

    fn sweep(&mut self, step: sweep::Step) -> Result<Result<sweep::Answer, Fault>, String> {
        use sweep::{Answer, Step};
        match step {
            Step::Prepare | Step::ReadMembers => return Ok(Ok(Answer::Members(self.members(0)))),
            Step::VerifySample => self.verify(Scope::Sample(SAMPLE_BYTES))?,
            Step::AskDigests => {
                let origin = self.origin;
                let offers = (0..ORIGINS).filter(|it| *it != origin).map(|other| {
                    let digests = self.reach(other)?.digests().into_iter();
                    let offered = digests.filter(|it| it.1.hash != 0);
                    Some(
                        offered
                            .map(|(key, it)| (stream_hash(&key), it.hash))
                            .collect(),
                    )
                });
                return Ok(Ok(Answer::Offers(offers.collect())));
            }
            Step::Select => {
                let (digests, row) = (self.digests(), self.world.row(self.origin));
                let (version, recording) = (row.version, row.catalog.recording);
                let rows = std::iter::once((self.key(), recording.clone()));
                let row = Some(recording);
                let read = |_: &StreamKey| Versioned {
                    version,
                    row: row.clone(),
                };
                self.schedule().select(&digests, read, rows);
            }
            Step::Repair(keys, work) => {
                if !keys.is_empty() && self.work(work)? {
                    return Ok(Err(Fault::Cluster));
                }
            }
            Step::MarkClaimed => return Ok(self.writable().map(|_| Answer::Done)),
            Step::ReadFolder(_) | Step::MarkScanned => {}
        }
        Ok(Ok(Answer::Done))
    }

    fn expire(&mut self, step: expiry::Step) -> Result<Result<expiry::Answer, Fault>, String> {
        use expiry::{Answer, Step};
        Ok(match step {
            Step::Barrier => self.barrier().map(|()| Answer::Done),
            Step::ReadStreams => {
                let (digests, max_age) = (self.digests().into_iter(), self.setup().max_age);
                let streams = digests.map(|(key, digest)| expiry::Stream {
                    key,
                    digest,
                    max_age,
                    uses_trash: true,
                });
                Ok(Answer::Streams(streams.collect()))
            }
            Step::Survey(_) => Ok(Answer::Survey(self.survey())),
            Step::Remove(_, segments) | Step::Discard(_, segments) => {
                self.remove(&segments, Cause::Age)?.map(|_| Answer::Done)
            }
            Step::Redate(..) => return Err("the clocks of the simulator are set".to_owned()),
            Step::EmptyTrash { .. } => Ok(Answer::Done),
        })
    }

    fn verify(&mut self, scope: Scope) -> Result<(), String> {
        let seed = self.world.origins_mut().dice.draw();
        self.drive(&mut Pass::verify(self.setup(), scope, seed))
            .map(drop)
    }

    /// Returns whether the work must be tried again.
    fn work(&mut self, work: Work) -> Result<bool, String> {
        let running = self.begin(work);
        Ok(self.advance(running, usize::MAX)?.unwrap_or_default())
    }

    fn begin(&mut self, work: Work) -> Running {
        let key = self.key();
        let ticket = self.schedule().begin(&key, work);
        let is_long = self.world.origins().incarnations[self.origin] % 2 == 1;
        Running {
            passes: match is_long {
                true => vec![Pass::outline(self.setup(), ticket.work)],
                false => Pass::for_work(self.setup(), ticket.work),
            },
            tally: is_long.then(Tally::default),
            ticket,
            fault: None,
        }
    }

    /// Does so many steps. Returns the result of [`Schedule::end`], or else the work that is left.
    fn advance(
        &mut self,
        mut running: Running,
        steps: usize,
    ) -> Result<Result<bool, Running>, String> {
        for _ in 0..steps {
            let Some(pass) = running.passes.last_mut() else {
                let key = self.key();
                if let Some(tally) = running
                    .tally
                    .filter(|_| running.fault != Some(Fault::Cluster))
                {
                    let unverified = Event::Unverified(Digest::of(&self.survey()).unverified);
                    for event in tally
                        .finish(running.ticket.work)
                        .iter()
                        .chain([&unverified])
                    {
                        self.schedule().handle_event(&key, event);
                    }
                }
                return Ok(Ok(self.schedule().end(&key, running.ticket, running.fault)));
            };
            if self.step(pass, &mut running.fault, running.tally.as_mut())? {
                continue;
            }
            let (pass, work) = (running.passes.pop(), running.ticket.work);
            if let Some(pass) =
                pass.filter(|it| it.extent() == Extent::Outline && running.fault.is_none())
            {
                let own = self.survey().into_iter();
                let cared = own.filter(|it| work > Work::Tidy && Digest::of(&[*it]).needs_care);
                let mut days = pass.due_days();
                days.extend(cared.map(|it| Day::of(&it.segment)));
                running.passes = days
                    .into_iter()
                    .map(|it| Pass::day(self.setup(), work, it))
                    .collect();
            }
        }
        Ok(Err(running))
    }

    fn digests(&self) -> BTreeMap<StreamKey, Digest> {
        let held = Some(self.survey()).filter(|it| !it.is_empty());
        BTreeMap::from_iter(held.map(|it| (self.key(), Digest::of(&it))))
    }

    /// Another origin, if it answers this one.
    pub(super) fn reach(&mut self, other: usize) -> Option<Driver<'_>> {
        let answers = self.world.reaches(self.origin, other);
        answers.then(|| Driver::new(self.world, other))
    }

    pub(super) fn key(&self) -> StreamKey {
        self.world.origins().key.clone()
    }

    pub(super) fn disk(&mut self) -> &mut Disk {
        &mut self.world.origins_mut().disks[self.origin]
    }

    pub(super) fn schedule(&mut self) -> &mut Schedule {
        &mut self.world.origins_mut().schedules[self.origin]
    }
}
