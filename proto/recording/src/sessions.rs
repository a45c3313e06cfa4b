//! Sessions: the broadcasts of a recording, which operators name, hide and delete.
//!
//! A session is one publish, or several with short pauses between them, as when an encoder reconnects. Sessions are not
//! stored: a [`Grouping`] finds them in a [`Timeline`]. Only the decisions of operators are stored, as [`Marks`] on publishes.
//!
//! Two logs may have granted the same epoch, so a mark names its publish by the epoch and a range of wall times.

mod clip;
mod file_name;
#[cfg(test)]
mod tests;
mod tickets;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use model::Epoch;

pub use self::clip::{Clip, parse_time};
pub use self::file_name::{content_disposition, file_name};
pub use self::tickets::Tickets;
use crate::catalog::Recording;
pub use crate::marks::{Change, Full, Inventory, Marks, Stop, TITLE_CHARS_MAX, Title};
use crate::marks::{DATING_MS, Publish, Span};
use crate::timeline::{Entry, Timeline};

/// How long an edge uses what the origins have said about a recording. A change is acknowledged only after this time.
pub const CACHED_FOR: Duration = Duration::from_secs(1);

/// Divides recordings into sessions.
#[derive(Clone, Debug, Default)]
pub struct Grouping {
    /// The marks of the recording.
    pub marks: Arc<Marks>,
    /// The longest pause between two publishes of one session. With 0, each publish is a session.
    pub gap_ms: u64,
}

/// One session of a timeline. It has at least one segment.
#[derive(Clone, Debug)]
pub struct Session<'a> {
    publishes: Vec<&'a [Entry]>,
    /// The title that an operator has given it.
    pub title: Option<&'a str>,
    /// Viewers get nothing of it.
    pub is_hidden: bool,
    /// No session follows it.
    pub is_last: bool,
}

/// How an operator names a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Selector {
    /// The epoch of any of its publishes.
    pub id: Epoch,
    /// When it began, in seconds since 1970. It decides only between sessions with the same ID.
    pub began: Option<u64>,
}

/// Why a [`Selector`] names no session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoSession {
    /// No session has the ID.
    Unknown,
    /// Several have it. They began at these times.
    Ambiguous(Vec<u64>),
}

fn publish_of(entries: &[Entry]) -> Publish {
    Publish::of(&entries[0].piece, &entries[entries.len() - 1].piece)
}

impl Grouping {
    /// The sessions of a recording, the oldest first.
    #[must_use]
    pub fn sessions<'a>(&'a self, timeline: &'a Timeline) -> Vec<Session<'a>> {
        let mut sessions: Vec<Session<'a>> = Vec::new();
        let mut before: Option<Publish> = None;
        for entries in timeline.publishes() {
            let publish = publish_of(entries);
            if !before.is_some_and(|it| self.marks.joins(&it, &publish, self.gap_ms)) {
                sessions.push(Session {
                    publishes: Vec::new(),
                    title: None,
                    is_hidden: false,
                    is_last: false,
                });
            }
            if let Some(session) = sessions.last_mut() {
                session.publishes.push(entries);
                session.is_hidden |= self.marks.is_hidden(&publish.span);
                session.title = self.marks.title(&publish.span).or(session.title);
            }
            before = Some(publish);
        }
        if let Some(last) = sessions.last_mut() {
            last.is_last = true;
        }
        sessions
    }

    /// The newest session that has a publish with this epoch.
    #[must_use]
    pub fn newest<'a>(&'a self, timeline: &'a Timeline, id: Epoch) -> Option<Session<'a>> {
        self.sessions(timeline).into_iter().rfind(|it| it.has(id))
    }

    /// The session that an operator means.
    ///
    /// # Errors
    /// There is none, or more than one.
    pub fn select<'a>(
        &'a self,
        timeline: &'a Timeline,
        selector: Selector,
    ) -> Result<Session<'a>, NoSession> {
        let mut found = self.sessions(timeline);
        found.retain(|it| it.has(selector.id));
        if found.len() > 1 {
            let times = found.iter().map(|it| it.began_ms() / 1_000).collect();
            found.retain(|it| Some(it.began_ms() / 1_000) == selector.began);
            if found.len() != 1 {
                return Err(NoSession::Ambiguous(times));
            }
        }
        found.pop().ok_or(NoSession::Unknown)
    }

    /// The recording without its hidden sessions, and whether it still has the last session.
    #[must_use]
    pub fn for_viewers(&self, timeline: &Arc<Timeline>) -> (Arc<Timeline>, bool) {
        if !self.marks.hides_any() {
            return (timeline.clone(), true);
        }
        let mut sessions = self.sessions(timeline);
        let has_last = sessions.last().is_none_or(|last| !last.is_hidden);
        sessions.retain(|it| !it.is_hidden);
        let mut shown = Timeline::of_publishes(sessions.into_iter().flat_map(|it| it.publishes));
        // The first media sequence number must not move while a hidden session grows.
        shown.head = timeline.head;
        (Arc::new(shown), has_last)
    }
}

impl Session<'_> {
    /// The epoch of its first publish.
    #[must_use]
    pub fn id(&self) -> Epoch {
        self.publishes[0][0].piece.epoch
    }

    /// The epochs of all its publishes. Each of them names the session.
    pub fn ids(&self) -> impl Iterator<Item = Epoch> {
        self.publishes.iter().map(|entries| entries[0].piece.epoch)
    }

    fn has(&self, id: Epoch) -> bool {
        self.ids().any(|it| it == id)
    }

    /// When it began: milliseconds since 1970.
    #[must_use]
    pub fn began_ms(&self) -> u64 {
        self.publishes[0][0].piece.wall_ms
    }

    /// The session as a recording of its own.
    #[must_use]
    pub fn timeline(&self) -> Timeline {
        Timeline::of_publishes(self.publishes.iter().copied())
    }

    /// Gives the session another title, or hides or shows it. `timeline` is the whole recording. With `may_have_more`, the
    /// session still grows or a store has not answered, so the marks also cover segments that are not known yet.
    #[must_use]
    pub fn relabel(
        &self,
        timeline: &Timeline,
        title: Option<&Title>,
        is_hidden: Option<bool>,
        may_have_more: bool,
    ) -> Change {
        let extent = |publish: &Publish| match may_have_more {
            true => Span {
                from_ms: 0,
                until_ms: u64::MAX,
                ..publish.span
            },
            false => publish.extent(),
        };
        let title = title.map(Title::as_str).or(self.title);
        Change::label(
            self.spans(timeline, extent),
            title.unwrap_or_default(),
            is_hidden.unwrap_or(self.is_hidden),
        )
    }

    /// Deletes the session: its segments in `timeline`, and those that the catalog's `row` lists for the same publishes.
    /// Unless `is_all`, a store may have further segments, which stay hidden if the session is.
    #[must_use]
    pub fn delete(&self, timeline: &Timeline, row: &Recording, is_all: bool) -> Change {
        let extent = |publish: &Publish| {
            let listed = row.publishes().filter(|it| it.span.overlaps(&publish.span));
            listed
                .map(|it| it.extent())
                .fold(publish.extent(), |all, more| Span {
                    epoch: all.epoch,
                    from_ms: all.from_ms.min(more.from_ms),
                    until_ms: all.until_ms.max(more.until_ms),
                })
        };
        let untitled = Title::default();
        let stays_hidden = self.is_hidden && !is_all;
        self.relabel(timeline, Some(&untitled), Some(stays_hidden), !is_all)
            .deleting(self.spans(timeline, extent))
    }

    /// The `extent` of each publish, without the publishes to which another log has granted the same epoch.
    fn spans(&self, timeline: &Timeline, extent: impl Fn(&Publish) -> Span) -> Vec<Span> {
        let all: Vec<Span> = timeline.publishes().map(|it| publish_of(it).span).collect();
        // The last wall time that belongs to the earlier publish. Both use it, so that their marks never overlap.
        let border = |earlier: &Span, later: &Span| {
            let before_later = later.from_ms.saturating_sub(DATING_MS + 1);
            before_later.max(earlier.until_ms)
        };
        let limited = |own: Publish| {
            let mut span = extent(&own);
            for other in all.iter().filter(|it| it.epoch == own.span.epoch) {
                if other.from_ms > own.span.until_ms {
                    span.until_ms = span.until_ms.min(border(&own.span, other));
                } else if other.until_ms < own.span.from_ms {
                    span.from_ms = span.from_ms.max(border(other, &own.span) + 1);
                }
            }
            span
        };
        let publishes = self.publishes.iter().map(|it| publish_of(it));
        publishes.map(limited).collect()
    }
}

impl fmt::Display for NoSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("the recording has no session with this ID"),
            Self::Ambiguous(times) => write!(
                f,
                "several sessions have this ID: also give began, which is one of {times:?}"
            ),
        }
    }
}

impl std::error::Error for NoSession {}
