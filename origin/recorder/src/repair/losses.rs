//! Keeps the rows about [media that is in no store](recording::presence).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ledger::tables::{Draft, Schema, Write};
use model::{LogIndex, StreamKey};
use node::clock::now_ms;
use recording::presence::{Expected, Expired, Losses};
use recording::repair::Schedule;
use recording::{Recording, Segment, retention};
use tonic::Status;

use super::context::{Context, bucket_error};
use super::findings::SHOWN_MAX;
use crate::catalog::{self, Row, stream_named};
use crate::store::bucket::Bucket;

/// How often the rows of losses are read for the problems.
const READ_EVERY: Duration = Duration::from_secs(1);

/// How long retention waits for the Raft log. A full disk must be freed without a majority, too.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

/// The shortest time for which a lifecycle rule keeps an object.
pub(super) const LIFECYCLE_MS: u64 = 86_400_000;

/// The Raft log with this name has written a [sentinel](Bucket::write_sentinel).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HasSentinel(pub(super) u64);

impl Schema for HasSentinel {
    const TABLE: &'static str = "bucket-sentinel";

    fn encode(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_be_bytes())
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self(u64::from_be_bytes(*bytes.first_chunk()?)))
    }
}

#[derive(Clone)]
pub struct LossRows {
    pub(super) context: Arc<Context>,
}

impl LossRows {
    /// What the stores should have of a recording now. `None` if the cluster has no catalog yet.
    pub async fn expected(&self, key: &StreamKey) -> Result<Option<Expected>, Status> {
        self.context.setup.raft.barrier().await?;
        let Some(row) = catalog::read(&self.context.setup.raft, key).await? else {
            return Ok(None);
        };
        let mut expected = self.expected_by(key, row);
        self.allow_for_lifecycle(&mut expected).await?;
        Ok(Some(expected))
    }

    /// The recordings that may lack media. The catalog does not list those that lack all of it.
    pub fn streams_with_losses(&self) -> Vec<StreamKey> {
        let tables = self.context.setup.raft.tables();
        tables.keys::<Losses>("").filter_map(stream_named).collect()
    }

    /// Writes a row that a pass has changed, together with what the row has lost or regained. Returns false after a conflict.
    pub(super) async fn write_row(
        &self,
        key: &StreamKey,
        version: LogIndex,
        found: Option<Recording>,
    ) -> Result<bool, Status> {
        let (raft, name) = (&self.context.setup.raft, key.to_string());
        let write = Write::new(&name, version, found.as_ref());
        let (tables, row) = (raft.tables(), catalog::read(raft, key).await?);
        let is_current = tables.get::<Recording>(&name).version == version;
        let Some(row) = row.filter(|it| is_current && it.version == version) else {
            return Ok(false);
        };
        let (mut expected, mut draft) = (self.expected_by(key, row), Draft::new(&tables));
        expected.losses = draft.get(&name).unwrap_or_default();
        let after = found.clone().unwrap_or_default();
        if !expected.compare(&after).is_empty() {
            self.allow_for_lifecycle(&mut expected).await?;
        }
        let losses = Some(expected.compare(&after)).filter(|it| !it.is_empty());
        draft.put(&name, losses.as_ref());
        if losses.is_none() && after.summary().is_none() {
            draft.put::<Expired>(&name, None);
        }
        if draft.changed().next().is_none() {
            return raft.write(write).await;
        }
        draft.put(&name, found.as_ref());
        raft.commit(draft).await
    }

    /// Retention is about to remove these segments. Without a majority, the Raft log learns of that later.
    pub(super) async fn note_expiry(&self, key: &StreamKey, segments: &[Segment]) {
        let is_only = {
            let unwritten = &mut self.context.findings.lock().unwritten_expiries;
            let known = unwritten.entry(key.clone()).or_default();
            *known = Expired::of(segments).max(*known);
            unwritten.len() == 1
        };
        // Otherwise an earlier write has failed, and each stream would wait for the timeout.
        if is_only {
            self.write_expiries().await;
        }
    }

    async fn write_expiries(&self) {
        let unwritten = self.context.findings.lock().unwritten_expiries.clone();
        for (key, expired) in unwritten {
            let name = key.to_string();
            let written = self
                .context
                .setup
                .raft
                .update(&name, |it| it.max(Some(expired)));
            if !matches!(tokio::time::timeout(LOG_TIMEOUT, written).await, Ok(Ok(()))) {
                return;
            }
            let unwritten = &mut self.context.findings.lock().unwritten_expiries;
            if unwritten.get(&key) == Some(&expired) {
                unwritten.remove(&key);
            }
        }
    }

    /// Whether the repair has found that media of a recording is in no store.
    #[must_use]
    pub fn has_losses(&self, key: &StreamKey, row: &Row) -> bool {
        let losses = self
            .context
            .setup
            .raft
            .tables()
            .get::<Losses>(&key.to_string());
        losses.row.is_some() && self.expected_by(key, row.clone()).missing().is_some()
    }

    fn expected_by(&self, key: &StreamKey, row: Row) -> Expected {
        let (tables, name) = (self.context.setup.raft.tables(), key.to_string());
        let noted = tables.get::<Expired>(&name).row;
        let unwritten = self
            .context
            .findings
            .lock()
            .unwritten_expiries
            .get(key)
            .copied();
        // An origin without a majority removes segments without a note.
        let max_age_ms = self
            .context
            .max_age(key)
            .as_millis()
            .try_into()
            .unwrap_or(u64::MAX);
        let by_age = retention::expired_before(Some(now_ms()), max_age_ms);
        let noted = noted.max(unwritten).unwrap_or_default();
        Expected {
            catalog: row.catalog,
            losses: tables.get(&name).row.unwrap_or_default(),
            expired_ms: by_age.max(noted.0),
            lifecycle_ms: 0,
        }
    }

    /// The lifecycle rules of a bucket are not known. Any may have removed old segments, unless the sentinel is gone, too.
    async fn allow_for_lifecycle(&self, expected: &mut Expected) -> Result<(), Status> {
        let lifecycle_ms = now_ms().saturating_sub(LIFECYCLE_MS);
        let summary = expected.catalog.recording.summary();
        if let Some(bucket) = &self.context.setup.bucket
            && summary.is_some_and(|it| it.began_ms < lifecycle_ms)
            && self.sentinel(bucket).await?.is_ok()
        {
            expected.lifecycle_ms = lifecycle_ms;
        }
        Ok(())
    }

    /// When the sentinel was written, or 0 if there has been none yet. The inner error says that the sentinel is gone.
    pub(super) async fn sentinel(&self, bucket: &Bucket) -> Result<Result<u64, ()>, Status> {
        let log = self.context.learn_log().await?;
        if self.context.setup.raft.tables().get("").row != Some(HasSentinel(log)) {
            return Ok(Ok(0));
        }
        let written_ms = bucket.sentinel(log).await.map_err(bucket_error)?;
        Ok(written_ms.ok_or(()))
    }

    /// The leader reports the losses, and removes the rows of those that have ended.
    pub(super) async fn watch_losses(self) {
        let (setup, mut has_led) = (&self.context.setup, false);
        loop {
            self.write_expiries().await;
            let (mut missing, leads) = (Vec::new(), setup.lead.borrow().here);
            if !std::mem::replace(&mut has_led, leads) && leads {
                // Only the leader's sweep looks at rows without files, and the first sweep may precede the election.
                self.context.change(Schedule::sweep_soon);
            }
            let keys = leads.then(|| self.streams_with_losses());
            for key in keys.into_iter().flatten().take(SHOWN_MAX) {
                let Ok(Some(row)) = catalog::read(&setup.raft, &key).await else {
                    continue;
                };
                let (expected, name) = (self.expected_by(&key, row), key.to_string());
                if let Some(lacking) = expected.missing() {
                    missing.push((key, lacking));
                } else {
                    let remove = |row: Option<Losses>| row.filter(|it| *it != expected.losses);
                    let _ =
                        tokio::time::timeout(LOG_TIMEOUT, setup.raft.update(&name, remove)).await;
                }
            }
            self.context.findings.lock().missing = missing;
            tokio::time::sleep(READ_EVERY).await;
        }
    }
}
