//! Events of a server session, and the shell's replies.
//!
//! The session owns the protocol: command names, transaction ids, the order of status messages.
//! Decisions that it cannot make leave as an [`Event`] with a [`RequestId`] and come back as a
//! [`Reply`].

use std::net::SocketAddr;

use amf::Value;
use model::{AppInstance, Frame, SessionId, StreamKey};
use rtmp::{Message, StreamId};

pub use crate::encoding::ObjectEncoding;
use crate::object::ObjectRequest;
use crate::offer::Offer;

/// Identifies a request to the shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// An output of a session. Drain them after every `handle_*`.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Write this to the peer, in order.
    Message(Message),
    /// Act on this, in order with the messages.
    Event(Event),
}

/// What the peer requests or did.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// `connect`. Reply: `Accept` or `Refuse`.
    Connect {
        /// Identifies the request.
        request: RequestId,
        /// The arguments of `connect`.
        connect: Box<Connect>,
    },
    /// `getStreamLength`. Reply: `Result` with the seconds of the recording, or 0.
    Length {
        /// Identifies the request.
        request: RequestId,
        /// The stream.
        key: StreamKey,
        /// The query string after the name, without `?`; empty if there is none.
        query: String,
    },
    /// A remote call that is none of NetConnection's commands. Reply: `Result` or `Failed`.
    /// `request` is absent if the peer expects no response (transaction id 0).
    Call {
        /// Identifies the request.
        request: Option<RequestId>,
        /// The method's name.
        name: String,
        /// The arguments after the command object.
        args: Vec<Value>,
    },
    /// A command such as `FCPublish`, after [`ServerSession::offer_commands`](crate::ServerSession::offer_commands).
    Command(Box<Offer>),
    /// The response to a call of ours, [`ServerSession::ask`](crate::ServerSession::ask).
    Answer {
        /// The call.
        call: u32,
        /// Whether it has a result. Otherwise the value says why not.
        is_result: bool,
        /// The result, or the status.
        value: Value,
    },
    /// `publish`. Reply: `Accept` or `Refuse`. Frames are emitted only after `Accept`; earlier
    /// ones are buffered, see [`ServerSession::is_full`](crate::ServerSession::is_full).
    Publish {
        /// Identifies the request.
        request: RequestId,
        /// The message stream to publish on.
        stream: StreamId,
        /// The stream to publish.
        key: StreamKey,
        /// The query string after the name, without `?`; empty if there is none.
        query: String,
        /// Live or recorded.
        mode: PublishMode,
    },
    /// `play`. Reply: `Accept` or `Refuse`. After `Accept` and its messages, the shell sends
    /// media on the message stream until `Finished`.
    Play {
        /// Identifies the request.
        request: RequestId,
        /// The message stream to play on.
        stream: StreamId,
        /// The stream to play.
        key: StreamKey,
        /// The query string after the name, without `?`; empty if there is none.
        query: String,
        /// The requested part of the stream.
        window: PlayWindow,
        /// Whether it replaces what was played on the message stream before. Otherwise it follows it, if that is a
        /// recording.
        reset: bool,
    },
    /// One frame of an accepted publish.
    Frame {
        /// The message stream.
        stream: StreamId,
        /// The frame.
        frame: Frame,
    },
    /// A player changed its playback options.
    Playback {
        /// The message stream.
        stream: StreamId,
        /// The change.
        change: Playback,
    },
    /// The peer ended the publish or play, requested or accepted, on this message stream. An
    /// open request of it needs no reply.
    Finished {
        /// The message stream.
        stream: StreamId,
    },
    /// A request about a shared object.
    /// [`ServerSession::handle_object`](crate::ServerSession::handle_object) takes the
    /// response. Every write needs one: the peer sends no other write of that object before.
    Object(Box<ObjectRequest>),
    /// The call `selvage.resume(session, next)`: the client uses several edges under one
    /// identity, and its following object requests continue that session at this sequence
    /// number. In order with [`Self::Object`]. Reply: `Result` or `Failed`. `request` is absent
    /// if the peer expects no response (transaction id 0).
    Resume {
        /// Identifies the request.
        request: Option<RequestId>,
        /// The session to continue. It is a secret: a client is identified by it alone.
        session: SessionId,
        /// The sequence number of the client's next request, from 1.
        next: u64,
    },
    /// `setPeerInfo` (RFC 7425 §5.3.4): the addresses at which other peers can reach this one.
    /// They replace those of an earlier call. No response is expected.
    PeerInfo {
        /// The valid addresses, at most
        /// [`PEER_ADDRESSES_MAX`](crate::limits::PEER_ADDRESSES_MAX).
        addresses: Vec<SocketAddr>,
    },
    /// `checkBandwidth`: the client waits for `onBWDone`. An application can do that itself; otherwise
    /// [`ServerSession::measure_bandwidth`](crate::ServerSession::measure_bandwidth) does.
    BandwidthCheck,
    /// A request was refused with an error status. For the log only.
    Limited {
        /// The limit that was exceeded, or the invalid name.
        why: String,
    },
    /// The session is over: write what is queued, then close the connection.
    Closed {
        /// The reason.
        reason: CloseReason,
    },
}

/// Why a session ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// The shell refused `connect`.
    Refused,
    /// The shell closed the session.
    Closed,
    /// `connect` did not arrive in time.
    ConnectTimeout,
    /// A ping was not answered in time.
    PingTimeout,
}

/// The arguments of `connect`.
#[derive(Clone, Debug, PartialEq)]
pub struct Connect {
    /// The application instance, at the default virtual host; the shell may map `host`.
    pub at: AppInstance,
    /// The host in `tcUrl`, without port; empty if there is none.
    pub host: String,
    /// The query string of the application, without `?`.
    pub query: String,
    /// `tcUrl` as received.
    pub tc_url: String,
    /// `pageUrl`.
    pub page_url: String,
    /// `swfUrl`.
    pub swf_url: String,
    /// `flashVer`.
    pub flash_ver: String,
    /// AMF version of what the session sends.
    pub encoding: ObjectEncoding,
    /// Capabilities of an enhanced-RTMP client.
    pub capabilities: Capabilities,
    /// The session that the client shares among its connections to several edges:
    /// `selvageSession` (32 hexadecimal digits) in the first argument after the command object.
    pub session: Option<SessionId>,
    /// The whole command object.
    pub object: Value,
    /// The arguments after it.
    pub args: Vec<Value>,
}

/// Enhanced RTMP v2: capabilities that the client announced in `connect`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capabilities {
    /// `fourCcList`, or the keys of the two info maps.
    pub codecs: Vec<String>,
    /// `capsEx`: bit 0 reconnect, 1 multitrack, 2 ModEx, 3 nanosecond offset.
    pub caps_ex: u32,
}

impl Capabilities {
    /// Whether the client supports ReconnectRequest.
    #[must_use]
    pub const fn reconnect(&self) -> bool {
        self.caps_ex & 1 != 0
    }

    /// Whether the client reads multitrack messages.
    #[must_use]
    pub const fn multitrack(&self) -> bool {
        self.caps_ex & 2 != 0
    }
}

/// Whether a publish is recorded. It is live in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recording {
    /// It is, from now on.
    Started,
    /// It is not: nothing is recorded here.
    Off,
    /// It is not, because there is no space left.
    Full,
    /// It is not, because the disk fails.
    Failed,
}

/// The third argument of `publish`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishMode {
    /// Live only.
    Live,
    /// Live, with a new recording.
    Record,
    /// Live, appended to the recording.
    Append,
    /// As `Append`, with the time between as a gap.
    AppendWithGap,
}

impl PublishMode {
    /// Whether the client requested a recording.
    #[must_use]
    pub const fn records(self) -> bool {
        match self {
            Self::Live => false,
            Self::Record | Self::Append | Self::AppendWithGap => true,
        }
    }
}

/// `start` and `len` of `play`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PlayWindow {
    /// The start position.
    pub start: PlayStart,
    /// Seconds to play; `None` plays to the end.
    pub seconds: Option<f64>,
    /// `play2`: what the message stream plays goes on until this has a key frame. Then [`Notice::Transitioned`] is due.
    pub is_transition: bool,
}

/// `start` of `play`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum PlayStart {
    /// -2: the live stream if there is one, else the recording, else wait for the live stream.
    LiveOrRecorded,
    /// -1: live only.
    Live,
    /// The recording, from this second.
    Recorded(f64),
}

/// A change of playback options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Playback {
    /// `receiveAudio`.
    Audio(bool),
    /// `receiveVideo`.
    Video(bool),
    /// `pause`; the session has responded. Live streams resume at the live point.
    Paused {
        /// Whether it stops, or goes on.
        is_paused: bool,
        /// Where the client is in a recording, milliseconds; 0 if it does not say so.
        at_ms: u64,
    },
    /// `seek` in a recording, to this millisecond; the session has responded.
    Seek(u64),
    /// SetBufferLength, milliseconds.
    Buffer(u32),
}

/// The shell's reply to a [`RequestId`].
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// Connect, Publish, Play: accepted.
    Accept,
    /// Play: accepted, and it is a recording.
    AcceptRecorded,
    /// Connect, Publish, Play: refused, with the status for this reason.
    Refuse(Refusal),
    /// Call: its result.
    Result(Value),
    /// Call: an error with this description.
    Failed(String),
    /// Call: an error with this description, and a cause whose code clients with a session get.
    FailedBy(crate::cause::Cause, String),
}

/// Why a request was refused. Determines the status that the peer gets.
#[derive(Clone, Debug, PartialEq)]
pub enum Refusal {
    /// `NetConnection.Connect.Rejected` with a description and the `application` value.
    Rejected {
        /// Human-readable.
        description: String,
        /// Sent as `info.application`; `Undefined` omits it.
        application: Value,
    },
    /// `NetConnection.Connect.Rejected` with `ex.code` 302 and `ex.redirect`.
    Redirected {
        /// The address to connect to instead.
        url: String,
        /// See [`Self::Rejected`].
        application: Value,
    },
    /// `NetConnection.Connect.InvalidApp`.
    InvalidApp,
    /// `NetConnection.Connect.AppShutdown`.
    AppShutdown,
    /// `NetStream.Publish.BadName`.
    BadName,
    /// `NetStream.Play.StreamNotFound`.
    StreamNotFound,
    /// `NetStream.Play.Failed`, `NetStream.Publish.BadName` and the like, with this
    /// description.
    Failed {
        /// Human-readable.
        description: String,
    },
}

/// A change of a stream that the shell reports to the session, which sends the status messages
/// for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Before a play is accepted: it may turn out to be [of a recording](Self::Recorded). A `seek` waits until that is known.
    Searching,
    /// The search has found no recording to play.
    Searched,
    /// To a player: `NetStream.Play.PublishNotify`.
    Published,
    /// To a player: `NetStream.Play.UnpublishNotify`.
    Unpublished,
    /// To a player: `NetStream.Play.InsufficientBW`.
    InsufficientBandwidth,
    /// To a player: the requested length has been played (`onPlayStatus` Play.Complete,
    /// StreamEOF, Play.Stop). This ends the play; no `Finished` follows.
    Complete {
        /// Milliseconds of a recording that were played.
        ms: u64,
        /// Their payload.
        bytes: u64,
    },
    /// To a player: there is no live stream, and it gets the recording.
    Recorded,
    /// To a player: the next recording of its playlist begins (`onPlayStatus` Play.Switch).
    Switched,
    /// To a player: what it asked for with `play2` begins (`onPlayStatus` Play.TransitionComplete).
    Transitioned,
    /// To a publisher that wants a recording: whether there is one.
    Recording(Recording),
    /// To a publisher: another publisher has taken the name (`NetStream.Publish.BadName`). This
    /// ends the publish; no `Finished` follows.
    Superseded,
    /// To a publisher: no origin can carry the stream (`NetStream.Failed`, then
    /// `NetStream.Unpublish.Success`). This ends the publish; no `Finished` follows.
    Lost,
    /// To a publisher: the application has ended the publish (`NetStream.Unpublish.Success`). No `Finished` follows.
    Evicted,
}
