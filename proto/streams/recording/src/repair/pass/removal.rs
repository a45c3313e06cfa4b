//! Carries out the [verdicts](crate::Catalog::verdict) on segments that are not played.

use std::collections::VecDeque;

use super::{Event, Pass, Place, Step, Task};
use crate::catalog::{Evidence, Verdicts};
use crate::repair::Digest;
use crate::repair::agenda::OnFailure;
use crate::segment_name::Segment;

/// A file is removed only on proof: the evidence is read first, and the row after a read barrier.
///
/// A row from before the evidence would remove a segment that is adopted and claimed in between, because it seems to be claimed
/// and deleted. A row that is behind the Raft log would take a new publish for another server's old one.
const REMOVE_ON_PROOF: &[Task] = &[
    Pass::read_evidence,
    Pass::barrier,
    Pass::read_row,
    Pass::judge,
    Pass::discard,
];

/// Files that are neither played nor removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeftAlone {
    /// How many there are.
    pub segments: usize,
    /// A hash of everything that their verdicts depend on; 0 if the verdicts must be made again.
    hash: u64,
}

impl LeftAlone {
    pub(super) const fn of(segments: usize) -> Self {
        Self { segments, hash: 0 }
    }
}

#[derive(Debug, Default)]
pub(super) struct Removal {
    /// The caller knows of a deletion that this origin may not have applied yet.
    is_expected: bool,
    place: Place,
    /// The revision that the row had before the object store was listed.
    revision: u64,
    pub(super) neighbours: Vec<u64>,
    pub(super) evidence: Vec<(Segment, Evidence)>,
    removed: Vec<Segment>,
    /// How many of those were still there.
    pub(super) count: u64,
    left: LeftAlone,
    strays: VecDeque<Strays>,
}

/// Segments of another server in one store, which wait for their adoption.
#[derive(Debug)]
struct Strays {
    segments: Vec<Segment>,
    /// The revision of the row that has judged them.
    revision: u64,
}

impl Pass {
    pub(super) const fn expect_garbage(&mut self) -> Option<Step> {
        self.removal.is_expected = true;
        None
    }

    pub(super) fn tidy_folder(&mut self) -> Option<Step> {
        (self.removal.place, self.removal.left) = (Place::Folder, LeftAlone::default());
        self.then(&[Self::list_place, Self::read_row, Self::look_at_folder])
    }

    /// A folder that has only played segments costs no read barrier.
    fn look_at_folder(&mut self) -> Option<Step> {
        let is_tidy = !self.removal.is_expected && self.row.catalog.unplayed(&self.listed) == 0;
        if self.listed.is_empty() || !self.has_catalog || is_tidy {
            return self.report_left();
        }
        self.then(&[
            // This row only chooses the segments whose evidence is read.
            Self::barrier,
            Self::read_row,
            Self::remove_on_proof,
            Self::report_removed,
        ])
    }

    fn report_removed(&mut self) -> Option<Step> {
        match self.removal.count {
            0 => None,
            count => self.emit(Event::Removed(count)),
        }
    }

    /// Any origin that has seen garbage in the object store removes it. The leader also looks when only the row says so.
    pub(super) fn tidy_bucket(&mut self) -> Option<Step> {
        if !self.setup.has_bucket {
            return None;
        }
        self.removal.place = Place::Bucket;
        self.then(&[Self::read_row, Self::look_at_bucket])
    }

    fn look_at_bucket(&mut self) -> Option<Step> {
        let catalog = &self.row.catalog;
        let is_due = self.removal.is_expected
            || self.setup.left_in_bucket.segments > 0
            || catalog.recording.has_garbage && self.setup.leads
            || !catalog.garbage(self.listing.uploads()).is_empty();
        if !self.has_catalog || !is_due {
            return None;
        }
        self.removal.revision = catalog.recording.revision();
        self.then(&[
            // Two passes would each copy the segments to the trash.
            |_| Some(Step::LockBucket),
            Self::list_place,
            Self::barrier,
            Self::read_row,
            Self::find_garbage_objects,
            |_| Some(Step::UnlockBucket),
        ])
    }

    fn find_garbage_objects(&mut self) -> Option<Step> {
        if self.garbage().is_empty() {
            return self.then(&[Self::finish_bucket]);
        }
        self.then(&[Self::remove_objects]);
        Some(Step::ReadNeighbours)
    }

    /// Any viewer can cause this task, and the evidence takes a request for each object. So the same objects are judged only once.
    fn remove_objects(&mut self) -> Option<Step> {
        let names = self
            .garbage()
            .into_iter()
            .flat_map(|it| [it.wall_ms, it.bytes]);
        let numbers = names.chain(self.removal.neighbours.iter().copied());
        let hash = numbers.fold(self.row.catalog.recording.revision(), Digest::mix);
        if hash == self.setup.left_in_bucket.hash {
            return None;
        }
        self.removal.left.hash = hash;
        self.then(&[
            Self::remove_on_proof,
            Self::release_claims,
            Self::finish_bucket,
        ])
    }

    fn release_claims(&mut self) -> Option<Step> {
        let removed = std::mem::take(&mut self.removal.removed);
        let mut remaining = std::mem::take(&mut self.listed);
        remaining.retain(|segment| removed.binary_search(segment).is_err());
        Some(Step::ReleaseClaims { removed, remaining })
    }

    fn finish_bucket(&mut self) -> Option<Step> {
        self.then(&[Self::report_left, Self::read_row, Self::clear_garbage_flag])
    }

    /// The flag stays if more was deleted since the listing.
    fn clear_garbage_flag(&mut self) -> Option<Step> {
        self.change_row(|catalog, pass| {
            let recording = &mut catalog.recording;
            recording.has_garbage &= recording.revision() != pass.removal.revision;
        })
    }

    const fn list_place(&mut self) -> Option<Step> {
        Some(Step::List(self.removal.place))
    }

    fn garbage(&self) -> Vec<Segment> {
        self.row.catalog.garbage(self.listed.iter().copied())
    }

    fn remove_on_proof(&mut self) -> Option<Step> {
        self.then(REMOVE_ON_PROOF)
    }

    fn read_evidence(&mut self) -> Option<Step> {
        Some(Step::ReadEvidence(self.removal.place, self.garbage()))
    }

    fn judge(&mut self) -> Option<Step> {
        let (catalog, removal) = (&self.row.catalog, &mut self.removal);
        let Verdicts {
            removed,
            strays,
            left,
        } = catalog.verdicts(&self.listed, &removal.evidence);
        (removal.removed, removal.count, removal.left.segments) = (removed, 0, left);
        if !strays.is_empty() {
            removal.left.hash = 0;
            removal.strays.push_back(Strays {
                segments: strays,
                revision: catalog.recording.revision(),
            });
        }
        match removal.place {
            Place::Folder => self.report_left(),
            // The report has the hash, which would keep the next pass from repeating a removal that has failed.
            Place::Bucket => None,
        }
    }

    fn discard(&mut self) -> Option<Step> {
        let Removal { place, removed, .. } = &self.removal;
        (!removed.is_empty()).then(|| Step::Discard(*place, removed.clone()))
    }

    fn report_left(&mut self) -> Option<Step> {
        self.emit(Event::Left(self.removal.place, self.removal.left))
    }

    /// Only a whole pass adopts segments.
    pub(super) fn leave_strays(&mut self) -> Option<Step> {
        self.removal.strays.front()?;
        self.emit(Event::CountAgain)
    }

    /// The row can only name ranges of segments. So all origins must have removed what was deleted, or an adoption would bring
    /// that back.
    pub(super) fn adopt_strays(&mut self) -> Option<Step> {
        self.removal.strays.front()?;
        self.then(&[Self::read_members, Self::tidy_others, Self::next_strays])
    }

    fn tidy_others(&mut self) -> Option<Step> {
        if (self.listing.members.others.iter()).any(|it| it.health.is_none()) {
            return None;
        }
        self.then(&[Self::revive_if_tidy]);
        self.agenda.attempt(Step::TidyOthers, OnFailure::Ignore)
    }

    fn revive_if_tidy(&mut self) -> Option<Step> {
        match self.agenda.has_failed {
            true => None,
            false => self.then(&[Self::read_row, Self::revive, Self::report_adopted]),
        }
    }

    /// The verdict holds only for the revision that has made it.
    fn revive(&mut self) -> Option<Step> {
        self.change_row(|catalog, pass| {
            let strays = pass.removal.strays.front();
            if let Some(strays) = strays.filter(|it| it.revision == catalog.recording.revision()) {
                catalog.revive(strays.segments.iter().copied());
            }
        })
    }

    fn report_adopted(&mut self) -> Option<Step> {
        let (strays, catalog) = (self.removal.strays.front()?, &self.row.catalog);
        if let count @ 1.. = catalog.kept(strays.segments.iter().copied()).len() {
            self.events.push_back(Event::Adopted(count));
        }
        match catalog.recording.revision() == strays.revision {
            true => None,
            false => self.emit(Event::CountAgain),
        }
    }

    fn next_strays(&mut self) -> Option<Step> {
        self.removal.strays.pop_front();
        self.then(&[Self::adopt_strays])
    }
}
