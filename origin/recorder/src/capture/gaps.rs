//! Drives [`recording::Gaps`], and reports what it finds.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use problems::{Code, Inspection, Subject};

use crate::{ClusterReader, Shared};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The check lists the segments of at most this many recordings concurrently.
const LISTINGS: usize = 8;

impl Shared {
    pub(crate) async fn check_gaps(self: Arc<Self>, origins: ClusterReader) {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let due = self.gaps.lock().due(Instant::now());
            for some in due.chunks(LISTINGS) {
                let lists = join_all(some.iter().map(|(key, _)| origins.segments(key))).await;
                for (suspect, listed) in some.iter().zip(lists) {
                    self.gaps.lock().check(suspect, &listed, Instant::now());
                }
            }
        }
    }

    pub(crate) fn inspect_gaps(&self, inspection: &mut Inspection) {
        let mut gaps = self.gaps.lock();
        for (key, missing_ms) in gaps.found(inspection.settings.remember, Instant::now()) {
            let seconds = missing_ms.div_ceil(1_000);
            let cause = format!(
                "The recording lacks {seconds} s of a publish. No origin that answers has stored these frames."
            );
            inspection.find(Code::RecordingGap, Subject::recording(&key.path()), &cause);
        }
    }
}
