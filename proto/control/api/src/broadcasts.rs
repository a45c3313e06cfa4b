//! Stored broadcasts: the rows of a stream together with the sessions of its recording.

use std::collections::BTreeSet;

use model::{Epoch, StreamKey};
use recording::broadcast::{Broadcast, Edit, Ending, Presence, Trim, Visibility};
use recording::sessions::{Grouping, Session, Which};
use recording::{Recording, Timeline};

use crate::response::{
    BroadcastRecording, BroadcastState, BroadcastTrim, StoredBroadcast, StoredBroadcasts,
};
use crate::{Error, Page};

/// A request about the broadcasts of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BroadcastRequest {
    /// The newest first.
    List(Page),
    /// One of them.
    Get(Which),
    /// The chat and the polls of one broadcast.
    Chat(Which),
    /// Changes the title or the visibility.
    Change(Which, Edit),
    /// Sets the part that viewers get.
    Trim {
        /// The broadcast.
        which: Which,
        /// Milliseconds since the beginning of its recording.
        from_ms: u64,
        /// The same for the end.
        to_ms: Option<u64>,
    },
    /// Closes the broadcast, and disconnects its publisher.
    End(Which),
    /// Deletes the broadcast with its recording.
    Delete(Which),
}

/// What is known about the broadcasts of a stream.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// The stream.
    pub stream: &'a StreamKey,
    /// The whole recording.
    pub timeline: &'a Timeline,
    /// Has its rows.
    pub grouping: &'a Grouping,
    /// The recording's row in the catalog.
    pub listed: &'a Recording,
    /// The publish that holds its name.
    pub live: Option<Epoch>,
    /// The name of the Raft log.
    pub log: u64,
    /// The time of its newest `record` command.
    pub command_ms: u64,
    /// The wall time.
    pub now_ms: u64,
}

/// A broadcast with its recording.
#[derive(Clone, Debug)]
pub struct Found<'a> {
    /// The stored row, or the one that the session would get.
    pub row: Broadcast,
    /// The ID that users see.
    pub id: Epoch,
    /// `None` if nothing is recorded.
    pub session: Option<Session<'a>>,
}

impl BroadcastRequest {
    /// Whether the request changes nothing.
    #[must_use]
    pub const fn is_read(&self) -> bool {
        matches!(self, Self::List(_) | Self::Get(_) | Self::Chat(_))
    }
}

/// The error for an ID that names no broadcast.
#[must_use]
pub fn unknown(stream: &StreamKey) -> Error {
    Error::NotFound(format!("{} has no such broadcast", stream.path()))
}

impl<'a> View<'a> {
    /// A page of the broadcasts, the newest first.
    #[must_use]
    pub fn list(&self, page: &Page, silent: Vec<String>) -> StoredBroadcasts {
        let name = |it: &Listed<'_>| format!("{:016x}{:016x}", !it.order().0, !it.order().1.0);
        let all = self.all().into_iter().map(|it| (name(&it), it));
        let (broadcasts, paging) = page.of(all, |_, it| self.show(&self.found(it.clone())));
        StoredBroadcasts {
            broadcasts,
            silent,
            paging,
        }
    }

    /// The broadcast that an operator means.
    ///
    /// # Errors
    /// There is none.
    pub fn find(&self, which: Which) -> Result<Found<'a>, Error> {
        let mut all = self.all().into_iter();
        let found = match which {
            None => all.max_by_key(Listed::order),
            Some(id) => all.find(|listed| match listed {
                Listed::Recorded(session) => session.is_called(id),
                Listed::Unrecorded(row, own) => *own == id || row.is_called(id),
            }),
        };
        Ok(self.found(found.ok_or_else(|| unknown(self.stream))?))
    }

    /// The row says what an origin has last stored, and the claim says whether that still holds.
    #[must_use]
    pub fn state(&self, row: &Broadcast) -> BroadcastState {
        let is_live = self.live == Some(row.last_epoch()) && row.log == self.log;
        match (row.ending(self.log, self.now_ms), row.presence) {
            (None | Some(Ending::OffAir), Presence::OnAir) if is_live => BroadcastState::OnAir,
            (Some(_), _) => BroadcastState::Ended,
            (None, Presence::Covered) if self.live.is_some() => BroadcastState::Fallback,
            (None, _) => BroadcastState::Waiting,
        }
    }

    /// A broadcast in a response.
    #[must_use]
    pub fn show(&self, Found { row, id, session }: &Found<'_>) -> StoredBroadcast {
        let state = self.state(row);
        let ending = row.ending(self.log, self.now_ms);
        let ending = ending.filter(|_| state == BroadcastState::Ended);
        let visibility = session
            .as_ref()
            .map_or(row.visibility(), |it| it.visibility);
        StoredBroadcast {
            id: id.0,
            stream: self.stream.path(),
            title: crate::owned(&row.title),
            visibility: visibility.into(),
            unhidden_visibility: (visibility == Visibility::Hidden)
                .then(|| row.unhidden_visibility().into()),
            state: state.into(),
            began: row.began_ms / 1_000,
            ended: ending.map(|_| row.aired_ms / 1_000),
            why_ended: ending.map(Into::into),
            recording: session
                .as_ref()
                .map(Session::timeline)
                .map(|it| BroadcastRecording {
                    seconds: it.duration_ms() / 1_000,
                    bytes: it.bytes(),
                }),
            recording_stopped: row.is_stopped(self.command_ms),
            trim: (row.trim != Trim::default()).then(|| BroadcastTrim {
                from_ms: row.trim.start.map_or(0, |it| it.offset_ms),
                to_ms: row.trim.end.map(|it| it.offset_ms),
            }),
        }
    }

    /// The recorded broadcasts come first, because they keep an ID that an unrecorded one claims, too.
    fn all(&self) -> Vec<Listed<'a>> {
        let sessions = self.grouping.sessions(self.timeline);
        let recorded = sessions.iter().filter_map(|it| it.broadcast);
        let recorded = BTreeSet::from_iter(recorded.map(|it| (it.id, it.tag)));
        let rows = self.grouping.decisions.broadcasts().iter();
        let rows = rows.filter(|it| !it.is_deleted && !recorded.contains(&(it.id, it.tag)));
        let mut taken = BTreeSet::from_iter(sessions.iter().flat_map(Session::ids).copied());
        let unrecorded = rows.map(|row| {
            let id = Some(row.public_id()).filter(|id| taken.insert(*id));
            Listed::Unrecorded(row, id.unwrap_or_else(|| row.long_id()))
        });
        let sessions = sessions.into_iter().map(Listed::Recorded);
        sessions.chain(unrecorded).collect()
    }

    fn found(&self, listed: Listed<'a>) -> Found<'a> {
        match listed {
            Listed::Recorded(session) => Found {
                row: session.to_row(&self.grouping.decisions, self.timeline, self.listed),
                id: session.id(),
                session: Some(session),
            },
            Listed::Unrecorded(row, id) => Found {
                row: row.clone(),
                id,
                session: None,
            },
        }
    }
}

#[derive(Clone)]
enum Listed<'a> {
    Recorded(Session<'a>),
    /// With the ID that users see.
    Unrecorded(&'a Broadcast, Epoch),
}

impl Listed<'_> {
    /// The beginning, and the ID.
    fn order(&self) -> (u64, Epoch) {
        match self {
            Self::Recorded(it) => (
                it.broadcast.map_or(it.began_ms(), |row| row.began_ms),
                it.id(),
            ),
            Self::Unrecorded(row, id) => (row.began_ms, *id),
        }
    }
}
