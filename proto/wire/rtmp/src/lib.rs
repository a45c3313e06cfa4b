//! The RTMP byte carrier: handshake, chunks, messages.
//!
//! A [`Carrier`] converts the bytes of one TCP connection to [`Message`]s and back. It owns no
//! socket and no clock: the shell reads and writes the socket.
//!
//! ```text
//!  socket ──bytes──▶ handle_bytes ─▶ handshake ─▶ chunk reader ─▶ control │ aggregate ─▶ poll_message
//!  socket ◀─bytes── poll_transmit ◀─ handshake ◀─ chunk writer ◀──────────┴──────── write_message
//! ```
//!
//! # What a carrier handles
//!
//! * The [`handshake`], as client or server, plain or with digests.
//! * Chunks: all header formats, interleaving, chunk sizes of both directions.
//! * Protocol control messages (types 1, 2, 3, 5, 6), including acknowledgements.
//! * Aggregates (type 22), which are split into their messages.
//! * Messages of unknown types, which are counted and dropped.
//!
//! Commands, streams and pings belong to the layers above, TLS to the shell. RTMPE is not
//! supported.
//!
//! # Driving a carrier
//!
//! 1. Append received bytes to a `BytesMut` and call [`Carrier::handle_bytes`]. Keep the bytes
//!    that it leaves there.
//! 2. Drain [`Carrier::poll_message`].
//! 3. Drain [`Carrier::poll_transmit`] to the socket, also after every write. When
//!    [`Carrier::transmit_len`] exceeds a high-water mark, stop reading.
//!
//! Errors are final: close the connection.
//!
//! # Memory and copies
//!
//! The body of a message that arrived in one chunk and one read is a slice of the read buffer;
//! others are assembled with one copy. Bodies below [`limits::COPY_BELOW`] are copied, so that
//! they do not keep the buffer alive. Long bodies are queued for sending by reference. Memory
//! grows only with received bytes, whatever length a header announces: see [`limits`].
//!
//! To send one message to many receivers, encode it once with [`chunk::image`]. The result does
//! not depend on earlier messages.
//!
//! # Example
//!
//! ```
//! # use selvage_rtmp as rtmp;
//! use bytes::{Bytes, BytesMut};
//! use rtmp::{Carrier, Message, MessageKind, StreamId};
//!
//! /// Carries over all that one side has to send.
//! fn deliver(from: &mut Carrier, to: &mut Carrier, wire: &mut BytesMut) {
//!     while let Some(bytes) = from.poll_transmit() {
//!         wire.extend_from_slice(&bytes);
//!     }
//!     to.handle_bytes(wire).unwrap();
//! }
//!
//! let (mut client, mut server) = (Carrier::client(1), Carrier::server(2));
//! let (mut up, mut down) = (BytesMut::new(), BytesMut::new());
//! let sent = Message {
//!     kind: MessageKind::Audio,
//!     stream: StreamId(1),
//!     time: 40,
//!     payload: Bytes::from_static(&[0xaf, 1, 2, 3]),
//! };
//! client.write_message(&sent);
//! while !(client.is_open() && server.is_open()) {
//!     deliver(&mut client, &mut server, &mut up);
//!     deliver(&mut server, &mut client, &mut down);
//! }
//! deliver(&mut client, &mut server, &mut up);
//! assert_eq!(server.poll_message(), Some(sent));
//! ```

mod aggregate;
mod carrier;
pub mod chunk;
mod error;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod handshake;
pub mod limits;
pub mod message;
mod window;

pub use carrier::Carrier;
pub use error::Error;
pub use message::{Message, MessageKind, StreamId, UserControl};
