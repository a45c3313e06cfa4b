//! Finds the segments behind the [folds](recording::Outline) of a long recording.

use std::ops::Range;
use std::sync::Arc;

use model::StreamKey;
use node::budget::{Account, Budget, Need, Permit};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use recording::{Segment, Timeline};

use super::{Bytes, Entry, Library, Missing, cache};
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
            let (segments, entries) = library.reader(&place.0).list_fold(&place.0, &fold).await?;
            match guard {
                Some(guard) => drop(guard.insert(segments.into())),
                None => known.insert(place.clone(), segments.into()),
            }
            Some(entries)
        });
        unfolded.await.flatten().ok_or(Missing::Origin)
    }
}
