//! Removes old segments from the folder as [`recording::retention`] decides, and empties the trash.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use api::channels::Row as Channel;
use model::StreamKey;
use recording::manifest::Held;
use recording::retention::{self, is_due, is_roomy, takes_space};
use tonic::Status;
use tracing::{debug, info};

use super::stream::bucket_error;
use super::sweep::Depth;
use super::{FOLDER_ERROR, REST_FACTOR, Repair};
use crate::bucket::{Bucket, Logs};
use crate::folder::Folder;
use crate::stores::Peer;

/// How often old recordings are looked for, at most.
const RETAIN_EVERY: Duration = Duration::from_secs(60);

/// How often the markers of a bucket are read, how often its trash is emptied, and the pause after a failure.
const TEND_EVERY: Duration = Duration::from_secs(60);
const EMPTY_EVERY: Duration = Duration::from_secs(3_600);
const TEND_AGAIN: Duration = Duration::from_secs(5);

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Repair {
    /// See [`retention::trusted_now`].
    pub(super) fn trusted_now(&self, peers: &[Peer]) -> Option<u64> {
        let now_ms = node::clock::now_ms();
        let clock = |peer: &Peer| peer.health.map(|it| it.now_ms);
        let own = self.0.setup.raft.running().ok().map(|_| now_ms);
        retention::trusted_now(&peers.iter().map(clock).chain([own]).collect::<Vec<_>>())
    }

    /// The age at which a stream's segments are removed; 0 keeps them. Its channel takes precedence over the configuration.
    pub fn max_age(&self, key: &StreamKey) -> Duration {
        let setup = &self.0.setup;
        let of_channel = Channel::of(&setup.raft.tables(), key).and_then(|it| it.keep_seconds);
        of_channel.map_or(setup.rules.of(key).max_age, Duration::from_secs)
    }

    pub(super) fn expired_before(&self, key: &StreamKey, trusted_now: Option<u64>) -> u64 {
        retention::expired_before(trusted_now, millis(self.max_age(key)))
    }

    async fn time_of_cluster(&self) -> Option<u64> {
        self.trusted_now(&self.0.setup.stores.poll().await?)
    }

    /// What was moved to the trash before this wall time is due.
    fn trash_before(&self, trusted_now: Option<u64>) -> u64 {
        retention::expired_before(trusted_now, millis(self.0.setup.settings.keep_trash).max(1))
    }

    /// At most this long, so that a short `record.keep_trash` holds.
    fn pause(&self, usual: Duration) -> Duration {
        match self.0.setup.settings.keep_trash {
            Duration::ZERO => usual,
            time => usual.min(time.max(Duration::from_secs(1))),
        }
    }

    pub(super) async fn retain_for_ever(self) {
        let mut pause = self.pause(RETAIN_EVERY);
        loop {
            let _ = tokio::time::timeout(pause, self.0.retain.notified()).await;
            let now_ms = self.time_of_cluster().await;
            let began = Instant::now();
            let failed = self.retain(now_ms).await.err();
            let failed = failed.filter(|why| why.code() == FOLDER_ERROR);
            let cause =
                |why: Status| format!("Old recordings cannot be removed: {}.", why.message());
            self.0.setup.retention_error.set(failed.map(cause));
            pause = self.pause(RETAIN_EVERY).max(REST_FACTOR * began.elapsed());
        }
    }

    /// Returns the last error. A stream that fails does not hold up the others.
    async fn retain(&self, now_ms: Option<u64>) -> Result<(), Status> {
        let (setup, mut result, mut room) = (&self.0.setup, Ok(()), None);
        let max_size = setup.settings.max_size;
        let is_limited = |(_, channel): (&str, Channel)| channel.keep_seconds > Some(0);
        let has_ages = setup.rules.any(|rule| !rule.max_age.is_zero())
            || setup.raft.tables().rows().any(is_limited);
        // An origin that is behind may not know that a channel keeps its recording for longer.
        if has_ages && setup.raft.barrier().await.is_ok() {
            result = self
                .remove_before(|key| self.expired_before(key, now_ms))
                .await;
        }
        if max_size > 0 {
            let evicted = self.evicted_before(max_size).await?;
            self.0.evicted_before_ms.store(evicted, Ordering::Relaxed);
            result = self.remove_before(|_| evicted).await.and(result);
            room = Some(max_size.saturating_sub(self.bytes().await?));
        }
        let before_ms = self.trash_before(now_ms);
        self.with_folder(move |it| it.empty_trash(before_ms, room))
            .await
            .and(result)
    }

    async fn bytes(&self) -> Result<u64, Status> {
        Ok(self
            .digests(Depth::Changed)
            .await?
            .values()
            .map(|it| it.bytes)
            .sum())
    }

    async fn evicted_before(&self, max_size: u64) -> Result<u64, Status> {
        if is_roomy(self.bytes().await?, max_size) {
            return Ok(0);
        }
        let streams: Vec<_> = self
            .digests(Depth::Changed)
            .await?
            .keys()
            .cloned()
            .collect();
        let before = self.0.evicted_before_ms.load(Ordering::Relaxed);
        self.with_folder(move |folder| {
            let all = streams
                .iter()
                .flat_map(|key| folder.survey(key).unwrap_or_default());
            let sizes = all
                .filter(takes_space)
                .map(|it| (it.dated_ms(), it.piece.bytes));
            Ok(retention::evicted_before(sizes.collect(), max_size, before))
        })
        .await
    }

    /// Removes the segments of each stream that are dated before its time.
    async fn remove_before(&self, time: impl Fn(&StreamKey) -> u64) -> Result<(), Status> {
        let due: Vec<_> = {
            let digests = self.digests(Depth::Changed).await?;
            let timed = digests
                .iter()
                .map(|(key, it)| (key, it.oldest_ms, time(key)));
            let due = timed.filter(|(_, oldest_ms, before_ms)| oldest_ms < before_ms);
            due.map(|(key, _, before_ms)| (key.clone(), before_ms))
                .collect()
        };
        let (mut removed, mut result) = (0, Ok(()));
        for (key, before_ms) in due {
            let remove = move |folder: &Folder| {
                let old = folder
                    .survey(&key)?
                    .into_iter()
                    .filter(|it| is_due(it, before_ms));
                folder.remove(&key, &old.map(|it: Held| it.piece).collect::<Vec<_>>())
            };
            match self.with_folder(remove).await {
                Ok(count) => removed += count,
                Err(why) => result = Err(why),
            }
        }
        if removed > 0 {
            info!(segments = removed, "removed old recordings");
        }
        result
    }

    /// Reads the markers of the bucket, and remembers the neighbours for the problems.
    pub(super) async fn bucket_logs(&self, bucket: &Bucket) -> Result<Logs, Status> {
        let logs = bucket
            .logs(self.learn_log().await?)
            .await
            .map_err(bucket_error)?;
        let markers = logs
            .neighbours
            .iter()
            .map(|log| bucket.marker(*log).to_string());
        self.0.state.lock().findings.other_markers = markers.collect();
        Ok(logs)
    }

    /// Keeps the marker of this log in the bucket. The leader also empties the trash there.
    pub(super) async fn tend_bucket(self) {
        let Some(bucket) = self.0.setup.bucket.clone() else {
            return;
        };
        let mut empty_at = Instant::now();
        loop {
            let is_due = self.0.setup.lead.borrow().here && empty_at <= Instant::now();
            let pause = match self.tend(&bucket, is_due).await {
                Ok(()) => {
                    if is_due {
                        empty_at = Instant::now() + self.pause(EMPTY_EVERY);
                    }
                    self.pause(TEND_EVERY)
                }
                Err(why) => {
                    debug!(
                        why = why.message(),
                        "the object store is looked after later"
                    );
                    TEND_AGAIN
                }
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn tend(&self, bucket: &Bucket, empties_trash: bool) -> Result<(), Status> {
        self.bucket_logs(bucket).await?;
        if empties_trash {
            let before_ms = self.trash_before(self.time_of_cluster().await);
            bucket.empty_trash(before_ms).await.map_err(bucket_error)?;
        }
        Ok(())
    }
}
