//! Moves recordings off origins before they are removed from the cluster.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fabric::segments::MOVING;
use fabric::v1::Evacuated;
use futures_util::future::join_all;
use parking_lot::Mutex;
use recording::repair::Pass;
use recording::repair::pass::Before;
use recording::repair::schedule::RETRY_AFTER;
use recording::repair::schedule::sweep::Depth;
use recording::{Recording, Timeline};
use tonic::Status;
use tracing::info;

use super::context::Context;
use super::digests::Digests;
use super::passes::Passes;
use crate::catalog::{self, stream_named};
use crate::store::peers::Peer;

/// An origin stops moving its recordings when nobody has asked for so long.
const LEAVING_FOR: Duration = Duration::from_secs(30);

/// How long one request to remove origins waits for their recordings, and how often it asks.
const REQUEST_TIME: Duration = Duration::from_secs(3);
const ASK_EVERY: Duration = Duration::from_millis(50);

/// This origin is about to be removed.
pub(super) struct Leaving {
    /// The numbers of all origins that leave together.
    nodes: Vec<u64>,
    asked: Instant,
    /// Tells this attempt from an earlier one, whose task may still run.
    attempt: u64,
    progress: Evacuated,
}

#[derive(Clone)]
pub struct Removal {
    pub(super) context: Arc<Context>,
    pub(super) passes: Passes,
    pub(super) digests: Digests,
    pub(super) attempt: Arc<Mutex<Option<Leaving>>>,
}

impl Removal {
    /// Refuses to remove origins, given by name or number, while that would lose recordings. Running ones begin to move theirs.
    pub async fn prepare_removal(&self, origins: &[String]) -> Result<(), Status> {
        let raft = &self.context.setup.raft;
        let (Ok((own, _)), Some(_)) = (raft.running(), raft.tables().enabled()) else {
            return Ok(());
        };
        let peers = self.context.setup.stores.poll().await.unwrap_or_default();
        let leaves = |name: &str, node: u64| {
            origins
                .iter()
                .any(|it| it == name || it.parse() == Ok(node))
        };
        let is_leaving = leaves(raft.name(), own.0.get());
        let (leaving, staying): (Vec<_>, Vec<_>) = peers
            .iter()
            .partition(|it| leaves(&it.name, it.node.0.get()));
        if is_leaving && staying.is_empty() {
            // The log refuses to remove the last origin.
            return Ok(());
        }
        let nodes = leaving
            .iter()
            .map(|it| it.node)
            .chain(is_leaving.then_some(own));
        let nodes: Vec<u64> = nodes.map(|node| node.0.get()).collect();
        // An origin that is down cannot move its recordings.
        let (able, unable): (Vec<&Peer>, Vec<_>) =
            leaving.into_iter().partition(|it| it.health.is_some());
        let began = Instant::now();
        loop {
            let mut all = join_all(able.iter().map(|peer| peer.evacuate(&nodes))).await;
            all.extend(is_leaving.then(|| Ok(self.evacuate(nodes.clone()))));
            let all = all.into_iter().collect::<Result<Vec<_>, _>>();
            let all = all.map_err(|why| Status::unavailable(why.message()))?;
            if all.iter().all(|it| it.is_done) {
                break;
            }
            if let stuck @ 1.. = all.iter().map(|it| it.stuck).sum::<u64>() {
                return Err(Status::failed_precondition(format!(
                    "{stuck} recording segments would be lost: no remaining origin takes them. Start those origins or \
                     make room on their disks, or give up the segments with --force"
                )));
            }
            if began.elapsed() >= REQUEST_TIME {
                let mut status = Status::unavailable(
                    "recordings are still being moved to the remaining origins",
                );
                status.metadata_mut().insert(MOVING, 1.into());
                return Err(status);
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
        if self.context.setup.bucket.is_none()
            && unable.len() >= self.context.copies_of(peers.len() + 1)
        {
            self.check_without(&unable).await?;
        }
        Ok(())
    }

    /// Refuses if the catalog lists more than the origins have without these.
    async fn check_without(&self, origins: &[&Peer]) -> Result<(), Status> {
        let raft = &self.context.setup.raft;
        let tables = raft.tables();
        let rows = tables
            .rows::<Recording>()
            .filter(|(_, row)| row.summary().is_some());
        let streams: Vec<_> = rows.filter_map(|(name, _)| stream_named(name)).collect();
        for key in streams {
            let Some(row) = catalog::read(raft, &key).await? else {
                continue;
            };
            let mut gathered = self.passes.gather(&key, &row, Before::Nothing).await?;
            gathered.leave_out(&Vec::from_iter(origins.iter().map(|it| it.node.0.get())));
            let found_ms = Timeline::of(&row.catalog, gathered.segments()).duration_ms();
            if row
                .catalog
                .recording
                .summary()
                .is_some_and(|it| it.duration_ms > found_ms)
            {
                let names: Vec<_> = origins.iter().map(|it| it.name.as_str()).collect();
                return Err(Status::failed_precondition(format!(
                    "the other origins lack parts of the recording {}, and {} cannot move them. Start them, or \
                     give up those parts with --force",
                    key.path(),
                    names.join(" and ")
                )));
            }
        }
        Ok(())
    }

    /// This origin is among `nodes`, which leave. Returns how far it has moved its recordings.
    pub fn evacuate(&self, mut nodes: Vec<u64>) -> Evacuated {
        nodes.sort_unstable();
        let mut state = self.attempt.lock();
        let is_same = |it: &&mut Leaving| it.nodes == nodes && it.asked.elapsed() < LEAVING_FOR;
        if let Some(leaving) = state.as_mut().filter(is_same) {
            leaving.asked = Instant::now();
            let progress = leaving.progress;
            if progress.stuck > 0 {
                // The operator removes the cause, and begins again.
                *state = None;
            }
            return progress;
        }
        let attempt = node::random::nonzero();
        *state = Some(Leaving {
            nodes: nodes.clone(),
            asked: Instant::now(),
            attempt,
            progress: Evacuated::default(),
        });
        node::task::spawn(self.clone().move_all(nodes, attempt));
        Evacuated::default()
    }

    /// The origins that are about to be removed, if this one is among them. New segments need a copy elsewhere then.
    pub fn leaving(&self) -> Vec<u64> {
        let state = self.attempt.lock();
        let leaving = state.as_ref().filter(|it| it.asked.elapsed() < LEAVING_FOR);
        leaving.map(|it| it.nodes.clone()).unwrap_or_default()
    }

    async fn move_all(self, nodes: Vec<u64>, attempt: u64) {
        let mut depth = Depth::Rescan;
        while self.leaving() == nodes {
            let moved = self
                .move_streams(&nodes, std::mem::replace(&mut depth, Depth::Changed))
                .await;
            if let Ok((copies, stuck)) = moved {
                let mut state = self.attempt.lock();
                let Some(leaving) = state.as_mut().filter(|it| it.attempt == attempt) else {
                    return;
                };
                // Only a round without progress shows that the rest is stuck.
                if stuck == 0 || copies == 0 {
                    leaving.progress = Evacuated {
                        is_done: stuck == 0,
                        stuck,
                    };
                    return;
                }
            } else {
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Returns how many segments were copied, and how many were not.
    async fn move_streams(&self, nodes: &[u64], depth: Depth) -> Result<(u64, u64), Status> {
        let streams: Vec<_> = self.digests.digests(depth).await?.keys().cloned().collect();
        let (mut copies, mut stuck) = (0, 0);
        for key in streams {
            if self.leaving() != nodes {
                return Err(Status::cancelled("the removal was given up"));
            }
            for part in self.passes.parts(&key, |_| true).await? {
                let pass = Pass::evacuate(self.passes.pass_setup(&key), nodes.to_vec());
                let (made, missing) = self.passes.drive(pass.within(part)).await?.copies();
                (copies, stuck) = (copies + made, stuck + missing);
            }
        }
        if copies > 0 {
            info!(
                segments = copies,
                "moved recordings to the origins that remain"
            );
        }
        Ok((copies, stuck))
    }
}
