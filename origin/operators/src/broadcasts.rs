//! Single broadcasts: lists, titles, visibility, trims, ends and deletions.

use std::time::Duration;

use api::broadcasts::{BroadcastRequest, Found, View};
use api::live::{Edges, check_confirmed};
use api::recordings::incomplete;
use api::response::{BroadcastState, Deleted, StoredBroadcast};
use api::{ApiReply, Error, Route as _, routes};
use model::{Epoch, StreamKey};
use node::clock::now_ms;
use node::task::boxed;
use recording::Timeline;
use recording::broadcast::{Bound, Broadcast, Edit, Ending, Presence, Trim, Visibility};
use recording::listing::Listing;
use recording::sessions::{Audience, Which};
use reports::Survey;
use settings::broadcast;
use tracing::info;

use super::access::Access;
use super::chats::Chats;
use super::log::CHANGE_TIMEOUT;
use super::log::Log;
use super::recordings::Recordings;
use origin_raft::RaftHandle;
use origin_recorder::ClusterReader;
use origin_recorder::Recorder;
use origin_recorder::catalog::Row;
use origin_service::reports::Reports;

/// How long a request waits for an origin to store that a publish has begun or ended.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the stream's origin may take to store a broadcast, and to follow a stop.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(3);

/// Segments in which a trim looks for its first key frame.
const SEARCHED_SEGMENTS: usize = 4;

/// Everything about a stream that a [`View`] needs.
struct Gathered {
    listed: Listing,
    row: Row,
}

#[derive(Clone)]
pub(super) struct Broadcasts {
    pub(super) log: Log,
    pub(super) access: Access,
    pub(super) chats: Chats,
    pub(super) recordings: Recordings,
    pub(super) raft: RaftHandle,
    pub(super) reports: Reports,
    pub(super) recorder: Recorder,
    pub(super) reader: ClusterReader,
}

impl Broadcasts {
    pub(super) async fn broadcast(
        &self,
        key: &StreamKey,
        request: BroadcastRequest,
    ) -> Result<ApiReply, Error> {
        let gathered = boxed(self.gather(key, request.is_read())).await?;
        let view = self.view_of(key, &gathered);
        let find = |which: Which| match view.find(which) {
            Err(Error::NotFound(_)) if gathered.listed.is_short() => Err(incomplete()),
            found => found,
        };
        let show = |found: Found<'_>| Ok(ApiReply::ok(view.show(&found)));
        let (found, edit) = match request {
            BroadcastRequest::List(page) => {
                let silent = gathered.listed.state.silent.clone();
                return Ok(routes::ListStoredBroadcasts::reply(
                    view.list(&page, silent),
                ));
            }
            BroadcastRequest::Get(which) => return show(find(which)?),
            BroadcastRequest::Chat(which) => {
                let chat = boxed(self.chats.chat(key, &find(which)?)).await;
                return chat.map(routes::GetChat::reply);
            }
            BroadcastRequest::Delete(which) => {
                let deleted = boxed(self.delete_broadcast(key, &gathered, find(which)?)).await;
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
                if gathered.listed.is_short() {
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
    async fn gather(&self, key: &StreamKey, is_read: bool) -> Result<Gathered, Error> {
        if is_read {
            self.log.catch_up().await;
        } else {
            self.log.current().await?;
        }
        let settled =
            || async { Ok(Some(self.log.row(key).await?).filter(|row| self.is_settled(key, row))) };
        let row = match self.log.until(SETTLE_TIMEOUT, settled).await? {
            Some(row) => row,
            None => self.log.row(key).await?,
        };
        let listed = self.recordings.listing(key).await?;
        Ok(Gathered { listed, row })
    }

    /// Waits until the rest of a running publish has its own broadcast, after a change of the channel's visibility.
    pub(super) async fn until_succeeded(&self, key: &StreamKey) {
        let succeeded = || async {
            let newest = broadcast::newest(&self.raft.tables(), key);
            let awaits = newest.is_some_and(|row| row.awaits_successor());
            Ok((!awaits || self.log.row(key).await?.live.is_none()).then_some(()))
        };
        let _ = self.log.until(CHANGE_TIMEOUT, succeeded).await;
    }

    /// Whether each publish of an encoder gets a broadcast, whatever the encoder asks for.
    pub(super) fn has_broadcasts(&self, key: &StreamKey) -> bool {
        let has_channel = settings::channel::Channel::of(&self.raft.tables(), key).is_some();
        has_channel || self.recorder.is_listed(key)
    }

    fn is_settled(&self, key: &StreamKey, row: &Row) -> bool {
        let tables = self.raft.tables();
        match (broadcast::newest(&tables, key), row.live) {
            (None, live) => live.is_none() || !self.has_broadcasts(key),
            (Some(newest), None) => {
                let log = self.recorder.broadcasts().setup().log;
                newest.presence != Presence::OnAir || newest.ending(log, now_ms()).is_some()
            }
            (Some(newest), Some(live)) if newest.has_epoch(live) => !newest.awaits_successor(),
            (Some(newest), Some(_)) => {
                newest.presence == Presence::Covered || !self.has_broadcasts(key)
            }
        }
    }

    fn view_of<'a>(&self, stream: &'a StreamKey, gathered: &'a Gathered) -> View<'a> {
        View {
            stream,
            timeline: &gathered.listed.timeline,
            grouping: &gathered.listed.grouping,
            listed: &gathered.row.catalog.recording,
            live: gathered.row.live,
            log: self.recorder.broadcasts().setup().log,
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
            check_changeable(&gathered.listed)?;
            // A new row has only the segments that are listed now.
            if session.broadcast.is_none() && gathered.listed.is_short() {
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
        if edit.is_hidden.or(edit.is_private).is_some() || edit.trim.is_some() {
            self.reports.until_leases_follow().await;
        } else {
            // A title closes nothing, so it does not wait for an edge that is cut off.
            self.reports.unconfirmed().await;
        }
        Ok(Found { row, ..found })
    }

    async fn change_row(
        &self,
        key: &StreamKey,
        row: &Broadcast,
        change: &(dyn Fn(&mut Broadcast) + Sync),
    ) -> Result<Broadcast, Error> {
        self.log
            .transact(|draft| Ok(broadcast::change(draft, key, row, change)))
            .await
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
        let reader = self.reader.reader();
        let timeline = reader
            .unfold(key, timeline, part)
            .await
            .ok_or_else(incomplete)?;
        let later = timeline.entries().iter().skip(timeline.find(from_ms));
        let later = later.take_while(|it| !it.is_fold());
        for entry in later.take(SEARCHED_SEGMENTS) {
            let content = reader
                .content(key, &entry.segment)
                .await
                .map_err(|_| incomplete())?;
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
            settings::stage::note_end(draft, key, (row.last_epoch(), last), now_ms());
            Ok(broadcast::change(draft, key, &row, |it| {
                it.close(Ending::Ended, now_ms());
            }))
        };
        let row = self.log.transact(end).await?;
        info!(stream = %key, broadcast = row.public_id().0, "an operator ends a broadcast");
        let disconnected = boxed(self.disconnect(key, is_live)).await;
        // The encoder's edge may be frozen or cut off, and would later deliver frames from after the end.
        let is_lost = !is_live && row.presence != Presence::Left;
        if disconnected.is_err() || is_lost && self.has_silent_node().await {
            let command_ms = settings::record::time_of(&self.raft.tables(), key);
            self.change_row(key, &row, &|row| row.stop_recording(command_ms))
                .await?;
        }
        disconnected.map(|()| row)
    }

    /// Disconnects the encoders of a broadcast that has ended. Returns when no edge lets them return.
    async fn disconnect(&self, key: &StreamKey, is_live: bool) -> Result<(), Error> {
        let tables = self.raft.tables();
        let holds_encoders = settings::stage::holds_encoders(&tables, key);
        // An encoder may have reconnected just before the end.
        if is_live || holds_encoders {
            for stream in settings::rendition::with_renditions(&tables, key) {
                match self.access.ban(stream.path(), 0, false).await {
                    Ok(()) | Err(Error::NotFound(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        if holds_encoders {
            check_confirmed(&self.reports.unconfirmed_closing().await)?;
        }
        Ok(())
    }

    async fn has_silent_node(&self) -> bool {
        let view = self.reports.view(Survey::EDGES).await;
        !Edges::from(&view).silent.is_empty() || !view.unreported().is_empty()
    }

    /// Returns when no edge serves the broadcast.
    async fn delete_broadcast(
        &self,
        key: &StreamKey,
        gathered: &Gathered,
        found: Found<'_>,
    ) -> Result<Deleted, Error> {
        let state = self.view_of(key, gathered).state(&found.row);
        if matches!(state, BroadcastState::OnAir | BroadcastState::Fallback) {
            return Err(Error::Refused(
                "the broadcast is on air: end it first".to_owned(),
            ));
        }
        let segments = if let Some(session) = found.session {
            check_changeable(&gathered.listed)?;
            let (is_recorded, gap_ms) = (
                gathered.listed.state.is_recorded,
                gathered.listed.grouping.gap_ms,
            );
            self.recorder
                .repair()
                .edits
                .delete_broadcast(key, session.long_id(), is_recorded, gap_ms)
                .await?
        } else {
            self.change_row(key, &found.row, &|row| row.delete(now_ms()))
                .await?;
            info!(stream = %key, broadcast = found.id.0, "a broadcast is deleted");
            0
        };
        tokio::join!(
            self.reports.until_leases_follow(),
            self.chats.remove_deleted(key)
        );
        Ok(Deleted { segments })
    }

    /// Returns when the last segment is written.
    pub(super) async fn stop_recording(
        &self,
        key: &StreamKey,
        which: Which,
    ) -> Result<StoredBroadcast, Error> {
        boxed(self.recordings.until_caught_up(key)).await?;
        let live = boxed(self.gather(key, false)).await?.row.live;
        if let Some(id) = self.stop_interrupted(key, live, which).await? {
            return boxed(self.show_stopped(key, id)).await;
        }
        let not_recorded = || Error::Refused(format!("{} is not being recorded", key.path()));
        let epoch = live.ok_or_else(not_recorded)?;
        if !self.recorder.is_stopped(key, epoch) && self.is_unrecorded(key).await? {
            return Err(not_recorded());
        }
        let stored = self
            .log
            .until(FOLLOW_TIMEOUT, || self.store_stop(key, epoch, which))
            .await?;
        let why = "the stream's origin has not stored the broadcast yet: try again";
        let id = stored.ok_or_else(|| Error::Unavailable(why.to_owned()))?;
        let stopped = || async {
            let has_stopped =
                self.is_unrecorded(key).await? || self.log.row(key).await?.live != Some(epoch);
            Ok(has_stopped.then_some(()))
        };
        let why = "the stop is stored, but the stream's origin has not confirmed it yet";
        self.log
            .until(FOLLOW_TIMEOUT, stopped)
            .await?
            .ok_or_else(|| Error::Unavailable(why.to_owned()))?;
        boxed(self.show_stopped(key, id)).await
    }

    async fn show_stopped(&self, key: &StreamKey, id: Epoch) -> Result<StoredBroadcast, Error> {
        let gathered = boxed(self.gather(key, true)).await?;
        let view = self.view_of(key, &gathered);
        Ok(view.show(&view.find(Some(id))?))
    }

    /// Stops the recording of a broadcast that waits for its encoder, with or without a fallback. Returns the broadcast's long ID, or
    /// `None` if the stream has no such broadcast.
    async fn stop_interrupted(
        &self,
        key: &StreamKey,
        live: Option<Epoch>,
        which: Which,
    ) -> Result<Option<Epoch>, Error> {
        let log = self.recorder.broadcasts().setup().log;
        let stop = self.log.transact(|draft| {
            let waits = |row: &Broadcast| {
                row.is_interrupted(log, now_ms())
                    && (row.presence != Presence::Left || live > Some(row.last_epoch()))
                    && which.is_none_or(|id| row.is_called(id))
            };
            let command_ms = settings::record::time_of(draft.peek(), key);
            let row = broadcast::newest(draft.peek(), key).filter(waits);
            let stop = |row: &mut Broadcast| row.stop_interrupted(command_ms);
            Ok(row.map(|row| broadcast::change(draft, key, &row, stop).long_id()))
        });
        stop.await
    }

    /// False while the origin that carries the stream does not answer.
    async fn is_unrecorded(&self, key: &StreamKey) -> Result<bool, Error> {
        let (state, carrier) = (
            self.recordings.state(key).await,
            self.log.row(key).await?.carrier,
        );
        let is_silent =
            carrier.is_some_and(|carrier| state.silent.iter().any(|name| name == carrier.as_str()));
        Ok(!is_silent && !state.is_recorded)
    }

    /// Returns the long ID of the publish's broadcast, or `None` if the Raft log lacks that broadcast so far.
    async fn store_stop(
        &self,
        key: &StreamKey,
        epoch: Epoch,
        which: Which,
    ) -> Result<Option<Epoch>, Error> {
        let log = self.recorder.broadcasts().setup().log;
        let stop = self.log.transact(|draft| {
            let command_ms = settings::record::time_of(draft.peek(), key);
            let rows = broadcast::of_epoch(draft.peek(), key, epoch, log);
            let Some(row) = rows.first().filter(|row| !row.awaits_successor()) else {
                return Ok(None);
            };
            if let Some(id) = which.filter(|id| !row.is_called(*id)) {
                let why = format!("broadcast {} of {} is not being recorded", id.0, key.path());
                return Err(settings::Refusal::Refused(why));
            }
            let stopped = broadcast::change(draft, key, row, |row| row.stop_recording(command_ms));
            Ok(Some(stopped.long_id()))
        });
        stop.await
    }
}

fn check_changeable(listing: &Listing) -> Result<(), Error> {
    if listing.state.is_file {
        let why = "this is a VOD file: only recorded broadcasts can be changed";
        return Err(Error::Refused(why.to_owned()));
    }
    Ok(())
}
