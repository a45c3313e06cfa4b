//! What operators do with stored broadcasts.

use std::time::Duration;

use api::broadcasts::{BroadcastRequest, Found, View};
use api::recordings::incomplete;
use api::response::{BroadcastState, Deleted};
use api::{ApiReply, Error, Route as _, routes};
use model::StreamKey;
use node::clock::now_ms;
use node::task::boxed;
use recording::broadcast::{Bound, Broadcast, Edit, Ending, Presence, Trim, Visibility};
use recording::sessions::{Audience, Which};
use recording::{Content, Timeline};
use settings::broadcast;
use tokio::time::Instant;
use tracing::info;

use super::running::{CHANGE_TIMEOUT, Running, decided};
use super::sessions::{FOLLOW_AGAIN, Listed};
use origin_recorder::catalog::Row;

/// How long a request waits for an origin to store that a publish has begun or ended.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Segments in which a trim looks for its first key frame.
const SEARCHED_SEGMENTS: usize = 4;

/// Everything about a stream that a [`View`] needs.
pub(super) struct Gathered {
    pub(super) listed: Listed,
    row: Row,
}

impl Running {
    pub(super) async fn broadcast(
        &self,
        key: &StreamKey,
        request: BroadcastRequest,
    ) -> Result<ApiReply, Error> {
        let gathered = boxed(self.gather(key, request.is_read())).await?;
        let view = self.view_of(key, &gathered);
        let find = |which: Which| match view.find(which) {
            Err(Error::NotFound(_)) if gathered.listed.is_short => Err(incomplete()),
            found => found,
        };
        let show = |found: Found<'_>| Ok(ApiReply::ok(view.show(&found)));
        let (found, edit) = match request {
            BroadcastRequest::List(page) => {
                let silent = gathered.listed.silent.clone();
                return Ok(routes::ListStoredBroadcasts::reply(
                    view.list(&page, silent),
                ));
            }
            BroadcastRequest::Get(which) => return show(find(which)?),
            BroadcastRequest::Chat(which) => {
                let chat = boxed(self.chat(key, &find(which)?)).await;
                return chat.map(routes::GetChat::reply);
            }
            BroadcastRequest::Delete(which) => {
                let deleted = boxed(self.delete_broadcast(&view, find(which)?)).await;
                return deleted.map(routes::DeleteBroadcast::reply);
            }
            BroadcastRequest::End(which) => {
                let found = find(which)?;
                let row = boxed(self.end_broadcast(&view, found.row)).await?;
                return show(Found { row, ..found });
            }
            BroadcastRequest::Change(which, edit) => (find(which)?, edit),
            BroadcastRequest::Trim {
                which,
                from_ms,
                to_ms,
            } => {
                let found = find(which)?;
                if gathered.listed.is_short {
                    return Err(incomplete());
                }
                let trim = Some(boxed(self.trim(&view, &found, from_ms, to_ms)).await?);
                (
                    found,
                    Edit {
                        trim,
                        ..Edit::default()
                    },
                )
            }
        };
        let mut changed = boxed(self.edit(key, &gathered, found, &edit)).await?;
        if let (Some(session), Some(_)) = (&mut changed.session, edit.is_hidden) {
            session.visibility = changed.row.visibility();
        }
        show(changed)
    }

    /// Lists the recording once the rows have caught up with the stream's claim. Unless `is_read`, it needs a majority.
    pub(super) async fn gather(&self, key: &StreamKey, is_read: bool) -> Result<Gathered, Error> {
        if is_read {
            self.catch_up().await;
        } else {
            decided(CHANGE_TIMEOUT, self.raft.barrier()).await?;
            self.raft.until_migrated().await?;
        }
        let until = Instant::now() + SETTLE_TIMEOUT;
        let mut row = self.row(key).await?;
        while !self.is_settled(key, &row) && Instant::now() < until {
            tokio::time::sleep(FOLLOW_AGAIN).await;
            row = self.row(key).await?;
        }
        let listed = self.listed(key, 0).await?;
        Ok(Gathered { listed, row })
    }

    /// Waits until the rest of a running publish has its own broadcast, after a change of the channel's visibility.
    pub(super) async fn until_succeeded(&self, key: &StreamKey) {
        let until = Instant::now() + CHANGE_TIMEOUT;
        while broadcast::newest(&self.raft.tables(), key).is_some_and(|it| it.awaits_successor())
            && Instant::now() < until
            && self.row(key).await.is_ok_and(|it| it.live.is_some())
        {
            tokio::time::sleep(FOLLOW_AGAIN).await;
        }
    }

    /// Whether each publish of an encoder gets a broadcast, whatever the encoder asks for.
    pub(super) fn has_broadcasts(&self, key: &StreamKey) -> bool {
        let has_channel = settings::channel::Channel::of(&self.raft.tables(), key).is_some();
        has_channel || self.recordings.recorder().is_listed(key)
    }

    fn is_settled(&self, key: &StreamKey, row: &Row) -> bool {
        let tables = self.raft.tables();
        match (broadcast::newest(&tables, key), row.live) {
            (None, live) => live.is_none() || !self.has_broadcasts(key),
            (Some(newest), None) => {
                let log = self.recordings.recorder().broadcasts().setup().log;
                newest.presence != Presence::OnAir || newest.ending(log, now_ms()).is_some()
            }
            (Some(newest), Some(live)) if newest.has_epoch(live) => !newest.awaits_successor(),
            (Some(newest), Some(_)) => {
                newest.presence == Presence::Covered || !self.has_broadcasts(key)
            }
        }
    }

    pub(super) fn view_of<'a>(&self, stream: &'a StreamKey, gathered: &'a Gathered) -> View<'a> {
        View {
            stream,
            timeline: &gathered.listed.timeline,
            grouping: &gathered.listed.grouping,
            listed: &gathered.row.catalog.recording,
            live: gathered.row.live,
            log: self.recordings.recorder().broadcasts().setup().log,
            command_ms: settings::record::time_of(&self.raft.tables(), stream),
            now_ms: now_ms(),
        }
    }

    /// Returns when the edges follow the edit.
    async fn edit<'a>(
        &self,
        key: &StreamKey,
        gathered: &Gathered,
        found: Found<'a>,
        edit: &Edit,
    ) -> Result<Found<'a>, Error> {
        let view = self.view_of(key, gathered);
        if let Some(session) = &found.session {
            gathered.listed.check_changeable()?;
            // A new row has only the segments that are listed now.
            if session.broadcast.is_none() && gathered.listed.is_short {
                return Err(incomplete());
            }
        }
        let is_open = broadcast::audience(&self.raft.tables(), key) == Audience::Viewer;
        let closes = edit.is_private == Some(true) && found.row.visibility() != Visibility::Private;
        if closes && is_open && view.state(&found.row) == BroadcastState::OnAir {
            let why = "the broadcast is on air in public: make the channel private, or hide the recording";
            return Err(Error::Refused(why.to_owned()));
        }
        let edited = |row: &mut Broadcast| row.edit(edit, view.log, now_ms());
        let row = self.change_row(key, &found.row, &edited).await?;
        info!(stream = %key, broadcast = found.id.0, visibility = ?row.visibility(), "a broadcast is changed");
        let (_, version) = broadcast::decisions(&self.raft.tables(), key);
        self.until_edges_know(key, version).await;
        Ok(Found { row, ..found })
    }

    async fn change_row(
        &self,
        key: &StreamKey,
        row: &Broadcast,
        change: &(dyn Fn(&mut Broadcast) + Sync),
    ) -> Result<Broadcast, Error> {
        let transaction = (self.raft).transact(|it| Ok(broadcast::change(it, key, row, change)));
        decided(CHANGE_TIMEOUT, boxed(transaction)).await
    }

    async fn trim(
        &self,
        view: &View<'_>,
        found: &Found<'_>,
        from_ms: u64,
        to_ms: Option<u64>,
    ) -> Result<Trim, Error> {
        let refused = |why: &str| Error::Refused(why.to_owned());
        let session = found.session.as_ref();
        let session = session.ok_or_else(|| refused("nothing is recorded of the broadcast"))?;
        if to_ms.is_some() && view.state(&found.row) == BroadcastState::OnAir {
            return Err(refused(
                "the broadcast is on air: end it before you trim its end",
            ));
        }
        let timeline = session.timeline();
        let end = to_ms.and_then(|it| Bound::end(&timeline, it));
        if from_ms == 0 {
            return Ok(Trim { start: None, end });
        }
        let start = self
            .first_key_frame(view.stream, &timeline, from_ms)
            .await?;
        match start.filter(|it| to_ms.is_none_or(|to_ms| it.offset_ms < to_ms)) {
            None => Err(Error::Refused(format!(
                "the recording has {} s, and no key frame in that part",
                timeline.duration_ms() / 1_000
            ))),
            start => Ok(Trim { start, end }),
        }
    }

    async fn first_key_frame(
        &self,
        key: &StreamKey,
        timeline: &Timeline,
        from_ms: u64,
    ) -> Result<Option<Bound>, Error> {
        let searched_ms = SEARCHED_SEGMENTS as u64 * recording::limits::SEGMENT_MS_MAX;
        let part = from_ms..from_ms.saturating_add(searched_ms);
        let timeline = self.unfold(key, timeline, part).await?;
        let later = timeline.entries().iter().skip(timeline.find(from_ms));
        let later = later.take_while(|it| !it.is_fold());
        for entry in later.take(SEARCHED_SEGMENTS) {
            let file = self.read(key, entry.segment).await?;
            let content = Content::read(&entry.segment, file.into()).map_err(|_| incomplete())?;
            if let Some(start) = Bound::start(entry, &content, from_ms) {
                return Ok(Some(start));
            }
        }
        Ok(None)
    }

    /// A repeated request disconnects an encoder that the first one has missed, but never the encoder of a later broadcast.
    async fn end_broadcast(&self, view: &View<'_>, row: Broadcast) -> Result<Broadcast, Error> {
        let key = view.stream;
        let newest = broadcast::newest(&self.raft.tables(), key);
        if newest.is_none_or(|it| (it.id, it.log) != (row.id, view.log)) {
            return Ok(row);
        }
        // A fallback also outlasts a broadcast that was closed meanwhile.
        let is_live = view
            .live
            .is_some_and(|it| it == row.last_epoch() || row.presence == Presence::Covered);
        let last = view.live.filter(|_| is_live).unwrap_or(row.last_epoch());
        let end = |draft: &mut settings::Draft<'_>| {
            settings::stage::note_end(draft, key, (row.last_epoch(), last));
            Ok(broadcast::change(draft, key, &row, |it| {
                it.close(Ending::Ended, now_ms());
            }))
        };
        let row = decided(CHANGE_TIMEOUT, boxed(self.raft.transact(end))).await?;
        info!(stream = %key, broadcast = row.public_id().0, "an operator ends a broadcast");
        if is_live {
            self.ban(key.path(), 0, false).await?;
        }
        Ok(row)
    }

    async fn delete_broadcast(&self, view: &View<'_>, found: Found<'_>) -> Result<Deleted, Error> {
        if matches!(
            view.state(&found.row),
            BroadcastState::OnAir | BroadcastState::Fallback
        ) {
            return Err(Error::Refused(
                "the broadcast is on air: end it first".to_owned(),
            ));
        }
        if let Some(session) = found.session {
            return self.delete_session(view.stream, session.long_id()).await;
        }
        let deleted = |row: &mut Broadcast| row.delete(now_ms());
        self.change_row(view.stream, &found.row, &deleted).await?;
        info!(stream = %view.stream, broadcast = found.id.0, "a broadcast is deleted");
        Ok(Deleted { segments: 0 })
    }
}
