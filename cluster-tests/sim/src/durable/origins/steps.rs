//! Carries out the steps of a [`Pass`] on the simulated disks and the simulated Raft log.

use std::time::Duration;

use recording::index::Summary;
use recording::manifest::{Change, Held};
use recording::repair::pass::{
    Answer, Before, Event, Extent, Inventory, Place, Setup, Step, Tally, Work, outlined,
};
use recording::repair::{Fault, Pass};
use recording::{Evidence, Owner, Segment};

use super::{Cause, Disk, Driver, START_MS, THIS};
use crate::durable::log::ORIGINS;

/// The result of a step, unless the step has broken a rule.
type Checked<T> = Result<Result<T, Fault>, String>;

/// What the stores list for the extent of a pass.
fn narrowed(mut answer: Answer, pass: &mut Pass) -> Answer {
    let (is_outline, walls) = (pass.extent() == Extent::Outline, pass.extent().walls());
    let mut narrow = |held: &mut Vec<Held>| {
        held.retain(|it| walls.contains(&it.segment.wall_ms));
        if is_outline {
            let Summary {
                outline, damaged, ..
            } = Summary::of(held);
            *held = outlined(outline.segments, damaged.as_slice());
            pass.add_folds(outline.folds);
        }
    };
    match &mut answer {
        Answer::Survey(own) => narrow(own),
        Answer::Listed(segments) => segments.retain(|it| walls.contains(&it.wall_ms)),
        Answer::Folders { others, own } => {
            narrow(own);
            for other in others.iter_mut().flatten() {
                let mut held = outlined(std::mem::take(&mut other.offered), &other.damaged);
                narrow(&mut held);
                *other = Inventory::of(&held);
            }
        }
        _ => {}
    }
    answer
}

impl Driver<'_> {
    pub(super) fn setup(&self) -> Setup {
        Setup {
            key: self.key(),
            has_bucket: false,
            // Only the object store needs these two.
            leads: false,
            left_in_bucket: Default::default(),
            max_age: Duration::from_millis(self.world.origins().max_age_ms),
        }
    }

    /// Does all steps of a pass at once. Returns why the pass has failed.
    pub(super) fn drive(&mut self, pass: &mut Pass) -> Result<Option<Fault>, String> {
        let mut fault = None;
        while self.step(pass, &mut fault, None)? {}
        Ok(fault)
    }

    /// Returns false if the pass is over.
    pub(super) fn step(
        &mut self,
        pass: &mut Pass,
        failure: &mut Option<Fault>,
        mut tally: Option<&mut Tally>,
    ) -> Result<bool, String> {
        let (step, origin) = (pass.poll_step(), self.origin);
        while let Some(event) = pass.poll_event() {
            let event = match &mut tally {
                Some(tally) => tally.add(event),
                None => Some(event),
            };
            let Some(event) = event else { continue };
            self.schedule().handle_event(pass.key(), &event);
            match event {
                Event::Restored(copies) => self.world.counts().repaired += copies,
                Event::Adopted(segments) => self.world.counts().adopted += segments as u64,
                _ => {}
            }
        }
        let Some(step) = step else {
            return Ok(false);
        };
        self.world.note(format_args!("origin-{origin}: {step:?}"));
        match self.carry_out(step)? {
            Ok(answer) => {
                let answer = narrowed(answer, pass);
                pass.handle_answer(answer);
            }
            Err(fault) if pass.handle_failure(fault) => *failure = Some(fault),
            Err(_) => {}
        }
        Ok(true)
    }

    fn carry_out(&mut self, step: Step) -> Checked<Answer> {
        let (key, origin, done) = (self.key(), self.origin, |()| Answer::Done);
        Ok(match step {
            Step::Barrier => self.barrier().map(done),
            Step::ReadRow => Ok(Answer::Row(Some(self.world.row(origin)))),
            Step::WriteRow { version, recording } => {
                match self.world.write(origin, version, recording) {
                    Some(true) => Ok(Answer::Done),
                    Some(false) => Ok(Answer::Conflict),
                    None => Err(Fault::Cluster),
                }
            }
            Step::ReadMembers => Ok(Answer::Members(self.members(0))),
            Step::ListFolders(before) => {
                let others = self.ask_others(before)?;
                self.inventory(before)?
                    .map(|own| Answer::Folders { others, own })
            }
            Step::TidyOthers => match self.ask_others(Before::Tidy)?.contains(&None) {
                true => Err(Fault::Cluster),
                false => Ok(Answer::Done),
            },
            Step::Survey => Ok(Answer::Survey(self.survey())),
            Step::List(Place::Folder) => {
                Ok(Answer::Listed(self.disk().files.keys().copied().collect()))
            }
            Step::ReadOwner(Place::Folder, segment) => Ok(Answer::Owner(Owner::of(
                self.disk().sealed_by(&key, &segment),
                THIS,
                &[],
            ))),
            Step::ClaimFiles(segments) => {
                let is_ours = |disk: &Disk, it: &Segment| {
                    disk.files.contains_key(it) && disk.owner(&key, it) != Owner::Neighbour
                };
                let claimed = self.note_all(&segments, Change::Claimed, is_ours);
                claimed.map(|()| Answer::Survey(self.survey()))
            }
            Step::Forget(segments) => {
                let is_gone = |disk: &Disk, it: &Segment| !disk.files.contains_key(it);
                self.note_all(&segments, Change::Removed, is_gone).map(done)
            }
            Step::Fetch(held, from) => self
                .fetch(&held, from as usize - 1)
                .ok_or(Fault::Cluster)
                .map(done),
            Step::ReadFile(segment) if !self.disk().files.contains_key(&segment) => {
                Err(Fault::Cluster)
            }
            Step::ReadFile(segment) => Ok(Answer::File(
                self.disk().read(&segment).map(|it| it.0.into()),
            )),
            Step::Send(held, to, file) => {
                let to = self.reach(to as usize - 1);
                to.and_then(|mut it| it.receive(&held, file.into()))
                    .ok_or(Fault::Cluster)
                    .map(done)
            }
            Step::ReadEvidence(Place::Folder, segments) => {
                let disk = self.disk();
                let evidence = |segment| Evidence {
                    owner: disk.owner(&key, &segment),
                    is_claimed: disk.manifest.has(&segment),
                    claims_since_ms: START_MS,
                    may_be_shared: false,
                };
                Ok(Answer::Evidence(
                    segments.into_iter().map(|it| (it, evidence(it))).collect(),
                ))
            }
            Step::Discard(Place::Folder, segments) => {
                self.remove(&segments, Cause::Verdict)?.map(Answer::Removed)
            }
            Step::Verify(segment) => {
                let disk = self.disk();
                let is_whole = !disk.files.contains_key(&segment) || disk.read(&segment).is_some();
                let took = Duration::ZERO;
                Ok(Answer::Verified { is_whole, took })
            }
            Step::Pause(_) => Ok(Answer::Done),
            other => return Err(format!("{other:?} in a cluster without an object store")),
        })
    }

    fn inventory(&mut self, before: Before) -> Checked<Vec<Held>> {
        let mut pass = Pass::inventory(self.setup(), before);
        let fault = self.drive(&mut pass)?;
        Ok(fault.map_or(Ok(pass.into_listing().own), Err))
    }

    fn ask_others(&mut self, before: Before) -> Result<Vec<Option<Inventory>>, String> {
        let origin = self.origin;
        let ask = |other| {
            let answer = self
                .reach(other)
                .map(|mut it| it.inventory(before))
                .transpose()?;
            Ok(answer.and_then(Result::ok).map(|it| Inventory::of(&it)))
        };
        (0..ORIGINS).filter(|it| *it != origin).map(ask).collect()
    }

    fn fetch(&mut self, held: &Held, from: usize) -> Option<()> {
        let (content, _) = self.reach(from)?.disk().read(&held.segment)?;
        let stored_ms = held.stored_ms.max(held.segment.wall_ms);
        self.disk()
            .put_copy(held.segment, content, stored_ms)
            .then_some(())
    }

    fn receive(&mut self, held: &Held, content: Vec<u8>) -> Option<()> {
        self.disk()
            .put_copy(held.segment, content, held.stored_ms)
            .then_some(())?;
        let (key, catalog) = (self.key(), self.world.row(self.origin).catalog);
        if !catalog.garbage([held.segment]).is_empty() {
            self.schedule().queue(&key, Work::Tidy);
        }
        Some(())
    }

    /// Returns how many of the files were there.
    pub(super) fn remove(&mut self, segments: &[Segment], cause: Cause) -> Checked<u64> {
        let mut present = segments.to_vec();
        present.retain(|it| self.disk().files.contains_key(it));
        for segment in &present {
            self.world.check_removal(self.origin, segment, cause)?;
        }
        Ok(self.writable().map(|disk| {
            for segment in segments {
                disk.files.remove(segment);
                disk.note(segment, Change::Removed);
            }
            present.len() as u64
        }))
    }

    fn note_all(
        &mut self,
        segments: &[Segment],
        change: Change,
        applies: impl Fn(&Disk, &Segment) -> bool,
    ) -> Result<(), Fault> {
        let disk = self.writable()?;
        for segment in segments {
            if applies(disk, segment) {
                disk.note(segment, change);
            }
        }
        Ok(())
    }

    pub(super) fn writable(&mut self) -> Result<&mut Disk, Fault> {
        if self.disk().is_read_only {
            self.schedule()
                .handle_folder_error("the disk is read-only".to_owned());
            return Err(Fault::Folder);
        }
        Ok(self.disk())
    }

    pub(super) fn barrier(&mut self) -> Result<(), Fault> {
        self.world
            .barrier(self.origin)
            .then_some(())
            .ok_or(Fault::Cluster)
    }

    pub(super) fn survey(&self) -> Vec<Held> {
        let origins = self.world.origins();
        origins.disks[self.origin].survey(origins.now_ms)
    }
}
