//! Updates the row of one recording, and restores its copies.

use std::io;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use fabric::pieces;
use fabric::v1::PieceQuery;
use fabric::v1::inventory_query::Before;
use fabric::v1::piece_query::Purpose;
use futures_util::future::join_all;
use model::StreamKey;
use recording::manifest::{Condition, Held};
use recording::repair::{Digest, Plan, Policy, Shortage, Survey};
use recording::{Catalog, Owner, Piece, seal};
use tonic::Status;
use tracing::{debug, info};

use super::{FOLDER_ERROR, Repair, set_count};
use crate::bucket::Age;
use crate::catalog::{self, Row};
use crate::folder::Vouched;
use crate::stores::{Inventory, Peer};

/// What is done about a recording. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    /// Removes what was deleted or replaced.
    Tidy,
    /// Updates the catalog, replaces damaged files, and counts missing copies.
    Count,
    /// Makes them.
    Copy,
}

/// What all stores have of a recording.
pub(super) struct Gathered {
    pub(super) peers: Vec<Peer>,
    /// The folder of each peer; `None` if it does not answer.
    pub(super) folders: Vec<Option<Inventory>>,
    pub(super) own: Vec<Held>,
    /// In order; `None` if the object store does not answer.
    pub(super) uploaded: Option<Vec<Piece>>,
}

impl Gathered {
    /// All files, also damaged ones.
    pub(super) fn pieces(&self) -> impl Iterator<Item = Piece> {
        let others = self
            .folders
            .iter()
            .flatten()
            .flat_map(|it| [&it.offered, &it.damaged]);
        let own = self
            .own
            .iter()
            .filter(|it| it.condition != Condition::Vanished);
        let listed = others.chain(&self.uploaded).flatten().copied();
        listed.chain(own.map(|it| it.piece))
    }

    pub(super) fn has_all_folders(&self) -> bool {
        self.folders.iter().all(Option::is_some)
    }

    fn is_all(&self) -> bool {
        self.has_all_folders() && self.uploaded.is_some()
    }

    fn is_uploaded(&self, piece: &Piece) -> bool {
        self.uploaded
            .as_ref()
            .is_some_and(|it| it.binary_search(piece).is_ok())
    }

    fn held(&self, piece: &Piece) -> Option<&Held> {
        Some(&self.own[self.own.binary_search_by_key(piece, |it| it.piece).ok()?])
    }

    /// Asks the pure repair about this recording.
    pub(super) fn survey<T>(
        &self,
        (key, catalog): (&StreamKey, &Catalog),
        name: &str,
        ask: impl FnOnce(&Survey<'_>) -> T,
    ) -> T {
        let others = self.peers.iter().zip(&self.folders);
        let others: Vec<_> = others
            .map(|(peer, it)| peer.store_with(it.as_ref()))
            .collect();
        ask(&Survey {
            key,
            catalog,
            name,
            own: &self.own,
            others: &others,
        })
    }
}

impl Repair {
    pub(super) async fn handle(&self, key: &StreamKey, work: Work) -> Result<(), Status> {
        let raft = &self.0.setup.raft;
        // A row that is read first has nothing that the stores get later.
        let Some(before) = catalog::read(raft, key).await? else {
            return Ok(());
        };
        if work == Work::Tidy {
            let (here, there) = tokio::join!(self.tidy(key, false), self.purge(key, false));
            if there?.is_some() | here?.is_some() {
                self.check(key);
            }
            return Ok(());
        }
        let mut gathered = self.gather(key, &before, Before::Nothing).await?;
        let row = self.update_row(key, &before, &gathered).await?;
        // A folder that takes no changes still serves the others.
        let claimed = self.claim(key, &row.catalog, &mut gathered.own).await;
        if row.catalog.recording.revision() != before.catalog.recording.revision() {
            self.claim_uploaded(key, &row.catalog, &gathered).await?;
        }
        let missing = self.restore(key, &row.catalog, &mut gathered, work).await;
        {
            let mut state = self.0.state.lock();
            if set_count(&mut state.missing, key, missing) {
                self.0.sweep.notify_one();
            }
            if set_count(
                &mut state.unverified,
                key,
                Digest::of(&gathered.own).unverified,
            ) {
                self.0.verify.notify_one();
            }
        }
        let uploaded = gathered.uploaded.iter().flatten().copied();
        let has_seen = !row.catalog.garbage(uploaded).is_empty();
        let strays = [
            self.purge(key, has_seen).await?,
            self.tidy(key, false).await?,
        ];
        for strays in strays.into_iter().flatten() {
            self.adopt(key, strays).await?;
        }
        claimed
    }

    /// Lists in the row what was gathered after `before` was read.
    pub(super) async fn update_row(
        &self,
        key: &StreamKey,
        before: &Row,
        gathered: &Gathered,
    ) -> Result<Row, Status> {
        let raft = &self.0.setup.raft;
        let adopt = |row: &mut Row, is_all| {
            row.catalog.adopt(gathered.pieces(), is_all);
            if row.catalog.replacing(gathered.pieces()).is_empty() {
                row.catalog.renumber(gathered.pieces(), is_all);
            }
        };
        let first =
            &mut |row: &mut Row| adopt(row, gathered.is_all() && row.version == before.version);
        let mut row = before.clone();
        first(&mut row);
        let is_doubtful = gathered
            .own
            .iter()
            .any(|it| it.condition == Condition::Unclaimed)
            || !row.catalog.garbage(gathered.pieces()).is_empty()
            || !row.catalog.replacing(gathered.pieces()).is_empty();
        if !is_doubtful && row.catalog == before.catalog {
            return Ok(row);
        }
        raft.barrier().await?;
        row = catalog::update(raft, key, first).await?;
        // The newest one of this log makes the others irrelevant.
        for piece in row.catalog.replacing(gathered.pieces()).into_iter().rev() {
            if let Some(owner) = self.owner(key, piece, gathered).await? {
                let settle = &mut |row: &mut Row| {
                    row.catalog.settle(&piece, owner, gathered.pieces());
                    adopt(row, false);
                };
                row = catalog::update(raft, key, settle).await?;
            }
        }
        Ok(row)
    }

    /// `None` if only other origins have the segment. They decide then.
    async fn owner(
        &self,
        key: &StreamKey,
        piece: Piece,
        gathered: &Gathered,
    ) -> Result<Option<Owner>, Status> {
        let (setup, of) = (&self.0.setup, key.clone());
        let sealed = match &setup.bucket {
            Some(bucket) if gathered.is_uploaded(&piece) => {
                bucket.sealed_by(key, &piece).await.map_err(bucket_error)?
            }
            Some(_) | None
                if gathered
                    .held(&piece)
                    .is_some_and(|it| it.condition != Condition::Vanished) =>
            {
                self.with_folder(move |it| Ok(it.sealed_by(&of, &piece)))
                    .await?
            }
            Some(_) | None => return Ok(None),
        };
        Ok(Some(Owner::of(sealed, setup.folder.log(), &[])))
    }

    /// Claims the files that are part of the recording. The catalog must be from a read barrier after `own` was listed.
    async fn claim(
        &self,
        key: &StreamKey,
        catalog: &Catalog,
        own: &mut Vec<Held>,
    ) -> Result<(), Status> {
        let is_unclaimed = |it: &&Held| it.condition == Condition::Unclaimed;
        let mut found: Vec<_> = own.iter().filter(is_unclaimed).map(|it| it.piece).collect();
        if found.is_empty() {
            return Ok(());
        }
        let kept = catalog.kept(own.iter().map(|it| it.piece));
        found.retain(|piece| kept.binary_search(piece).is_ok());
        if !found.is_empty() {
            let key = key.clone();
            *own = self
                .with_folder(move |it| it.claim(&key, found).and_then(|()| it.survey(&key)))
                .await?;
        }
        Ok(())
    }

    /// The same for the object store.
    pub(super) async fn claim_uploaded(
        &self,
        key: &StreamKey,
        catalog: &Catalog,
        gathered: &Gathered,
    ) -> Result<(), Status> {
        let (Some(bucket), Some(uploaded)) = (&self.0.setup.bucket, &gathered.uploaded) else {
            return Ok(());
        };
        let (log, kept) = (
            self.0.setup.folder.log(),
            catalog.kept(uploaded.iter().copied()),
        );
        bucket.claim(key, log, &kept).await.map_err(bucket_error)
    }

    /// Folders are listed before the object store, since segments move there.
    pub(super) async fn gather(
        &self,
        key: &StreamKey,
        row: &Row,
        first: Before,
    ) -> Result<Gathered, Status> {
        let setup = &self.0.setup;
        let peers = setup.stores.peers();
        let peers = peers.ok_or_else(|| Status::unavailable("this origin is no member"))?;
        let list = async |peer: &Peer| {
            peer.health?;
            peer.inventory(key, first).await.ok()
        };
        let (folders, own) =
            tokio::join!(join_all(peers.iter().map(list)), self.inventory(key, first));
        let uploaded = match &setup.bucket {
            Some(bucket) => {
                let listed = bucket
                    .list(key, Some(&row.catalog.recording), Age::Now)
                    .await;
                listed.problem.is_none().then(|| listed.pieces.to_vec())
            }
            None => Some(Vec::new()),
        };
        Ok(Gathered {
            peers,
            folders,
            own: own?,
            uploaded,
        })
    }

    /// The segments of a stream in the folder of this origin.
    pub async fn inventory(&self, key: &StreamKey, first: Before) -> Result<Vec<Held>, Status> {
        self.0.comparisons.fetch_add(1, Ordering::Relaxed);
        if first == Before::Tidy {
            self.tidy(key, true).await?;
        }
        let of = key.clone();
        let mut own = match self.with_folder(move |folder| folder.survey(&of)).await {
            // The other origins make the copies again that cannot be read here.
            Err(why) if why.code() == FOLDER_ERROR => return Ok(Vec::new()),
            own => own?,
        };
        if first == Before::Claim && own.iter().any(|it| it.condition == Condition::Unclaimed) {
            let raft = &self.0.setup.raft;
            raft.barrier().await?;
            if let Some(row) = catalog::read(raft, key).await? {
                // A folder that takes no claims is reported by the sweep.
                let _ = self.claim(key, &row.catalog, &mut own).await;
            }
        }
        if first == Before::Verify {
            own.retain(|it| it.condition == Condition::Verified);
        }
        Ok(own)
    }

    /// How many of so many origins keep each segment. Segments leave the folders once the object store has them.
    pub(super) fn copies_of(&self, origins: usize) -> usize {
        match self.0.setup.bucket {
            Some(_) => 1,
            None => pieces::copies_of(self.0.setup.settings.copies, origins),
        }
    }

    /// Carries out the plan for a recording. Returns how many copies are still missing.
    async fn restore(
        &self,
        key: &StreamKey,
        catalog: &Catalog,
        gathered: &mut Gathered,
        work: Work,
    ) -> u64 {
        let (mut own, is_known) = (
            std::mem::take(&mut gathered.own),
            gathered.uploaded.is_some(),
        );
        let is_moot =
            |it: &mut Held| !it.is_offered() && (!is_known || gathered.is_uploaded(&it.piece));
        let moot: Vec<Piece> = own.extract_if(.., is_moot).map(|it| it.piece).collect();
        gathered.own = own;
        let policy = Policy {
            copies: self.copies_of(gathered.peers.len() + 1),
            expired_before_ms: self.expired_before(key, self.trusted_now(&gathered.peers)),
        };
        let plan: Plan = gathered.survey((key, catalog), self.0.setup.raft.name(), |it| {
            it.plan(policy)
        });
        self.0.state.lock().findings.note_lost(key, &plan.lost);
        let vanished = plan
            .lost
            .iter()
            .filter(|it| it.condition == Condition::Vanished);
        let forgotten: Vec<_> = vanished
            .map(|it| it.piece)
            .chain(plan.forgotten.iter().copied())
            .collect();
        let (of, replaced) = (key.clone(), if is_known { moot } else { Vec::new() });
        let has_forgotten = !forgotten.is_empty();
        if has_forgotten || !replaced.is_empty() {
            let clean = self
                .with_folder(move |it| it.discard(&of, &replaced).and(it.forget(&of, &forgotten)));
            // Without a lost segment, others may be played. The sweep reports an error.
            if clean.await.is_ok() && !plan.lost.is_empty() && has_forgotten {
                self.check(key);
            }
        }
        let mut made = 0;
        for fetch in &plan.fetches {
            made += u64::from(self.fetch(key, fetch, &gathered.peers).await);
        }
        if work == Work::Copy && !self.awaits_return(&gathered.peers) {
            made += self.send(key, &plan.shortages, &gathered.peers).await;
        }
        if made > 0 {
            info!(stream = %key, copies = made, "restored copies of recording segments");
        }
        plan.missing() - made
    }

    /// Replaces a bad copy of this origin. Returns whether that worked.
    async fn fetch(&self, key: &StreamKey, fetch: &Shortage, peers: &[Peer]) -> bool {
        let Held {
            piece, stored_ms, ..
        } = fetch.held;
        let folder = &self.0.setup.folder;
        for peer in fetch.stores.iter().map(|store| &peers[*store]) {
            let Ok(file) = peer.read(key, &piece).await else {
                continue;
            };
            let key = key.clone();
            let stored = folder.in_thread(move |folder| {
                let checksum = seal::verify(&piece, &file, || folder.checksum(&key, &piece));
                let vouched = Vouched {
                    checksum: checksum.map_err(io::Error::other)?,
                    stored_ms: Some(stored_ms.max(piece.wall_ms)),
                };
                folder.put(&key, &piece, &[file], Some(vouched))
            });
            match stored.await {
                Ok(()) => return true,
                Err(error) => debug!(origin = peer.name, %error, %piece, "no copy from there"),
            }
        }
        false
    }

    /// Returns how many copies were made.
    pub(super) async fn send(
        &self,
        key: &StreamKey,
        shortages: &[Shortage],
        peers: &[Peer],
    ) -> u64 {
        let (mut made, mut failed) = (0, vec![false; peers.len()]);
        for shortage in shortages {
            if shortage.stores.iter().all(|target| failed[*target]) {
                continue;
            }
            let (of, piece) = (key.clone(), shortage.held.piece);
            let file = match self
                .0
                .setup
                .folder
                .in_thread(move |it| it.read(&of, &piece))
                .await
            {
                Ok(file) => file,
                Err(error) => {
                    if error.kind() == io::ErrorKind::InvalidData
                        && shortage.held.condition != Condition::Unclaimed
                    {
                        self.check(key);
                    }
                    continue;
                }
            };
            let (data, mut missing) = ([Bytes::from(file)], shortage.missing);
            for target in shortage.stores.iter().copied() {
                if missing == 0 || failed[target] {
                    continue;
                }
                let details = PieceQuery {
                    stored_ms: shortage.held.stored_ms,
                    ..Purpose::Repair.into()
                };
                let peer = &peers[target];
                match peer.store((key, &piece), &data, details).await {
                    Ok(()) => (made, missing) = (made + 1, missing - 1),
                    Err(why) => {
                        debug!(origin = peer.name, why = why.message(), %piece, "no copy there");
                        failed[target] = true;
                    }
                }
            }
        }
        made
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn bucket_error(error: io::Error) -> Status {
    Status::unavailable(error.to_string())
}
