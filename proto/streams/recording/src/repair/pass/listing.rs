//! Lists one recording in all stores.

use super::{Pass, Place, Step};
use crate::manifest::{Condition, Held};
use crate::outline::{Folds, Outline};
use crate::repair::agenda::OnFailure;
use crate::repair::{Members, Store, Survey};
use crate::segment_name::Segment;

/// What an origin does before it answers with its [`Inventory`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Before {
    /// Only lists the folder.
    #[default]
    Nothing,
    /// Removes what was deleted or replaced.
    Tidy,
    /// Claims the files that are part of the recording, because a deletion follows.
    Claim,
    /// Leaves out the segments that are not verified.
    Verify,
}

/// The segments of a stream in the folder of another origin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// See [`Held::is_offered`].
    pub offered: Vec<Segment>,
    /// Files that are there, and are no copies.
    pub damaged: Vec<Segment>,
}

/// What all stores have of a recording.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub(super) before: Before,
    pub(super) members: Members,
    /// One for each other member; `None` if it does not answer.
    pub(super) folders: Vec<Option<Inventory>>,
    /// The folder of this origin, in order.
    pub own: Vec<Held>,
    /// The object store, in order; `None` if it does not answer.
    pub uploaded: Option<Vec<Segment>>,
    /// The folds in the outlines of the folders.
    pub folds: Folds,
}

impl Inventory {
    /// What other origins learn of a folder.
    #[must_use]
    pub fn of(own: &[Held]) -> Self {
        let with =
            |is_it: fn(&&Held) -> bool| own.iter().filter(is_it).map(|it| it.segment).collect();
        Self {
            offered: with(|it| it.is_offered()),
            damaged: with(|it| it.condition == Condition::Damaged),
        }
    }
}

impl Listing {
    /// All files and objects, also damaged ones.
    pub fn segments(&self) -> impl Iterator<Item = Segment> {
        let folders = self.folders.iter().flatten();
        let others = folders.flat_map(|it| [&it.offered, &it.damaged]);
        let own = (self.own.iter()).filter(|it| it.condition != Condition::Vanished);
        let listed = others.chain(&self.uploaded).flatten().copied();
        listed.chain(own.map(|it| it.segment))
    }

    /// The same with the counts of the folds.
    #[must_use]
    pub fn outline(&self) -> Outline {
        Outline {
            segments: self.segments().collect(),
            folds: self.folds.clone(),
        }
    }

    /// Whether all origins have answered.
    #[must_use]
    pub fn has_all_folders(&self) -> bool {
        self.folders.iter().all(Option::is_some)
    }

    /// Forgets the members with these numbers, and their folders.
    pub fn leave_out(&mut self, nodes: &[u64]) {
        let all = self.members.others.drain(..).zip(self.folders.drain(..));
        let (others, folders) = all.filter(|(it, _)| !nodes.contains(&it.node)).unzip();
        (self.members.others, self.folders) = (others, folders);
    }

    pub(super) fn is_uploaded(&self, segment: &Segment) -> bool {
        (self.uploaded.as_ref()).is_some_and(|it| it.binary_search(segment).is_ok())
    }

    pub(super) fn uploads(&self) -> impl Iterator<Item = Segment> {
        self.uploaded.iter().flatten().copied()
    }

    /// Where this origin can read a segment. `None` if only other origins have it.
    pub(super) fn place_of(&self, segment: &Segment) -> Option<Place> {
        if self.is_uploaded(segment) {
            return Some(Place::Bucket);
        }
        let held = self.own[self
            .own
            .binary_search_by_key(segment, |it| it.segment)
            .ok()?];
        (held.condition != Condition::Vanished).then_some(Place::Folder)
    }

    pub(super) fn has_unclaimed(&self) -> bool {
        (self.own.iter()).any(|it| it.condition == Condition::Unclaimed)
    }
}

impl Pass {
    /// Segments move from the folders to the object store. So the folders are listed first, or a segment could be in no list.
    pub(super) fn list_stores(&mut self) -> Option<Step> {
        self.then(&[Self::read_members, Self::list_folders, Self::list_bucket])
    }

    const fn list_folders(&mut self) -> Option<Step> {
        Some(Step::ListFolders(self.listing.before))
    }

    fn list_bucket(&mut self) -> Option<Step> {
        if !self.setup.has_bucket {
            self.listing.uploaded = Some(Vec::new());
            return None;
        }
        self.then(&[Self::note_uploads]);
        self.agenda
            .attempt(Step::List(Place::Bucket), OnFailure::Ignore)
    }

    fn note_uploads(&mut self) -> Option<Step> {
        self.listing.uploaded = (!self.agenda.has_failed).then(|| std::mem::take(&mut self.listed));
        None
    }

    /// A folder that cannot be read counts as empty, so that the other origins make its copies again.
    pub(super) fn survey(&mut self) -> Option<Step> {
        self.listing.own.clear();
        self.agenda.attempt(Step::Survey, OnFailure::IgnoreFolder)
    }

    pub(super) fn keep_verified(&mut self) -> Option<Step> {
        (self.listing.own).retain(|it| it.condition == Condition::Verified);
        None
    }

    /// Asks a question about the listed folders and the row.
    pub(super) fn ask<T>(&self, question: impl FnOnce(&Survey<'_>) -> T) -> T {
        let Listing {
            members,
            folders,
            own,
            ..
        } = &self.listing;
        let others = members.others.iter().zip(folders);
        let others = others.map(|(member, inventory)| Store {
            name: &member.name,
            segments: inventory.as_ref().map(|it| it.offered.as_slice()),
            is_unwritable: member.health.is_some_and(|it| it.is_unwritable),
        });
        question(&Survey {
            key: &self.setup.key,
            catalog: &self.row.catalog,
            name: &members.name,
            own,
            others: &others.collect::<Vec<_>>(),
        })
    }
}
