//! Verifies the files of this origin: new and changed ones at once, and all of them again and again at `record.scrub_rate`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use model::StreamKey;
use recording::manifest::{Condition, Held};
use recording::repair::Digest;
use tonic::Status;

use super::sweep::Depth;
use super::{Repair, set_count};

/// The pause between two passes is so many times as long as the last one, within these bounds.
const REST_FACTOR: u32 = 10;
const REST_MIN: Duration = Duration::from_secs(60);
const REST_MAX: Duration = Duration::from_secs(7 * 86_400);

/// How long verification waits when it cannot write its results to the manifests, as on a full disk.
const FAILURE_PAUSE: Duration = Duration::from_secs(30);

/// An audit reads so many bytes or files, which is all of a small store.
const SAMPLE_BYTES: u64 = 64 << 20;
const SAMPLE_FILES: u64 = 1_000;

/// Opening a file and seeking to it counts as reading so many bytes.
const FILE_COST: u64 = SAMPLE_BYTES / SAMPLE_FILES;

/// Which files are read, and how fast.
#[derive(Clone, Copy)]
enum Pass {
    /// Those that are not verified, for half of the time.
    New,
    /// All, at so many bytes a second.
    Regular(u64),
    /// Up to so many bytes, at once.
    Sample(u64),
}

impl Repair {
    pub(super) async fn verify_new_files(self) {
        loop {
            self.0.verify.notified().await;
            loop {
                let due: Vec<_> = self.0.state.lock().unverified.keys().cloned().collect();
                if due.is_empty() {
                    break;
                }
                let mut is_stuck = true;
                for key in due {
                    is_stuck &= self.verify_stream(&key).await != Some(0);
                }
                if is_stuck {
                    let _ = tokio::time::timeout(FAILURE_PAUSE, self.0.verify.notified()).await;
                }
            }
        }
    }

    /// Returns how many files are still not verified; `None` after an error.
    async fn verify_stream(&self, key: &StreamKey) -> Option<u64> {
        self.scrub(key, Pass::New).await.ok()?;
        let of = key.clone();
        let left = self.with_folder(move |it| Ok(Digest::of(&it.survey(&of)?).unverified));
        let left = left.await.ok()?;
        set_count(&mut self.0.state.lock().unverified, key, left);
        Some(left)
    }

    pub(super) async fn scrub_for_ever(self) {
        let rate = self.0.setup.settings.scrub_rate;
        if rate == 0 {
            return;
        }
        let mut rest = REST_MIN;
        loop {
            tokio::time::sleep(rest).await;
            let began = Instant::now();
            for key in self.streams_from_anywhere().await.unwrap_or_default() {
                // The sweep reports the error.
                let _ = self.scrub(&key, Pass::Regular(rate)).await;
            }
            rest = (REST_FACTOR * began.elapsed()).clamp(REST_MIN, REST_MAX);
        }
    }

    pub(super) async fn scrub_sample(&self) -> Result<(), Status> {
        let mut left = SAMPLE_BYTES;
        for key in self.streams_from_anywhere().await? {
            if left == 0 {
                break;
            }
            let read = self.scrub(&key, Pass::Sample(left)).await;
            left = left.saturating_sub(read.unwrap_or_default());
        }
        Ok(())
    }

    async fn streams_from_anywhere(&self) -> Result<Vec<StreamKey>, Status> {
        let streams = self
            .digests(Depth::Changed)
            .await?
            .keys()
            .cloned()
            .collect();
        Ok(from_anywhere(streams))
    }

    /// Returns the cost in bytes.
    async fn scrub(&self, key: &StreamKey, pass: Pass) -> Result<u64, Status> {
        let of = key.clone();
        let listed = self.with_folder(move |it| Ok((it.survey(&of)?, it.manifest(&of)?)));
        let (mut all, manifest) = listed.await?;
        all.retain(|held| match held.condition {
            Condition::Unclaimed | Condition::Vanished => false,
            Condition::Unverified => true,
            Condition::Verified | Condition::Damaged => !matches!(pass, Pass::New),
        });
        let (manifest, mut total) = (Arc::new(manifest), 0);
        for Held {
            piece, condition, ..
        } in from_anywhere(all)
        {
            let (of, manifest, began) = (key.clone(), manifest.clone(), Instant::now());
            let is_whole = self.with_folder(move |it| it.scrub(&of, &piece, &manifest));
            if is_whole.await? == (condition == Condition::Damaged) {
                self.check(key);
            }
            let cost = piece.bytes.max(FILE_COST);
            total += cost;
            let pause = match pass {
                Pass::New => began.elapsed(),
                Pass::Regular(rate) => Duration::from_micros(cost.saturating_mul(1_000_000) / rate),
                Pass::Sample(most) if total >= most => break,
                Pass::Sample(_) => continue,
            };
            tokio::time::sleep(pause).await;
        }
        Ok(total)
    }
}

/// A pass that always began with the same file would never reach the last ones at an origin that is often restarted.
fn from_anywhere<T>(mut all: Vec<T>) -> Vec<T> {
    let start = node::random::nonzero() % all.len().max(1) as u64;
    all.rotate_left(usize::try_from(start).unwrap_or_default());
    all
}
