//! Carries out the [verdicts](recording::Catalog::verdict) on segments that are not played.

use std::sync::{Arc, Weak};

use fabric::v1::inventory_query::Before;
use futures_util::future::join_all;
use model::StreamKey;
use recording::repair::Digest;
use recording::{Catalog, Piece, Verdicts};
use tonic::Status;
use tracing::info;

use super::Repair;
use super::report::{LeftAlone, Place};
use super::stream::{Work, bucket_error};
use crate::bucket::Age;
use crate::catalog::{self, Row};
use origin_raft::not_enabled;

/// Segments of another server that wait for their adoption.
pub(super) struct Strays {
    pieces: Vec<Piece>,
    /// Of the row that has judged them.
    revision: u64,
}

impl Strays {
    fn of(pieces: Vec<Piece>, catalog: &Catalog) -> Option<Self> {
        let revision = catalog.recording.revision();
        (!pieces.is_empty()).then_some(Self { pieces, revision })
    }
}

impl Repair {
    async fn current_catalog(&self, key: &StreamKey) -> Result<Catalog, Status> {
        let raft = &self.0.setup.raft;
        raft.barrier().await?;
        Ok(catalog::read(raft, key)
            .await?
            .ok_or_else(not_enabled)?
            .catalog)
    }

    fn note_left(&self, key: &StreamKey, place: Place, left: LeftAlone) {
        self.0.state.lock().findings.note_left(key, place, left);
    }

    /// An origin that has just returned may repair a segment before it learns of the deletion. Without this, the new copy
    /// would stay until the next rescan.
    pub async fn tidy_if_deleted(&self, key: &StreamKey, piece: Piece) {
        if let Ok(Some(row)) = catalog::read(&self.0.setup.raft, key).await
            && !row.catalog.garbage([piece]).is_empty()
        {
            self.queue(key, Work::Tidy);
        }
    }

    /// Moves what was deleted or replaced from the folder to the trash. `is_expected`: also if this origin does not know of any
    /// yet.
    pub(super) async fn tidy(
        &self,
        key: &StreamKey,
        is_expected: bool,
    ) -> Result<Option<Strays>, Status> {
        let of = key.clone();
        let all = self.with_folder(move |folder| folder.pieces(&of)).await?;
        let known = catalog::read(&self.0.setup.raft, key).await?;
        let is_tidy = |row: Row| !is_expected && row.catalog.unplayed(&all) == 0;
        if all.is_empty() || known.is_none_or(is_tidy) {
            self.note_left(key, Place::Folder, LeftAlone::default());
            return Ok(None);
        }
        let (garbage, of) = (
            self.current_catalog(key)
                .await?
                .garbage(all.iter().copied()),
            key.clone(),
        );
        let evidence = self
            .with_folder(move |it| it.evidence(&of, garbage))
            .await?;
        let catalog = self.current_catalog(key).await?;
        let Verdicts {
            removed,
            strays,
            left,
        } = catalog.verdicts(&all, &evidence);
        let strays = Strays::of(strays, &catalog);
        self.note_left(
            key,
            Place::Folder,
            LeftAlone {
                segments: left,
                hash: 0,
            },
        );
        let of = key.clone();
        if let segments @ 1.. = self
            .with_folder(move |it| it.discard(&of, &removed))
            .await?
        {
            info!(stream = %key, segments, "removed deleted or replaced recording segments");
        }
        Ok(strays)
    }

    /// The same for the object store. The leader does it for a row that says so, and any origin that `has_seen` some.
    pub(super) async fn purge(
        &self,
        key: &StreamKey,
        has_seen: bool,
    ) -> Result<Option<Strays>, Status> {
        let setup = &self.0.setup;
        let Some(bucket) = &setup.bucket else {
            return Ok(None);
        };
        let Some(before) = catalog::read(&setup.raft, key).await? else {
            return Ok(None);
        };
        let (recording, was_left) = (
            &before.catalog.recording,
            self.0.state.lock().findings.left(key, Place::Bucket),
        );
        if !(has_seen || was_left.segments > 0 || recording.has_garbage && setup.lead.borrow().here)
        {
            return Ok(None);
        }
        let _purging = self.purge_lock(key).lock_owned().await;
        let listed = bucket.list(key, Some(recording), Age::Now).await;
        if let Some(problem) = listed.problem {
            return Err(Status::unavailable(problem.to_string()));
        }
        let catalog = self.current_catalog(key).await?;
        let garbage = catalog.garbage(listed.pieces.iter().copied());
        let (mut left, mut strays) = (LeftAlone::default(), None);
        if !garbage.is_empty() {
            let logs = self.bucket_logs(bucket).await?;
            let names = garbage.iter().flat_map(|it| [it.wall_ms, it.bytes]);
            let numbers = names.chain(logs.neighbours.iter().copied());
            left.hash = numbers.fold(catalog.recording.revision(), Digest::mix);
            // Any viewer can cause this work, and it takes a request for each segment.
            if left.hash == was_left.hash {
                return Ok(None);
            }
            let proof = bucket
                .proof(key, &logs, garbage)
                .await
                .map_err(bucket_error)?;
            let catalog = self.current_catalog(key).await?;
            let verdicts = catalog.verdicts(&listed.pieces, &proof.evidence);
            let removed = &verdicts.removed;
            match setup.settings.keep_trash.is_zero() {
                true => bucket.remove(key, removed).await,
                false => bucket.discard(key, removed).await,
            }
            .map_err(bucket_error)?;
            let mut rest = listed.pieces.to_vec();
            rest.retain(|piece| removed.binary_search(piece).is_err());
            bucket
                .release(proof, removed, &rest)
                .await
                .map_err(bucket_error)?;
            (left.segments, strays) = (verdicts.left, Strays::of(verdicts.strays, &catalog));
            if strays.is_some() {
                left.hash = 0;
            }
        }
        self.note_left(key, Place::Bucket, left);
        let purged = &mut |row: &mut Row| {
            let now = &mut row.catalog.recording;
            now.has_garbage &= now.revision() != recording.revision();
        };
        catalog::update(&setup.raft, key, purged).await?;
        Ok(strays)
    }

    /// A deletion and the repair both purge a stream. Without the lock, each would copy its segments to the trash.
    fn purge_lock(&self, key: &StreamKey) -> Arc<tokio::sync::Mutex<()>> {
        let mut purges = self.0.purges.lock();
        purges.retain(|_, it| it.strong_count() > 0);
        let shared = purges.get(key).and_then(Weak::upgrade).unwrap_or_default();
        purges.insert(key.clone(), Arc::downgrade(&shared));
        shared
    }

    /// Makes another server's segments part of the recording, once all origins have removed what was deleted.
    pub(super) async fn adopt(&self, key: &StreamKey, strays: Strays) -> Result<(), Status> {
        let peers = self.0.setup.stores.peers().unwrap_or_default();
        if peers.iter().any(|peer| peer.health.is_none()) {
            return Ok(());
        }
        let tidied = join_all(peers.iter().map(|peer| peer.inventory(key, Before::Tidy))).await;
        if tidied.iter().any(Result::is_err) {
            return Ok(());
        }
        let mut is_due = false;
        let revive = &mut |row: &mut Row| {
            if row.catalog.recording.revision() == strays.revision {
                row.catalog.revive(strays.pieces.iter().copied());
            }
            is_due = row.catalog.recording.revision() != strays.revision;
        };
        let row = catalog::update(&self.0.setup.raft, key, revive).await?;
        if let segments @ 1.. = row.catalog.kept(strays.pieces.iter().copied()).len() {
            info!(stream = %key, segments, "adopted recording segments that no deletion has meant");
        }
        if is_due {
            self.check(key);
        }
        Ok(())
    }

    /// What fails here is done by the sweep.
    pub(super) async fn remove_everywhere(&self, key: &StreamKey) {
        let mut peers = self.0.setup.stores.peers().unwrap_or_default();
        peers.retain(|peer| peer.health.is_some());
        let others = join_all(peers.iter().map(|peer| peer.inventory(key, Before::Tidy)));
        let _ = tokio::join!(others, self.tidy(key, true), self.purge(key, true));
    }
}
