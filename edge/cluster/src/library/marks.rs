//! Asks the origins which segments viewers may not get, and which tickets are valid.
//!
//! A viewer names a segment without listing the recording. This question costs an origin much less than a listing.

use std::sync::Arc;

use api::sessions::Reports;
use fabric::v1::RecordingQuery;
use model::StreamKey;
use node::origins::gather;
use quick_cache::sync::Cache;
use recording::Segment;
use recording::broadcast::Part;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::listing::{OTHERS_TIMEOUT, list};
use super::{Audience, FRESH, Library, Missing, PATIENCE, PREPARING_AGAIN, PREPARING_PATIENCE};
use edge_config::limits::RECORDINGS_KNOWN;

/// The newest answers about each stream.
pub(super) struct KnownMarks(Cache<StreamKey, Arc<Mutex<Option<Known>>>>);

struct Known {
    /// `None` if no origin has ever answered.
    reports: Option<Arc<Reports>>,
    asked: Instant,
    answered: Instant,
}

impl KnownMarks {
    pub(super) fn new() -> Self {
        Self(Cache::new(RECORDINGS_KNOWN))
    }
}

impl Library {
    /// The frames of a segment that an audience may get.
    pub async fn part_for(
        &self,
        key: &StreamKey,
        segment: &Segment,
        audience: Audience,
    ) -> Result<Part, Missing> {
        let reports = self.reports(key, None).await?;
        let mut decisions = reports.grouping.decisions.clone();
        // A listing may be a moment newer, and name the segment of a broadcast that has just begun.
        if decisions.is_orphan(segment) {
            decisions = self.find(key, audience).await.grouping.decisions;
        }
        decisions.part_for(segment, audience).ok_or(Missing::Gone)
    }

    /// Whether an operator's ticket is valid for this stream. `own_token` is the fingerprint of this edge's admin token, or empty.
    pub async fn has_ticket(
        &self,
        key: &StreamKey,
        ticket: &str,
        own_token: &[u8],
    ) -> Result<bool, Missing> {
        let reports = self.reports(key, Some((ticket, own_token))).await?;
        Ok(reports.allows(ticket, own_token, node::clock::now_ms()))
    }

    /// Cached answers do not count if they lack the `ticket`, which may be a new one.
    async fn reports(
        &self,
        key: &StreamKey,
        ticket: Option<(&str, &[u8])>,
    ) -> Result<Arc<Reports>, Missing> {
        let arrived = Instant::now();
        let fresh = || Ok::<_, Missing>(Arc::default());
        let known = self.0.marks.0.get_or_insert_with(key, fresh)?;
        // Concurrent requests wait at this lock, and share one answer of the origins.
        let mut known = known.lock().await;
        if let Some(known) = known.as_ref().filter(|it| it.answered.elapsed() < FRESH) {
            let has = |(ticket, own_token)| {
                let reports = known.reports.as_ref();
                reports.is_some_and(|it| it.allows(ticket, own_token, node::clock::now_ms()))
            };
            if ticket.is_none_or(has) || known.asked >= arrived {
                return known.reports.clone().ok_or(Missing::Origin);
            }
        }
        let (before, asked) = (
            known.as_ref().and_then(|it| it.reports.clone()),
            Instant::now(),
        );
        let answers = self.ask({
            let (library, key, before) = (self.clone(), key.clone(), before.clone());
            let wants_all = ticket.is_some();
            async move { library.ask_marks(&key, before.as_deref(), wants_all).await }
        });
        let reports = answers.await.flatten().map(Arc::new).or(before);
        *known = Some(Known {
            reports: reports.clone(),
            asked,
            answered: Instant::now(),
        });
        reports.ok_or(Missing::Origin)
    }

    /// Waits for a majority of the origins, or with `wants_all` for all. `None` if none can tell.
    pub(super) async fn ask_marks(
        &self,
        key: &StreamKey,
        before: Option<&Reports>,
        wants_all: bool,
    ) -> Option<Reports> {
        let query = RecordingQuery {
            key: Some(key.into()),
            since_ms: u64::MAX,
            marks_only: true,
            ..RecordingQuery::default()
        };
        let gives_up = Instant::now() + PREPARING_PATIENCE;
        loop {
            let mut asked = gather(self.origins(key), PATIENCE, |it| list(it, query.clone()));
            let (count, mut reports, mut has_answer) = (asked.asked(), Reports::default(), false);
            while (wants_all || reports.certain <= count / 2)
                && let Some(answer) = asked.next().await
            {
                if let Some(first) = answer.iter().flatten().next() {
                    has_answer = true;
                    reports.add(first.sessions.as_ref());
                }
                if reports.certain > 0 {
                    asked.end_within(OTHERS_TIMEOUT);
                }
            }
            if reports.certain > 0 {
                if let Some(before) = before.filter(|_| reports.certain <= count / 2) {
                    reports.remember(before);
                }
                return Some(reports);
            }
            if !has_answer || Instant::now() >= gives_up {
                return None;
            }
            // The origins that answer are starting.
            tokio::time::sleep(PREPARING_AGAIN).await;
        }
    }
}
