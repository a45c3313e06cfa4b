//! What a request asks of the cluster. The functions here check what the types of [`input`](crate::input) cannot.

pub(crate) mod audience;
pub(crate) mod backup;
pub(crate) mod broadcasts;
pub(crate) mod channels;
mod import;
pub(crate) mod keys;
pub(crate) mod recordings;
pub(crate) mod rules;
#[cfg(test)]
mod tests;

use access::channel::ChannelName;
use jobs::Definition;
use model::{StreamKey, VhostName};
use recording::Segment;
use recording::sessions::{Clip, Which};

pub use self::backup::Backup;
pub use self::import::Import;
use crate::audience::AudienceRequest;
use crate::broadcasts::BroadcastRequest;
use crate::channels::ChannelRequest;
use crate::input::{
    Choice, ClientsQuery, Encoding, EventLogQuery, Files, PageQuery, StreamPath, StreamQuery, Text,
};
use crate::recordings::ImportPosition;
use crate::{Error, KeyChange, Page};

/// A valid request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The OpenAPI document.
    Document,
    /// Totals of the cluster.
    Overview {
        /// Whether the response names each live stream with its epoch.
        names: bool,
    },
    /// What is wrong now, or what is wrong with one stream.
    Problems(Option<StreamKey>, Page),
    /// What has happened.
    EventLog(crate::events::Wanted),
    /// The audience of broadcasts, or the history of the totals.
    Audience(AudienceRequest),
    /// The origins and edges.
    Nodes,
    /// The live streams.
    Streams(Page),
    /// One of them.
    Stream(StreamKey),
    /// Publishers and viewers.
    Clients {
        /// Only those of this stream.
        stream: Option<StreamKey>,
        /// The last one of the page before.
        after: Option<ClientId>,
        /// At most so many.
        limit: usize,
    },
    /// Disconnects clients, and refuses them for these seconds.
    Kick(Whom, u64),
    /// The bans in force.
    Bans,
    /// Ends the ban of a network or a key.
    LiftBan(String),
    /// The channels.
    Channels(Page),
    /// Something about one channel.
    Channel(ChannelName, ChannelRequest),
    /// The platforms that a destination can name instead of a URL.
    Presets,
    /// The issued keys.
    Keys,
    /// Issues, rotates or revokes a key.
    ChangeKey(KeyChange),
    /// Opens the path with this pattern, which keys have closed. The empty pattern stands for all paths.
    OpenPath(String),
    /// Ends the tickets and previews whose secrets have these hashes.
    RevokeTemporary(Vec<access::issued::Hash>),
    /// The recordings.
    Recordings {
        /// Which of them.
        page: Page,
        /// Whether the stores are asked about each recording while the catalog is incomplete.
        scan: bool,
    },
    /// One recording.
    Recording(StreamKey),
    /// Starts or stops recording a stream.
    Record(StreamKey, bool),
    /// Deletes a recording.
    DeleteRecording(StreamKey),
    /// Stops expecting the missing media of a recording, or of all recordings.
    ForgetLosses(Option<StreamKey>),
    /// Issues a [ticket](recording::sessions::Tickets) for a recording.
    Ticket(StreamKey, recording::sessions::TicketTerms),
    /// Stops recording a broadcast that is on air.
    StopRecording(StreamKey, Which),
    /// Something about the broadcasts of a stream.
    Broadcast(StreamKey, BroadcastRequest),
    /// The names of the segments of a recording, or of one of its broadcasts.
    Segments(StreamKey, Option<Which>, Option<Clip>),
    /// The file of a segment.
    Segment(StreamKey, Segment),
    /// Stores the request's body as a segment.
    StoreSegment(StreamKey, Segment, ImportPosition),
    /// The applications.
    Apps,
    /// What scripts have traced after these places.
    AppLog(String),
    /// Restarts the instances of an application.
    ReloadApp(String),
    /// Puts another version of an application in force.
    Deploy {
        /// The name of the application.
        app: String,
        /// As in the Raft log: a JSON object with a text for each path, in which each character stands for one byte. `None`
        /// goes back to the version before.
        files: Option<String>,
    },
    /// Lets an application admit clients without the script that it has had.
    ForgetScript(String),
    /// Stores a persistent shared object of an application.
    Import(Box<Import>),
    /// The rules for pushes, pulls and qualities, with their jobs.
    Jobs,
    /// Adds such a rule, or replaces the one with its name.
    AddRule(Box<Definition>),
    /// Removes one.
    RemoveRule(String),
    /// Makes the jobs of one begin a new attempt.
    RestartRule(String),
    /// The shared objects.
    Objects(Page),
    /// The slots of a shared object.
    Object(String, Page),
    /// Why the server is closed.
    Opening,
    /// Opens the server, if it is closed for the reasons of this review.
    Open(String),
    /// What a backup reads.
    Backup(Backup),
}

/// Who is disconnected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Whom {
    /// One publisher or viewer.
    Client(ClientId),
    /// The publisher of a stream, the clients of a network, or those with a key: as a ban in the log names them.
    Named(String),
}

/// A publish or a play at an edge.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{edge}:{number}")]
pub struct ClientId {
    /// The name of the edge.
    pub edge: String,
    /// Unique at that edge.
    pub number: u64,
}

impl ClientId {
    fn parse(text: &str) -> Result<Self, Error> {
        let parts = text.rsplit_once(':').filter(|(edge, _)| !edge.is_empty());
        let id = parts.and_then(|(edge, number)| Some((edge.to_owned(), number.parse().ok()?)));
        let (edge, number) =
            id.ok_or_else(|| invalid("expected the id of a client, such as edge-0:17"))?;
        Ok(Self { edge, number })
    }
}

impl Request {
    /// The node that checks the token lets the read-only token send any `GET`, but that token must not export recordings.
    ///
    /// # Errors
    /// The request is part of an export, and the token does not allow that.
    pub fn check_export(&self, may_export: bool) -> Result<(), Error> {
        if matches!(self, Self::Backup(_)) && !may_export {
            let why = "a backup needs the admin token";
            return Err(Error::Forbidden(why.into()));
        }
        if matches!(
            self,
            Self::Broadcast(_, crate::broadcasts::BroadcastRequest::Chat(_))
        ) && !may_export
        {
            return Err(Error::Forbidden("a chat needs the admin token".into()));
        }
        let is_export = matches!(self, Self::Segments(..) | Self::Segment(..));
        match is_export && !may_export {
            true => Err(Error::Forbidden("segments need the admin token".into())),
            false => Ok(()),
        }
    }
}

pub(crate) fn events(
    EventLogQuery {
        after,
        limit,
        resumes,
    }: EventLogQuery,
) -> Result<Request, Error> {
    let Page { after, limit } = PageQuery { after, limit }.into();
    let after = crate::some(&after).map(str::parse).transpose();
    let why = "after: expected a position from next or from a line id:, or 0 for all events";
    let after = after.map_err(|()| invalid(why))?;
    Ok(Request::EventLog(crate::events::Wanted {
        after,
        limit,
        resumes,
    }))
}

pub(crate) fn clients((filter, page): (ClientsQuery, PageQuery)) -> Result<Request, Error> {
    let Page { after, limit } = page.into();
    Ok(Request::Clients {
        stream: optional_stream(filter.stream)?,
        after: crate::some(&after).map(ClientId::parse).transpose()?,
        limit,
    })
}

pub(crate) fn deployment(
    app: String,
    Files {
        mut files,
        encoding,
    }: Files,
) -> Result<Request, Error> {
    if !matches!(encoding, Some(Choice(Encoding::Latin1))) {
        for text in files.0.values_mut() {
            *text = text.bytes().map(char::from).collect();
        }
    }
    let files = serde_json::to_string(&files).map_err(|why| Error::Invalid(why.to_string()))?;
    Ok(Request::Deploy {
        app,
        files: Some(files),
    })
}

impl StreamPath {
    pub(crate) fn key(&self) -> Result<StreamKey, Error> {
        let key = StreamKey::at_path(VhostName::default_vhost(), &self.0);
        key.map_err(|why| Error::NotFound(format!("there is no such stream: {why}")))
    }
}

impl StreamQuery {
    pub(crate) fn key(&self) -> Result<StreamKey, Error> {
        stream(&self.stream.0)
    }
}

pub(crate) fn optional_stream(path: Option<Text>) -> Result<Option<StreamKey>, Error> {
    path.map(|it| stream(&it.0)).transpose()
}

fn stream(path: &str) -> Result<StreamKey, Error> {
    StreamKey::at_path(VhostName::default_vhost(), path)
        .map_err(|why| Error::Invalid(format!("stream: expected one such as live/a: {why}")))
}

fn invalid(why: &str) -> Error {
    Error::Invalid(why.to_owned())
}

/// An absent text is empty in the Raft log.
fn text(text: Option<Text>) -> String {
    text.unwrap_or_default().0
}
