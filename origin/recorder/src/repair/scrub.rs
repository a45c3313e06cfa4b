//! Verifies the files of this origin: new and changed ones at once, and all of them again and again at `record.scrub_rate`.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::StreamKey;
use recording::repair::pass::{SAMPLE_BYTES, Scope, Tally, from_anywhere};
use recording::repair::schedule::sweep::Depth;
use recording::repair::{Digest, Pass, Schedule};
use tonic::Status;

use super::context::Context;
use super::digests::Digests;
use super::passes::Passes;

/// The pause between two rounds is so many times as long as the last round, within these bounds.
const REST_FACTOR: u32 = 10;
const REST_MIN: Duration = Duration::from_secs(60);
const REST_MAX: Duration = Duration::from_secs(7 * 86_400);

#[derive(Clone)]
pub(super) struct Scrub {
    pub(super) context: Arc<Context>,
    pub(super) passes: Passes,
    pub(super) digests: Digests,
}

impl Scrub {
    pub(super) async fn verify_new_files(self) {
        loop {
            for key in self.context.next(Schedule::poll_unverified).await {
                self.scrub(&key, Scope::New).await;
            }
            self.context.change(|it| it.handle_verified(Instant::now()));
        }
    }

    pub(super) async fn scrub_for_ever(self) {
        let Some(rate) = NonZeroU64::new(self.context.setup.settings.scrub_rate) else {
            return;
        };
        let mut rest = REST_MIN;
        loop {
            tokio::time::sleep(rest).await;
            let began = Instant::now();
            for key in self.streams_from_anywhere().await.unwrap_or_default() {
                self.scrub(&key, Scope::All(rate)).await;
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
            left = left.saturating_sub(self.scrub(&key, Scope::Sample(left)).await);
        }
        Ok(())
    }

    async fn streams_from_anywhere(&self) -> Result<Vec<StreamKey>, Status> {
        let digests = self.digests.digests(Depth::Changed).await?;
        let streams = digests.keys().cloned().collect();
        Ok(from_anywhere(streams, node::random::nonzero()))
    }

    /// Returns the cost in bytes. The sweep reports an error of the folder.
    async fn scrub(&self, key: &StreamKey, scope: Scope) -> u64 {
        let is_due = match scope {
            Scope::New => |it: &Digest| it.unverified > 0,
            Scope::All(_) | Scope::Sample(_) => |_: &Digest| true,
        };
        let (parts, mut bytes) = (self.passes.parts(key, is_due).await.unwrap_or_default(), 0);
        for part in from_anywhere(parts, node::random::nonzero()) {
            if matches!(scope, Scope::Sample(most) if bytes >= most) {
                break;
            }
            let pass = Pass::verify(self.passes.pass_setup(key), scope, node::random::nonzero());
            let mut tally = Tally::default();
            let pass = self
                .passes
                .drive_with(pass.within(part), Some(&mut tally))
                .await;
            bytes += pass.map_or(0, |it| it.bytes_read());
        }
        if scope == Scope::New {
            let _ = self.passes.count_unverified(key).await;
        }
        bytes
    }
}
