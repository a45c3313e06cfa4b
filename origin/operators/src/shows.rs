//! What the Raft leader does for shows when nobody asks: timeouts, and the [events](settings::events) that no entry causes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::Error;
use node::clock::now_ms;
use node::task::boxed;
use recording::broadcast::{Ending, Presence, TAKEOVER_MS};
use reports::Survey;
use settings::Draft;
use settings::channel::ChannelName;
use settings::events::{self, Unfinished};
use settings::stage::{self, Encoders};
use tokio::time::{Instant, sleep};
use tracing::info;

use super::log::Log;
use super::recordings::Recordings;
use origin_raft::RaftHandle;
use origin_recorder::Recorder;
use origin_service::reports::Reports;

const REVIEW_EVERY: Duration = Duration::from_secs(1);

/// A stream's origin stores the end of a publish within this time. Otherwise that origin has crashed.
const END_STORED_WITHIN: Duration = Duration::from_secs(3);

/// If the origin of a publish fails as the publish ends, the edge has another origin store the last frames within this time.
const TAIL_STORED_WITHIN: Duration = Duration::from_secs(30);

pub(super) struct Shows {
    pub(super) log: Log,
    pub(super) recordings: Recordings,
    pub(super) raft: RaftHandle,
    pub(super) reports: Reports,
    pub(super) recorder: Recorder,
}

/// Since when a condition has held for each of some streams or broadcasts, by their names.
#[derive(Default)]
struct Since(BTreeMap<String, Instant>);

impl Since {
    /// Takes the names for which the condition holds now.
    fn update(&mut self, paths: impl Iterator<Item = String>) {
        let (before, now) = (std::mem::take(&mut self.0), Instant::now());
        let since = |path: String| (before.get(&path).copied().unwrap_or(now), path);
        self.0 = paths.map(since).map(|(at, path)| (path, at)).collect();
    }

    fn has_lasted(&self, path: &str, time: Duration) -> bool {
        self.0.get(path).is_some_and(|at| at.elapsed() >= time)
    }
}

impl Shows {
    pub(super) async fn review_for_ever(&self) {
        tokio::join!(self.time_out_for_ever(), self.finish_for_ever());
    }

    /// The name of the Raft log, while this origin leads and the data is not closed after a restore.
    fn led_log(&self) -> Option<u64> {
        let log = self.recorder.broadcasts().setup().log;
        (self.log.lead.borrow().here && log != 0 && !self.raft.is_closed()).then_some(log)
    }

    async fn time_out_for_ever(&self) {
        let (mut awaiting, mut listed_at) = (Vec::new(), None);
        let (mut unpublished, mut unattended) = (Since::default(), Since::default());
        loop {
            sleep(REVIEW_EVERY).await;
            let Some(log) = self.led_log() else {
                (unpublished, unattended) = Default::default();
                continue;
            };
            let tables = self.raft.tables();
            let position = settings::position(&tables);
            if std::mem::replace(&mut listed_at, position) != position {
                awaiting = Vec::from_iter(stage::awaiting_timeout(&tables));
            }
            let mut running = events::unfinished(&tables);
            running.retain(|broadcast| !broadcast.has_ended);
            let published = if awaiting.is_empty() && running.is_empty() {
                BTreeSet::new()
            } else if let Ok(streams) = self.raft.streams(usize::MAX).await {
                let keys = streams.into_iter().map(|(key, _)| key.canonical());
                keys.collect()
            } else {
                continue;
            };
            let streams = running.iter().map(|broadcast| &broadcast.stream);
            let absent = streams.filter(|stream| !published.contains(*stream));
            unpublished.update(absent.map(model::StreamKey::path));
            running.retain(|broadcast| {
                matches!(broadcast.row.presence, Presence::Lost | Presence::Left)
                    || broadcast.row.log != log
                    || unpublished.has_lasted(&broadcast.stream.path(), END_STORED_WITHIN)
            });
            self.log
                .commit_if_any(&|draft| {
                    for broadcast in &running {
                        broadcast.review(draft, log, now_ms());
                    }
                })
                .await;

            unattended.update(boxed(self.unattended(&awaiting)).await.into_iter());
            let gap_ms = self.recorder.broadcasts().setup().gap_ms;
            let patience = Duration::from_millis(gap_ms.saturating_add(TAKEOVER_MS));
            for (name, _) in &awaiting {
                let encoders = Encoders {
                    is_published: published.contains(&name.stream()),
                    have_given_up: unattended.has_lasted(&name.path(), patience),
                };
                let time_out = |draft: &mut Draft<'_>| {
                    stage::time_out(draft, name, encoders, (log, now_ms()));
                };
                if self.log.commit_if_any(&time_out).await {
                    info!(%name, "a channel is ready for its next show");
                }
            }
        }
    }

    /// The paths of the ended channels to which no encoder is connected.
    async fn unattended(&self, awaiting: &[(ChannelName, bool)]) -> BTreeSet<String> {
        let ended = awaiting.iter().filter(|(_, is_ended)| *is_ended);
        let mut paths = BTreeSet::from_iter(ended.map(|(name, _)| name.path()));
        if !paths.is_empty() {
            let view = self.reports.view(Survey::EDGES).await;
            let activities = view
                .nodes
                .values()
                .filter_map(|node| node.activity.as_ref());
            for publish in activities.flat_map(|activity| &activity.publishes) {
                paths.remove(&publish.stream);
            }
        }
        paths
    }

    /// Listing a recording may wait for a silent origin, so this loop is apart from the timeouts.
    async fn finish_for_ever(&self) {
        let mut ended = Since::default();
        loop {
            sleep(REVIEW_EVERY).await;
            let unfinished = self
                .led_log()
                .map(|_| events::unfinished(&self.raft.tables()));
            let mut unfinished = unfinished.unwrap_or_default();
            unfinished.retain(|broadcast| broadcast.has_ended);
            ended.update(unfinished.iter().map(|broadcast| broadcast.key.clone()));
            for broadcast in &unfinished {
                let is_overdue = ended.has_lasted(&broadcast.key, TAIL_STORED_WITHIN);
                let _tried_again = boxed(self.finish(broadcast, is_overdue)).await;
            }
        }
    }

    /// Adds the last event of a broadcast that has ended, if its recording is complete.
    async fn finish(&self, broadcast: &Unfinished, is_overdue: bool) -> Result<(), Error> {
        let (row, listing) = (
            &broadcast.row,
            self.recordings.listing(&broadcast.stream).await?,
        );
        let (state, sessions) = (&listing.state, listing.grouping.sessions(&listing.timeline));
        let mut recorded = sessions.iter().filter_map(|session| session.broadcast);
        let has_successor = recorded.any(|other| other.log == row.log && other.id > row.id);
        let may_grow = state.is_recorded || state.is_live && !state.is_carried;
        let is_unconfirmed = row.ending == Some(Ending::Ended) && row.presence == Presence::OnAir;
        let may_lack_tail = (is_unconfirmed || !state.is_all()) && !is_overdue;
        if listing.is_short() || may_lack_tail || may_grow && !has_successor {
            return Ok(());
        }
        let own = sessions.iter().find(|session| {
            (session.broadcast).is_some_and(|other| (other.id, other.tag) == (row.id, row.tag))
        });
        let timeline = own.map(recording::sessions::Session::timeline);
        let recording = timeline.map(|timeline| (timeline.duration_ms() / 1_000, timeline.bytes()));
        self.log
            .commit_if_any(&|draft| broadcast.finish(draft, recording, now_ms()))
            .await;
        Ok(())
    }
}
