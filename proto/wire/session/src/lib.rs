//! NetConnection and NetStream semantics, server and client role.
//!
//! A carrier (RTMP over TCP or TLS, or RTMFP) yields [`rtmp::Message`]s. This crate implements what
//! they mean: responses to commands, the order of status messages, what a publisher may send,
//! and when a peer counts as lost. It does not know which streams exist: such decisions are
//! requests to the shell.
//!
//! ```text
//!            messages, time               events
//!   carrier ───────────────▶ ServerSession ──────────▶ shell ──▶ origins
//!           ◀───────────────               ◀──────────       ◀──
//!               messages                replies, notices
//! ```
//!
//! [`ServerSession`] is the server role and the subject of this page, [`ClientSession`] the
//! client role. Both are pure: bytes and the time are arguments.
//!
//! # Driving a server session
//!
//! 1. Create it when the carrier's handshake is complete.
//! 2. Change it by one call: a message ([`ServerSession::handle_message`]), a reply
//!    ([`ServerSession::handle_reply`]), a notice ([`ServerSession::handle_notice`]), the time
//!    ([`ServerSession::handle_timeout`]), or a command of the shell
//!    ([`ServerSession::close`]). `now` never goes backwards.
//! 3. Drain [`ServerSession::poll_output`] until it returns `None`, and process the outputs in
//!    order: write messages to the carrier, act on events. A reply may be given while draining;
//!    its outputs are queued behind the others.
//! 4. Wait until [`ServerSession::deadline`] or the next input, whichever comes first.
//!
//! The session is over after [`Event::Closed`] or after an error other than
//! [`Error::ApiMisuse`]: write what is queued, close the connection, and release what its
//! streams held. A closed session ignores all further input.
//!
//! # Requests and replies
//!
//! An event with a [`RequestId`] is a request to the shell. `handle_reply` answers it at most
//! once. A reply to a request that the peer has withdrawn meanwhile ([`Event::Finished`]) is
//! ignored, so the shell need not handle that race.
//!
//! A publish or a play begins with its event and ends in exactly one way:
//!
//! | ended by | event for the shell |
//! |---|---|
//! | the shell's `Refuse` | none |
//! | the peer (`closeStream`, `deleteStream`, `FCUnpublish`, another play) | [`Event::Finished`] |
//! | a notice ([`Notice::Complete`], `Superseded`, `Lost`) | none |
//! | the end of the session | none |
//!
//! # What the carrier does
//!
//! Window acknowledgement size, peer bandwidth and chunk size belong to the carrier. Flash
//! Media Server announces them between `connect` and its `_result`, so the shell sends them on
//! the carrier right before it replies `Accept` to [`Event::Connect`]. The session sends what
//! follows: StreamBegin of stream 0, `_result`, `onBWDone`.
//!
//! # Example
//!
//! A client connects and publishes.
//!
//! ```
//! # use selvage_session as session;
//! use amf::Value;
//! use rtmp::{Message, MessageKind, StreamId};
//! use session::{Event, Output, Reply, ServerSession, ServerSetup};
//!
//! fn command(stream: u32, values: &[Value]) -> Message {
//!     Message {
//!         kind: MessageKind::CommandAmf0,
//!         stream: StreamId(stream),
//!         time: 0,
//!         payload: amf::amf0::write_all(values).unwrap(),
//!     }
//! }
//!
//! let now = std::time::Instant::now();
//! let mut session = ServerSession::new(ServerSetup::new(7), now);
//! let client = [
//!     command(
//!         0,
//!         &["connect".into(), 1.0.into(), Value::object([("app", Value::from("live"))])],
//!     ),
//!     command(0, &["createStream".into(), 2.0.into(), Value::Null]),
//!     command(1, &["publish".into(), 0.0.into(), Value::Null, "cam?key=s3cret".into()]),
//! ];
//! let mut published = None;
//! for message in client {
//!     session.handle_message(message, now)?;
//!     while let Some(output) = session.poll_output() {
//!         match output {
//!             Output::Message(_) => {} // carrier.write_message(..)
//!             Output::Event(Event::Connect { request, connect }) => {
//!                 assert_eq!(connect.at.to_string(), "live/_definst_");
//!                 session.handle_reply(request, Reply::Accept, now)?;
//!             }
//!             Output::Event(Event::Publish { request, key, query, .. }) => {
//!                 assert_eq!(query, "key=s3cret");
//!                 published = Some(key.to_string());
//!                 session.handle_reply(request, Reply::Accept, now)?;
//!             }
//!             Output::Event(_) => {}
//!         }
//!     }
//! }
//! assert_eq!(published.as_deref(), Some("live/_definst_/cam"));
//! # Ok::<(), session::Error>(())
//! ```
//!
//! # Out of scope
//!
//! The session does not authenticate clients, look up streams or validate media. It does not
//! store shared objects: requests about them leave as [`Event::Object`], and updates for the
//! client come in by [`ServerSession::handle_object`].

mod arguments;
mod cause;
pub mod client;
mod command;
mod connect;
mod connection;
mod early;
mod encoding;
pub mod error;
pub mod event;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod limits;
pub mod lookup;
pub mod name;
pub mod numbered;
pub mod object;
mod offer;
mod outbox;
mod ping;
mod refusal;
mod requests;
pub mod room;
pub mod roster;
pub mod server;
pub mod status;
mod stream;
pub mod timeouts;

pub use client::ClientSession;
pub use error::{Error, Limit, Misbehaviour, Misuse};
pub use event::{
    Capabilities, CloseReason, Connect, Event, Notice, ObjectEncoding, Output, PlayStart,
    PlayWindow, Playback, PublishMode, Recording, Refusal, Reply, RequestId,
};
pub use offer::Offer;
pub use server::{SampleAccess, ServerSession, ServerSetup};
