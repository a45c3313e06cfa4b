//! Every route of `/api/v1`. A row reads:
//!
//! ```text
//! /// The summary
//! ///
//! /// The description, with the errors that are particular to the route.
//! METHOD "/path/{parameter}" OperationId { path(parameter: Type) query(Type) body(Type) } -> Response
//!     => the function that makes a `Request` of it;
//! ```
//!
//! A row without a function is answered by the node that receives the request, in `node/admin`. Every route may answer with an
//! [`ErrorBody`](response::ErrorBody). After a change, `UPDATE=1 cluster-tests/run -p selvage-api document` rewrites `openapi.json`.

use bytes::Bytes;
use jobs::Kind;
use model::url;

use super::{
    BODY_MAX, Entry, FILES_MAX, Method, Route, SEGMENT_MAX, first, parameters, routes, write_call,
};
use crate::broadcasts::BroadcastRequest;
use crate::call::json_of;
use crate::channels::{ChannelRequest, poster};
use crate::input::fields::{read_body, read_query, write_body, write_query};
use crate::input::*;
use crate::request::{
    audience, backup, broadcasts, channels, keys, optional_stream, recordings, rules,
};
use crate::response::{self, Done};
use crate::{ApiCall, Error, Import, Request, request};
use settings::channel::Changes;
use settings::poster::Slot;

routes! {
    /// Totals of the cluster
    GET "/overview" GetOverview { query(OverviewQuery) } -> response::Overview
        => |it| Ok(Request::Overview { names: it.query.names });

    /// What is wrong now, the most severe first
    ///
    /// An edge without an origin lists its own.
    GET "/problems" ListProblems { query((ProblemsQuery, PageQuery)) } -> response::ProblemPage
        => |it| Ok(Request::Problems(optional_stream(it.query.0.stream)?, it.query.1.into()));

    /// The audience of each broadcast, the newest first
    GET "/audience" ListBroadcasts { query((BroadcastsQuery, FormatQuery, PageQuery)) } -> response::Broadcasts,
        csv("One row for each broadcast. It has no pages, so `after` and `limit` are refused.")
        => |it| audience::list(it.query);

    /// The viewers of one broadcast over time
    GET "/audience/{id}" GetBroadcast { path(id: BroadcastId) query((StreamQuery, FormatQuery)) } -> response::BroadcastSamples,
        csv("One row for each sample.")
        => |it| audience::broadcast(it.id, &it.query);

    /// Viewers, streams and traffic of the cluster over time
    GET "/history" GetHistory { query(HistoryQuery) } -> response::History
        => |it| Ok(audience::history(&it.query));

    /// The events after a position
    ///
    /// The events of a publish also have the ID of its `broadcast`.
    GET "/event-log" ListEvents { query(EventLogQuery) } -> response::EventLog
        => |it| request::events(it.query);

    /// Server-sent events
    ///
    /// Each Event; `overview` each second; `unavailable` while the cluster does not answer; `missed` if events after the position are no longer kept.
    GET "/events" FollowEvents {
        header("Last-Event-ID", "The last `id:` that the client has got.")
        query(EventsQuery)
    } -> response::EventStream;

    /// What the token allows, and the node that is asked
    GET "/role" GetRole {} -> response::TokenRole;

    // One node.

    /// The status of this node
    ///
    /// Only at the admin port. The other fields depend on the role: at an edge its load, links and jobs; at an origin the members, edges and streams.
    GET "/node" GetNode {} -> response::NodeStatus;

    /// Whether this node drains
    ///
    /// Only at the admin port.
    GET "/node/drain" GetDrain {} -> response::Drain;

    /// Drain this node
    ///
    /// Only at the admin port. The node accepts no new work, and ends when its clients have left.
    POST "/node/drain" Drain { body(DrainOptions) } -> response::Drain;

    /// Trace the next key frames of a stream
    ///
    /// Only at the admin port of the publisher's edge. 409 at an origin, and at an edge that exports no traces.
    POST "/node/traces" TraceFrames { body(FrameTrace) } -> response::Traces;

    // Nodes, streams and clients.

    /// Origins and edges
    GET "/nodes" ListNodes {} -> response::Nodes
        => |_| Ok(Request::Nodes);

    /// Live streams
    GET "/streams" ListStreams { query(PageQuery) } -> response::Streams
        => |it| Ok(Request::Streams(it.query.into()));

    /// One live stream
    GET "/streams/{*stream}" GetStream { path(stream: StreamPath) } -> response::Stream
        => |it| Ok(Request::Stream(it.stream.key()?));

    /// Publishers and viewers
    ///
    /// A client is one publish or one play. Connections that only use shared objects or scripts are not listed. HLS viewers with one
    /// address and one key are one client, until 20 s after their last request.
    GET "/clients" ListClients { query((ClientsQuery, PageQuery)) } -> response::Clients
        => |it| request::clients(it.query);

    /// Disconnect clients
    ///
    /// A kicked client can connect again unless `seconds` bans it; an HLS viewer can after 10 s. A ban of a client or a publisher ends
    /// and refuses all sessions of its address. A pull connects again after a kick, and cannot be banned (409): remove its rule.
    /// Without an origin, an edge still disconnects its own clients of a stream or an address. Its 503 then also has `closed` and `why`.
    POST "/kicks" Kick { body(KickTarget) } -> response::Kicked
        => |it| keys::kick(it.body);

    /// Bans in force
    GET "/bans" ListBans {} -> response::Bans
        => |_| Ok(Request::Bans);

    /// End a ban
    DELETE "/bans/{*name}" LiftBan { path(name: String) } -> Done
        => |it| Ok(Request::LiftBan(it.name));

    // Channels.

    /// The channels
    GET "/channels" ListChannels { query(PageQuery) } -> response::Channels
        => |it| Ok(Request::Channels(it.query.into()));

    /// Create a channel for the stream `live/NAME`
    POST "/channels" CreateChannel { body((NewChannel, Changes)) } -> response::CreatedChannel
        => |it| channels::create(it.body);

    /// Everything about a channel
    GET "/channels/{name}" GetChannel { path(name: ChannelName) } -> response::Channel
        => |it| Ok(Request::Channel(it.name, ChannelRequest::Get));

    /// Change the given settings of a channel
    POST "/channels/{name}" ChangeChannel { path(name: ChannelName) body(Changes) } -> response::Channel
        => |it| Ok(Request::Channel(it.name, ChannelRequest::Change(it.body)));

    /// Delete a channel with its key, links, poster and own rules
    ///
    /// Recordings that stay are hidden. 409 for a private channel that is on air.
    DELETE "/channels/{name}" DeleteChannel { path(name: ChannelName) query(DeleteChannelQuery) } -> Done
        => |it| Ok(Request::Channel(it.name, ChannelRequest::Delete { with_recording: it.query.delete_recording }));

    /// What viewers are shown of a channel
    GET "/channels/{name}/card" GetChannelCard { path(name: ChannelName) } -> response::Card
        => |it| Ok(Request::Channel(it.name, ChannelRequest::Card));

    /// Replace the stream key
    POST "/channels/{name}/key" ReplaceChannelKey { path(name: ChannelName) body(NewStreamKey) } -> response::IssuedKey
        => |it| Ok(Request::Channel(it.name, ChannelRequest::NewKey { grace: it.body.grace.unwrap_or(0).into() }));

    /// The poster with its file
    GET "/channels/{name}/poster" GetChannelPoster { path(name: ChannelName) } -> response::PosterFile
        => |it| Ok(Request::Channel(it.name, ChannelRequest::Image(Slot::Poster)));

    /// Set the poster
    ///
    /// A PNG, JPEG or WebP file of at most 1 MiB and 4096 x 4096 pixels. Its metadata, such as a location, is removed.
    PUT "/channels/{name}/poster" SetChannelPoster { path(name: ChannelName) file(max = poster::BYTES_MAX) } -> response::Poster
        => |it| Ok(Request::Channel(it.name, ChannelRequest::SetImage(Slot::Poster)));

    /// Remove the poster
    DELETE "/channels/{name}/poster" RemoveChannelPoster { path(name: ChannelName) } -> Done
        => |it| Ok(Request::Channel(it.name, ChannelRequest::RemoveImage(Slot::Poster)));

    /// The picture for the fallback, with its file
    GET "/channels/{name}/picture" GetChannelPicture { path(name: ChannelName) } -> response::PosterFile
        => |it| Ok(Request::Channel(it.name, ChannelRequest::Image(Slot::Picture)));

    /// Set the picture for the fallback
    ///
    /// The file is treated as that of a poster. A fallback with `picture` shows it.
    PUT "/channels/{name}/picture" SetChannelPicture { path(name: ChannelName) file(max = poster::BYTES_MAX) } -> response::Poster
        => |it| Ok(Request::Channel(it.name, ChannelRequest::SetImage(Slot::Picture)));

    /// Remove the picture for the fallback
    DELETE "/channels/{name}/picture" RemoveChannelPicture { path(name: ChannelName) } -> Done
        => |it| Ok(Request::Channel(it.name, ChannelRequest::RemoveImage(Slot::Picture)));

    /// Issue a share link
    POST "/channels/{name}/links" IssueLink { path(name: ChannelName) body(NewLink) } -> response::IssuedLink
        => |it| Ok(channels::link(it.name, it.body));

    /// Revoke a share link, and disconnect its viewers
    DELETE "/channels/{name}/links/{id}" RevokeLink {
        path(
            name: ChannelName,
            /// The ID of the link.
            id: String
        )
    } -> Done
        => |it| Ok(Request::Channel(it.name, ChannelRequest::RevokeLink(it.id)));

    /// Issue a key with which an operator watches for 6 hours
    ///
    /// The newest 16 of a channel are valid.
    POST "/channels/{name}/preview" IssuePreview { path(name: ChannelName) body(NoFields) } -> response::Preview
        => |it| Ok(Request::Channel(it.name, ChannelRequest::Preview));

    /// Add a push of the channel's stream
    ///
    /// 409 if `jobs.hosts` of the workers lacks the host; see `confirm_host`.
    POST "/channels/{name}/destinations" AddChannelDestination {
        path(name: ChannelName)
        body((NewDestination, PushOptions))
    } -> response::AddedRule
        => |it| channels::destination(it.name, it.body);

    /// Turn a destination on or off
    ///
    /// A destination that is off keeps its key, and gets nothing.
    POST "/channels/{name}/destinations/{rule}" SwitchChannelDestination {
        path(
            name: ChannelName,
            /// The name of its rule.
            rule: String
        )
        body(crate::input::Switch)
    } -> Done
        => |it| Ok(Request::Channel(it.name, ChannelRequest::SwitchDestination { name: it.rule, is_on: it.body.on }));

    /// Remove a destination
    DELETE "/channels/{name}/destinations/{rule}" RemoveChannelDestination {
        path(
            name: ChannelName,
            /// The name of its rule.
            rule: String
        )
    } -> Done
        => |it| Ok(Request::Channel(it.name, ChannelRequest::RemoveDestination(it.rule)));

    /// Set the pull that publishes the channel's stream
    ///
    /// 409 if `jobs.hosts` of the workers lacks the host; see `confirm_host`.
    POST "/channels/{name}/camera" SetChannelCamera { path(name: ChannelName) body(PullOptions) } -> response::AddedRule
        => |it| channels::rule(it.name, Kind::Pull, None, it.body.0);

    /// Remove the camera
    DELETE "/channels/{name}/camera" RemoveChannelCamera { path(name: ChannelName) } -> Done
        => |it| Ok(Request::Channel(it.name, ChannelRequest::RemoveRules(Kind::Pull)));

    /// Set the qualities of the channel's stream
    ///
    /// `transcode` and `convert_audio` are true by default.
    POST "/channels/{name}/qualities" SetChannelQualities { path(name: ChannelName) body(RenditionOptions) } -> response::AddedRule
        => |it| channels::rule(it.name, Kind::Renditions, None, it.body.0);

    /// Remove the qualities
    DELETE "/channels/{name}/qualities" RemoveChannelQualities { path(name: ChannelName) } -> Done
        => |it| Ok(Request::Channel(it.name, ChannelRequest::RemoveRules(Kind::Renditions)));

    /// Set the fallback of the channel's stream
    POST "/channels/{name}/fallback" SetChannelFallback { path(name: ChannelName) body(FallbackOptions) } -> response::AddedRule
        => |it| channels::rule(it.name, Kind::Fallback, None, it.body.0);

    /// Remove the fallback
    DELETE "/channels/{name}/fallback" RemoveChannelFallback { path(name: ChannelName) } -> Done
        => |it| Ok(Request::Channel(it.name, ChannelRequest::RemoveRules(Kind::Fallback)));

    /// Platforms that a destination can name in place of a URL
    GET "/presets" ListPresets {} -> response::Presets
        => |_| Ok(Request::Presets);

    // Keys.

    /// Issued keys, without their secrets
    GET "/keys" ListKeys {} -> response::Keys
        => |_| Ok(Request::Keys);

    /// Issue a key
    ///
    /// A key for `play`, `read` or `peer` closes its path to clients without a key, unless an access rule lists that action.
    POST "/keys" IssueKey { body(NewKey) } -> response::IssuedKey
        => |it| keys::issue(it.body);

    /// Revoke a key, and disconnect its users
    DELETE "/keys/{name}" RevokeKey { path(name: String) } -> Done
        => |it| keys::revoke(it.name);

    /// Replace the secret of a key
    POST "/keys/{name}/rotate" RotateKey { path(name: String) body(Rotation) } -> response::IssuedKey
        => |it| keys::rotate(it.name, it.body);

    /// Open a path that keys have closed
    ///
    /// A path stays closed when its keys expire or are revoked. `GET /keys` lists the closed paths.
    DELETE "/closed-paths" OpenPath { query(PathQuery) } -> Done
        => |it| Ok(keys::open(it.query));

    // Recordings.

    /// Recordings
    GET "/recordings" ListRecordings { query((PageQuery<RECORDINGS_PAGE_MAX>, RecordingsQuery)) } -> response::Recordings
        => |it| Ok(Request::Recordings { page: it.query.0.into(), scan: it.query.1.scan });

    /// One recording
    ///
    /// `/broadcasts` lists its broadcasts.
    GET "/recordings/{*stream}" GetRecording { path(stream: StreamPath) } -> response::Recording
        => |it| Ok(Request::Recording(it.stream.key()?));

    /// Start or stop recording all publishes of a stream
    POST "/recordings/{*stream}" Record { path(stream: StreamPath) body(RecordSwitch) } -> response::RecordingState
        => |it| Ok(Request::Record(it.stream.key()?, it.body.record));

    /// Delete a recording with all its broadcasts
    DELETE "/recordings/{*stream}" DeleteRecording { path(stream: StreamPath) } -> response::Deleted
        => |it| Ok(Request::DeleteRecording(it.stream.key()?));

    /// Accept that missing media of recordings is lost
    ///
    /// Ends the problem `recording_missing`. No file is removed.
    DELETE "/losses" ForgetLosses { query(LossesQuery) } -> response::Forgotten
        => |it| Ok(Request::ForgetLosses(optional_stream(it.query.stream)?));

    /// The broadcasts of a channel or a recorded stream, the newest first
    GET "/broadcasts" ListStoredBroadcasts { query((StreamQuery, PageQuery)) } -> response::StoredBroadcasts
        => |it| Ok(Request::Broadcast(it.query.0.key()?, BroadcastRequest::List(it.query.1.into())));

    /// One broadcast
    GET "/broadcasts/{id}" GetStoredBroadcast { path(id: BroadcastId) query(StreamQuery) } -> response::StoredBroadcast
        => |it| broadcasts::one(it.id, &it.query, BroadcastRequest::Get);

    /// The chat and the polls of a broadcast
    ///
    /// Needs the admin token. Lines that a moderator has removed are not included.
    GET "/broadcasts/{id}/chat" GetChat { path(id: BroadcastId) query(StreamQuery) } -> response::Chat
        => |it| broadcasts::one(it.id, &it.query, BroadcastRequest::Chat);

    /// Name a broadcast, or set who may get its recording
    ///
    /// 409 for `private` while the broadcast is on air in public: make the channel private instead.
    POST "/broadcasts/{id}" ChangeBroadcast {
        path(id: BroadcastId)
        query(StreamQuery)
        body(BroadcastChange)
    } -> response::StoredBroadcast
        => |it| broadcasts::change(it.id, &it.query, it.body);

    /// Set the part of a broadcast's recording that viewers get
    ///
    /// No media is removed. 409 for `to_ms` while the broadcast is on air.
    POST "/broadcasts/{id}/trim" TrimBroadcast {
        path(id: BroadcastId)
        query(StreamQuery)
        body(TrimChange)
    } -> response::StoredBroadcast
        => |it| broadcasts::trim(it.id, &it.query, &it.body);

    /// End a broadcast
    ///
    /// Disconnects its encoder or fallback. The next publish is another broadcast. Unless the encoder has stopped by itself, a channel
    /// then has the state `ended`, in which encoders wait until `rehearsal` is set to false.
    POST "/broadcasts/{id}/end" EndBroadcast {
        path(id: BroadcastId)
        query(StreamQuery)
        body(NoFields)
    } -> response::StoredBroadcast
        => |it| broadcasts::one(it.id, &it.query, BroadcastRequest::End);

    /// Stop recording a broadcast
    ///
    /// The broadcast stays on air, and later broadcasts are recorded as before. 409 if the broadcast is not being recorded.
    POST "/broadcasts/{id}/stop-recording" StopRecording {
        path(id: BroadcastId)
        query(StreamQuery)
        body(NoFields)
    } -> response::StoredBroadcast
        => |it| Ok(Request::StopRecording(it.query.key()?, it.id.which()));

    /// Delete a broadcast with its recording and its chat
    ///
    /// 409 while it is on air.
    DELETE "/broadcasts/{id}" DeleteBroadcast { path(id: BroadcastId) query(StreamQuery) } -> response::Deleted
        => |it| broadcasts::one(it.id, &it.query, BroadcastRequest::Delete);

    /// The segments of a broadcast, for an export
    ///
    /// Needs the admin token. `latest` is the latest broadcast that has a recording.
    GET "/broadcasts/{id}/segments" ListBroadcastSegments { path(id: BroadcastId) query((StreamQuery, PartQuery)) } -> response::Segments
        => |it| Ok(Request::Segments(it.query.0.key()?, Some(it.id.which()), recordings::clip(it.query.1)));

    /// Issue a ticket for playing and downloading a recording
    ///
    /// With `?admin_ticket=TICKET`, every edge serves the broadcast or the recording over HTTP, even if it is protected or hidden.
    /// A download that has begun outlasts the ticket. The ticket ends early when the admin token is replaced.
    POST "/tickets" IssueTicket { query((StreamQuery, TicketQuery)) body(NoFields) } -> response::Ticket
        => |it| recordings::ticket(&it.query);

    /// Revoke tickets and previews
    ///
    /// Unknown secrets are ignored.
    POST "/revocations" RevokeTemporary { body(Revocations) } -> Done
        => |it| Ok(keys::revoke_temporary(&it.body));

    /// The segments of a recording, for an export
    ///
    /// Needs the admin token. 409 for a list of more than 50 days, and 503 for one that does not fit the origin's memory budget.
    GET "/segments" ListSegments { query((StreamQuery, PartQuery)) } -> response::Segments
        => |it| Ok(Request::Segments(it.query.0.key()?, None, recordings::clip(it.query.1)));

    /// The file of a segment
    ///
    /// Needs the admin token.
    GET "/segments/{name}" GetSegment { path(name: String) query(StreamQuery) } -> response::SegmentFile
        => |it| Ok(Request::Segment(it.query.key()?, recordings::segment(&it.name)?));

    /// Import a segment into a recording
    ///
    /// The file has at most 48 MiB, and must match its name. 409 if the stream has another recording, or if something has replaced this import.
    PUT "/segments/{name}" StoreSegment {
        path(name: String)
        query((StreamQuery, PositionQuery))
        file(max = SEGMENT_MAX)
    } -> response::StoredSegment
        => |it| recordings::store(&it.name, &it.query);

    // Applications.

    /// Applications and their instances
    GET "/apps" ListApplications {} -> response::Applications
        => |_| Ok(Request::Apps);

    /// What scripts have traced, and their errors
    GET "/apps/log" GetLog { query(LogQuery) } -> response::Log
        => |it| Ok(Request::AppLog(it.query.after.unwrap_or_default()));

    /// Restart the instances of an application
    POST "/apps/{name}/reload" ReloadApplication { path(name: String) } -> response::Reloaded
        => |it| Ok(Request::ReloadApp(it.name));

    /// Take a new version of an application to all origins
    ///
    /// Running instances keep their version until a reload. 409 if a script does not load. The files have at most 8 MiB as JSON.
    POST "/apps/{name}/deploy" DeployApplication { path(name: String) body(Files, max = FILES_MAX + BODY_MAX) } -> response::Deployment
        => |it| request::deployment(it.name, it.body);

    /// Store a persistent shared object of an application
    ///
    /// 409 if the object has other slots already, unless `replace` is set.
    POST "/apps/{name}/import" ImportObject { path(name: String) body(StoredObject, max = FILES_MAX + BODY_MAX) } -> response::Imported
        => |it| Ok(Request::Import(Box::new(Import::read(&it.name, it.body)?)));

    /// Go back to the version before the last deployment
    ///
    /// A second rollback undoes the first.
    POST "/apps/{name}/rollback" RollBackApplication { path(name: String) body(NoFields) } -> response::Deployment
        => |it| Ok(Request::Deploy { app: it.name, files: None });

    /// Let an application admit clients without a script
    ///
    /// An application that has had a script refuses clients while that script is missing. 409 if an origin still has the script.
    POST "/apps/{name}/forget" ForgetScript { path(name: String) body(NoFields) } -> Done
        => |it| Ok(Request::ForgetScript(it.name));

    // Jobs.

    /// Rules for pushes, pulls and qualities, with their jobs and without their secrets
    GET "/jobs" ListJobs {} -> response::Rules
        => |_| Ok(Request::Jobs);

    /// Add a rule, or replace the one with its name
    ///
    /// 409 if the values do not fit together, or if `jobs.hosts` of the workers lacks the host.
    POST "/jobs" AddRule { body((NewRule, RuleOptions)) } -> response::AddedRule
        => |it| rules::add(it.body);

    /// Remove a rule that was added here, and end its jobs
    DELETE "/jobs/{name}" RemoveRule { path(name: String) } -> Done
        => |it| Ok(Request::RemoveRule(it.name));

    /// Make the jobs of a rule connect again at once
    ///
    /// Also starts a push that is paused after a restore. 409 for a push that is off.
    POST "/jobs/{name}/restart" RestartRule { path(name: String) } -> Done
        => |it| Ok(Request::RestartRule(it.name));

    // Backups.

    /// A part of a snapshot
    ///
    /// Needs the admin token. Parts are read in order; the last request may be repeated.
    GET "/backup/state" GetState { query(StateQuery) } -> response::Part
        => |it| Ok(backup::state(it.query));

    /// Take a snapshot of the state of the Raft log
    ///
    /// The snapshot has every acknowledged change, with secrets. An origin keeps its four newest snapshots, each until it was not read for two minutes.
    POST "/backup/state" TakeSnapshot {} -> response::Snapshot
        => |_| Ok(Request::Backup(backup::Backup::Begin));

    /// The streams that may have a recording
    ///
    /// Needs the admin token.
    GET "/backup/streams" ListStoredStreams { query(PageQuery<BACKUP_PAGE_MAX>) } -> response::StoredStreams
        => |it| Ok(Request::Backup(backup::Backup::Streams(it.query.into())));

    /// All segments that are kept of a recording
    ///
    /// Needs the admin token. `/segments/{name}` has their files. If there are several pages, `total` is only a lower bound.
    GET "/backup/segments" ListStoredSegments {
        query((StreamQuery, StoredSegmentsQuery, PageQuery<BACKUP_PAGE_MAX>))
    } -> response::StoredSegments
        => |it| backup::segments(it.query);

    /// The files that deployed applications have written at an origin
    ///
    /// Needs the admin token.
    GET "/backup/files" ListApplicationFiles { query((OriginQuery, PageQuery<BACKUP_PAGE_MAX>)) } -> response::ApplicationFiles
        => |it| Ok(backup::files(it.query));

    /// A part of such a file
    ///
    /// Needs the admin token.
    GET "/backup/file" GetApplicationFile { query(FileQuery) } -> response::Part
        => |it| Ok(backup::file(it.query));

    /// Why the server is closed
    ///
    /// A server is closed after a restore, and if it lacks the access rules that have guarded its data.
    GET "/opening" GetOpening {} -> response::Opening
        => |_| Ok(Request::Opening);

    /// Open a closed server
    ///
    /// 409 if the server is closed for other reasons than those of the review, or if only some edges lack the access rules.
    POST "/opening" Open { body(Reviewed) } -> Done
        => |it| Ok(Request::Open(it.body.review.0));

    // Shared objects.

    /// Shared objects
    GET "/objects" ListObjects { query(PageQuery) } -> response::SharedObjects
        => |it| Ok(Request::Objects(it.query.into()));

    /// A shared object with its slots
    GET "/objects/{*name}" GetObject { path(name: String) query(PageQuery) } -> response::Slots
        => |it| Ok(Request::Object(it.name, it.query.into()));

    /// This document
    GET "/openapi.json" GetDocument {} -> serde_json::Map<String, serde_json::Value>
        => |_| Ok(Request::Document);
}
