//! Brings the row of a recording up to date with the stores, and claims the segments that the row plays.
//!
//! A row that is behind the Raft log takes new publishes for another server's. So the row is changed, and a segment is claimed, only
//! after a read barrier that follows the listing.

use model::LogIndex;

use super::{Event, Listing, Pass, Step};
use crate::catalog::{Catalog, Owner};
use crate::manifest::Condition;
use crate::repair::agenda::OnFailure;
use crate::segment_name::Segment;

/// The row of a recording in the state of one origin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The row, with what is needed to read it.
    pub catalog: Catalog,
    /// The entry of the Raft log that has last changed the row.
    pub version: LogIndex,
}

#[derive(Debug, Default)]
pub(super) struct Update {
    /// The version and the revision that the row had before the stores were listed.
    version: LogIndex,
    revision: u64,
    /// See [`Catalog::replacing`]. The last one is settled next.
    replacing: Vec<Segment>,
    /// The owner of that segment.
    pub(super) owner: Option<Owner>,
}

/// `is_all`: the listing has every segment of the recording, so what it lacks is gone.
fn add_listed(catalog: &mut Catalog, listing: &Listing, is_all: bool) {
    catalog.adopt(listing.segments(), is_all);
    if catalog.replacing(listing.segments()).is_empty() {
        catalog.renumber(listing.outline(), is_all);
    }
}

impl Pass {
    /// A recording that is in order costs no read barrier.
    pub(super) fn update_row(&mut self) -> Option<Step> {
        self.update.version = self.row.version;
        self.update.revision = self.row.catalog.recording.revision();
        let (listing, mut catalog) = (&self.listing, self.row.catalog.clone());
        add_listed(&mut catalog, listing, self.has_listed_all());
        if catalog == self.row.catalog
            && !listing.has_unclaimed()
            && catalog.garbage(listing.segments()).is_empty()
            && catalog.replacing(listing.segments()).is_empty()
        {
            return None;
        }
        self.then(&[
            Self::barrier,
            Self::read_row,
            Self::add_listed_to_row,
            Self::find_replacing,
        ])
    }

    /// A row that has changed since the listing may name segments that are newer than the listing.
    fn has_listed_all(&self) -> bool {
        let listing = &self.listing;
        let all_answer = listing.has_all_folders() && listing.uploaded.is_some();
        all_answer && self.row.version == self.update.version
    }

    fn add_listed_to_row(&mut self) -> Option<Step> {
        self.change_row(|catalog, pass| add_listed(catalog, &pass.listing, pass.has_listed_all()))
    }

    fn find_replacing(&mut self) -> Option<Step> {
        self.update.replacing = self.row.catalog.replacing(self.listing.segments());
        self.then(&[Self::read_owner])
    }

    /// The newest publish comes first: if it is of this Raft log, it replaces the others. An origin that has the segment decides.
    fn read_owner(&mut self) -> Option<Step> {
        let first = *self.update.replacing.last()?;
        let Some(place) = self.listing.place_of(&first) else {
            return self.then(&[Self::next_owner]);
        };
        self.then(&[Self::read_row, Self::settle, Self::next_owner]);
        Some(Step::ReadOwner(place, first))
    }

    fn settle(&mut self) -> Option<Step> {
        let (first, owner) = (*self.update.replacing.last()?, self.update.owner?);
        self.change_row(|catalog, pass| {
            catalog.settle(&first, owner, pass.listing.segments());
            add_listed(catalog, &pass.listing, false);
        })
    }

    fn next_owner(&mut self) -> Option<Step> {
        self.update.replacing.pop();
        self.then(&[Self::read_owner])
    }

    /// Writes the row if `change` changes it. After a conflict, the calling task runs again with the newer row.
    pub(super) fn change_row(&mut self, change: impl FnOnce(&mut Catalog, &Self)) -> Option<Step> {
        let mut catalog = self.row.catalog.clone();
        change(&mut catalog, self);
        let before = std::mem::replace(&mut self.row.catalog, catalog);
        let after = &self.row.catalog.recording;
        (*after != before.recording).then(|| Step::WriteRow {
            version: self.row.version,
            recording: (!after.is_blank()).then(|| after.clone()),
        })
    }

    /// A folder that takes no claims still serves the other origins, so the pass continues.
    pub(super) fn claim_files(&mut self) -> Option<Step> {
        self.agenda.attempt(self.claims()?, OnFailure::FailLater)
    }

    pub(super) fn claim_before_deletion(&mut self) -> Option<Step> {
        match self.listing.has_unclaimed() {
            true => self.then(&[Self::barrier, Self::read_row, Self::try_to_claim]),
            false => None,
        }
    }

    /// The sweep reports a folder that takes no claims.
    fn try_to_claim(&mut self) -> Option<Step> {
        self.agenda.attempt(self.claims()?, OnFailure::Ignore)
    }

    fn claims(&self) -> Option<Step> {
        if !self.has_catalog || !self.listing.has_unclaimed() {
            return None;
        }
        let own = &self.listing.own;
        let kept = self.row.catalog.kept(own.iter().map(|it| it.segment));
        let unclaimed = own.iter().filter(|it| it.condition == Condition::Unclaimed);
        let mut due: Vec<Segment> = unclaimed.map(|it| it.segment).collect();
        due.retain(|segment| kept.binary_search(segment).is_ok());
        (!due.is_empty()).then_some(Step::ClaimFiles(due))
    }

    pub(super) fn claim_uploads_if_revised(&mut self) -> Option<Step> {
        match self.row.catalog.recording.revision() == self.update.revision {
            true => None,
            false => self.claim_uploads(),
        }
    }

    pub(super) fn claim_uploads(&mut self) -> Option<Step> {
        let kept = self.row.catalog.kept(self.listing.uploads());
        (!kept.is_empty()).then_some(Step::ClaimObjects(kept))
    }

    pub(super) fn add_uploads_to_row(&mut self) -> Option<Step> {
        self.change_row(|catalog, pass| catalog.adopt(pass.listing.uploads(), false))
    }

    /// Objects that the row does not simply play need a whole pass.
    pub(super) fn index_uploads(&mut self) -> Option<Step> {
        let (catalog, all) = (&self.row.catalog, Vec::from_iter(self.listing.uploads()));
        let kept = catalog.kept(all.iter().copied());
        if kept.len() < all.len() || !catalog.replacing(kept).is_empty() {
            self.emit(Event::CountAgain);
        }
        Some(Step::Index(all))
    }
}
