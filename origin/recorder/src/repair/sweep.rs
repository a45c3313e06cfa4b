//! Finds the recordings that need work. Origins exchange [digests](recording::repair::Digest), so a sweep costs little for each
//! recording that is in order.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::{Duration, Instant};

use fabric::v1::RecordingDigests;
use futures_util::future::join_all;
use model::StreamKey;
use recording::Recording;
use recording::repair::{Digest, Offer, preference};
use tokio::sync::{MappedMutexGuard, MutexGuard};
use tonic::Status;
use tracing::{debug, info, warn};

use super::stream::Work;
use super::{FOLDER_ERROR, REST_FACTOR, RETRY_EVERY, Repair, set_count};
use crate::catalog::{note_start, stream_named};
use crate::folder::Folder;
use crate::stores::Peer;

/// How often the whole folder is read without a reason, at most. People may add or remove files.
const RESCAN_EVERY: Duration = Duration::from_secs(60);

/// Audits that are remembered. Each running `selvage cluster wait` has one.
const AUDITS_MAX: usize = 16;

/// Digests in one message: 256 KiB.
const DIGESTS_MAX: usize = 16_384;

/// Which sweeps are due, and which are done.
#[derive(Default)]
pub(super) struct Sweeps {
    due: Option<Depth>,
    begun: u64,
    /// The number and the view of the last complete sweep.
    complete: u64,
    pub(super) view: u64,
    /// The token of each audit, and the first sweep that counts for it.
    audits: VecDeque<(u64, u64)>,
    /// By stream: a hash of the digests and the row with which the lists showed nothing to do.
    settled: HashMap<u64, u64>,
}

/// How closely a sweep looks at the folder of this origin. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Depth {
    /// At the streams that this origin has changed.
    Changed,
    /// At all files.
    Rescan,
    /// At the content of some files.
    Audit,
}

/// What the other origins have, by the hash of the stream. `None` for an origin that does not answer.
type Offers = Vec<Option<HashMap<u64, u64>>>;

impl Sweeps {
    fn want(&mut self, depth: Depth) {
        self.due = self.due.max(Some(depth));
    }

    pub(super) fn rescan(&mut self) {
        self.want(Depth::Rescan);
    }
}

fn stream_hash(key: &StreamKey) -> u64 {
    preference(key, "")
}

impl Repair {
    pub(super) fn sweep_soon(&self) {
        self.0.state.lock().sweeps.want(Depth::Changed);
        self.0.sweep.notify_one();
    }

    /// Whether a whole sweep has run since this token was first seen. A new token starts one.
    pub(super) fn is_audited(&self, token: u64) -> bool {
        let sweeps = &mut self.0.state.lock().sweeps;
        if let Some((_, needed)) = sweeps.audits.iter().find(|it| it.0 == token) {
            return sweeps.complete >= *needed;
        }
        sweeps.audits.truncate(AUDITS_MAX);
        sweeps.audits.push_front((token, sweeps.begun + 1));
        sweeps.want(Depth::Audit);
        self.0.sweep.notify_one();
        false
    }

    pub(super) async fn sweep_for_ever(self) {
        let (mut rescan_at, mut was_missing) = (Instant::now(), false);
        loop {
            let began = Instant::now();
            let (depth, number) = {
                let sweeps = &mut self.0.state.lock().sweeps;
                sweeps.begun += 1;
                let regular = (rescan_at <= began).then_some(Depth::Rescan);
                (sweeps.due.take().max(regular), sweeps.begun)
            };
            let mut next = rescan_at;
            if let Some(depth) = depth {
                match self.sweep(depth, number).await {
                    Ok(()) if depth == Depth::Changed => {}
                    Ok(()) => {
                        rescan_at =
                            Instant::now() + RESCAN_EVERY.max(REST_FACTOR * began.elapsed());
                        next = rescan_at;
                    }
                    Err(why) => {
                        debug!(why = why.message(), "the recordings are compared later");
                        self.0.state.lock().sweeps.want(depth);
                        next = Instant::now() + RETRY_EVERY.max(began.elapsed());
                    }
                }
            }
            let count = || self.0.state.lock().missing.values().sum::<u64>();
            let (began, before) = (Instant::now(), count());
            self.copy_missing().await;
            let missing = count();
            match (std::mem::replace(&mut was_missing, missing > 0), missing) {
                (false, 1..) => warn!(missing, "copies of recording segments are missing"),
                (true, 0) => info!("all recording segments have their copies again"),
                (true, 1..) | (false, 0) => {}
            }
            if missing > 0 {
                let rest = if missing < before { 0 } else { REST_FACTOR };
                next = next.min(Instant::now() + RETRY_EVERY.max(rest * began.elapsed()));
            }
            let _ = tokio::time::timeout_at(next.into(), self.0.sweep.notified()).await;
        }
    }

    async fn copy_missing(&self) {
        let Some(peers) = self.0.setup.stores.peers() else {
            return;
        };
        let view = self.view(&peers);
        let short: Vec<_> = {
            let state = self.0.state.lock();
            // The counts are out of date until the next sweep.
            if state.sweeps.view != view || self.awaits_return(&peers) {
                return;
            }
            state.missing.keys().cloned().collect()
        };
        let _ = self
            .handle_all(short.into_iter().map(|key| (key, Work::Copy)))
            .await;
    }

    /// An origin that restarts comes back with its copies.
    pub(super) fn awaits_return(&self, peers: &[Peer]) -> bool {
        let after = self.0.setup.settings.repair_after;
        peers
            .iter()
            .any(|peer| peer.health.is_none() && peer.seen.elapsed() < after)
    }

    /// Counts the copies of all recordings. They are made afterwards, so that the count is known early.
    async fn sweep(&self, depth: Depth, number: u64) -> Result<(), Status> {
        let setup = &self.0.setup;
        setup
            .raft
            .tables()
            .enabled()
            .ok_or_else(origin_raft::not_enabled)?;
        self.learn_log().await?;
        note_start(&setup.raft).await?;
        let peers = setup.stores.poll().await;
        let peers = peers.ok_or_else(|| Status::unavailable("it is no member"))?;
        let view = self.view(&peers);
        let compared = self.compare(depth, &peers).await;
        let failed = self.0.state.lock().folder_error.take();
        self.0.state.lock().is_failing = failed.is_some();
        let folder = setup.folder.path().display();
        let cause =
            |why| format!("The recordings in {folder} cannot be checked or repaired: {why}.");
        setup.error.set(failed.map(cause));
        // Other failures, such as a lost majority, have problems of their own.
        compared.or_else(|why| {
            if why.code() == FOLDER_ERROR {
                Ok(())
            } else {
                Err(why)
            }
        })?;
        self.mark_scanned(setup.raft.name(), "").await?;
        let sweeps = &mut self.0.state.lock().sweeps;
        if sweeps.view == 0 {
            // Retention waits for the claims.
            self.0.retain.notify_one();
        }
        (sweeps.complete, sweeps.view) = (number, view);
        Ok(())
    }

    async fn compare(&self, depth: Depth, peers: &[Peer]) -> Result<(), Status> {
        drop(self.digests(depth).await?);
        if depth == Depth::Audit {
            self.scrub_sample().await?;
        }
        let offers = self.offers(peers).await?;
        let digests = self.digests(Depth::Changed).await?;
        let due = self.sort_out(&digests, peers, offers.as_ref());
        drop(digests);
        let works = due.keys().map(|key| (key.clone(), Work::Count));
        self.handle_all(works.collect::<Vec<_>>()).await?;
        {
            let state = &mut *self.0.state.lock();
            let is_settled = |key: &StreamKey| !state.missing.contains_key(key);
            let settled = due.iter().filter(|(key, _)| is_settled(key));
            let settled = settled.filter_map(|(key, hash)| Some((stream_hash(key), (*hash)?)));
            state.sweeps.settled.extend(settled);
        }
        let neighbours = |folder: &Folder| folder.note_all_claimed().map(|()| folder.neighbours());
        let neighbours = self.with_folder(neighbours).await?;
        self.0.state.lock().findings.shares_folder = !neighbours.is_empty();
        Ok(())
    }

    /// `None` if digests cannot be used: a folder cannot be read, and digests of folders say nothing about a bucket.
    async fn offers(&self, peers: &[Peer]) -> Result<Option<Offers>, Status> {
        if self.0.setup.bucket.is_some() {
            return Ok(None);
        }
        let ask = async |peer: &Peer| match peer.health {
            Some(_) => peer.digests().await.map(Some),
            None => Ok(None),
        };
        match join_all(peers.iter().map(ask)).await.into_iter().collect() {
            Ok(offers) => Ok(Some(offers)),
            Err::<_, Status>(why) if why.code() == FOLDER_ERROR => Ok(None),
            Err(why) => Err(Status::unavailable(why.message())),
        }
    }

    /// Counts the copies of the recordings that the digests settle. Returns the others, each with the hash to remember if its
    /// lists show nothing to do.
    fn sort_out(
        &self,
        digests: &BTreeMap<StreamKey, Digest>,
        peers: &[Peer],
        offers: Option<&Offers>,
    ) -> BTreeMap<StreamKey, Option<u64>> {
        let (setup, copies) = (&self.0.setup, self.copies_of(peers.len() + 1));
        let (tables, mut due) = (setup.raft.tables(), BTreeMap::new());
        let was_settled = std::mem::take(&mut self.0.state.lock().sweeps.settled);
        for (key, digest) in digests {
            let Some(offers) = offers else {
                due.insert(key.clone(), None);
                continue;
            };
            let (stream, row) = (stream_hash(key), tables.get::<Recording>(&key.to_string()));
            let others = peers.iter().zip(offers).map(|(peer, offers)| Offer {
                name: &peer.name,
                hash: offers
                    .as_ref()
                    .map(|it| it.get(&stream).copied().unwrap_or_default()),
                evicted_before_ms: peer.evicted_before_ms(),
            });
            let others: Vec<_> = others.collect();
            let numbers = others
                .iter()
                .flat_map(|it| [it.hash.unwrap_or(1), it.evicted_before_ms]);
            let hash = numbers
                .chain([row.version.0])
                .fold(digest.hash, Digest::mix);
            let hash = Some(hash).filter(|_| !digest.needs_care);
            let recording = row.row.unwrap_or_default();
            let missing = digest.missing(key, setup.raft.name(), &recording, &others, copies);
            let state = &mut *self.0.state.lock();
            let remembered = hash.filter(|hash| was_settled.get(&stream) == Some(hash));
            state
                .sweeps
                .settled
                .extend(remembered.map(|hash| (stream, hash)));
            match missing.or(remembered.map(|_| 0)) {
                Some(missing) if !state.findings.is_about(key) => {
                    set_count(&mut state.missing, key, missing);
                    if set_count(&mut state.unverified, key, digest.unverified) {
                        self.0.verify.notify_one();
                    }
                }
                Some(_) | None => drop(due.insert(key.clone(), hash)),
            }
        }
        let mut fileless: BTreeSet<StreamKey> = {
            let state = self.0.state.lock();
            let counted = state.missing.keys().chain(state.unverified.keys());
            counted.chain(state.findings.streams()).cloned().collect()
        };
        if setup.lead.borrow().here {
            // Only the leader looks after recordings that have no file in any folder.
            let is_due = |row: &Recording| match setup.bucket {
                None => row.summary().is_some(),
                Some(_) => row.has_garbage,
            };
            let may_be_held = |key: &StreamKey| {
                let (mut offers, stream) = (offers.into_iter().flatten(), stream_hash(key));
                offers.any(|it| it.as_ref().is_none_or(|it| it.contains_key(&stream)))
            };
            let rows = tables.rows::<Recording>().filter(|(_, row)| is_due(row));
            fileless.extend(
                rows.filter_map(|(name, _)| stream_named(name))
                    .filter(|it| !may_be_held(it)),
            );
        }
        fileless.retain(|key| !digests.contains_key(key));
        due.extend(fileless.into_iter().map(|key| (key, None)));
        due
    }

    /// The digests of this origin's folder, brought up to date.
    pub(super) async fn digests(
        &self,
        depth: Depth,
    ) -> Result<MappedMutexGuard<'_, BTreeMap<StreamKey, Digest>>, Status> {
        let mut known = self.0.digests.lock().await;
        let is_whole = depth > Depth::Changed || known.is_none();
        let before = known.iter().flat_map(BTreeMap::keys).filter(|_| is_whole);
        let mut keys: BTreeSet<StreamKey> = before.cloned().collect();
        let read = self.with_folder(move |folder| {
            let mut unreadable = None;
            if is_whole {
                let found = folder.streams()?;
                keys.extend(found.streams);
                unreadable = found.unreadable;
            }
            keys.extend(folder.take_changed());
            let digest = |key: StreamKey| {
                let held = folder.survey(&key).unwrap_or_else(|error| {
                    unreadable = Some(format!("{key}: {error}"));
                    Vec::new()
                });
                (key, (!held.is_empty()).then(|| Digest::of(&held)))
            };
            let digests: Vec<_> = keys.into_iter().map(digest).collect();
            Ok((digests, unreadable))
        });
        let (read, unreadable) = read.await?;
        if is_whole {
            self.0.state.lock().findings.unreadable = unreadable;
        }
        let digests = known.get_or_insert_default();
        for (key, digest) in read {
            match digest {
                Some(digest) => digests.insert(key, digest),
                None => digests.remove(&key),
            };
        }
        Ok(MutexGuard::map(known, Option::get_or_insert_default))
    }

    /// The answer to `Digests`.
    pub async fn offer(&self) -> Result<Vec<RecordingDigests>, Status> {
        let this = self.clone();
        // In a task, so that a caller that gives up does not lose what was read.
        let offered = node::task::spawn(async move {
            let digests = this.digests(Depth::Changed).await?;
            let offered = digests.iter().filter(|(_, digest)| digest.hash != 0);
            let offered: Vec<_> = offered
                .map(|(key, it)| (stream_hash(key), it.hash))
                .collect();
            let message = |some: &[(u64, u64)]| {
                let (streams, hashes) = some.iter().copied().unzip();
                RecordingDigests { streams, hashes }
            };
            Ok(offered.chunks(DIGESTS_MAX).map(message).collect())
        });
        offered
            .await
            .map_err(|_| Status::internal("listing recordings failed"))?
    }
}
