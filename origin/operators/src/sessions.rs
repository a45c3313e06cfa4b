//! What operators do with single sessions of a recording.

use std::time::Duration;

use api::recordings::{incomplete, nothing};
use api::response::{self, Deleted, StoppedSession, Ticket};
use api::sessions::{Reports, SessionRequest, show, show_ticket};
use api::{ApiReply, Error, Route as _, routes};
use fabric::v1::RecordingQuery;
use fabric::v1::recordings_client::RecordingsClient;
use model::{Epoch, LogIndex, StreamKey};
use node::task::boxed;
use recording::broadcast::Edit;
use recording::sessions::{
    CACHED_FOR, Decisions, Grouping, Inventory, NoSession, Selector, Session, Tickets, Title,
};
use recording::{Segment, Timeline};
use tokio::time::Instant;
use tracing::info;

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
    /// Also the deleted segments.
    segments: Vec<Segment>,
    is_live: bool,
    pub(super) is_recorded: bool,
    is_file: bool,
    /// All origins and the object store have answered.
    is_all: bool,
    /// A store that has not answered may have segments that the catalog lists.
    pub(super) is_short: bool,
    /// An origin is still reading a VOD file of this name.
    pub(super) is_preparing: bool,
    /// The repair has found that media is in no store.
    pub(super) has_losses: bool,
}

impl Listed {
    pub(super) fn select(&self, selector: Selector) -> Result<Session<'_>, Error> {
        match self.grouping.select(&self.timeline, selector) {
            Err(NoSession::Unknown) if self.is_short => Err(incomplete()),
            session => Ok(session?),
        }
    }

    pub(super) fn check_changeable(&self) -> Result<(), Error> {
        match self.is_file {
            true => Err(Error::Refused(
                "this is a VOD file: only the sessions of recordings can be changed".into(),
            )),
            false => Ok(()),
        }
    }
}

impl Running {
    pub(super) async fn session(
        &self,
        key: &StreamKey,
        request: SessionRequest,
        token_fingerprint: &[u8],
    ) -> Result<ApiReply, Error> {
        match request {
            SessionRequest::Get(selector, clip) => {
                boxed(self.segments(key, Some(selector), clip)).await
            }
            SessionRequest::Change {
                selector,
                title,
                is_hidden,
            } => boxed(self.change_session(key, selector, title, is_hidden))
                .await
                .map(routes::ChangeSession::reply),
            SessionRequest::Delete(selector) => boxed(self.delete_session(key, selector))
                .await
                .map(routes::DeleteSession::reply),
            SessionRequest::Stop => boxed(self.stop_session(key))
                .await
                .map(routes::StopSession::reply),
            SessionRequest::Ticket => boxed(self.issue_ticket(key, token_fingerprint))
                .await
                .map(routes::IssueTicket::reply),
        }
    }

    async fn change_session(
        &self,
        key: &StreamKey,
        selector: Selector,
        title: Option<Title>,
        is_hidden: Option<bool>,
    ) -> Result<response::Session, Error> {
        decided(CHANGE_TIMEOUT, self.raft.barrier()).await?;
        if !self.raft.is_migrated() {
            return boxed(self.relabel(key, selector, title, is_hidden)).await;
        }
        let gathered = self.gather(key, false).await?;
        gathered.listed.check_changeable()?;
        gathered.listed.select(selector)?;
        let found = self.view_of(key, &gathered).find(Some(selector))?;
        let edit = Edit {
            title,
            is_hidden,
            ..Edit::default()
        };
        self.edit(key, &gathered, found, &edit).await?;
        self.show_session(key, &gathered.listed, selector).await
    }

    /// A session as the decisions of this origin have it now.
    async fn show_session(
        &self,
        key: &StreamKey,
        listed: &Listed,
        selector: Selector,
    ) -> Result<response::Session, Error> {
        let now = Grouping {
            decisions: self.row(key).await?.catalog.decisions,
            gap_ms: listed.grouping.gap_ms,
        };
        Ok(show(&now.select(&listed.timeline, selector)?))
    }

    // Last needed for release 0.4.0.
    async fn relabel(
        &self,
        key: &StreamKey,
        selector: Selector,
        title: Option<Title>,
        is_hidden: Option<bool>,
    ) -> Result<response::Session, Error> {
        let newest = self.current_row(key).await?.catalog.last;
        let listed = self.listed(key, 0).await?;
        listed.check_changeable()?;
        listed.select(selector)?;
        let stored = listed.is_all.then_some(Inventory {
            segments: &listed.segments,
            newest,
        });
        // The change is made of the marks that it replaces, so that a new title cannot undo a concurrent hiding.
        let relabel = |marks: &mut recording::sessions::Marks| {
            let grouping = Grouping {
                decisions: Decisions::from(marks.clone()).into(),
                gap_ms: listed.grouping.gap_ms,
            };
            let Ok(session) = grouping.select(&listed.timeline, selector) else {
                return Ok(());
            };
            let may_have_more =
                !listed.is_all || session.is_last && (listed.is_live || listed.is_recorded);
            let change =
                session.relabel(&listed.timeline, title.as_ref(), is_hidden, may_have_more);
            marks.apply(&change, stored)
        };
        let sessions = self.recordings.recorder().sessions();
        let version = decided(CHANGE_TIMEOUT, sessions.change(key, &relabel)).await?;
        info!(stream = %key, session = selector.id.0, hidden = is_hidden, "session changed");
        self.until_edges_know(key, version).await;
        self.show_session(key, &listed, selector).await
    }

    pub(super) async fn delete_session(
        &self,
        key: &StreamKey,
        selector: Selector,
    ) -> Result<Deleted, Error> {
        let listed = self.listed(key, u64::MAX).await?;
        listed.check_changeable()?;
        let recorder = self.recordings.recorder();
        let (segments, version) = recorder
            .repair()
            .delete_session(recorder.sessions(), key, selector, listed.is_recorded)
            .await?;
        self.until_edges_know(key, version).await;
        Ok(Deleted {
            segments: segments as u64,
        })
    }

    /// Returns when the last segment is written.
    async fn stop_session(&self, key: &StreamKey) -> Result<StoppedSession, Error> {
        let recorder = self.recordings.recorder();
        let row = self.current_row(key).await?;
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
        let id = match self.raft.is_migrated() {
            true => boxed(self.stop_recording(key, epoch)).await?,
            // Last needed for release 0.4.0.
            false => decided(CHANGE_TIMEOUT, recorder.sessions().stop(key, epoch))
                .await
                .map(|_| epoch)?,
        };
        let until = Instant::now() + FOLLOW_TIMEOUT;
        while is_recorded().await? != Some(false) && self.row(key).await?.live == Some(epoch) {
            if Instant::now() >= until {
                let why = "the stop is stored, but the stream's origin has not confirmed it yet";
                return Err(Error::Unavailable(why.to_owned()));
            }
            tokio::time::sleep(FOLLOW_AGAIN).await;
        }
        Ok(StoppedSession {
            id: id.max(epoch).0,
        })
    }

    /// Returns the ID of the publish's broadcast.
    async fn stop_recording(&self, key: &StreamKey, epoch: Epoch) -> Result<Epoch, Error> {
        let log = self.recordings.recorder().broadcasts().setup().log;
        let stop = |draft: &mut settings::Draft<'_>| {
            let command_ms = settings::record::time_of(draft.peek(), key);
            let rows = settings::broadcast::of_epoch(draft.peek(), key, epoch, log);
            let row = rows.first().filter(|it| !it.awaits_successor());
            Ok(row.map(|row| {
                settings::broadcast::change(draft, key, row, |it| it.stop_recording(command_ms)).id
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
    async fn issue_ticket(&self, key: &StreamKey, issuer: &[u8]) -> Result<Ticket, Error> {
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
            segments: api::recordings::outline(&lists).segments,
            is_live: lists.iter().any(|it| it.published),
            is_recorded: lists.iter().any(|it| it.recording),
            is_file: lists.iter().any(|it| it.is_file),
            is_preparing: lists.iter().any(|it| it.preparing),
            has_losses: lists.iter().any(|it| it.has_losses),
            is_all,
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
