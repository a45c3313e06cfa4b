//! Sessions: the recordings of single broadcasts.
//!
//! A [`Grouping`] divides a [`Timeline`] by the labels of its segments. Segments without a label and without a row form a session of
//! one publish, or of several with short pauses between them. Such a session gets a [row](Session::to_row) when an operator first
//! changes it.

mod adoption;
mod clip;
mod file_name;
mod ids;
mod renditions;
#[cfg(test)]
mod tests;
mod tickets;
mod trimming;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Epoch;

pub use self::clip::{Clip, parse_time};
pub use self::file_name::{content_disposition, file_name};
pub use self::tickets::{TicketTerms, Tickets};
use crate::broadcast::{Broadcast, Part, Visibility};
pub use crate::decisions::{Audience, Decisions, Unlabelled};
use crate::publish::Publish;
use crate::segment_name::Segment;
use crate::timeline::{Entry, Timeline};
pub use crate::title::{TITLE_CHARS_MAX, Title};

/// Divides recordings into sessions.
#[derive(Clone, Debug, Default)]
pub struct Grouping {
    /// The broadcasts of the recording.
    pub decisions: Arc<Decisions>,
    /// The longest pause between two publishes of one session without labels. With 0, each such publish is a session.
    pub gap_ms: u64,
}

/// One session of a timeline. It has at least one segment.
#[derive(Clone, Debug)]
pub struct Session<'a> {
    publishes: Vec<&'a [Entry]>,
    /// Never empty.
    ids: Vec<Epoch>,
    /// The stored broadcast, if there is one.
    pub broadcast: Option<&'a Broadcast>,
    /// The title that an operator has given it.
    pub title: Option<&'a str>,
    /// The strictest visibility among its segments.
    pub visibility: Visibility,
    /// No session follows it.
    pub is_last: bool,
}

/// How a user names a broadcast: by an ID, or `None` for the latest one.
pub type Which = Option<Epoch>;

impl Grouping {
    /// The sessions of a recording, the oldest first.
    #[must_use]
    pub fn sessions<'a>(&'a self, timeline: &'a Timeline) -> Vec<Session<'a>> {
        let decisions = &*self.decisions;
        let is_same = |a: &Entry, b: &Entry| {
            let (a, b) = (&a.segment, &b.segment);
            a.label().is_some() && a.label() == b.label() || self.group(a) == self.group(b)
        };
        let mut sessions: Vec<Session<'a>> = Vec::new();
        let (mut indexes, mut last) = (BTreeMap::new(), 0);
        let mut unlabelled: Option<Publish> = None;
        for entries in timeline.publishes().flat_map(|it| it.chunk_by(is_same)) {
            let (publish, group) = (
                Publish::of_entries(entries),
                self.group(&entries[0].segment),
            );
            let broadcast = decisions.owner(&entries[0].segment);
            let joins = |earlier: Publish| earlier.is_continued_by(&publish, self.gap_ms);
            last = match group {
                Some(group) => *indexes.entry(group).or_insert(sessions.len()),
                None if unlabelled.is_some_and(joins) => last,
                None => sessions.len(),
            };
            if last == sessions.len() {
                sessions.push(Session {
                    publishes: Vec::new(),
                    ids: Vec::new(),
                    broadcast,
                    title: broadcast.map(|it| &*it.title).filter(|it| !it.is_empty()),
                    visibility: Visibility::Public,
                    is_last: false,
                });
            }
            let session = &mut sessions[last];
            session.publishes.push(entries);
            for entry in entries {
                let visibility = decisions.visibility(&entry.segment, broadcast);
                session.visibility = session.visibility.max(visibility);
            }
            unlabelled = group.is_none().then_some(publish);
        }
        if let Some(last) = sessions.get_mut(last) {
            last.is_last = true;
        }
        ids::assign(&mut sessions, decisions);
        sessions
    }

    /// What the segments of one broadcast have in common: the tag, and the ID if there is a row.
    fn group(&self, segment: &Segment) -> Option<(u64, Option<Epoch>)> {
        let row = self
            .decisions
            .owner(segment)
            .map(|it| (it.tag, Some(it.id)));
        row.or(segment.label().map(|it| (it.tag, None)))
    }

    /// Whether a segment belongs to the session that is the whole timeline. The timeline may be an outline, which lacks most names.
    #[must_use]
    pub fn is_of_session(&self, session: &Timeline, segment: &Segment) -> bool {
        let group = self.group(segment);
        let mut known = session.entries().iter().map(|entry| &entry.segment);
        known.any(|own| own.epoch == segment.epoch && self.group(own) == group)
    }

    /// The session that a user means.
    #[must_use]
    pub fn find<'a>(&'a self, timeline: &'a Timeline, which: Which) -> Option<Session<'a>> {
        let mut sessions = self.sessions(timeline).into_iter();
        sessions.find(|session| which.map_or(session.is_last, |id| session.is_called(id)))
    }

    /// What an audience may get of a recording, and whether that still has the last segment.
    #[must_use]
    pub fn for_audience(
        &self,
        timeline: &Arc<Timeline>,
        audience: Audience,
    ) -> (Arc<Timeline>, bool) {
        let part = |entry: &Entry| self.decisions.part_for(&entry.segment, audience);
        let entries = || timeline.entries().iter();
        if entries().all(|entry| part(entry) == Some(Part::default())) {
            return (timeline.clone(), true);
        }
        let sessions = self.sessions(timeline);
        let entries = sessions.iter().flat_map(Session::entries);
        let mut shown =
            Timeline::of_some(entries.filter_map(|entry| part(entry)?.of_entry(*entry)));
        // The first media sequence number must not move while a hidden session grows.
        shown.head = timeline.head;
        let last = |it: &Timeline| it.entries().last().map(|last| last.segment);
        let has_last = last(&shown) == last(timeline);
        (Arc::new(shown), has_last)
    }
}

impl Session<'_> {
    /// The epoch of its last publish.
    #[must_use]
    pub fn last_epoch(&self) -> Epoch {
        self.publishes[self.publishes.len() - 1][0].segment.epoch
    }

    /// When it began: milliseconds since 1970.
    #[must_use]
    pub fn began_ms(&self) -> u64 {
        self.publishes[0][0].segment.wall_ms
    }

    /// The session as a recording of its own.
    #[must_use]
    pub fn timeline(&self) -> Timeline {
        Timeline::of_some(self.entries().copied())
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.publishes.iter().copied().flatten()
    }
}
