//! Keeps a digest of each recording in this origin's folder, by which origins compare their folders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fabric::v1::RecordingDigests;
use model::StreamKey;
use recording::repair::Digest;
use recording::repair::schedule::stream_hash;
use recording::repair::schedule::sweep::Depth;
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};
use tonic::Status;

use super::context::Context;

/// Digests in one message: 256 KiB.
const DIGESTS_MAX: usize = 16_384;

#[derive(Clone)]
pub struct Digests {
    pub(super) context: Arc<Context>,
    /// `None` until the folder was read. Locked while it is read.
    pub(super) known: Arc<Mutex<Option<BTreeMap<StreamKey, Digest>>>>,
}

impl Digests {
    /// The digests of this origin's folder, brought up to date.
    pub(super) async fn digests(
        &self,
        depth: Depth,
    ) -> Result<MappedMutexGuard<'_, BTreeMap<StreamKey, Digest>>, Status> {
        let mut known = self.known.lock().await;
        let is_whole = depth > Depth::Changed || known.is_none();
        let before = known.iter().flat_map(BTreeMap::keys).filter(|_| is_whole);
        let mut keys: BTreeSet<StreamKey> = before.cloned().collect();
        let read = self.context.with_folder(move |folder| {
            let mut unreadable = None;
            if is_whole {
                let found = folder.streams()?;
                keys.extend(found.streams);
                unreadable = found.unreadable;
            }
            keys.extend(folder.take_changed());
            let digest = |key: StreamKey| {
                if depth == Depth::Audit {
                    folder.audit(&key);
                }
                let digest = folder.digest(&key).unwrap_or_else(|error| {
                    unreadable = Some(format!("{key}: {error}"));
                    None
                });
                (key, digest)
            };
            let digests: Vec<_> = keys.into_iter().map(digest).collect();
            Ok((digests, unreadable))
        });
        let (read, unreadable) = read.await?;
        if is_whole {
            self.context.findings.lock().unreadable = unreadable;
        }
        let digests = known.get_or_insert_default();
        for (key, digest) in read {
            match digest {
                Some(digest) => digests.insert(key, digest),
                None => digests.remove(&key),
            };
        }
        let bytes = digests.values().map(|digest| digest.bytes).sum();
        self.context.setup.folder.quota().set_used(bytes);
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
