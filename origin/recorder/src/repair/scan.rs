//! Lists in the catalog what the stores had before it: after an update, a restore, or a change of the object store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use ledger::tables::{Draft, Schema};
use model::StreamKey;
use recording::repair::Pass;
use recording::{Segment, Started};
use tonic::Status;
use tracing::{info, warn};

use super::context::{Context, bucket_error};
use super::passes::Passes;
use crate::catalog::{self, WRITES};
use crate::store::bucket::{Bucket, Scan};

/// The key of the object store among the names of origins, which have no slash.
const BUCKET: &str = "/bucket";

/// The same for its claims, which release 0.3.0 does not write.
const CLAIMS: &str = "/claims";

/// The same for its markers.
const MARKERS: &str = "/markers";

/// How often it is checked whether the object store must be scanned, and the pause after a failure.
const SCAN_EVERY: Duration = Duration::from_secs(5);

/// A store whose recordings are all in the catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Scanned(String);

impl Schema for Scanned {
    const TABLE: &'static str = "scanned-stores";

    fn encode(&self) -> Bytes {
        self.0.clone().into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        std::str::from_utf8(bytes)
            .ok()
            .map(|text| Self(text.to_owned()))
    }
}

#[derive(Clone)]
pub struct Scans {
    pub(super) context: Arc<Context>,
    pub(super) passes: Passes,
}

impl Context {
    /// See [`catalog::note_start`]. If the data folder was lost and the recordings were not, a new log does not know which of them
    /// were hidden, guarded or kept for ever.
    pub(crate) async fn note_start(&self) -> Result<(), Status> {
        let raft = &self.setup.raft;
        raft.until_migrated().await?;
        let is_new = raft.tables().get::<Started>("").row.is_none();
        let inherits = is_new && {
            self.learn_log().await?;
            let peers = self.setup.stores.poll().await.unwrap_or_default();
            let mut answers = peers.iter().filter_map(|peer| peer.health);
            self.setup.folder.has_inherited() || answers.any(|health| health.has_inherited)
        };
        catalog::note_start(raft, inherits).await
    }

    /// Closes the data as a restore does, if another log has used the object store before this log first reaches that store.
    pub(crate) async fn close_if_bucket_is_inherited(&self) -> Result<(), Status> {
        let raft = &self.setup.raft;
        let is_known = |key| raft.tables().get::<Scanned>(key).row.is_some();
        let Some(bucket) = self.setup.bucket.as_ref() else {
            return Ok(());
        };
        if is_known(BUCKET) || is_known(MARKERS) {
            return Ok(());
        }
        let inherits = !self.bucket_logs(bucket).await?.neighbours.is_empty();
        let entry = raft.read(ledger::Ledger::applied).await?;
        let note = |draft: &mut Draft<'_>| {
            if draft.get::<Scanned>(MARKERS).is_none() {
                draft.put(MARKERS, Some(&Scanned(bucket.address().to_owned())));
                if inherits {
                    settings::closure::close(draft, entry);
                }
            }
            Ok(())
        };
        raft.transact(note).await
    }
}

impl Scans {
    /// Whether the catalog has all recordings of the object store.
    pub async fn knows_bucket(&self) -> bool {
        match &self.context.setup.bucket {
            Some(bucket) => self.is_scanned(BUCKET, bucket.address()).await,
            None => true,
        }
    }

    /// Whether it has those of the object store, and of all origins that answer.
    pub async fn knows_all(&self) -> bool {
        let setup = &self.context.setup;
        let peers = setup.stores.peers().unwrap_or_default();
        let answering = peers.iter().filter(|peer| peer.health.is_some());
        let mut names: Vec<&str> = answering.map(|peer| peer.name.as_str()).collect();
        names.push(setup.raft.name());
        for name in names {
            if !self.is_scanned(name, "").await {
                return false;
            }
        }
        self.knows_bucket().await
    }

    async fn is_scanned(&self, store: &str, address: &str) -> bool {
        let row = self.context.setup.raft.tables().get::<Scanned>(store).row;
        row.is_some() && row == self.scanned(address).await.ok()
    }

    pub(super) async fn mark_scanned(&self, store: &str, address: &str) -> Result<(), Status> {
        let scanned = self.scanned(address).await?;
        let raft = &self.context.setup.raft;
        raft.update(store, |_| Some(scanned.clone())).await
    }

    /// A log that is restored from a backup has another name, and lacks later recordings.
    async fn scanned(&self, address: &str) -> Result<Scanned, Status> {
        let log = self.context.setup.raft.read(ledger::Ledger::name).await?;
        Ok(Scanned(format!("{:x} {address}", log.0)))
    }

    /// Scans the object store when that is due and this origin leads.
    pub(super) async fn scan_bucket(self) {
        let setup = &self.context.setup;
        let Some(bucket) = &setup.bucket else {
            return;
        };
        let (mut updates, mut is_failing) = (setup.raft.updates(), false);
        loop {
            let may_scan = setup.lead.borrow().here && setup.raft.tables().enabled().is_some();
            let is_done =
                self.knows_bucket().await && self.is_scanned(CLAIMS, bucket.address()).await;
            if may_scan && !is_done {
                match self.scan(bucket).await {
                    Ok(recordings) => info!(
                        recordings,
                        "the catalog has all recordings of the object store"
                    ),
                    Err(why) if !std::mem::replace(&mut is_failing, true) => {
                        warn!(
                            why = why.message(),
                            "cannot list the recordings of the object store yet"
                        );
                    }
                    Err(_) => {}
                }
            }
            let enabled =
                async { while !matches!(updates.next().await, origin_raft::Update::All) {} };
            let _ = tokio::time::timeout(SCAN_EVERY, enabled).await;
        }
    }

    async fn scan(&self, bucket: &Bucket) -> Result<usize, Status> {
        self.context.note_start().await?;
        self.context.close_if_bucket_is_inherited().await?;
        self.context.bucket_logs(bucket).await?;
        let (mut scan, mut count) = (Scan::default(), 0);
        while let Some(found) = bucket.scan(&mut scan).await.map_err(bucket_error)? {
            for batch in found.chunks(WRITES) {
                let take_over = |(key, segments): &(StreamKey, Vec<Segment>)| {
                    self.passes.drive(Pass::take_over(
                        self.passes.pass_setup(key),
                        segments.clone(),
                    ))
                };
                let passes: Vec<_> = batch.iter().map(take_over).collect();
                join_all(passes)
                    .await
                    .into_iter()
                    .try_for_each(|it| it.map(drop))?;
            }
            count += found.len();
        }
        self.mark_scanned(BUCKET, bucket.address()).await?;
        self.mark_scanned(CLAIMS, bucket.address()).await?;
        Ok(count)
    }
}
