//! Carries out the [steps](Step) of one pass with the Raft log, the folder, the other origins and the object store.

use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fabric::v1::SegmentQuery;
use fabric::v1::inventory_query::Before as Asked;
use fabric::v1::segment_query::Purpose;
use futures_util::future::join_all;
use model::StreamKey;
use recording::manifest::{Held, Manifest};
use recording::repair::pass::{Answer, Before, Extent, Place, Step, outlined};
use recording::{Folds, Owner, Recording, Segment, seal};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tonic::Status;
use tracing::debug;

use super::Passes;
use crate::catalog;
use crate::repair::context::{bucket_error, no_member};
use crate::store::bucket::{Age, Bucket, Logs, Proof};
use crate::store::folder::{Folder, Vouched};
use crate::store::peers::Peer;

/// Shorter pauses add up, because a timer rounds each one up to a millisecond.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// What later steps of a pass need from earlier ones.
pub(super) struct Steps<'a> {
    passes: &'a Passes,
    key: StreamKey,
    /// The present extent of the pass.
    pub(super) extent: Extent,
    /// The folds in the last answer.
    pub(super) folds: Folds,
    owed_pause: Duration,
    /// From [`Step::ReadMembers`].
    peers: Vec<Peer>,
    /// From [`Step::ReadNeighbours`].
    logs: Logs,
    /// From [`Step::ReadEvidence`] in the object store.
    proof: Option<Proof>,
    /// Read once for all [`Step::Verify`].
    manifest: Option<Arc<Manifest>>,
    bucket_lock: Option<OwnedMutexGuard<()>>,
}

impl<'a> Steps<'a> {
    pub(super) fn new(passes: &'a Passes, key: StreamKey, extent: Extent) -> Self {
        Self {
            passes,
            key,
            extent,
            folds: Folds::new(),
            owed_pause: Duration::ZERO,
            peers: Vec::new(),
            logs: Logs::default(),
            proof: None,
            manifest: None,
            bucket_lock: None,
        }
    }

    /// `row` is the pass's row. It says which indexes of the object store are valid.
    pub(super) async fn carry_out(
        &mut self,
        step: Step,
        row: &Recording,
    ) -> Result<Answer, Status> {
        let (setup, key) = (&self.passes.context.setup, &self.key);
        let (done, walls) = (|()| Answer::Done, self.extent.walls());
        match step {
            Step::Barrier => setup.raft.barrier().await.map(done),
            Step::ReadRow => Ok(Answer::Row(
                catalog::read(&setup.raft, key).await?.map(Into::into),
            )),
            Step::WriteRow { version, recording } => {
                let is_written = self
                    .passes
                    .losses
                    .write_row(key, version, recording)
                    .await?;
                Ok(if is_written {
                    Answer::Done
                } else {
                    Answer::Conflict
                })
            }
            Step::ReadMembers => {
                self.peers = setup.stores.peers().ok_or_else(no_member)?;
                Ok(Answer::Members(self.passes.context.members(&self.peers)))
            }
            Step::ListFolders(before) => self.list_folders(before).await,
            Step::TidyOthers => {
                let peers = self.peers.iter();
                let all = join_all(peers.map(|it| it.inventory(key, Asked::Tidy, Extent::Outline)));
                all.await
                    .into_iter()
                    .try_for_each(|it| it.map(drop))
                    .map(done)
            }
            Step::Survey => self.survey().await.map(Answer::Survey),
            Step::List(Place::Folder) => {
                let listed = self.in_folder(move |it, key| it.segments(key, &walls));
                listed.await.map(Answer::Listed)
            }
            Step::List(Place::Bucket) => {
                let listed = self.bucket()?.list(key, Some(row), Age::Now).await;
                match listed.problem {
                    Some(problem) => Err(Status::unavailable(problem.to_string())),
                    None => Ok(Answer::Listed(listed.segments.segments(&walls, usize::MAX))),
                }
            }
            Step::ReadOwner(place, segment) => self.read_owner(place, segment).await,
            Step::ClaimFiles(segments) => {
                let claimed = self.in_folder(move |it, key| {
                    it.claim(key, segments)
                        .and_then(|()| it.recall(key, &walls))
                });
                claimed.await.map(Answer::Survey)
            }
            Step::ClaimObjects(segments) => {
                let claimed = self
                    .bucket()?
                    .claim(key, setup.folder.log(), &segments)
                    .await;
                claimed.map(done).map_err(bucket_error)
            }
            Step::Index(segments) => {
                let indexed = self.bucket()?.index(key, row, &segments).await;
                indexed.map(done).map_err(bucket_error)
            }
            Step::Forget(segments) => self
                .in_folder(move |it, key| it.forget(key, &segments))
                .await
                .map(done),
            Step::Fetch(held, from) => self.fetch(held, self.peer(from)?).await.map(done),
            Step::ReadFile(segment) => self.read_file(segment).await.map(Answer::File),
            Step::Send(held, to, file) => self.send(held, self.peer(to)?, file).await.map(done),
            Step::LockBucket => {
                self.bucket_lock = Some(self.bucket_mutex().lock_owned().await);
                Ok(Answer::Done)
            }
            Step::UnlockBucket => {
                self.bucket_lock = None;
                Ok(Answer::Done)
            }
            Step::ReadNeighbours => {
                self.logs = self.passes.context.bucket_logs(self.bucket()?).await?;
                Ok(Answer::Neighbours(self.logs.neighbours.clone()))
            }
            Step::ReadEvidence(Place::Folder, segments) => self
                .in_folder(|it, key| it.evidence(key, segments))
                .await
                .map(Answer::Evidence),
            Step::ReadEvidence(Place::Bucket, segments) => {
                let proof = self.bucket()?.proof(key, &self.logs, segments).await;
                let proof = self.proof.insert(proof.map_err(bucket_error)?);
                Ok(Answer::Evidence(std::mem::take(&mut proof.evidence)))
            }
            Step::Discard(place, segments) => {
                self.discard(place, segments).await.map(Answer::Removed)
            }
            Step::ReleaseClaims { removed, remaining } => {
                let proof = self.proof.take().ok_or_else(|| unknown("claims"))?;
                let released = self.bucket()?.release(proof, &removed, &remaining).await;
                released.map(done).map_err(bucket_error)
            }
            Step::Verify(segment) => self.verify(segment).await,
            Step::Pause(time) => {
                self.owed_pause += time;
                if self.owed_pause >= PAUSE_MIN {
                    tokio::time::sleep(std::mem::take(&mut self.owed_pause)).await;
                }
                Ok(Answer::Done)
            }
        }
    }

    async fn survey(&mut self) -> Result<Vec<Held>, Status> {
        let walls = self.extent.walls();
        if self.extent != Extent::Outline {
            return self.in_folder(move |it, key| it.survey(key, &walls)).await;
        }
        let (outline, damaged) = self.in_folder(Folder::outline).await?;
        self.folds = outline.folds;
        Ok(outlined(outline.segments, &damaged))
    }

    async fn list_folders(&mut self, before: Before) -> Result<Answer, Status> {
        let before = match before {
            Before::Nothing => Asked::Nothing,
            Before::Tidy => Asked::Tidy,
            Before::Claim => Asked::Claim,
            Before::Verify => Asked::Verify,
        };
        let list = async |peer: &Peer| {
            peer.health?;
            peer.inventory(&self.key, before, self.extent).await.ok()
        };
        let others = join_all(self.peers.iter().map(list));
        let own = self.passes.inventory(&self.key, before, self.extent);
        let (others, own) = tokio::join!(others, own);
        let (own, mut folds) = own?;
        let mut without_folds = |(inventory, mut more): (_, Folds)| {
            folds.append(&mut more);
            inventory
        };
        let others = others
            .into_iter()
            .map(|it| it.map(&mut without_folds))
            .collect();
        self.folds = folds;
        Ok(Answer::Folders { others, own })
    }

    async fn read_owner(&self, place: Place, segment: Segment) -> Result<Answer, Status> {
        let sealed = match place {
            Place::Folder => {
                self.in_folder(move |it, key| Ok(it.sealed_by(key, &segment)))
                    .await?
            }
            Place::Bucket => {
                let sealed = self.bucket()?.sealed_by(&self.key, &segment).await;
                sealed.map_err(bucket_error)?
            }
        };
        let own = self.passes.context.setup.folder.log();
        Ok(Answer::Owner(Owner::of(sealed, own, &[])))
    }

    /// A copy that fails is no fault of this folder: the other origin's file may be the bad one.
    async fn fetch(&self, held: Held, from: &Peer) -> Result<(), Status> {
        let (key, segment) = (self.key.clone(), held.segment);
        let file = from.read(&key, &segment).await?;
        let stored = self.passes.context.setup.folder.in_thread(move |folder| {
            let checksum = seal::verify(&segment, &file, || folder.checksum(&key, &segment));
            let vouched = Vouched {
                checksum: checksum.map_err(io::Error::other)?,
                stored_ms: Some(held.stored_ms.max(segment.wall_ms)),
            };
            folder.put(&key, &segment, &[file], Some(vouched))
        });
        stored.await.map_err(|error| {
            debug!(origin = from.name, %error, %segment, "no copy from there");
            Status::unavailable(error.to_string())
        })
    }

    /// A file that is gone is no fault of the folder: it may just have been removed.
    async fn read_file(&self, segment: Segment) -> Result<Option<Bytes>, Status> {
        let (folder, key) = (&self.passes.context.setup.folder, self.key.clone());
        match folder.in_thread(move |it| it.read(&key, &segment)).await {
            Ok(file) => Ok(Some(file.into())),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }

    async fn send(&self, held: Held, to: &Peer, file: Bytes) -> Result<(), Status> {
        let details = SegmentQuery {
            stored_ms: held.stored_ms,
            ..Purpose::Repair.into()
        };
        let (segment, data) = (held.segment, [file]);
        let stored = to.store((&self.key, &segment), &data, details).await;
        stored.inspect_err(
            |why| debug!(origin = to.name, why = why.message(), %segment, "no copy there"),
        )
    }

    async fn discard(&self, place: Place, segments: Vec<Segment>) -> Result<u64, Status> {
        if place == Place::Folder {
            return self
                .in_folder(move |it, key| it.discard(key, &segments))
                .await;
        }
        let setup = &self.passes.context.setup;
        let removed = if setup.settings.keep_trash.is_zero() && setup.folder.may_delete() {
            self.bucket()?.remove(&self.key, &segments).await
        } else {
            self.bucket()?.discard(&self.key, &segments).await
        };
        removed
            .map(|()| segments.len() as u64)
            .map_err(bucket_error)
    }

    async fn verify(&mut self, segment: Segment) -> Result<Answer, Status> {
        let manifest = match self.manifest.clone() {
            Some(manifest) => manifest,
            None => Arc::new(match self.extent {
                Extent::Day(day) => {
                    self.in_folder(move |it, key| it.manifest_of(key, &[day].into()))
                        .await?
                }
                Extent::All | Extent::Outline => self.in_folder(Folder::manifest).await?,
            }),
        };
        self.manifest = Some(manifest.clone());
        let began = Instant::now();
        let is_whole = self
            .in_folder(move |it, key| it.scrub(key, &segment, &manifest))
            .await?;
        let took = began.elapsed();
        Ok(Answer::Verified { is_whole, took })
    }

    async fn in_folder<T: Send + 'static>(
        &self,
        act: impl FnOnce(&Folder, &StreamKey) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let key = self.key.clone();
        self.passes
            .context
            .with_folder(move |it| act(it, &key))
            .await
    }

    fn bucket(&self) -> Result<&'a Arc<Bucket>, Status> {
        (self.passes.context.setup.bucket.as_ref()).ok_or_else(|| unknown("object store"))
    }

    fn peer(&self, node: u64) -> Result<&Peer, Status> {
        let mut peers = self.peers.iter();
        peers
            .find(|it| it.node.0.get() == node)
            .ok_or_else(|| unknown("origin"))
    }

    fn bucket_mutex(&self) -> Arc<Mutex<()>> {
        let mut all = self.passes.bucket_locks.lock();
        all.retain(|_, it| it.strong_count() > 0);
        let shared = all
            .get(&self.key)
            .and_then(Weak::upgrade)
            .unwrap_or_default();
        all.insert(self.key.clone(), Arc::downgrade(&shared));
        shared
    }
}

/// A step names something that no earlier step has provided.
fn unknown(what: &str) -> Status {
    Status::internal(format!("a step of the repair lacks its {what}"))
}
