//! Joins what the origins say about one recording. Each origin has some of the segments, and may be behind the Raft log.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use crate::catalog::{Catalog, Summary};
use crate::decisions::Decisions;
use crate::limits::SEGMENT_MS_MAX;
use crate::outline::Outline;
use crate::segment_name::Segment;
use crate::sessions::Grouping;
use crate::timeline::Timeline;

/// What one origin has answered, or several origins together.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    /// The segments that were asked for.
    pub outline: Outline,
    /// The newest row of the catalog, with its version. Its decisions are not set.
    pub catalog: Option<(u64, Catalog)>,
    /// Everything else.
    pub state: State,
}

/// The state of a recording and of its stores. A flag is set if any origin has set it.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// An origin has answered.
    pub has_answer: bool,
    /// The names of the origins that have not answered.
    pub silent: Vec<String>,
    /// The stream is published.
    pub is_live: bool,
    /// An origin that has answered carries the publish.
    pub is_carried: bool,
    /// The stream is being recorded.
    pub is_recorded: bool,
    /// What there is of the segment that is being made, if it was asked for.
    pub open: Option<Segment>,
    /// When the oldest segment began, also if it was not asked for.
    pub oldest_ms: Option<u64>,
    /// The segments are those of a VOD file.
    pub is_file: bool,
    /// An origin is still reading a VOD file of this name.
    pub is_opening: bool,
    /// Why a VOD file of this name cannot be played.
    pub unplayable: Option<String>,
    /// A folder is being indexed.
    pub is_indexing: bool,
    /// A folder or the object store is still being listed.
    pub is_slow: bool,
    /// The object store has failed.
    pub has_failed: bool,
    /// The repair has found that media is in no store.
    pub has_losses: bool,
    /// A setting removes old segments.
    pub may_expire: bool,
    /// `record.session_gap`.
    pub gap_ms: u64,
}

/// A recording as the origins that answer have it, with all its broadcasts.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// The finished segments, with [folds](Outline) if the recording is long.
    pub timeline: Arc<Timeline>,
    /// The same with [`State::open`].
    pub newest: Arc<Timeline>,
    /// Divides the timelines into broadcasts, and says who may get them.
    pub grouping: Grouping,
    /// The catalog that has ordered the segments; the default one for a VOD file.
    pub catalog: Catalog,
    /// The state of the stream and of the stores.
    pub state: State,
    /// See [`Answers::catalog`].
    answered: Option<(u64, Catalog)>,
}

/// Why a recording may have more than was listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lack {
    /// A text for viewers.
    pub why: &'static str,
    /// The newest segments may be among the missing ones.
    pub is_at_end: bool,
}

impl State {
    /// Whether every store has listed all that it has.
    #[must_use]
    pub const fn is_all(&self) -> bool {
        self.has_answer && self.silent.is_empty() && !self.is_slow && !self.has_failed
    }

    fn add(&mut self, other: Self) {
        self.has_answer |= other.has_answer;
        self.is_live |= other.is_live;
        self.is_carried |= other.is_carried;
        self.is_recorded |= other.is_recorded;
        self.is_file |= other.is_file;
        self.is_opening |= other.is_opening;
        self.is_indexing |= other.is_indexing;
        self.is_slow |= other.is_slow;
        self.has_failed |= other.has_failed;
        self.has_losses |= other.has_losses;
        self.may_expire |= other.may_expire;
        self.open = self.open.max(other.open);
        self.oldest_ms = self.oldest_ms.into_iter().chain(other.oldest_ms).min();
        self.unplayable = self.unplayable.take().max(other.unplayable);
        self.gap_ms = self.gap_ms.max(other.gap_ms);
    }
}

impl Answers {
    /// Adds an answer. The newest row of the catalog counts, and the greatest bound.
    pub fn add(&mut self, other: Self) {
        self.outline.add(&other.outline);
        self.state.add(other.state);
        let Some((other_version, other)) = other.catalog else {
            return;
        };
        let (version, known) = self.catalog.get_or_insert((other_version, other.clone()));
        if other.bound > known.bound {
            (known.bound, known.start) = (other.bound, other.start);
        }
        known.last = known.last.max(other.last);
        if other_version > *version {
            (*version, known.recording) = (other_version, other.recording);
        }
    }

    /// Adds the segments of an earlier listing, unless all stores have said that they are gone. The stores were asked for the
    /// segments from `since_ms` on.
    pub fn add_known(&mut self, known: &Timeline, since_ms: u64) {
        let remaining: Range<u64> = match self.state.oldest_ms {
            _ if !self.state.is_all() => 0..u64::MAX,
            Some(oldest_ms) => oldest_ms..since_ms,
            None => 0..0,
        };
        let mut known = known.outline();
        known
            .segments
            .retain(|segment| remaining.contains(&segment.wall_ms));
        self.outline.add(&known);
    }

    /// Whether these answers and the `known` segments have as much media as the catalog lists.
    #[must_use]
    pub fn have_enough(&self, known: &Timeline) -> bool {
        let Some((_, catalog)) = self.catalog.as_ref().filter(|_| !self.state.is_file) else {
            return true;
        };
        let mut all = known.outline();
        all.add(&self.outline);
        let listed = catalog.recording.summary();
        listed.is_none_or(|listed| listed.duration_ms <= all.timeline(catalog).duration_ms())
    }

    /// The catalog, with the stream's `rows` as its decisions.
    #[must_use]
    pub fn catalog_with(&self, rows: &Decisions) -> Catalog {
        let stored = self.catalog.as_ref().map(|(_, catalog)| catalog.clone());
        let decisions = match &stored {
            Some(stored) => rows.clone().with_catalog(stored.since, &stored.recording),
            None => rows.clone(),
        };
        Catalog {
            decisions: decisions.into(),
            ..stored.unwrap_or_default()
        }
    }

    /// Orders the segments by the catalog, and leaves out the broadcasts that `rows` has deleted.
    #[must_use]
    pub fn join(self, rows: &Decisions) -> Listing {
        let (mut catalog, state) = (self.catalog_with(rows), self.state);
        if state.is_file {
            catalog = Catalog {
                decisions: catalog.decisions,
                ..Catalog::default()
            };
        }
        let mut timeline = self.outline.timeline(&catalog);
        if !state.is_file {
            timeline = timeline.numbered(&catalog, !state.may_expire);
        }
        let timeline = Arc::new(timeline);
        let with_open = state.open.map(|open| {
            let finished = timeline.entries().iter().map(|entry| entry.segment);
            let all = Timeline::of(&catalog, finished.chain([open]));
            Arc::new(all.with_folds(&self.outline.folds))
        });
        Listing {
            newest: with_open.unwrap_or_else(|| timeline.clone()),
            timeline,
            grouping: Grouping {
                decisions: catalog.decisions.clone(),
                gap_ms: state.gap_ms,
            },
            catalog,
            state,
            answered: self.catalog,
        }
    }
}

impl Listing {
    /// What is still known if no origin answers the next question.
    #[must_use]
    pub fn as_unanswered(&self) -> Answers {
        Answers {
            outline: Outline::default(),
            catalog: self.answered.clone(),
            state: State {
                has_answer: false,
                ..self.state.clone()
            },
        }
    }

    /// The same answers with other rows.
    #[must_use]
    pub fn with_rows(&self, rows: &Decisions) -> Self {
        let answers = Answers {
            outline: self.timeline.outline(),
            catalog: self.answered.clone(),
            state: self.state.clone(),
        };
        answers.join(rows)
    }

    /// Whether a store that has not answered may have segments that the catalog lists.
    #[must_use]
    pub fn is_short(&self) -> bool {
        !self.state.has_answer || !self.state.is_all() && self.lacks_more_than(0)
    }

    /// Why nothing can be played now, although there may be a recording.
    #[must_use]
    pub fn why_unavailable(&self) -> Option<&'static str> {
        let (state, lacks) = (&self.state, self.lacks_media());
        let is_empty = self.timeline.entries().is_empty();
        if state.is_indexing && (lacks || is_empty) {
            Some("the recording is being indexed: try again")
        } else if (state.is_slow || state.has_failed) && (lacks || is_empty) {
            Some("the object store with this recording is unavailable: try again")
        } else if !state.silent.is_empty() && lacks && is_empty {
            Some("the origins with this recording do not answer: try again")
        } else if is_empty && state.is_opening {
            Some("the file is still being written or read: try again")
        } else {
            None
        }
    }

    /// Whether the recording is unavailable only until an origin has finished some work.
    #[must_use]
    pub fn is_preparing(&self) -> bool {
        let state = &self.state;
        self.why_unavailable().is_some() && (state.is_opening || state.is_slow && !state.has_failed)
    }

    /// Why the timelines may lack segments.
    #[must_use]
    pub fn lack(&self) -> Option<Lack> {
        let last = self.timeline.entries().last().map(|last| last.segment);
        let ended_ms = last.map_or(0, |last| last.wall_ms + last.duration_ms);
        let has_later = |listed: Summary| listed.ended_ms > ended_ms + SEGMENT_MS_MAX;
        let (why, is_at_end) = if !self.state.has_answer {
            ("no origin answers", false)
        } else if !self.state.silent.is_empty() && self.lacks_media() {
            let listed = self.catalog.recording.summary();
            ("an origin does not answer", listed.is_some_and(has_later))
        } else if self.state.is_indexing {
            ("the recording is being indexed", false)
        } else if self.state.has_losses {
            ("some are in no store", false)
        } else {
            return None;
        };
        Some(Lack { why, is_at_end })
    }

    /// The catalog of one origin may have a segment that another origin had not written when it answered.
    fn lacks_media(&self) -> bool {
        let is_growing = self.state.is_recorded && !self.timeline.entries().is_empty();
        self.lacks_more_than(if is_growing { SEGMENT_MS_MAX } else { 0 })
    }

    fn lacks_more_than(&self, slack_ms: u64) -> bool {
        let listed = self.catalog.recording.summary();
        listed.is_some_and(|listed| listed.duration_ms > self.timeline.duration_ms() + slack_ms)
    }
}
