//! Asks all origins for the segments of a recording, and joins their answers by the catalog.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::sessions::Reports;
use fabric::v1::{CatalogRow, RecordingList, RecordingQuery};
use model::StreamKey;
use node::origins::{Call, Origin, gather};
use recording::limits::SEGMENT_MS_MAX;
use recording::{Catalog, Outline, Segment, Timeline, packed};
use tokio::time::Instant;
use tracing::debug;

use super::pause::Pause;
use super::{Audience, Entry, Found, Lack, Library, PATIENCE, client};

/// How long other origins may take once the answers have what the catalog lists.
pub(super) const OTHERS_TIMEOUT: Duration = Duration::from_millis(250);

/// The timeout for the first origin's answer if the edge has no cached list. A busy origin can take several seconds.
const FIRST_TIMEOUT: Duration = Duration::from_secs(6);

/// A refresh asks for segments that began up to this long before the last known one, in milliseconds. Copies may arrive late.
const LATE_MS: u64 = 60_000;

/// What the origins have said about a recording.
#[derive(Clone, Default)]
pub(super) struct Listing {
    /// For operators.
    pub(super) found: Found,
    /// For viewers without a link, and with one. Each is made when it is first needed.
    shown: OnceLock<Found>,
    invited: OnceLock<Found>,
    reports: Reports,
    /// All origins and the object store have answered.
    pub(super) is_complete: bool,
    /// An origin is still reading what is needed: ask again.
    pub(super) is_preparing: bool,
    revision: Option<u64>,
    pause: Option<Pause>,
}

impl Listing {
    pub(super) fn found_by(&self, audience: Audience) -> Found {
        let part = match audience {
            Audience::Viewer => &self.shown,
            Audience::Invited => &self.invited,
            Audience::Operator => return self.found.clone(),
        };
        part.get_or_init(|| self.found.for_audience(audience))
            .clone()
    }
}

/// The answers of some origins together.
#[derive(Default)]
struct Answers {
    head: RecordingList,
    outline: Outline,
    bytes: u64,
    newest: Option<Segment>,
    catalog: Option<(u64, Catalog)>,
    reports: Reports,
    unanswered: usize,
    has_answer: bool,
    /// An origin may remove old segments.
    may_lose: bool,
}

impl Library {
    /// Lists a recording. Unless `is_whole`, the origins are asked only for what is newer than `before`.
    pub(super) async fn ask_all(
        &self,
        key: &StreamKey,
        before: Option<Listing>,
        is_whole: bool,
        follows: bool,
    ) -> Listing {
        let before = before.unwrap_or_default();
        let known = before.found.timeline.entries();
        // An outline is short, and its first fold changes when segments expire.
        let is_whole = is_whole || known.iter().any(Entry::is_fold);
        let last = known.last().filter(|_| !is_whole);
        let mut since_ms = last.map_or(0, |last| last.segment.wall_ms.saturating_sub(LATE_MS));
        let bytes = if since_ms > 0 {
            before.found.timeline.bytes()
        } else {
            0
        };
        let query = |since_ms| RecordingQuery {
            key: Some(key.into()),
            since_ms,
            follows,
            packed: true,
            outline: true,
            ..RecordingQuery::default()
        };
        let timeout = match known.is_empty() {
            true => FIRST_TIMEOUT,
            false => PATIENCE,
        };
        let mut answers = self.collect(key, query(since_ms), bytes, timeout).await;
        if since_ms > 0 && answers.catalog.is_some() && answers.revision() != before.revision {
            // A new session may have any wall time.
            since_ms = 0;
            answers = self.collect(key, query(0), 0, timeout).await;
        }
        // What was known counts unless all stores have said that it is gone.
        let still_there = match (answers.is_complete(), answers.head.oldest_ms) {
            (false, _) => 0..u64::MAX,
            (true, 0) => 0..0,
            (true, oldest_ms) => oldest_ms..since_ms,
        };
        if since_ms > 0 || answers.catalog.is_some() {
            let mut known = before.found.timeline.outline();
            known
                .segments
                .retain(|segment| still_there.contains(&segment.wall_ms));
            answers.outline.add(&known);
        }
        if !answers.has_answer && !known.is_empty() {
            return self.outdated(key, before).await;
        }
        // A majority has the newest marks.
        if answers.unanswered >= answers.reports.certain {
            answers.reports.remember(&before.reports);
        }
        answers.join(before.pause)
    }

    /// No origin has listed the recording. They may still say what was hidden or deleted since the last listing.
    async fn outdated(&self, key: &StreamKey, before: Listing) -> Listing {
        let mut reports = before.reports;
        if let Some(newer) = self.ask_marks(key, None, false).await {
            reports.remember(&newer);
        }
        let found = Found {
            grouping: reports.grouping.clone(),
            lack: Some(Lack {
                why: "no origin answers",
                is_at_end: false,
            }),
            ..before.found
        };
        Listing {
            found,
            reports,
            revision: before.revision,
            pause: before.pause,
            ..Listing::default()
        }
    }

    /// `known_bytes` is the size of the segments before `query.since_ms`. `timeout` bounds the wait for the first answer.
    async fn collect(
        &self,
        key: &StreamKey,
        query: RecordingQuery,
        known_bytes: u64,
        timeout: Duration,
    ) -> Answers {
        let mut asked = gather(self.origins(key), timeout, |it| list(it, query.clone()));
        let mut answers = Answers {
            unanswered: asked.asked(),
            bytes: known_bytes,
            ..Answers::default()
        };
        let began = Instant::now();
        while let Some(answer) = asked.next().await {
            match answer {
                Ok(lists) => {
                    answers.add(lists);
                    asked.end_within(PATIENCE.saturating_sub(began.elapsed()).max(OTHERS_TIMEOUT));
                    if answers
                        .listed()
                        .is_none_or(|listed| answers.bytes >= listed.bytes)
                    {
                        asked.end_within(OTHERS_TIMEOUT);
                    }
                }
                Err(status) => {
                    debug!(stream = %key, why = status.message(), "an origin does not say what it has recorded");
                }
            }
        }
        answers
    }
}

impl Answers {
    fn add(&mut self, lists: Vec<RecordingList>) {
        self.unanswered -= 1;
        self.has_answer = true;
        self.reports
            .add(lists.first().and_then(|it| it.sessions.as_ref()));
        for list in lists {
            let segments = packed::unpack(&list.packed).unwrap_or_default();
            self.bytes = segments
                .iter()
                .map(|it| it.bytes)
                .fold(self.bytes, u64::saturating_add);
            self.outline.add_listed(&segments, &list.folds);
            self.newest = self.newest.max(list.newest.parse().ok());
            if let Some(row) = &list.catalog {
                self.add_catalog(row);
            }
            self.may_lose |= !list.keeps_all;
            let head = &mut self.head;
            if list.oldest_ms > 0 && (head.oldest_ms == 0 || list.oldest_ms < head.oldest_ms) {
                head.oldest_ms = list.oldest_ms;
            }
            head.published |= list.published;
            head.recording |= list.recording;
            head.preparing |= list.preparing;
            head.is_file |= list.is_file;
            head.store_is_slow |= list.store_is_slow;
            head.is_indexing |= list.is_indexing;
            head.has_losses |= list.has_losses;
            head.unplayable = list.unplayable.max(std::mem::take(&mut head.unplayable));
            head.store_error = list.store_error.max(std::mem::take(&mut head.store_error));
        }
    }

    /// An origin may be behind: the newest row counts, and the greatest bound.
    fn add_catalog(&mut self, row: &CatalogRow) {
        let Some(other) = api::recordings::catalog(row) else {
            return;
        };
        let (bound, start) = (other.bound, other.start);
        let (version, known) = self
            .catalog
            .get_or_insert_with(|| (row.version, other.clone()));
        if bound > known.bound {
            (known.bound, known.start) = (bound, start);
        }
        known.last = known.last.max(other.last);
        if row.version > *version {
            (*version, known.recording) = (row.version, other.recording);
        }
    }

    fn listed(&self) -> Option<recording::Summary> {
        self.catalog.as_ref()?.1.recording.summary()
    }

    fn revision(&self) -> Option<u64> {
        Some(self.catalog.as_ref()?.1.recording.revision())
    }

    fn store_fails(&self) -> bool {
        self.head.store_is_slow || !self.head.store_error.is_empty()
    }

    fn is_complete(&self) -> bool {
        self.unanswered == 0 && !self.store_fails()
    }

    fn join(self, pause: Option<Pause>) -> Listing {
        let (listed, revision) = (self.listed(), self.revision());
        let (is_complete, store_fails) = (self.is_complete(), self.store_fails());
        let head = self.head;
        let catalog = self.catalog.filter(|_| !head.is_file);
        let mut catalog = catalog.map(|(_, catalog)| catalog).unwrap_or_default();
        let grouping = self.reports.grouping.clone();
        catalog.decisions = grouping.decisions.clone();
        let timeline = self.outline.timeline(&catalog);
        let timeline = Arc::new(match head.is_file {
            true => timeline,
            false => timeline.numbered(&catalog, !self.may_lose),
        });
        let is_empty = timeline.entries().is_empty();
        let last = timeline.entries().last();
        let pause = last.map(|it| Pause::after(pause, it.segment));
        // The catalog of one origin may have a segment that another one had not written when it answered.
        let slack_ms = if head.recording && !is_empty {
            SEGMENT_MS_MAX
        } else {
            0
        };
        let lacks = listed.is_some_and(|it| it.duration_ms > timeline.duration_ms() + slack_ms);
        let lacks = lacks && !head.is_file;
        let is_uncertain = self.reports.certain == 0 && !is_empty && !head.is_file;
        let why = if is_uncertain {
            Some("the origins with this recording are starting: try again")
        } else if head.is_indexing && (lacks || is_empty) {
            Some("the recording is being indexed: try again")
        } else if store_fails && (lacks || is_empty) {
            Some("the object store with this recording is unavailable: try again")
        } else if self.unanswered > 0 && lacks && is_empty {
            Some("the origins with this recording do not answer: try again")
        } else if is_empty && head.preparing {
            Some("the file is still being written or read: try again")
        } else {
            None
        };
        let ended_ms = timeline
            .entries()
            .last()
            .map_or(0, |it| it.segment.wall_ms + it.segment.duration_ms);
        let lack = match (head.is_indexing, self.unanswered > 0 && lacks) {
            (_, true) => Some(Lack {
                why: "an origin does not answer",
                is_at_end: listed.is_some_and(|it| it.ended_ms > ended_ms + SEGMENT_MS_MAX),
            }),
            (true, false) => Some(Lack {
                why: "the recording is being indexed",
                is_at_end: false,
            }),
            (false, false) => head.has_losses.then_some(Lack {
                why: "some are in no store",
                is_at_end: false,
            }),
        };
        let mut found = Found {
            grouping,
            lack,
            is_live: head.published,
            is_recorded: head.recording,
            last_publish: catalog.last,
            is_unavailable: why.is_some() || !self.has_answer,
            unplayable: why
                .or(Some(&*head.unplayable).filter(|it| !it.is_empty()))
                .map(Arc::from),
            ..Found::default()
        };
        if why.is_none() {
            found.is_growing = head.recording
                || pause.is_some_and(|it| timeline.may_grow(&catalog, head.published, it.now_ms()));
            let with_newest = self.newest.map(|newest| {
                let all = timeline.entries().iter().map(|entry| entry.segment);
                Arc::new(
                    Timeline::of(&catalog, all.chain([newest])).with_folds(&self.outline.folds),
                )
            });
            found.newest = with_newest.unwrap_or_else(|| timeline.clone());
            found.timeline = timeline;
        }
        let is_slow = why.is_some() && head.store_is_slow && head.store_error.is_empty();
        Listing {
            shown: OnceLock::new(),
            invited: OnceLock::new(),
            found,
            reports: self.reports,
            is_complete,
            is_preparing: is_slow || is_uncertain || is_empty && head.preparing,
            revision,
            pause,
        }
    }
}

pub(super) fn list(origin: Origin, query: RecordingQuery) -> Call<'static, Vec<RecordingList>> {
    node::task::boxed(async move {
        let mut messages = client(origin).list(query).await?.into_inner();
        let mut lists = Vec::new();
        while let Some(list) = messages.message().await? {
            lists.push(list);
        }
        Ok(lists)
    })
}
