//! Repairs one recording.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use fabric::pieces;
use fabric::v1::piece_query::Purpose;
use futures_util::future::join_all;
use model::StreamKey;
use recording::repair::{Plan, Policy, Store};
use recording::{Catalog, Piece};
use tonic::Status;
use tracing::{debug, info};

use super::Repair;
use crate::recorder::bucket::Age;
use crate::recorder::catalog::{self, Row};
use crate::recorder::lock;
use crate::recorder::stores::Peer;

/// What is done about a recording. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    /// Removes what was deleted or replaced.
    Tidy,
    /// Updates the catalog, and counts missing copies.
    Count,
    /// Makes them.
    Copy,
}

/// What all stores have of a recording.
pub(super) struct Gathered {
    pub(super) peers: Vec<Peer>,
    /// The folder of each peer, and then that of this origin. `None` if it does not answer.
    pub(super) folders: Vec<Option<Vec<Piece>>>,
    /// `None` if the object store does not answer.
    pub(super) uploaded: Option<Vec<Piece>>,
}

impl Gathered {
    pub(super) fn pieces(&self) -> impl Iterator<Item = Piece> {
        let lists = self.folders.iter().chain([&self.uploaded]);
        lists.flatten().flatten().copied()
    }

    fn is_all(&self) -> bool {
        self.folders
            .iter()
            .chain([&self.uploaded])
            .all(Option::is_some)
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
            self.tidy(key, false).await?;
            return self.purge(key, false).await;
        }
        let gathered = self.gather(key, &before).await?;
        let adopt = &mut |row: &mut Row| {
            let is_all = gathered.is_all() && row.version == before.version;
            row.catalog.adopt(gathered.pieces(), is_all);
            row.catalog.renumber(gathered.pieces(), is_all);
        };
        let mut row = before.clone();
        adopt(&mut row);
        let has_garbage = !row.catalog.garbage(gathered.pieces()).is_empty();
        if has_garbage || row.catalog != before.catalog {
            raft.barrier().await?;
            row = catalog::update(raft, key, adopt).await?;
        }
        let plan = self.plan(key, &row.catalog, &gathered);
        if !plan.garbage.is_empty() {
            self.tidy(key, true).await?;
        }
        let missing = match work {
            Work::Copy => plan.missing() - self.copy(key, &plan, &gathered.peers).await,
            Work::Tidy | Work::Count => plan.missing(),
        };
        let was_missing = {
            let missing_in = &mut lock(&self.0.state).missing;
            match missing {
                0 => missing_in.remove(key),
                _ => missing_in.insert(key.clone(), missing),
            }
        };
        if missing > 0 && was_missing.is_none() {
            self.0.sweep.notify_one();
        }
        let uploaded = gathered.uploaded.into_iter().flatten();
        self.purge(key, !row.catalog.garbage(uploaded).is_empty())
            .await
    }

    /// Folders are listed before the object store, since segments move there.
    pub(super) async fn gather(&self, key: &StreamKey, row: &Row) -> Result<Gathered, Status> {
        let setup = &self.0.setup;
        let peers = setup.stores.peers();
        let peers = peers.ok_or_else(|| Status::unavailable("this origin is no member"))?;
        let list = async |peer: &Peer| {
            peer.health?;
            peer.inventory(key, false).await.ok()
        };
        let (mut folders, own) =
            tokio::join!(join_all(peers.iter().map(list)), self.inventory(key));
        folders.push(Some(own?));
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
            uploaded,
        })
    }

    /// The whole segments of a stream in the folder of this origin.
    pub(crate) async fn inventory(&self, key: &StreamKey) -> Result<Vec<Piece>, Status> {
        let key = key.clone();
        self.with_folder(move |folder| folder.whole_pieces(&key))
            .await
    }

    /// Removes what was deleted or replaced from the folder. `is_expected`: also if this origin does not know of any yet.
    pub(crate) async fn tidy(&self, key: &StreamKey, is_expected: bool) -> Result<(), Status> {
        let (raft, of) = (&self.0.setup.raft, key.clone());
        let pieces = self.with_folder(move |folder| folder.pieces(&of)).await?;
        let garbage = async || {
            let row = catalog::read(raft, key).await?;
            let garbage = row.map(|row| row.catalog.garbage(pieces.iter().copied()));
            Ok::<_, Status>(garbage.unwrap_or_default())
        };
        if pieces.is_empty() || !is_expected && garbage().await?.is_empty() {
            return Ok(());
        }
        raft.barrier().await?;
        let (garbage, of) = (garbage().await?, key.clone());
        let remove = self.with_folder(move |folder| folder.remove(&of, &garbage));
        if let segments @ 1.. = remove.await? {
            info!(stream = %key, segments, "removed deleted or replaced recording segments");
        }
        Ok(())
    }

    /// The same for the object store. The leader does it for a row that says so, and any origin that `has_seen` some.
    pub(super) async fn purge(&self, key: &StreamKey, has_seen: bool) -> Result<(), Status> {
        let setup = &self.0.setup;
        let Some(bucket) = &setup.bucket else {
            return Ok(());
        };
        let Some(before) = catalog::read(&setup.raft, key).await? else {
            return Ok(());
        };
        let recording = &before.catalog.recording;
        if !(has_seen || recording.has_garbage && setup.lead.borrow().here) {
            return Ok(());
        }
        let listed = bucket.list(key, Some(recording), Age::Now).await;
        if let Some(problem) = listed.problem {
            return Err(Status::unavailable(problem.to_string()));
        }
        setup.raft.barrier().await?;
        let row = catalog::read(&setup.raft, key).await?;
        let garbage = row.map(|row| row.catalog.garbage(listed.pieces.iter().copied()));
        let removed = bucket.remove(key, &garbage.unwrap_or_default()).await;
        removed.map_err(|error| Status::unavailable(error.to_string()))?;
        let purged = &mut |row: &mut Row| {
            let now = &mut row.catalog.recording;
            now.has_garbage &= now.revision() != recording.revision();
        };
        catalog::update(&setup.raft, key, purged).await.map(drop)
    }

    fn plan(&self, key: &StreamKey, catalog: &Catalog, gathered: &Gathered) -> Plan {
        let setup = &self.0.setup;
        let names = gathered.peers.iter().map(|peer| peer.name.as_str());
        let stores = names.chain([setup.raft.name()]).zip(&gathered.folders);
        let stores = stores.map(|(name, pieces)| Store {
            name,
            pieces: pieces.clone(),
        });
        let stores: Vec<_> = stores.collect();
        let max_age = setup.rules.of(key).max_age;
        let expired = node::clock::since_1970()
            .saturating_sub(max_age)
            .as_millis();
        let expired = u64::try_from(expired).ok().filter(|_| !max_age.is_zero());
        let healths = gathered.peers.iter().filter_map(|peer| peer.health);
        let evicted = healths.map(|health| health.evicted_ms);
        let own = self.0.evicted_ms.load(Ordering::Relaxed);
        let policy = Policy {
            // Segments leave the folders once the object store has them.
            copies: match setup.bucket {
                Some(_) => 1,
                None => pieces::copies_of(setup.copies, stores.len()),
            },
            kept_since_ms: evicted.chain(expired).fold(own, u64::max),
        };
        Plan::new(key, catalog, (&stores, gathered.peers.len()), policy)
    }

    /// Returns how many copies were made.
    async fn copy(&self, key: &StreamKey, plan: &Plan, peers: &[Peer]) -> u64 {
        // An origin that restarts comes back with its copies.
        let after = self.0.setup.after;
        let may_return = |peer: &Peer| peer.health.is_none() && peer.seen.elapsed() < after;
        if peers.iter().any(may_return) {
            return 0;
        }
        let (mut made, mut failed) = (0, vec![false; peers.len()]);
        for shortage in &plan.shortages {
            if shortage.targets.iter().all(|target| failed[*target]) {
                continue;
            }
            let (of, piece) = (key.clone(), shortage.piece);
            let Ok(file) = self
                .with_folder(move |folder| folder.read(&of, &piece))
                .await
            else {
                continue;
            };
            let (data, mut missing) = ([Bytes::from(file)], shortage.missing);
            for target in shortage.targets.iter().copied() {
                if missing == 0 || failed[target] {
                    continue;
                }
                let peer = &peers[target];
                match peer.store((key, &piece), &data, Purpose::Repair).await {
                    Ok(()) => (made, missing) = (made + 1, missing - 1),
                    Err(why) => {
                        debug!(origin = peer.name, why = why.message(), %piece, "no copy there");
                        failed[target] = true;
                    }
                }
            }
        }
        if made > 0 {
            info!(stream = %key, copies = made, "restored copies of recording segments");
        }
        made
    }
}
