//! Tells other origins and the operator how the recordings of this origin are.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use fabric::v1::{Copies, StoreHealth};
use model::StreamKey;
use problems::{Code, Inspection};
use recording::Segment;
use recording::repair::{Health, unsettled};

use super::context::Context;
use super::findings::SHOWN_MAX;

#[derive(Clone)]
pub struct Report {
    pub(super) context: Arc<Context>,
    /// Copies that are being made of new segments.
    pub(super) copying: Arc<AtomicU64>,
    /// Segments that wait for the object store.
    pub(super) uploading: Arc<AtomicU64>,
}

impl Report {
    /// A segment in the object store has failed its verification.
    pub(crate) fn note_damaged_object(&self, key: &StreamKey, segment: Segment) {
        let objects = &mut self.context.findings.lock().damaged_objects;
        if objects.len() < SHOWN_MAX || objects.contains_key(key) {
            let (seen, segments) = objects
                .entry(key.clone())
                .or_insert_with(|| (Instant::now(), Vec::new()));
            *seen = Instant::now();
            if let Err(index) = segments.binary_search(&segment) {
                segments.insert(index, segment);
            }
        }
    }

    /// Reports copies that are missing and are not being made, and what the repair cannot mend.
    pub fn inspect(&self, inspection: &mut Inspection) {
        let has_missing = !self.context.schedule.lock().missing().is_empty();
        let peers = has_missing
            .then(|| self.context.setup.stores.peers())
            .flatten();
        let is_origin_away = peers.iter().flatten().any(|it| it.health.is_none());
        let (schedule, mut findings) = (self.context.schedule.lock(), self.context.findings.lock());
        let (missing, recordings) = (schedule.missing().values().sum(), schedule.missing().len());
        (findings.copies).inspect(missing, recordings, is_origin_away, inspection);
        let folder = self.context.setup.folder.path().display().to_string();
        findings.inspect(&schedule, &folder, inspection);
        if let Some(why) = self
            .context
            .setup
            .bucket
            .as_ref()
            .and_then(|it| it.removal_error())
        {
            let cause = format!("Deleted segments stay in the object store: {why}.");
            inspection.find_here(Code::RemovalFailed, "record.store", &cause);
        }
    }

    /// How the store of this origin is. See [`Schedule::health`] for `audit`.
    pub fn health(&self, audit: u64) -> StoreHealth {
        let health = self.own_health(audit);
        StoreHealth {
            node: self.context.node(),
            incarnation: health.incarnation,
            missing: health.missing,
            checked: health.checked,
            is_unwritable: health.is_unwritable,
            is_failing: health.is_failing,
            unverified: health.unverified,
            lost: health.lost,
            now_ms: health.now_ms,
            has_inherited: self.context.setup.folder.has_inherited(),
        }
    }

    /// New segments count as missing until they are copied or uploaded.
    fn own_health(&self, audit: u64) -> Health {
        self.context.change(|schedule| {
            let mut health = schedule.health(audit, node::clock::now_ms());
            let under_way = [&self.copying, &self.uploading];
            health.missing += under_way
                .map(|it| it.load(Ordering::Relaxed))
                .iter()
                .sum::<u64>();
            health
        })
    }

    /// The copies in the whole cluster. With `is_fresh` the other origins are asked now. See [`Schedule::health`] for `audit`.
    pub async fn copies(&self, is_fresh: bool, audit: u64) -> Copies {
        let stores = &self.context.setup.stores;
        let peers = match is_fresh {
            true => stores.audit(audit).await,
            false => stores.peers(),
        };
        let members = self.context.members(&peers.unwrap_or_default());
        let all = members.reports(self.own_health(audit));
        Copies {
            missing: all.iter().filter_map(|it| Some(it.1?.missing)).sum(),
            unsettled: unsettled(&all)
                .map(|why| why.to_string())
                .unwrap_or_default(),
        }
    }

    /// The counter of copies that are being made of new segments.
    pub(crate) fn copying(&self) -> &AtomicU64 {
        &self.copying
    }

    /// So many segments wait for the object store.
    pub(crate) fn set_uploading(&self, segments: usize) {
        self.uploading.store(segments as u64, Ordering::Relaxed);
    }
}
