//! The metrics of the Raft log.

use node::metrics::{Metrics, SECONDS};

use super::Commits;
use crate::log::worker::Timing;

/// How long the disk takes.
pub fn timing(metrics: &Metrics) -> Timing {
    Timing {
        append: metrics.histogram(
            "selvage_raft_append_seconds",
            "Time to write and sync one batch of the Raft log.",
            SECONDS,
        ),
        sync: metrics.histogram(
            "selvage_raft_sync_seconds",
            "Time to sync (fsync) one batch of the Raft log.",
            SECONDS,
        ),
        save: metrics.histogram(
            "selvage_raft_snapshot_save_seconds",
            "Time to write a snapshot to the disk.",
            SECONDS,
        ),
    }
}

/// Metrics of commits.
pub fn commits(metrics: &Metrics) -> Commits {
    let seconds = metrics.histogram(
        "selvage_raft_commit_seconds",
        "Time from writing a Raft log entry to applying it. Only the leader measures it.",
        SECONDS,
    );
    let objects = metrics.counter(
        "selvage_object_changes_total",
        "Changes of shared objects that this origin has applied. Every origin applies all \
         changes.",
    );
    Commits::new(seconds, objects)
}
