//! Carries out the [`Plan`](crate::repair::Plan) for a recording: replaces the bad copies of this origin, and sends missing ones.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::{Event, Pass, Place, Step};
use crate::manifest::{Condition, Held};
use crate::repair::agenda::OnFailure;
use crate::repair::{Digest, Policy, Shortage};
use crate::retention;
use crate::segment_name::Segment;

#[derive(Debug, Default)]
pub(super) struct Copies {
    pub(super) may_send: bool,
    /// The origins that are about to be removed.
    pub(super) leaving: Vec<u64>,
    /// Bad copies of segments that the object store has.
    uploaded: Vec<Segment>,
    forgotten: Vec<Segment>,
    has_lost: bool,
    /// The first of each is being worked on. Its `stores` are the origins that are yet to be tried.
    fetches: VecDeque<Shortage>,
    shortages: VecDeque<Shortage>,
    /// The file of the first shortage.
    pub(super) file: Option<Bytes>,
    /// The origins that have refused a copy. They get no other in this pass, since each refusal may take a timeout.
    refusing: BTreeSet<usize>,
    wanted: u64,
    made: u64,
}

impl Pass {
    /// How many copies the pass has made, and how many are still missing.
    #[must_use]
    pub const fn copies(&self) -> (u64, u64) {
        (self.copies.made, self.copies.wanted - self.copies.made)
    }

    pub(super) fn restore_copies(&mut self) -> Option<Step> {
        self.then(&[
            Self::plan_copies,
            Self::discard_uploaded,
            Self::forget_vanished,
            Self::fetch,
            Self::read_file,
            Self::count_copies,
        ])
    }

    fn plan_copies(&mut self) -> Option<Step> {
        // A bad copy is no loss if the object store has the segment, or may have it.
        let (mut own, listing) = (std::mem::take(&mut self.listing.own), &self.listing);
        let is_moot = |it: &mut Held| {
            !it.is_offered() && (listing.uploaded.is_none() || listing.is_uploaded(&it.segment))
        };
        let moot = own.extract_if(.., is_moot).map(|it| it.segment);
        self.copies.uploaded = moot.filter(|it| listing.is_uploaded(it)).collect();
        self.listing.own = own;

        let members = &self.listing.members;
        let max_age_ms = retention::millis(self.setup.max_age);
        let policy = Policy {
            copies: members.copies,
            expired_before_ms: retention::expired_before(members.trusted_now(), max_age_ms),
        };
        let plan = self.ask(|it| it.plan(policy));
        let copies = &mut self.copies;
        (copies.wanted, copies.has_lost) = (plan.missing(), !plan.lost.is_empty());
        let vanished = (plan.lost.iter()).filter(|it| it.condition == Condition::Vanished);
        copies.forgotten = vanished
            .map(|it| it.segment)
            .chain(plan.forgotten)
            .collect();
        copies.fetches = plan.fetches.into();
        if copies.may_send && !members.awaits_return() {
            copies.shortages = plan.shortages.into();
        }
        self.emit(Event::Lost(plan.lost))
    }

    /// The sweep reports a folder that cannot be changed.
    fn discard_uploaded(&mut self) -> Option<Step> {
        let segments =
            Some(std::mem::take(&mut self.copies.uploaded)).filter(|it| !it.is_empty())?;
        self.agenda
            .attempt(Step::Discard(Place::Folder, segments), OnFailure::Ignore)
    }

    fn forget_vanished(&mut self) -> Option<Step> {
        let segments =
            Some(std::mem::take(&mut self.copies.forgotten)).filter(|it| !it.is_empty())?;
        self.then(&[Self::note_forgotten]);
        self.agenda
            .attempt(Step::Forget(segments), OnFailure::Ignore)
    }

    /// Segments that a lost one has covered may be played now, and need copies.
    fn note_forgotten(&mut self) -> Option<Step> {
        match self.copies.has_lost && !self.agenda.has_failed {
            true => self.emit(Event::CountAgain),
            false => None,
        }
    }

    fn fetch(&mut self) -> Option<Step> {
        let fetch = self.copies.fetches.front_mut()?;
        if fetch.stores.is_empty() {
            self.copies.fetches.pop_front();
            return self.then(&[Self::fetch]);
        }
        let from = self.listing.members.others[fetch.stores.remove(0)].node;
        let step = Step::Fetch(fetch.held, from);
        self.then(&[Self::note_fetched, Self::fetch]);
        self.agenda.attempt(step, OnFailure::Ignore)
    }

    fn note_fetched(&mut self) -> Option<Step> {
        if !self.agenda.has_failed {
            self.copies.fetches.pop_front();
            self.copies.made += 1;
        }
        None
    }

    pub(super) fn send_stranded(&mut self) -> Option<Step> {
        self.listing.leave_out(&self.copies.leaving);
        self.copies.shortages = self.ask(|it| it.stranded()).into();
        self.copies.wanted = self.copies.shortages.len() as u64;
        self.then(&[Self::read_file])
    }

    fn read_file(&mut self) -> Option<Step> {
        let copies = &mut self.copies;
        let shortage = copies.shortages.front_mut()?;
        shortage.stores.retain(|it| !copies.refusing.contains(it));
        if shortage.stores.is_empty() {
            return self.then(&[Self::next_shortage]);
        }
        let step = Step::ReadFile(shortage.held.segment);
        self.then(&[Self::note_read, Self::send, Self::next_shortage]);
        self.agenda.attempt(step, OnFailure::Ignore)
    }

    /// The manifest now says that a claimed file is damaged, so the next pass fetches a good copy.
    fn note_read(&mut self) -> Option<Step> {
        let is_claimed = self.copies.shortages.front()?.held.condition != Condition::Unclaimed;
        match !self.agenda.has_failed && self.copies.file.is_none() && is_claimed {
            true => self.emit(Event::CountAgain),
            false => None,
        }
    }

    fn send(&mut self) -> Option<Step> {
        let shortage = self.copies.shortages.front().filter(|it| it.missing > 0)?;
        let to = self.listing.members.others[*shortage.stores.first()?].node;
        let step = Step::Send(shortage.held, to, self.copies.file.clone()?);
        self.then(&[Self::note_sent, Self::send]);
        self.agenda.attempt(step, OnFailure::Ignore)
    }

    fn note_sent(&mut self) -> Option<Step> {
        let shortage = self.copies.shortages.front_mut()?;
        let to = shortage.stores.remove(0);
        if self.agenda.has_failed {
            self.copies.refusing.insert(to);
        } else {
            shortage.missing -= 1;
            self.copies.made += 1;
        }
        None
    }

    fn next_shortage(&mut self) -> Option<Step> {
        self.copies.shortages.pop_front();
        self.copies.file = None;
        self.then(&[Self::read_file])
    }

    fn count_copies(&mut self) -> Option<Step> {
        let (made, missing) = self.copies();
        if made > 0 {
            self.emit(Event::Restored(made));
        }
        self.emit(Event::Missing(missing));
        self.emit(Event::Unverified(Digest::of(&self.listing.own).unverified))
    }
}
