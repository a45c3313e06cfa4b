//! Lists a recording for operators, stops it, deletes its broadcasts, and issues tickets for it.

use std::time::Duration;

use api::Error;
use api::recordings::nothing;
use api::response::{Deleted, StoredBroadcast, Ticket};
use api::sessions::{Reports, show_ticket};
use fabric::v1::RecordingQuery;
use fabric::v1::recordings_client::RecordingsClient;
use model::{Epoch, LogIndex, StreamKey};
use node::task::boxed;
use recording::Timeline;
use recording::sessions::{CACHED_FOR, Grouping, Tickets, Which};
use tokio::time::Instant;

use super::running::{CHANGE_TIMEOUT, REPORT_TIMEOUT, Running, decided};
use origin_raft::not_enabled;
use origin_recorder::catalog::{self, Row};

/// How long other origins may take to follow a change, and how often they are asked.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const FOLLOW_AGAIN: Duration = Duration::from_millis(50);

/// How long an edge may have waited for a slow origin before it began to cache the answers of the others.
const ANSWERS_IN_FLIGHT: Duration = Duration::from_millis(300);

/// A recording, as the origins that answer have it.
pub(super) struct Listed {
    pub(super) timeline: Timeline,
    pub(super) grouping: Grouping,
    pub(super) silent: Vec<String>,
    pub(super) is_recorded: bool,
    is_file: bool,
    /// A store that has not answered may have segments that the catalog lists.
    pub(super) is_short: bool,
    /// An origin is still reading a VOD file of this name.
    pub(super) is_preparing: bool,
    /// The repair has found that media is in no store.
    pub(super) has_losses: bool,
}

impl Listed {
    pub(super) fn check_changeable(&self) -> Result<(), Error> {
        match self.is_file {
            true => Err(Error::Refused(
                "this is a VOD file: only recorded broadcasts can be changed".into(),
            )),
            false => Ok(()),
        }
    }
}

impl Running {
    pub(super) async fn delete_session(
        &self,
        key: &StreamKey,
        id: Epoch,
    ) -> Result<Deleted, Error> {
        let listed = self.listed(key, u64::MAX).await?;
        listed.check_changeable()?;
        let recorder = self.recordings.recorder();
        let (segments, version) = recorder
            .repair()
            .delete_session(recorder.sessions(), key, id, listed.is_recorded)
            .await?;
        self.until_edges_know(key, version).await;
        Ok(Deleted {
            segments: segments as u64,
        })
    }

    /// Returns when the last segment is written.
    pub(super) async fn stop_recording(
        &self,
        key: &StreamKey,
        which: Which,
    ) -> Result<StoredBroadcast, Error> {
        let recorder = self.recordings.recorder();
        let row = self.current_row(key).await?;
        self.raft.until_migrated().await?;
        let not_recorded = || Error::Refused(format!("{} is not being recorded", key.path()));
        let epoch = row.live.ok_or_else(not_recorded)?;
        // `None` while the origin that carries the stream does not answer.
        let is_recorded = async || {
            let (lists, silent) = self.lists(key, u64::MAX).await?;
            let carrier = self.row(key).await?.carrier;
            let is_silent = carrier.is_some_and(|it| silent.iter().any(|name| name == it.as_str()));
            Ok::<_, Error>((!is_silent).then(|| lists.iter().any(|it| it.recording)))
        };
        if !recorder.is_stopped(key, epoch) && is_recorded().await? == Some(false) {
            return Err(not_recorded());
        }
        let id = boxed(self.store_stop(key, epoch, which)).await?;
        let until = Instant::now() + FOLLOW_TIMEOUT;
        while is_recorded().await? != Some(false) && self.row(key).await?.live == Some(epoch) {
            if Instant::now() >= until {
                let why = "the stop is stored, but the stream's origin has not confirmed it yet";
                return Err(Error::Unavailable(why.to_owned()));
            }
            tokio::time::sleep(FOLLOW_AGAIN).await;
        }
        let gathered = boxed(self.gather(key, true)).await?;
        let view = self.view_of(key, &gathered);
        Ok(view.show(&view.find(Some(id))?))
    }

    /// Returns the long ID of the publish's broadcast.
    async fn store_stop(
        &self,
        key: &StreamKey,
        epoch: Epoch,
        which: Which,
    ) -> Result<Epoch, Error> {
        let log = self.recordings.recorder().broadcasts().setup().log;
        let stop = |draft: &mut settings::Draft<'_>| {
            let command_ms = settings::record::time_of(draft.peek(), key);
            let rows = settings::broadcast::of_epoch(draft.peek(), key, epoch, log);
            let row = rows.first().filter(|it| !it.awaits_successor());
            if let Some((id, _)) = which.zip(row).filter(|(id, row)| !row.is_called(*id)) {
                let why = format!("broadcast {} of {} is not being recorded", id.0, key.path());
                return Err(settings::Refusal::Refused(why));
            }
            Ok(row.map(|row| {
                settings::broadcast::change(draft, key, row, |it| it.stop_recording(command_ms))
                    .long_id()
            }))
        };
        let until = Instant::now() + FOLLOW_TIMEOUT;
        while Instant::now() < until {
            if let Some(id) = decided(CHANGE_TIMEOUT, self.raft.transact(stop)).await? {
                return Ok(id);
            }
            tokio::time::sleep(FOLLOW_AGAIN).await;
        }
        let why = "the stream's origin has not stored the broadcast yet: try again";
        Err(Error::Unavailable(why.to_owned()))
    }

    /// The log gets only the ticket's hash.
    pub(super) async fn issue_ticket(
        &self,
        key: &StreamKey,
        issuer: &[u8],
    ) -> Result<Ticket, Error> {
        let row = self.current_row(key).await?;
        if row.catalog.recording.summary().is_none()
            && self.listed(key, 0).await?.timeline.entries().is_empty()
        {
            return Err(nothing());
        }
        let ticket = node::admin::new_key().map_err(Error::Unavailable)?;
        let (hash, now_ms) = (access::issued::hash(&ticket), node::clock::now_ms());
        let add = |known: Option<Tickets>| {
            let mut tickets = known.unwrap_or_default();
            tickets.add(hash, issuer, now_ms);
            Some(tickets)
        };
        decided(CHANGE_TIMEOUT, self.raft.update(&key.to_string(), add)).await?;
        Ok(show_ticket(key, &ticket, now_ms))
    }

    pub(super) async fn row(&self, key: &StreamKey) -> Result<Row, Error> {
        let row = catalog::read(&self.raft, key).await?;
        Ok(row.ok_or_else(not_enabled)?)
    }

    /// The row with all changes that were acknowledged.
    async fn current_row(&self, key: &StreamKey) -> Result<Row, Error> {
        decided(CHANGE_TIMEOUT, self.raft.barrier()).await?;
        self.row(key).await
    }

    pub(super) async fn listed(&self, key: &StreamKey, since_ms: u64) -> Result<Listed, Error> {
        let (lists, silent) = self.outlines(key, since_ms).await?;
        let timeline = api::recordings::join(&lists);
        let is_all = silent.is_empty() && lists.iter().all(api::recordings::is_whole);
        Ok(Listed {
            grouping: Reports::of(&lists).grouping,
            is_recorded: lists.iter().any(|it| it.recording),
            is_file: lists.iter().any(|it| it.is_file),
            is_preparing: lists.iter().any(|it| it.preparing),
            has_losses: lists.iter().any(|it| it.has_losses),
            is_short: !is_all && api::recordings::is_short(&lists, &timeline),
            timeline,
            silent,
        })
    }

    /// Waits until the origins that answer have this version of the decisions, and until what edges had cached before has expired.
    /// An origin that stays behind does no harm: edges take the newest decisions of several origins.
    pub(super) async fn until_edges_know(&self, key: &StreamKey, version: LogIndex) {
        let query = RecordingQuery {
            key: Some(key.into()),
            since_ms: u64::MAX,
            marks_only: true,
            ..RecordingQuery::default()
        };
        let until = Instant::now() + FOLLOW_TIMEOUT;
        while Instant::now() < until {
            let answers = self.others(REPORT_TIMEOUT, |origin| {
                let query = query.clone();
                boxed(async move {
                    let lists = RecordingsClient::new(origin).list(query).await?;
                    lists.into_inner().message().await
                })
            });
            let answers = answers.await.into_iter();
            let mut reports = answers.filter_map(|(_, it)| it.ok()??.sessions);
            if reports.all(|it| it.version >= version.0) {
                break;
            }
            tokio::time::sleep(FOLLOW_AGAIN).await;
        }
        tokio::time::sleep(CACHED_FOR + ANSWERS_IN_FLIGHT).await;
    }
}
