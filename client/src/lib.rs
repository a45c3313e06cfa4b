//! An RTMP, RTMPS and RTMFP client on tokio: a [`Player`] for streams, a [`Publisher`], shared
//! objects, and a facade over several servers.
//!
//! The protocol is implemented by two pure machines, `rtmp::Carrier` (bytes to messages) and
//! `session::ClientSession` (messages to events). This crate owns the socket and drives them:
//!
//! ```text
//!   socket ──bytes──▶ Carrier ──messages──▶ ClientSession ──events──▶ program
//!          ◀──bytes──         ◀──messages──               ◀──calls───
//! ```
//!
//! With an `rtmfp://` address the same messages travel over UDP, in the flows of an RTMFP session
//! (`rtmfp::endpoint::Endpoint`). If UDP is blocked, the client falls back to TCP; [`Connection::fell_back`]
//! tells.
//!
//! * A [`Connection`] has no task or thread of its own. It makes progress while one of its methods
//!   is awaited, so hundreds of them in one process cost little more than their sockets. A
//!   connection that is not awaited reads nothing; tests simulate a slow viewer that way.
//! * Every method is cancel-safe: drop its future and call it again, and nothing is lost.
//! * Back-pressure: [`Publisher::send`] waits while more than [`limits::UNSENT_MAX`] bytes are
//!   unsent.
//! * Any `AsyncRead + AsyncWrite` can take the place of the socket: [`Connection::over`].
//!
//! A server that is about to end asks its clients to reconnect. A [`Player`] or [`Publisher`]
//! opened with [`Options::following`] does so by itself: it opens the new connection before it
//! closes the old one, and the stream has no gap.
//!
//! If several streams or objects share a connection, a task drives it: [`NetConnection`] is a
//! handle to it, for [`NetStream`]s and [`SharedObject`]s. A [`MultiConnection`] is a facade over
//! several servers of one cluster and survives the loss of any of them. Their events arrive in
//! receivers: drop a receiver that is not needed, and read the others, since a full one stops the
//! connection.
//!
//! ```no_run
//! # use selvage_client as client;
//! # async fn demo() -> Result<(), client::Error> {
//! use client::{Options, Player, Target};
//!
//! let target: Target = "rtmp://127.0.0.1/live/a".parse()?;
//! let mut player = Player::open(&target, &Options::player()).await?;
//! while let Some(arrival) = player.next_message().await? {
//!     println!("{:?} of {} bytes", arrival.message.kind, arrival.message.payload.len());
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Over RTMFP, a [`NetGroup`] connects all clients that know one [`GroupSpec`]. They post messages,
//! exchange objects and publish streams ([`NetStream::open_in_group`]) among themselves.
//!
//! Every type that a program needs is exported here: values ([`Value`], [`amf`]), the kinds of
//! messages ([`MessageKind`]), frames ([`Kind`], [`Class`]) and objects ([`ObjectKind`]). This
//! publishes a video frame and writes to a shared object:
//!
//! ```no_run
//! # use selvage_client as client;
//! # async fn demo(picture: client::Bytes) -> Result<(), client::Error> {
//! use client::{
//!     MessageKind, NetConnection, ObjectKind, Options, Publisher, SharedObject, Target, Value,
//! };
//!
//! let stream: Target = "rtmp://127.0.0.1/live/a".parse()?;
//! let mut publisher = Publisher::open(&stream, &Options::publisher()).await?;
//! publisher.send(MessageKind::Video, 0, picture).await?;
//!
//! let server = Target::connection("rtmp://127.0.0.1/game")?;
//! let (connection, _events) = NetConnection::connect(&server, &Options::player()).await?;
//! let (score, _events) = SharedObject::connect(&connection, "score", ObjectKind::Temporary).await?;
//! score.set("home", Value::from(1.0)).await?;
//! let likes = score.increment("likes", 1.0).await?;
//! # Ok(())
//! # }
//! ```
//!
//! `examples/score.rs` is a complete program.

mod connection;
mod error;
mod handover;
pub mod limits;
mod multi;
mod net;
mod options;
mod outlet;
mod peers;
mod player;
mod publisher;
mod resume;
mod room;
mod sync;
mod timer;
mod tls;
mod traces;
mod transport;
mod url;

pub use amf::{self, Value};
pub use bytes::Bytes;
pub use connection::{
    Arrival, Connection, FellBack, PeerKeys, UdpOptions, dial_with, random_bytes,
};
pub use error::{Blame, Error};
pub use group::member::{GroupTraffic, NotSent, Side, Strategy, StreamInfo, StreamSettings};
pub use group::{
    GroupAddress, GroupSpec, GroupSpecifier, MulticastAddress, NotAGroupSpec, Password,
};
pub use model::{
    Class, FourCc, Frame, Kind, MediaTime, NameError, ObjectKind, ObjectName, SessionId, SlotName,
};
pub use multi::{
    MirrorConnection, MirrorEvents, MultiConnection, MultiEvent, MultiEvents, MultiOptions,
    MultiPlayer, Need, Results, ServerState, SetupStatus, SoOutcome, Source, SourceFrame,
};
pub use net::{
    GroupEvent, GroupInfo, NetConnection, NetEvent, NetEvents, NetGroup, NetGroupEvents, NetStream,
    NetStreamEvents, ObjectEvent, SharedObject, SharedObjectEvents, StreamEvent,
};
pub use options::{Fallback, Options, Trust};
pub use peers::{NotAPeerId, PeerId};
pub use player::{Ended, Item, Player};
pub use publisher::Publisher;
pub use resume::Resumer;
pub use room::{Member, Presence};
pub use rtmp::{Message, MessageKind, StreamId};
pub use session::client::{
    CallId, Closed, Event, PlayRequest, Progress, Rejection, RemoteObject, Setup, Status, Welcome,
};
pub use session::{ObjectEncoding, PlayStart, PublishMode, RequestId};
pub use sync::{Change, Data, SyncCode, SyncEvent, code_name};
pub use traces::{Request, Span, Tracer, What};
pub use transport::Transport;
pub use url::{Scheme, Target, UrlError};
