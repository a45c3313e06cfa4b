//! Carries out the [steps](Step) of the sweep, and tells the schedule what has changed in the cluster.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use recording::Recording;
use recording::repair::Schedule;
use recording::repair::pass::Work;
use recording::repair::schedule::sweep::{Answer, Depth, Notice, Step};
use tonic::Status;
use tracing::{debug, info, warn};

use super::context::{Context, fault, no_member};
use super::digests::Digests;
use super::passes::Passes;
use super::scan::Scans;
use super::scrub::Scrub;
use crate::catalog::stream_named;
use crate::store::folder::Folder;
use crate::store::peers::Peer;
use origin_raft::Update;

/// How often the other origins are asked how they are.
const POLL_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Sweep {
    pub(super) context: Arc<Context>,
    pub(super) passes: Passes,
    pub(super) digests: Digests,
    pub(super) scans: Scans,
    pub(super) scrub: Scrub,
}

impl Sweep {
    pub(super) async fn sweep_for_ever(self) {
        let mut peers = Vec::new();
        loop {
            let step = self.context.next(Schedule::poll_sweep).await;
            let result = self.sweep_step(step, &mut peers).await.map_err(|why| {
                debug!(
                    why = why.message(),
                    "a step of the comparison of recordings has failed"
                );
                fault(&why)
            });
            self.context
                .change(|it| it.handle_swept(result, Instant::now()));
            while let Some(notice) = self.context.change(Schedule::poll_notice) {
                self.tell(notice);
            }
        }
    }

    /// `peers` keeps the members from [`Step::Prepare`].
    async fn sweep_step(&self, step: Step, peers: &mut Vec<Peer>) -> Result<Answer, Status> {
        let setup = &self.context.setup;
        match step {
            Step::Prepare => {
                let enabled = setup.raft.tables().enabled();
                enabled.ok_or_else(origin_raft::not_enabled)?;
                self.context.learn_log().await?;
                self.context.note_start().await?;
                *peers = setup.stores.poll().await.ok_or_else(no_member)?;
                return Ok(Answer::Members(self.context.members(peers)));
            }
            Step::ReadFolder(depth) => {
                drop(self.digests.digests(depth).await?);
                if let Some(error) = setup.folder.index_error() {
                    self.context.change(|it| it.handle_folder_error(error));
                }
            }
            Step::VerifySample => self.scrub.scrub_sample().await?,
            Step::AskDigests => {
                let ask = async |peer: &Peer| match peer.health {
                    Some(_) => peer.digests().await.map(Some),
                    None => Ok(None),
                };
                let offers = join_all(peers.iter().map(ask)).await.into_iter();
                return offers.collect::<Result<_, _>>().map(Answer::Offers);
            }
            Step::Select => {
                let digests = self.digests.digests(Depth::Changed).await?;
                let tables = setup.raft.tables();
                let rows = tables.rows::<Recording>();
                let rows = rows.filter_map(|(name, row)| Some((stream_named(name)?, row)));
                self.context
                    .change(|it| it.select(&digests, |key| tables.get(&key.to_string()), rows));
            }
            Step::Repair(keys, work) => self.passes.repair_all(keys, work).await?,
            Step::MarkClaimed => {
                let mark = |it: &Folder| it.note_all_claimed().map(|()| it.neighbours());
                let neighbours = self.context.with_folder(mark).await?;
                self.context.findings.lock().shares_folder = !neighbours.is_empty();
            }
            Step::MarkScanned => self.scans.mark_scanned(setup.raft.name(), "").await?,
            Step::ReadMembers => {
                let peers = setup.stores.peers().ok_or_else(no_member)?;
                return Ok(Answer::Members(self.context.members(&peers)));
            }
        }
        Ok(Answer::Done)
    }

    fn tell(&self, notice: Notice) {
        match notice {
            // Other failures, such as a lost majority, have problems of their own.
            Notice::Compared(error) => {
                let folder = self.context.setup.folder.path().display();
                let cause = |why| {
                    format!("The recordings in {folder} cannot be checked or repaired: {why}.")
                };
                self.context.setup.error.set(error.map(cause));
            }
            Notice::CopiesMissing(missing) => {
                warn!(missing, "copies of recording segments are missing");
            }
            Notice::CopiesRestored => info!("all recording segments have their copies again"),
        }
    }

    pub(super) async fn watch_peers(self) {
        loop {
            let _ = self.context.learn_log().await;
            let peers = self.context.setup.stores.poll().await;
            let view = peers.map_or(0, |peers| self.context.members(&peers).view());
            self.context.change(|it| it.handle_view(view));
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    pub(super) async fn watch_rows(self) {
        let raft = &self.context.setup.raft;
        let mut updates = raft.updates();
        loop {
            match updates.next().await {
                Update::All => self.context.change(Schedule::sweep_soon),
                Update::Row(path) => {
                    if let Some(name) = path.key::<Recording>()
                        && let Some(key) = stream_named(name)
                    {
                        let row = raft.tables().get::<Recording>(name).row;
                        self.context
                            .change(|it| it.handle_row(&key, row.map_or(0, |it| it.revision())));
                    }
                }
            }
        }
    }

    pub(super) async fn repair_queued(self) {
        loop {
            let keys = self.context.next(Schedule::poll_queue).await;
            if self.passes.repair_all(keys, Work::Tidy).await.is_err() {
                self.context
                    .change(|it| it.handle_queue_failure(Instant::now()));
            }
        }
    }
}
