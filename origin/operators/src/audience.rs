//! Counts the audience while this origin is the Raft leader, and answers requests about it. [`audience::Tracker`] decides.

use std::time::Duration;

use api::audience::{AudienceRequest, Shown};
use api::live::{Edges, Live};
use api::problems::Known;
use api::{ApiReply, Error, Route as _, routes};
use audience::limits::COUNT_EVERY_MS;
use audience::{Change, Observation, Source, Tracker};
use futures_util::future::join_all;
use model::Epoch;
use node::clock::{Steps, now_ms};
use recording::broadcast::Presence;
use reports::Survey;
use tokio::time::MissedTickBehavior;
use tracing::debug;

use super::log::Log;
use origin_raft::RaftHandle;
use origin_recorder::Recorder;
use origin_service::reports::Reports;

/// While nothing is on air or watched, edges are asked at every fifth count only, for viewers of recordings.
const IDLE_COUNTS: u64 = 5;

/// The pause before a new leader tries its read barrier again.
const BARRIER_AGAIN: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(super) struct Audience {
    pub(super) log: Log,
    pub(super) raft: RaftHandle,
    pub(super) reports: Reports,
    pub(super) recorder: Recorder,
}

impl Audience {
    /// Runs until the origin ends. A publish within `gap` after a broadcast continues that broadcast.
    pub(super) async fn count_for_ever(&self, gap: Duration) {
        let mut lead = self.log.lead.clone();
        while lead.wait_for(|lead| lead.here).await.is_ok() {
            tokio::select! {
                biased;
                // A tracker must not outlive its term: the next leader continues the same rows.
                _ = lead.wait_for(|lead| !lead.here) => {}
                () = self.track_audience(gap) => return,
            }
        }
    }

    pub(super) async fn audience(&self, request: AudienceRequest) -> Result<ApiReply, Error> {
        self.log.catch_up().await;
        let tables = self.raft.tables();
        let shown = node::task::spawn_blocking(move || request.answer(&tables, now_ms())).await;
        let shown = shown.map_err(|error| Error::Unavailable(error.to_string()))?;
        Ok(match shown? {
            Shown::List(list) => routes::ListBroadcasts::reply(list),
            Shown::Broadcast(broadcast) => routes::GetBroadcast::reply(broadcast),
            Shown::History(history) => routes::GetHistory::reply(history),
            Shown::Csv(text) => ApiReply::csv(text),
        })
    }

    /// Gives the audience the IDs of the stored broadcasts.
    fn name_broadcasts(&self, observation: &mut Observation) {
        let (tables, now_ms) = (self.raft.tables(), now_ms());
        let log = self.recorder.broadcasts().setup().log;
        for (name, published) in &mut observation.streams {
            let key = origin_recorder::stream_named(name);
            let Some(row) = key.and_then(|it| settings::broadcast::newest(&tables, &it)) else {
                continue;
            };
            let has_publish = row.log == log && row.has_epoch(Epoch(published.epoch));
            if has_publish && !row.awaits_successor() || row.presence == Presence::Covered {
                observation.broadcasts.insert(name.clone(), row.id.0);
            }
            // The publish's origin stores within a moment which broadcast the publish belongs to.
            let is_undecided = !has_publish && row.ending(log, now_ms).is_none();
            if published.source == Source::Encoder
                && (is_undecided || has_publish && row.awaits_successor())
            {
                published.source = Source::Unknown;
            } else if published.source == Source::Encoder && !has_publish {
                observation.broadcasts.remove(name);
            }
        }
    }

    /// Runs until it is dropped.
    async fn track_audience(&self, gap: Duration) {
        while self.raft.barrier().await.is_err() {
            tokio::time::sleep(BARRIER_AGAIN).await;
        }
        let gap_ms = u64::try_from(gap.as_millis()).unwrap_or(u64::MAX);
        let mut steps = Steps::default();
        let mut tracker = Tracker::new(&self.raft.tables(), gap_ms, now_ms());
        let mut counts = tokio::time::interval(Duration::from_millis(COUNT_EVERY_MS));
        counts.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for count in 0..u64::MAX {
            counts.tick().await;
            // This also fails while a second cluster is detected, which may end without a restart.
            let Ok(published) = self.raft.streams(usize::MAX).await else {
                continue;
            };
            let is_idle = published.is_empty() && !tracker.is_active();
            let edges = match is_idle && count % IDLE_COUNTS != 0 {
                true => Edges::default(),
                false => Edges::from(&self.reports.view(Survey::EDGES).await),
            };
            let mut observation = Live::new(&published, &edges, &Known::default()).observation();
            self.name_broadcasts(&mut observation);
            let (step_ms, now_ms) = (steps.take_ms(), now_ms());
            tracker.handle_step(&self.raft.tables(), step_ms, now_ms);
            tracker.observe(observation, now_ms);
            if self.raft.bulk_room().is_err() {
                // The reserve of a full disk is not for statistics. The tracker keeps them meanwhile.
                continue;
            }
            let changes = tracker.changes(&self.raft.tables(), now_ms);
            let store = async |Change { write, receipt }| (self.raft.write(write).await, receipt);
            for (outcome, receipt) in join_all(changes.into_iter().map(store)).await {
                match outcome {
                    Ok(true) => tracker.handle_stored(receipt, now_ms),
                    // An earlier write whose answer was lost has changed the row. The tracker offers it again.
                    Ok(false) => {}
                    // A missing majority and a failing disk are reported as problems.
                    Err(status) => debug!(why = status.message(), "the audience is not stored yet"),
                }
            }
        }
    }
}
