//! One origin's work on one recording, step by step.
//!
//! To drive a [`Pass`]:
//!
//! 1. Call [`Pass::poll_step`], and then drain [`Pass::poll_event`]. The pass is over when there is no step.
//! 2. Carry out the step. Anything may happen in the cluster meanwhile, also other passes on the same recording.
//! 3. Call [`Pass::handle_answer`] or [`Pass::handle_failure`], and go back to 1.
//!
//! The order of steps is written down as lists of tasks. Each constructor has the list of its pass, and a task may put a list of
//! its own first. To extend a pass, write a task and add it to a list; if the task needs new I/O, add a [`Step`], too.
//!
//! | module | tasks |
//! |---|---|
//! | `listing` | list the stores |
//! | `row` | bring the row up to date, and claim the segments that it plays |
//! | `copies` | replace bad copies, and make missing ones |
//! | `removal` | remove segments on proof, and adopt those of other servers |
//! | `days` | divide the work on a long recording |
//! | `verification` | read files, and compare them with their checksums |
//!
//! A new step must be carried out in `origin/recorder/src/repair/passes/steps.rs` and in `cluster-tests/sim/src/durable/origins/steps.rs`.

mod copies;
mod days;
mod listing;
mod removal;
mod row;
mod step;
mod verification;

use std::collections::VecDeque;
use std::time::Duration;

use model::StreamKey;

use self::copies::Copies;
pub use self::days::{Extent, Tally, outlined};
pub use self::listing::{Before, Inventory, Listing};
pub use self::removal::LeftAlone;
use self::removal::Removal;
pub use self::row::Row;
use self::row::Update;
pub use self::step::{Answer, Event, Place, Step};
use self::verification::Verification;
pub use self::verification::{SAMPLE_BYTES, Scope, from_anywhere};
use super::agenda::{self, Agenda, Fault};
use crate::catalog::Catalog;
use crate::segment_name::Segment;

type Task = agenda::Task<Pass, Step>;

/// See the [module](self).
#[derive(Debug)]
pub struct Pass {
    setup: Setup,
    extent: Extent,
    agenda: Agenda<Self, Step>,
    events: VecDeque<Event>,
    /// The row as it was last read or written. Without a catalog it is blank, and ends no segment.
    row: Row,
    has_catalog: bool,
    listing: Listing,
    /// The answer to the last [`Step::List`].
    listed: Vec<Segment>,
    update: Update,
    copies: Copies,
    removal: Removal,
    verification: Verification,
}

/// What a pass knows when it begins.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The stream.
    pub key: StreamKey,
    /// Whether the cluster has an object store.
    pub has_bucket: bool,
    /// Whether this origin is the Raft leader.
    pub leads: bool,
    /// The age at which the stream's segments are removed; 0 keeps them.
    pub max_age: Duration,
    /// What the last pass has left alone in the object store.
    pub left_in_bucket: LeftAlone,
}

/// What the repair does about a recording. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// Removes what was deleted or replaced.
    Tidy,
    /// Updates the row, replaces damaged files, and counts missing copies.
    Count,
    /// Makes the missing copies.
    Copy,
}

impl Pass {
    /// The passes that do this work. They may run at the same time, so that a slow store does not delay another one.
    #[must_use]
    pub fn for_work(setup: Setup, work: Work) -> Vec<Self> {
        if work == Work::Tidy {
            return vec![
                Self::tidy(setup.clone(), Place::Folder),
                Self::tidy(setup, Place::Bucket),
            ];
        }
        let mut pass = Self::new(
            setup,
            &[
                // The row is read first, so that it lists no segment that the stores have received after their listing.
                Self::read_row,
                Self::require_catalog,
                Self::list_stores,
                Self::update_row,
                Self::claim_files,
                Self::claim_uploads_if_revised,
                Self::restore_copies,
                Self::tidy_bucket,
                Self::tidy_folder,
                Self::adopt_strays,
            ],
        );
        pass.copies.may_send = work == Work::Copy;
        vec![pass]
    }

    /// Does [`Work::Tidy`] in one store.
    #[must_use]
    pub fn tidy(setup: Setup, place: Place) -> Self {
        Self::new(setup, &[Self::tidy_task(place), Self::leave_strays])
    }

    const fn tidy_task(place: Place) -> Task {
        match place {
            Place::Folder => Self::tidy_folder,
            Place::Bucket => Self::tidy_bucket,
        }
    }

    /// Removes a recording from one store after a deletion that this origin may not have applied yet.
    #[must_use]
    pub fn after_deletion(setup: Setup, place: Place) -> Self {
        Self::new(setup, &[Self::expect_garbage, Self::tidy_task(place)])
    }

    /// Answers [`Step::ListFolders`] for this origin. The result is [`Listing::own`].
    #[must_use]
    pub fn inventory(setup: Setup, before: Before) -> Self {
        let tasks: &[Task] = match before {
            Before::Nothing => &[Self::survey],
            Before::Tidy => &[Self::expect_garbage, Self::tidy_folder, Self::survey],
            Before::Claim => &[Self::survey, Self::claim_before_deletion],
            Before::Verify => &[Self::survey, Self::keep_verified],
        };
        Self::new(setup, tasks)
    }

    /// Lists all stores, after `row` was read. The result is [`Self::into_listing`].
    #[must_use]
    pub fn list(setup: Setup, row: Row, before: Before) -> Self {
        let mut pass = Self::new(setup, &[Self::list_stores]);
        (pass.row, pass.listing.before) = (row, before);
        pass
    }

    /// Adds to the row what was listed after `row` was read. The result is [`Self::row`].
    #[must_use]
    pub fn update(setup: Setup, row: Row, listing: Listing) -> Self {
        let pass = Self::new(setup, &[Self::update_row]);
        Self {
            row,
            listing,
            ..pass
        }
    }

    /// Claims the listed objects that `catalog` plays. The catalog must be from a read barrier after the listing.
    #[must_use]
    pub fn claim_objects(setup: Setup, catalog: Catalog, listing: Listing) -> Self {
        let mut pass = Self::new(setup, &[Self::claim_uploads]);
        (pass.row.catalog, pass.listing) = (catalog, listing);
        pass
    }

    /// Takes over the segments that the object store had before the catalog: after an upgrade, a restore, or a change of the store.
    #[must_use]
    pub fn take_over(setup: Setup, uploaded: Vec<Segment>) -> Self {
        let mut pass = Self::new(
            setup,
            &[
                Self::barrier,
                Self::read_row,
                Self::add_uploads_to_row,
                Self::claim_uploads,
                Self::index_uploads,
            ],
        );
        pass.listing.uploaded = Some(uploaded);
        pass
    }

    /// Copies the segments that would leave the cluster with the origins `leaving`, among which is this one. Only verified
    /// copies at the other origins count. The result is [`Self::copies`].
    #[must_use]
    pub fn evacuate(setup: Setup, leaving: Vec<u64>) -> Self {
        let mut pass = Self::new(
            setup,
            &[
                Self::read_row,
                Self::require_catalog,
                Self::list_stores,
                Self::survey,
                Self::send_stranded,
            ],
        );
        (pass.listing.before, pass.copies.leaving) = (Before::Verify, leaving);
        pass
    }

    /// Verifies files in the folder. `seed` chooses the first one. The result is [`Self::bytes_read`].
    #[must_use]
    pub fn verify(setup: Setup, scope: Scope, seed: u64) -> Self {
        let mut pass = Self::new(setup, &[Self::verify_files]);
        (pass.verification.scope, pass.verification.seed) = (scope, seed);
        pass
    }

    fn new(setup: Setup, tasks: &[Task]) -> Self {
        Self {
            setup,
            extent: Extent::All,
            agenda: Agenda::new(tasks),
            events: VecDeque::new(),
            row: Row::default(),
            has_catalog: true,
            listing: Listing::default(),
            listed: Vec::new(),
            update: Update::default(),
            copies: Copies::default(),
            removal: Removal::default(),
            verification: Verification::default(),
        }
    }

    /// The stream.
    #[must_use]
    pub const fn key(&self) -> &StreamKey {
        &self.setup.key
    }

    /// The row as it was last read or written.
    #[must_use]
    pub const fn row(&self) -> &Row {
        &self.row
    }

    /// What the pass has found in the stores.
    #[must_use]
    pub fn into_listing(self) -> Listing {
        self.listing
    }

    /// The next step; `None` when the pass is over.
    pub fn poll_step(&mut self) -> Option<Step> {
        loop {
            if let Some(step) = self.agenda.pop()?(self) {
                return Some(step);
            }
        }
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// The step has succeeded.
    pub fn handle_answer(&mut self, answer: Answer) {
        self.agenda.has_failed = false;
        match answer {
            Answer::Done => {}
            Answer::Row(row) => {
                (self.has_catalog, self.row) = (row.is_some(), row.unwrap_or_default());
            }
            Answer::Conflict => {
                // The task that has asked for the write decides again.
                let again = self.agenda.current;
                self.then(again.as_slice());
                self.then(&[Self::read_row]);
            }
            Answer::Members(members) => self.listing.members = members,
            Answer::Folders { others, own } => {
                (self.listing.folders, self.listing.own) = (others, own);
            }
            Answer::Survey(own) => self.listing.own = own,
            Answer::Listed(segments) => self.listed = segments,
            Answer::Owner(owner) => self.update.owner = Some(owner),
            Answer::Neighbours(logs) => self.removal.neighbours = logs,
            Answer::Evidence(evidence) => self.removal.evidence = evidence,
            Answer::Removed(count) => self.removal.count = count,
            Answer::File(file) => self.copies.file = file,
            Answer::Verified { is_whole, took } => self.verification.last = (is_whole, took),
        }
    }

    /// The step has failed. Returns whether the pass fails for this reason. It may have further steps nevertheless.
    pub fn handle_failure(&mut self, fault: Fault) -> bool {
        self.agenda.handle_failure(fault)
    }

    fn then(&mut self, tasks: &[Task]) -> Option<Step> {
        self.agenda.then(tasks)
    }

    fn emit(&mut self, event: Event) -> Option<Step> {
        self.events.push_back(event);
        None
    }

    const fn barrier(&mut self) -> Option<Step> {
        Some(Step::Barrier)
    }

    const fn read_row(&mut self) -> Option<Step> {
        Some(Step::ReadRow)
    }

    const fn read_members(&mut self) -> Option<Step> {
        Some(Step::ReadMembers)
    }

    /// A cluster has no catalog until its leader has enabled tables.
    fn require_catalog(&mut self) -> Option<Step> {
        if !self.has_catalog {
            self.agenda = Agenda::new(&[]);
        }
        None
    }
}

#[cfg(test)]
mod tests;
