//! What this origin remembers of the segments in the object store.

use std::sync::Arc;
use std::time::{Duration, Instant};

use model::StreamKey;
use parking_lot::Mutex;
use recording::packed::List;
use recording::{Recording, Segment, Summary};

use super::index::{Index, is_indexed};
use super::{Age, Bucket, LATE_MS};
use origin_config::limits::{SEGMENTS_LISTED, STREAMS_LISTED};

/// For how long a list counts.
const FRESH: Duration = Duration::from_secs(2);

/// How often everything is listed: others may have removed segments, or uploaded late ones.
const WHOLE_EVERY: Duration = Duration::from_secs(60);

/// The segments of a stream in the object store.
#[derive(Clone, Debug, Default)]
pub struct Listed {
    pub segments: List,
    /// Why they may not be all.
    pub problem: Option<Problem>,
}

/// Why a list is not up to date.
#[derive(Clone, Debug, derive_more::Display)]
pub enum Problem {
    #[display("the object store takes too long")]
    Slow,
    #[display("{_0}")]
    Failed(Arc<str>),
}

/// The list of one stream.
#[derive(Default)]
pub(super) struct Listing {
    /// The index that was read last. Held while the store is asked: whoever comes meanwhile waits for the same answer.
    asking: tokio::sync::Mutex<Index>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    listed: Listed,
    at: Option<Instant>,
    /// When everything was listed, and the revision of the recording then.
    whole: Option<(Instant, Option<u64>)>,
    /// What this origin has uploaded since the store was asked.
    uploaded: Vec<Segment>,
}

impl Bucket {
    /// The segments of a stream. `recording` is its row, if the cluster has a catalog.
    pub async fn list(
        self: &Arc<Self>,
        key: &StreamKey,
        recording: Option<&Recording>,
        age: Age,
    ) -> Listed {
        let listing = self.listing(key);
        let about = (
            recording.map(Recording::revision),
            recording
                .filter(|it| is_indexed(it))
                .and_then(Recording::summary),
        );
        let (bucket, key, shared) = (self.clone(), key.clone(), listing.clone());
        let refresh = async move {
            let mut index = match (shared.asking.try_lock(), age) {
                (Ok(asking), _) => asking,
                (Err(_), Age::Now) => shared.asking.lock().await,
                (Err(_), Age::Recent(time)) => tokio::time::timeout(time, shared.asking.lock())
                    .await
                    .ok()?,
            };
            bucket
                .refresh(&key, (&shared, &mut index), about, age)
                .await;
            Some(())
        };
        // In a task, so that a caller that gives up does not cancel it.
        let refreshed = node::task::spawn(refresh);
        let refreshed = match age {
            Age::Recent(time) => tokio::time::timeout(time, refreshed).await.ok(),
            Age::Now => Some(refreshed.await),
        };
        let mut listed = listing.known.lock().listed.clone();
        if !matches!(refreshed, Some(Ok(Some(())))) {
            listed.problem.get_or_insert(Problem::Slow);
        }
        listed
    }

    async fn refresh(
        &self,
        key: &StreamKey,
        (listing, index): (&Listing, &mut Index),
        (revision, indexed): (Option<u64>, Option<Summary>),
        age: Age,
    ) {
        let since_ms = {
            let mut known = listing.known.lock();
            let is_same = |(at, of): (Instant, _)| at.elapsed() < WHOLE_EVERY && of == revision;
            let is_whole = age == Age::Now || !known.whole.is_some_and(is_same);
            let has_failed = known.listed.problem.is_some() && age != Age::Now;
            if (!is_whole || has_failed) && known.at.is_some_and(|at| at.elapsed() < FRESH) {
                return;
            }
            known.uploaded.clear();
            let newest = known
                .listed
                .segments
                .last()
                .map_or(0, |segment| segment.wall_ms);
            (!is_whole).then(|| newest.saturating_sub(LATE_MS))
        };
        let found = match since_ms {
            Some(since_ms) => self.list_since(key, since_ms).await,
            None => self.list_whole(key, indexed, age, index).await,
        };
        let known = &mut *listing.known.lock();
        known.at = Some(Instant::now());
        known.listed.problem = match (found, since_ms) {
            (Err(error), _) => Some(Problem::Failed(error.to_string().into())),
            (Ok(found), Some(_)) => {
                known.listed.segments.add(&found, 0);
                None
            }
            (Ok(found), None) => {
                known.listed.segments = found;
                known
                    .listed
                    .segments
                    .insert(&std::mem::take(&mut known.uploaded));
                known.whole = Some((Instant::now(), revision));
                None
            }
        };
    }

    /// This origin has uploaded a segment.
    pub(super) fn note_uploaded(&self, key: &StreamKey, segment: Segment) {
        let listing = self.listings.lock().get(key).cloned();
        if let Some(listing) = listing {
            let known = &mut *listing.known.lock();
            known.listed.segments.insert(&[segment]);
            if listing.asking.try_lock().is_err() {
                known.uploaded.push(segment);
            }
        }
    }

    fn listing(&self, key: &StreamKey) -> Arc<Listing> {
        let mut all = self.listings.lock();
        if !all.contains_key(key) {
            let segments = all
                .values()
                .map(|it| it.known.lock().listed.segments.count());
            if all.len() >= STREAMS_LISTED || segments.sum::<usize>() > SEGMENTS_LISTED {
                // Those that nobody asks about at this moment.
                all.retain(|_, listing| Arc::strong_count(listing) > 1);
            }
        }
        all.entry(key.clone()).or_default().clone()
    }
}
