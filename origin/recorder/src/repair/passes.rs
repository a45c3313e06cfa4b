//! Starts the [passes](Pass) on one recording, and passes their events on.

mod days;
mod steps;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use fabric::v1::inventory_query::Before as Asked;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use model::StreamKey;
use node::task::{Boxed, boxed};
use recording::manifest::Held;
use recording::repair::pass::{self, Before, Event, Extent, Listing, Place, Row, Tally, Work};
use recording::repair::{Fault, Pass};
use recording::{Catalog, Folds, Segment};
use tonic::Status;
use tracing::info;

use self::steps::Steps;
use super::context::{Context, fault};
use super::losses::LossRows;
use crate::catalog;

/// Recordings that are repaired at a time.
const STREAMS: usize = 8;

/// One lock for each stream whose segments are being removed from the object store.
type BucketLocks = parking_lot::Mutex<BTreeMap<StreamKey, Weak<tokio::sync::Mutex<()>>>>;

impl From<catalog::Row> for Row {
    fn from(row: catalog::Row) -> Self {
        Self {
            catalog: row.catalog,
            version: row.version,
        }
    }
}

#[derive(Clone)]
pub struct Passes {
    pub(super) context: Arc<Context>,
    pub(super) losses: LossRows,
    pub(super) bucket_locks: Arc<BucketLocks>,
    /// Times that the segments of a recording were listed.
    pub(super) comparisons: Arc<AtomicU64>,
}

impl Passes {
    pub(super) fn pass_setup(&self, key: &StreamKey) -> pass::Setup {
        let (leads, max_age) = (
            self.context.setup.lead.borrow().here,
            self.context.max_age(key),
        );
        pass::Setup {
            key: key.clone(),
            has_bucket: self.context.setup.bucket.is_some(),
            leads,
            max_age,
            left_in_bucket: self.context.schedule.lock().left_in(key, Place::Bucket),
        }
    }

    /// Drives a pass to its end, and returns it for its result.
    pub(super) fn drive(&self, pass: Pass) -> Boxed<'_, Result<Pass, Status>> {
        self.drive_with(pass, None)
    }

    /// With a `tally`, the counts of the pass are only a part of the recording's.
    pub(super) fn drive_with<'a>(
        &'a self,
        mut pass: Pass,
        mut tally: Option<&'a mut Tally>,
    ) -> Boxed<'a, Result<Pass, Status>> {
        boxed(async move {
            let mut steps = Steps::new(self, pass.key().clone(), pass.extent());
            let mut failure = None;
            loop {
                let step = pass.poll_step();
                while let Some(event) = pass.poll_event() {
                    let event = match &mut tally {
                        Some(tally) => tally.add(event),
                        None => Some(event),
                    };
                    if let Some(event) = event {
                        self.handle_event(pass.key(), &event);
                    }
                }
                let Some(step) = step else {
                    return failure.map_or(Ok(pass), Err);
                };
                steps.extent = pass.extent();
                match steps.carry_out(step, &pass.row().catalog.recording).await {
                    Ok(answer) => {
                        pass.add_folds(std::mem::take(&mut steps.folds));
                        pass.handle_answer(answer);
                    }
                    Err(why) if pass.handle_failure(fault(&why)) => failure = Some(why),
                    Err(_) => {}
                }
            }
        })
    }

    pub(super) fn handle_event(&self, key: &StreamKey, event: &Event) {
        self.context.change(|it| it.handle_event(key, event));
        match event {
            Event::Lost(lost) => self.context.findings.lock().note_vanished(key, lost),
            Event::Removed(segments) => {
                info!(stream = %key, segments, "removed deleted or replaced recording segments");
            }
            Event::Restored(copies) => {
                info!(stream = %key, copies, "restored copies of recording segments");
            }
            Event::Adopted(segments) => {
                info!(stream = %key, segments, "adopted recording segments that no deletion has meant");
            }
            Event::CountAgain | Event::Missing(_) | Event::Unverified(_) | Event::Left(..) => {}
        }
    }

    /// Returns the last error of those recordings that must be tried again. A recording that fails does not hold up the others.
    pub(super) async fn repair_all(&self, keys: Vec<StreamKey>, work: Work) -> Result<(), Status> {
        let repair = |key| {
            let this = self.clone();
            boxed(async move { this.repair(key, work).await })
        };
        let all = futures_util::stream::iter(keys).map(repair);
        let (mut repaired, mut result) = (all.buffer_unordered(STREAMS), Ok(()));
        while let Some(done) = repaired.next().await {
            result = done.and(result);
        }
        result
    }

    async fn repair(&self, key: StreamKey, work: Work) -> Result<(), Status> {
        let ticket = self.context.change(|it| it.begin(&key, work));
        let results = match self.extent(&key).await {
            Extent::Outline => self.repair_by_day(&key, ticket.work).await,
            Extent::All | Extent::Day(_) => {
                let passes = Pass::for_work(self.pass_setup(&key), ticket.work);
                let results = join_all(passes.into_iter().map(|it| self.drive(it))).await;
                results.into_iter().map(|it| it.map(drop)).collect()
            }
        };
        let failures = results.into_iter().filter_map(Result::err);
        let failure = failures.max_by_key(|why| fault(why) == Fault::Cluster);
        let is_retried = self
            .context
            .change(|it| it.end(&key, ticket, failure.as_ref().map(fault)));
        failure.filter(|_| is_retried).map_or(Ok(()), Err)
    }

    /// The segments of a stream in the folder of this origin, and the folds among them.
    pub async fn inventory(
        &self,
        key: &StreamKey,
        before: Asked,
        extent: Extent,
    ) -> Result<(Vec<Held>, Folds), Status> {
        self.comparisons.fetch_add(1, Ordering::Relaxed);
        let mut before = match before {
            Asked::Nothing => Before::Nothing,
            Asked::Tidy => Before::Tidy,
            Asked::Claim => Before::Claim,
            Asked::Verify => Before::Verify,
        };
        if extent == Extent::Outline {
            self.prepare_inventory(key, std::mem::take(&mut before))
                .await?;
        }
        let pass = Pass::inventory(self.pass_setup(key), before).within(extent);
        let listing = self.drive(pass).await?.into_listing();
        Ok((listing.own, listing.folds))
    }

    /// See [`Pass::list`]. The folders of a long recording are outlined.
    pub(super) async fn gather(
        &self,
        key: &StreamKey,
        row: &catalog::Row,
        before: Before,
    ) -> Result<Listing, Status> {
        let pass = Pass::list(self.pass_setup(key), row.clone().into(), before);
        let pass = pass.within(self.extent(key).await);
        Ok(self.drive(pass).await?.into_listing())
    }

    /// See [`Pass::update`].
    pub(super) async fn update_row(
        &self,
        key: &StreamKey,
        before: &catalog::Row,
        listing: &Listing,
    ) -> Result<Row, Status> {
        let pass = Pass::update(self.pass_setup(key), before.clone().into(), listing.clone());
        Ok(self.drive(pass).await?.row().clone())
    }

    /// See [`Pass::claim_objects`].
    pub(super) async fn claim_uploaded(
        &self,
        key: &StreamKey,
        catalog: &Catalog,
        listing: &Listing,
    ) -> Result<(), Status> {
        let pass = Pass::claim_objects(self.pass_setup(key), catalog.clone(), listing.clone());
        self.drive(pass).await.map(drop)
    }

    /// Has all stores that answer remove what was just deleted. The sweep makes up for what fails here.
    pub(super) async fn remove_everywhere(&self, key: &StreamKey) {
        let mut peers = self.context.setup.stores.peers().unwrap_or_default();
        peers.retain(|peer| peer.health.is_some());
        let others = peers
            .iter()
            .map(|it| it.inventory(key, Asked::Tidy, Extent::Outline));
        let bucket = self.drive(Pass::after_deletion(self.pass_setup(key), Place::Bucket));
        let _ = tokio::join!(join_all(others), self.tidy_after_deletion(key), bucket);
    }

    /// An origin that has just returned may send a copy before it learns of the deletion. Without this call, that copy would stay
    /// until the next rescan.
    pub async fn tidy_if_deleted(&self, key: &StreamKey, segment: Segment) {
        if let Ok(Some(row)) = catalog::read(&self.context.setup.raft, key).await
            && !row.catalog.garbage([segment]).is_empty()
        {
            self.context.change(|it| it.queue(key, Work::Tidy));
        }
    }

    pub fn comparisons(&self) -> u64 {
        self.comparisons.load(Ordering::Relaxed)
    }
}
