//! Keeps recorded streams away from origins that cannot store them.
//!
//! An origin reports whether its folder takes segments at all, and each segment that it could not store.
//!
//! * A new publish begins at an origin whose folder takes segments: the edge does not know yet whether a rule records it.
//! * A recorded publish leaves an origin that reports either failure, as it leaves one that drains. The next origin gets the
//!   replay, which has the refused segment. A publish that is not recorded stays.
//! * A publish returns to an origin that has refused its segment only after that origin's folder has recovered, or after a
//!   new link. So a stream that no origin can store visits each of them once, and then stays.
//! * The publisher learns of a failure only if the publish stays.

use std::collections::BTreeSet;
use std::time::Instant;

use model::OriginId;

use super::publications::Publication;
use super::{Action, Link, Notice, Placement};
use crate::link::{LinkId, OnLink, Recording};
use crate::publication::PublicationId;
use crate::telemetry::Traces;

/// What origins have said about the recording of one publish.
#[derive(Debug, Default)]
pub(super) struct Recorded {
    /// An origin records the publish, or tries to.
    is_wanted: bool,
    /// The publisher was last told that the publish is recorded.
    pub(super) is_on: bool,
    /// The origins that have refused a segment, or the publish itself.
    refused_by: BTreeSet<OriginId>,
    /// A recording failure that is reported to the publisher only if no other origin takes the stream.
    pub(super) withheld: Option<Recording>,
}

impl<T: Traces> Placement<T> {
    /// An origin reports whether its folder for recordings takes segments.
    pub fn handle_store(&mut self, link: LinkId, is_writable: bool, now: Instant) {
        let Some(link) = self.links.get_mut(&link) else {
            return;
        };
        link.is_writable = is_writable;
        let origin = link.origin.clone();
        if is_writable {
            self.forget_refusals(&origin);
        }
        let notice = Notice::OriginRecords(origin, is_writable);
        self.actions.push_back(Action::Notice(notice));
        self.place_all(now);
    }

    /// An origin could not store a segment of a publish.
    pub fn handle_segment_refused(
        &mut self,
        link: LinkId,
        publication: PublicationId,
        now: Instant,
    ) {
        if let Some(link) = self.links.get(&link)
            && let Some(entry) = self.publications.get_mut(&publication)
        {
            entry.recorded.refused_by.insert(link.origin.clone());
            self.place(publication, now);
        }
    }

    /// An origin reports whether it records a publish.
    pub fn handle_recording(
        &mut self,
        at: OnLink,
        publication: PublicationId,
        state: Recording,
        now: Instant,
    ) {
        let Some(entry) = self.publications.get_mut(&publication) else {
            return;
        };
        let is_failure = matches!(state, Recording::Full | Recording::Failed);
        if entry.granted == Some(at) {
            entry.recorded.is_wanted = state != Recording::Off;
            entry.recorded.withheld = Some(state);
            if !is_failure || !entry.may_move() {
                self.report_withheld(publication);
            }
            self.place(publication, now);
        } else if !is_failure {
            self.actions
                .push_back(Action::Recording(publication, state));
        }
    }

    /// The link to the origin that should carry a publish.
    pub(super) fn carrier(&self, entry: &Publication<T>, now: Instant) -> Option<LinkId> {
        let (key, recorded) = (&entry.key, &entry.recorded);
        let current = entry.granted.map(|at| at.link);
        let stays = current.and_then(|link| self.link_to(&self.links.get(&link)?.origin));
        let usual = self.owner_among(|_| true, key, current, now);
        if !recorded.is_wanted && stays.is_some() && stays == usual {
            return stays;
        }
        let is_fit = |link: &Link| link.is_writable && !recorded.refused_by.contains(&link.origin);
        self.owner_among(is_fit, key, current, now)
            .or(stays.filter(|_| recorded.is_wanted))
            .or(usual)
    }

    /// An origin has no room for a publish. Returns whether it was only asked in place of the usual owner, and is avoided now.
    pub(super) fn avoid_substitute(
        &mut self,
        link: LinkId,
        publication: PublicationId,
        now: Instant,
    ) -> bool {
        let usual = self.publications.get(&publication).and_then(|entry| {
            let current = entry.granted.map(|at| at.link);
            self.owner_among(|_| true, &entry.key, current, now)
        });
        let substitute = self.links.get(&link).filter(|_| usual != Some(link));
        let both = substitute.zip(self.publications.get_mut(&publication));
        both.is_some_and(|(link, entry)| entry.recorded.refused_by.insert(link.origin.clone()))
    }

    pub(super) fn report_withheld(&mut self, publication: PublicationId) {
        if let Some(entry) = self.publications.get_mut(&publication)
            && let Some(state) = entry.recorded.withheld.take()
        {
            entry.recorded.is_on = state == Recording::On;
            self.actions
                .push_back(Action::Recording(publication, state));
        }
    }

    pub(super) fn forget_refusals(&mut self, origin: &OriginId) {
        for entry in self.publications.values_mut() {
            entry.recorded.refused_by.remove(origin);
        }
    }
}
