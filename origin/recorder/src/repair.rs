//! Drives the machines of [`recording::repair`], which compare the stores with the catalog.
//!
//! Each module has one type, which uses only the types in the rows below it.
//!
//! | module | job |
//! |---|---|
//! | [`edits`], [`removal`] | requests of operators: deletions and imports; the removal of origins |
//! | [`sweep`] | compares all recordings in the background |
//! | [`scrub`], [`retention`] | verify files; remove old segments, and empty the trash |
//! | [`scan`], [`bucket_care`] | list what the stores had before the catalog; look after the object store |
//! | [`passes`], [`digests`] | run the passes on one recording; summarize this origin's folder |
//! | [`losses`], [`report`] | remember media that no store has; tell other origins and the operator how the recordings are |
//! | [`context`], [`findings`] | the stores, the members and the schedule; what cannot be mended |

mod bucket_care;
mod context;
mod digests;
mod edits;
mod findings;
mod losses;
mod passes;
mod removal;
mod report;
mod retention;
mod scan;
mod scrub;
mod sweep;

use std::sync::Arc;

use model::StreamKey;
use node::task::boxed;
use tokio::task::JoinSet;

use self::bucket_care::BucketCare;
use self::context::Context;
pub(super) use self::context::Setup;
use self::digests::Digests;
use self::edits::Edits;
pub use self::edits::Reach;
use self::losses::LossRows;
use self::passes::Passes;
use self::removal::Removal;
use self::report::Report;
use self::retention::Retention;
use self::scan::Scans;
use self::scrub::Scrub;
use self::sweep::Sweep;

/// The repair of this origin. Clones are the same.
#[derive(Clone)]
pub struct Repair {
    pub context: Arc<Context>,
    pub losses: LossRows,
    pub passes: Passes,
    pub digests: Digests,
    pub scans: Scans,
    pub edits: Edits,
    pub removal: Removal,
    pub report: Report,
}

impl Repair {
    /// Starts the background tasks.
    pub(super) fn start(setup: Setup, tasks: &mut JoinSet<()>) -> Self {
        setup.folder.hold_while_closed(setup.raft.clone());
        let context = Context::new(setup);
        let losses = LossRows {
            context: context.clone(),
        };
        let passes = Passes {
            context: context.clone(),
            losses: losses.clone(),
            bucket_locks: Arc::default(),
            comparisons: Arc::default(),
        };
        let digests = Digests {
            context: context.clone(),
            known: Arc::default(),
        };
        let scans = Scans {
            context: context.clone(),
            passes: passes.clone(),
        };
        let scrub = Scrub {
            context: context.clone(),
            passes: passes.clone(),
            digests: digests.clone(),
        };
        let sweep = Sweep {
            context: context.clone(),
            passes: passes.clone(),
            digests: digests.clone(),
            scans: scans.clone(),
            scrub: scrub.clone(),
        };
        let retention = Retention {
            context: context.clone(),
            losses: losses.clone(),
            digests: digests.clone(),
        };
        let bucket_care = BucketCare {
            context: context.clone(),
            losses: losses.clone(),
            passes: passes.clone(),
        };
        let edits = Edits {
            context: context.clone(),
            losses: losses.clone(),
            passes: passes.clone(),
            scans: scans.clone(),
        };
        let removal = Removal {
            context: context.clone(),
            passes: passes.clone(),
            digests: digests.clone(),
            attempt: Arc::default(),
        };
        let report = Report {
            context: context.clone(),
            copying: Arc::default(),
            uploading: Arc::default(),
        };
        for task in [
            boxed(sweep.clone().watch_peers()),
            boxed(sweep.clone().watch_rows()),
            boxed(sweep.clone().repair_queued()),
            boxed(sweep.sweep_for_ever()),
            boxed(scrub.clone().verify_new_files()),
            boxed(scrub.scrub_for_ever()),
            boxed(retention.retain_for_ever()),
            boxed(scans.clone().scan_bucket()),
            boxed(bucket_care.clone().tend_bucket()),
            boxed(bucket_care.watch_sentinel()),
            boxed(losses.clone().watch_losses()),
        ] {
            tasks.spawn(task);
        }
        Self {
            context,
            losses,
            passes,
            digests,
            scans,
            edits,
            removal,
            report,
        }
    }

    /// See [`Context::check`].
    pub fn check(&self, key: &StreamKey) {
        self.context.check(key);
    }
}
