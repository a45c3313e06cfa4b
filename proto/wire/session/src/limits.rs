//! Limits of what one peer can make a session hold, with their reasons.

use std::time::Duration;

/// Message streams of one connection. Flash Media Server starts collecting unused streams at 100 (`MaxStreamsBeforeGC`); conference
/// applications have one per participant. This stops clients that leak streams. A further `createStream` gets `_error`.
pub const STREAMS_MAX: usize = 256;

/// Bytes of one command message. Carriers allow megabytes for video; no command needs them, and the shell holds the arguments of
/// open calls. A client that sends a longer command gets `NetConnection.Connect.Closed` and is closed.
pub const COMMAND_BYTES_MAX: usize = 256 * 1024;

/// Remote calls without a response. An ActionScript client rarely has more than a handful open. A further call gets `_error`.
pub const OPEN_CALLS_MAX: usize = 64;

/// Upper bound of what the shell holds for the open calls of one connection.
pub const OPEN_CALL_BYTES_MAX: usize = OPEN_CALLS_MAX * COMMAND_BYTES_MAX;

const _: () = assert!(OPEN_CALL_BYTES_MAX <= 16 * 1024 * 1024);

/// Bytes of a remote method's name: a dotted path of identifiers.
pub const METHOD_NAME_MAX: usize = 255;

/// Commands that a client may send before its `connect` is answered. Clients that pipeline send three to six: createStream, play
/// and the like. A client that sends more gets `NetConnection.Connect.Rejected`.
pub const WAITING_MESSAGES_MAX: usize = 32;

/// Bytes of the commands that a client may send before its `connect` is answered.
pub const WAITING_BYTES_MAX: usize = 64 * 1024;

/// Bytes of media that are buffered per client until its publishes are decided. Above this the
/// socket is not read, so that TCP slows the client down. A decision takes milliseconds, or
/// seconds if another publisher must be challenged first; this is as much of a 6 Mbit/s stream.
pub const EARLY_MEDIA_BYTES: usize = 4 * 1024 * 1024;

/// What may arrive above [`EARLY_MEDIA_BYTES`] with the last read. Frames count with
/// [`EARLY_FRAME_COST`]. Anything beyond is dropped.
pub const EARLY_MEDIA_SLACK: usize = 1024 * 1024;

/// Memory that a frame takes besides its payload, in bytes.
pub const EARLY_FRAME_COST: usize = 128;

const _: () = assert!(size_of::<model::Frame>() <= EARLY_FRAME_COST);

/// How long a client may continue to send media after a status told it that its publish was
/// refused or has ended. Media in flight arrive within this time. A client that sends for
/// longer does not read statuses, and notices only a closed connection.
pub const STRAY_MEDIA_TIME: Duration = Duration::from_secs(2);

/// Codecs stored per enhanced-RTMP client. The specification names fewer than twenty.
pub const CODECS_MAX: usize = 64;

/// Bytes of one codec's name: a FourCC, or `*`.
pub const CODEC_NAME_MAX: usize = 4;

/// Bytes of a peer's text that are copied into a description or a status. Longer texts are
/// truncated, so that a peer cannot make the session write much more than it sent.
pub const ECHO_MAX: usize = 512;

/// Objects that one connection may use at a time. A chat room has a handful: users, messages, settings. Each costs a subscription
/// at the edge. A further object gets `SharedObject.ObjectCreationFailed`.
pub const OBJECTS_PER_CLIENT_MAX: usize = 256;

/// Bytes of one shared-object message from a client. The ledger accepts entries of 512 KiB, names and numbers included. A client
/// that sends a longer message gets `NetConnection.Connect.Closed` and is closed. Selvage's clients divide their writes into
/// messages that fit, and refuse a single write or `send` of over 240 KiB.
pub const OBJECT_ASK_BYTES_MAX: usize = 256 * 1024;

/// Events of one shared-object message from a client; each name or pair counts. More than a
/// script sets between two frames, and as many as the ledger accepts. A client that sends more is closed.
pub const OBJECT_ASK_EVENTS_MAX: usize = 1024;

/// Bytes of one shared-object message from a server: a whole object of 1 MiB, and the messages
/// of other clients that were queued meanwhile.
pub const OBJECT_UPDATE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Events of one shared-object message from a server: every slot, every remembered removal, and
/// the messages of other clients that were queued meanwhile.
pub const OBJECT_UPDATE_EVENTS_MAX: usize = 64 * 1024;

/// Bytes of an object's name on the wire. Longer names end the session; shorter ones that are
/// no valid [`model::ObjectName`] get an error status.
pub const OBJECT_NAME_BYTES_MAX: usize = 1024;

/// Bytes of one slot's value: a nested object with a few thousand fields. A larger value gets `SharedObject.NoWriteAccess`, and a
/// larger `send` gets `SharedObject.ObjectCreationFailed`.
pub const OBJECT_VALUE_BYTES_MAX: usize = 64 * 1024;

/// AMF values in one slot's value, with references expanded: as many as fit into [`OBJECT_VALUE_BYTES_MAX`]. A value with more gets
/// `SharedObject.NoWriteAccess`. If a value of a `MultiConnection` has too many values or levels, the other slots of its batch are
/// refused with it. If a `send` has too many, the refusal may be reported for an earlier `send` that is not answered yet.
pub const OBJECT_VALUES_MAX: usize = 16 * 1024;

/// Nesting depth of a slot's value. Scripts use a few levels. A deeper value gets `SharedObject.NoWriteAccess`.
pub const OBJECT_VALUE_DEPTH_MAX: usize = 32;

/// Bytes of one object's updates that may be queued for a slow subscriber before its slots are
/// dropped and the whole object is sent again. It exceeds an object's maximum size, so a whole
/// object always fits.
pub const COLLAPSE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Addresses that a peer may report of itself: a machine with many interfaces, in both address
/// families.
pub const PEER_ADDRESSES_MAX: usize = 16;

/// The largest sequence number a client may resume from: larger ones are not exact in the
/// doubles of AMF.
pub const RESUME_NEXT_MAX: u64 = 1 << 53;

const _: () = assert!(OBJECT_VALUE_BYTES_MAX < OBJECT_ASK_BYTES_MAX);
const _: () = assert!(COLLAPSE_BYTES_MAX < OBJECT_UPDATE_BYTES_MAX);

/// Recordings that may wait in the playlist of one stream. More are refused.
pub const PLAYLIST_MAX: usize = 64;

/// Calls of ours that a client has not answered. A script that calls all clients of a room many times a second needs some
/// dozens for each.
pub const ASKED_MAX: usize = 1024;
