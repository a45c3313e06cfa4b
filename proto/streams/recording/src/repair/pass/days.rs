//! Divides the work on a long recording, so that no pass holds more than one day of it.
//!
//! A first pass has the [outlines](crate::Outline) of the stores. It updates the row, and finds the days that need work. Each of
//! those gets a pass of its own, which claims, copies and removes segments. That is as safe as a whole pass: no store ever
//! has to have a whole recording, so these tasks do not rely on a complete list.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{Event, LeftAlone, Pass, Place, Setup, Step, Work};
use crate::manifest::{Condition, Held};
use crate::outline::{Day, Folds};
use crate::segment_name::Segment;

/// What the stores list for a pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Extent {
    /// All segments.
    #[default]
    All,
    /// The outlines of the folders, in which every segment counts as verified.
    Outline,
    /// The segments of one day.
    Day(Day),
}

/// Adds up the counts of the passes for single days.
#[derive(Debug, Default)]
pub struct Tally {
    missing: u64,
    lost: Vec<Held>,
    left: usize,
}

/// Lost segments that a tally names. A lost disk would otherwise put all its names into memory.
const LOST_MAX: usize = 100_000;

/// Up to so many segments are listed by name to get exact sums. Beyond that, the bytes of overlapping folds are estimated.
const EXACT_MAX: u64 = 50_000;

impl Extent {
    /// The wall times that are listed.
    #[must_use]
    pub const fn walls(self) -> Range<u64> {
        match self {
            Self::All | Self::Outline => 0..u64::MAX,
            Self::Day(day) => day.walls(),
        }
    }
}

/// The survey of a folder for [`Extent::Outline`]. `damaged` has a file of each day with damaged ones.
#[must_use]
pub fn outlined(mut segments: Vec<Segment>, damaged: &[Segment]) -> Vec<Held> {
    segments.extend(damaged);
    segments.sort_unstable();
    segments.dedup();
    let held = |segment| Held {
        segment,
        condition: match damaged.contains(&segment) {
            true => Condition::Damaged,
            false => Condition::Verified,
        },
        stored_ms: 0,
    };
    segments.into_iter().map(held).collect()
}

impl Tally {
    /// Returns the event unless it is a count.
    pub fn add(&mut self, event: Event) -> Option<Event> {
        match event {
            Event::Missing(count) => self.missing += count,
            Event::Lost(lost) => {
                let room = LOST_MAX - self.lost.len();
                self.lost.extend(lost.into_iter().take(room));
            }
            Event::Left(Place::Folder, left) => self.left += left.segments,
            // The days without a pass may have unverified files, too.
            Event::Unverified(_) => {}
            Event::Left(Place::Bucket, _)
            | Event::CountAgain
            | Event::Removed(_)
            | Event::Restored(_)
            | Event::Adopted(_) => return Some(event),
        }
        None
    }

    /// The counts of the whole recording, after this work on all days that needed it.
    #[must_use]
    pub fn finish(self, work: Work) -> Vec<Event> {
        let mut events = vec![Event::Left(Place::Folder, LeftAlone::of(self.left))];
        if work > Work::Tidy {
            events.extend([Event::Lost(self.lost), Event::Missing(self.missing)]);
        }
        events
    }
}

impl Pass {
    /// The same pass for a part of the recording.
    #[must_use]
    pub const fn within(mut self, extent: Extent) -> Self {
        self.extent = extent;
        self
    }

    /// What the driver lists for this pass.
    #[must_use]
    pub const fn extent(&self) -> Extent {
        self.extent
    }

    /// These names in the next answer are folds.
    pub fn add_folds(&mut self, folds: Folds) {
        self.listing.folds.extend(folds);
    }

    /// The first pass of this work on a long recording. The result is [`Self::due_days`].
    #[must_use]
    pub fn outline(setup: Setup, work: Work) -> Self {
        let pass = match work {
            Work::Tidy => Self::new(setup, &[Self::survey, Self::read_row]),
            Work::Count | Work::Copy => Self::new(
                setup,
                &[
                    Self::read_row,
                    Self::require_catalog,
                    Self::list_stores,
                    Self::list_overlaps,
                    Self::update_row,
                    Self::claim_uploads_if_revised,
                    Self::tidy_bucket,
                    Self::adopt_strays,
                ],
            ),
        };
        pass.within(Extent::Outline)
    }

    /// The pass of this work on one of the [`Self::due_days`].
    #[must_use]
    pub fn day(setup: Setup, work: Work, day: Day) -> Self {
        let mut pass = match work {
            Work::Tidy => Self::tidy(setup, Place::Folder),
            Work::Count | Work::Copy => Self::new(
                setup,
                &[
                    Self::read_row,
                    Self::require_catalog,
                    Self::list_stores,
                    Self::renew_row,
                    Self::claim_files,
                    Self::restore_copies,
                    Self::tidy_folder,
                    Self::adopt_strays,
                ],
            ),
        };
        pass.copies.may_send = work == Work::Copy;
        pass.within(Extent::Day(day))
    }

    /// The name of a fold does not tell how many bytes it shares with what another store has.
    fn list_overlaps(&mut self) -> Option<Step> {
        let mut all = Vec::from_iter(self.listing.segments());
        all.sort_unstable_by_key(|it| (it.epoch, it.first, *it));
        all.dedup();
        let overlaps =
            |[one, next]: &[Segment; 2]| one.epoch == next.epoch && next.first < one.next;
        let folded: u64 = self.listing.folds.values().sum();
        if !(1..=EXACT_MAX).contains(&folded) || !all.array_windows().any(overlaps) {
            return None;
        }
        (self.extent, self.listing.folds) = (Extent::All, Folds::new());
        self.then(&[Self::list_stores, |it| {
            it.extent = Extent::Outline;
            None
        }])
    }

    /// A segment is claimed only after a read barrier that follows the listing.
    fn renew_row(&mut self) -> Option<Step> {
        match self.listing.has_unclaimed() {
            true => self.then(&[Self::barrier, Self::read_row]),
            false => None,
        }
    }

    /// The days on which this origin has segments that are not played, or that may lack copies. The driver adds those whose
    /// [digest](crate::repair::Digest::needs_care) asks for a pass.
    #[must_use]
    pub fn due_days(&self) -> BTreeSet<Day> {
        let listing = &self.listing;
        let own = Vec::from_iter(listing.own.iter().map(|it| it.segment));
        let played = self.row.catalog.played(&own);
        let others = listing.folders.iter().flatten();
        // Only equal names prove a copy, so a day on which the stores begin or end a run differently gets a pass.
        let names = Vec::from_iter(others.clone().map(|it| BTreeSet::from_iter(&it.offered)));
        let wanted = listing.members.copies.min(1 + listing.folders.len());
        let is_due = |segment: &&Segment| {
            let copies = 1 + names.iter().filter(|it| it.contains(segment)).count();
            played.binary_search(segment).is_err() || copies < wanted
        };
        let damaged = others.flat_map(|it| &it.damaged);
        own.iter()
            .filter(is_due)
            .chain(damaged)
            .map(Day::of)
            .collect()
    }
}
