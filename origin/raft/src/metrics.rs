//! The metrics of the Raft log.

use node::metrics::{Metrics, SECONDS};

use super::Commits;
use crate::log::worker::Timing;

/// How long the disk takes.
pub fn timing(metrics: &Metrics) -> Timing {
    Timing {
        append: metrics.histogram(
            "selvage_raft_append_seconds",
            "Writing and syncing one batch of the log.",
            SECONDS,
        ),
        sync: metrics.histogram(
            "selvage_raft_sync_seconds",
            "The sync (fsync) of one batch of the log.",
            SECONDS,
        ),
        save: metrics.histogram(
            "selvage_raft_snapshot_save_seconds",
            "Writing a snapshot to disk.",
            SECONDS,
        ),
    }
}

/// Metrics of commits.
pub fn commits(metrics: &Metrics) -> Commits {
    let seconds = metrics.histogram(
        "selvage_raft_commit_seconds",
        "On the leader: from writing an entry to applying it.",
        SECONDS,
    );
    let objects = metrics.counter(
        "selvage_object_changes_total",
        "Changes of shared objects that this origin has applied, as every origin does.",
    );
    Commits::new(seconds, objects)
}
