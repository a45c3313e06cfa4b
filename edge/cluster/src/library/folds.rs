//! Finds the segments behind the [folds](recording::Outline) of a long recording.

use std::ops::Range;
use std::sync::Arc;

use fabric::v1::RecordingQuery;
use model::StreamKey;
use node::budget::{Account, Budget, Need, Permit};
use node::origins::gather;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use recording::{Segment, Timeline};

use super::listing::list;
use super::{Bytes, Entry, Library, Missing, SEGMENT_TIMEOUT, cache};
use edge_config::limits::FOLDS_CACHE;
use edge_config::prices;

/// The segments of the folds that were unfolded last. The name of a fold determines them.
pub(super) struct Unfolding(Cache<(StreamKey, Segment), Arc<[Segment]>, Bytes>);

impl Weighter<(StreamKey, Segment), Arc<[Segment]>> for Bytes {
    fn weight(&self, _: &(StreamKey, Segment), segments: &Arc<[Segment]>) -> u64 {
        size_of_val(&**segments).max(1) as u64
    }
}

impl Unfolding {
    pub(super) fn new(budget: &Budget) -> Self {
        Self(cache(budget, FOLDS_CACHE, Bytes))
    }
}

impl Library {
    /// A timeline whose entries between these positions are segments. The permit pays for the entries, and `price` for each new one in `part`.
    pub async fn unfold(
        &self,
        key: &StreamKey,
        timeline: &Arc<Timeline>,
        part: Range<u64>,
        (account, price): (&Account, u64),
    ) -> Result<(Arc<Timeline>, Option<Permit>), Missing> {
        let added: u64 = timeline.folds_in(&part).map(Entry::segments).sum();
        if added == 0 {
            return Ok((timeline.clone(), None));
        }
        let wanted: u64 = timeline
            .folds_in(&part)
            .map(|it| it.segments_in(&part))
            .sum();
        let bytes = [(added, prices::LISTED_SEGMENT), (wanted, price)]
            .map(|(count, it)| count.saturating_mul(it));
        let permit = account.take(bytes[0].saturating_add(bytes[1]), Need::Running);
        let permit = permit.map_err(Missing::Memory)?;
        let count = timeline.entries().len() + usize::try_from(added).unwrap_or_default();
        let (mut folds, mut entries) = (
            timeline.folds_in(&part).peekable(),
            Vec::with_capacity(count),
        );
        for entry in timeline.entries() {
            match folds.next_if_eq(&entry) {
                Some(fold) => entries.extend(self.entries_of(key, fold).await?),
                None => entries.push(*entry),
            }
        }
        Ok((Arc::new(timeline.with_entries(entries)), Some(permit)))
    }

    /// The entries of one fold. None are left if its segments have expired.
    pub async fn entries_of(&self, key: &StreamKey, fold: &Entry) -> Result<Vec<Entry>, Missing> {
        let (library, key, fold) = (self.clone(), key.clone(), *fold);
        let unfolded = self.ask(async move {
            let (known, place) = (&library.0.unfolding.0, (key, fold.segment));
            let guard = match known.get_value_or_guard_async(&place).await {
                Ok(segments) => match fold.unfold(&segments, false) {
                    Some(entries) => return Some(entries),
                    None => None,
                },
                Err(guard) => Some(guard),
            };
            let (segments, entries) = library.list_fold(&place.0, &fold).await?;
            match guard {
                Some(guard) => drop(guard.insert(segments)),
                None => known.insert(place.clone(), segments),
            }
            Some(entries)
        });
        unfolded.await.flatten().ok_or(Missing::Origin)
    }

    /// Ends with the first answers that have all segments of the fold.
    async fn list_fold(
        &self,
        key: &StreamKey,
        fold: &Entry,
    ) -> Option<(Arc<[Segment]>, Vec<Entry>)> {
        let query = RecordingQuery {
            key: Some(key.into()),
            since_ms: fold.walls().start,
            until_ms: fold.walls().end,
            packed: true,
            ..RecordingQuery::default()
        };
        let mut asked = gather(self.origins(key), SEGMENT_TIMEOUT, |it| {
            list(it, query.clone())
        });
        let (mut segments, mut unanswered) = (Vec::new(), asked.asked());
        while let Some(answer) = asked.next().await {
            let Ok(lists) = answer else { continue };
            unanswered -= usize::from(lists.iter().all(api::recordings::is_whole));
            let listed = api::recordings::outline(&lists).segments.into_iter();
            let frames = fold.segment.first..fold.segment.next;
            segments.extend(
                listed.filter(|it| it.epoch == fold.segment.epoch && frames.contains(&it.first)),
            );
            if let Some(entries) = fold.unfold(&segments, unanswered == 0) {
                return Some((segments.into(), entries));
            }
        }
        None
    }
}
