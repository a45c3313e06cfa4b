//! Keeps each job to what its audience may get.

use edge_access::{Grant, Outlet, Past, Play};
use model::{Epoch, Floor, StreamKey};

use crate::job::Job;

/// A publish that a job makes of other frames. Such a publish is closed as a whole once its stream is [opened](settings::past), so the
/// job must begin another one then.
pub(super) struct Derived<'a> {
    job: &'a Job,
    past: Past,
    opening: Epoch,
}

impl<'a> Derived<'a> {
    /// Call this before the publish is opened. `stream` is the stream that viewers ask for.
    pub(super) fn begin(job: &'a Job, stream: &StreamKey) -> Self {
        let past = Grant::play_within_stream(&job.context.gate, stream.clone()).past();
        let opening = past.floor().opening;
        Self { job, past, opening }
    }

    pub(super) fn floor(&self) -> Floor {
        self.past.floor()
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.floor().opening != self.opening
    }

    /// Cancel safe.
    pub(super) async fn until_outdated(&self) {
        loop {
            let changed = self.job.context.gate.leased_settings().changed();
            if self.is_outdated() {
                return;
            }
            changed.await;
        }
    }
}

impl Job {
    /// The grant for a job that only makes renditions of a stream, or publishes that stream itself.
    pub(super) fn grant_within(&self, stream: &StreamKey) -> Grant<Play> {
        Grant::play_within_stream(&self.context.gate, stream.clone())
    }

    /// Waits until the job's stream is open to an outlet. The scheduler and this edge may learn of a change at different times.
    pub(super) async fn grant_for(&self, outlet: Outlet) -> Grant<Play> {
        loop {
            let grant = Grant::play_for(&self.context.gate, outlet.clone(), self.stream.clone());
            if !grant.is_withheld() {
                return grant;
            }
            self.until_ended(&grant).await;
        }
    }

    /// Resolves when the grant's stream has closed or opened to the grant's outlet.
    pub(super) async fn until_ended(&self, grant: &Grant<Play>) {
        let mut changes = self.context.gate.changes();
        while grant.holds(&self.context.gate) && changes.changed().await.is_ok() {}
    }
}
