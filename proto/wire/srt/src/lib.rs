//! SRT in live mode: packets, handshake, encryption, retransmission and stream IDs.
//!
//! The crate follows draft-sharabayko-srt and libsrt 1.5. It has no rendezvous, bonding, packet filters, file mode or
//! AES-GCM, and it owns no socket, clock or source of randomness.
//!
//! ```text
//!  Listener::handle ─▶ Call ─▶ unlock ─▶ accept ─┐                ┌─▶ Received: payloads in order, and gaps
//!                       └─▶ refuse               ├─▶ Connection ──┤
//!  Caller::handle ───────────────────────────────┘                └─◀ send: whole frames
//! ```
//!
//! After each call of [`Connection::handle`], [`Connection::handle_timeout`], [`Connection::send`] or [`Connection::close`], a
//! driver calls [`Connection::poll_transmit`] until that returns `None`, and then checks [`Connection::closed`] and
//! [`Connection::poll_timeout`].
//!
//! Unlike libsrt, a receiver passes a payload on as soon as it is in order. The latency only limits the wait for a missing
//! packet.

#![forbid(unsafe_code)]

mod answering;
mod caller;
mod connection;
mod crypto;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod handshake;
mod listener;
mod packet;
mod reason;
mod receiver;
mod round_trip;
mod sender;
mod settings;
mod stream_id;
#[cfg(test)]
mod tests;

pub use answering::{Awaited, CallTimes, Due, Wait};
pub use caller::{CallError, Caller, Dial};
pub use connection::{Closed, Connection, Stats};
pub use crypto::{BadPassphrase, KeyLength, Passphrase};
pub use handshake::is_handshake;
pub use listener::{Call, Heard, Listener, Unlocked};
pub use packet::DATAGRAM_MAX;
pub use reason::Reason;
pub use receiver::Received;
pub use settings::Settings;
pub use stream_id::{Action, BadStreamId, StreamId};

/// Unpredictable bytes, from which a machine derives its cookies, socket ID, first sequence number and keys. Each
/// [`Listener`], [`Caller`] and accepted [`Call`] needs a new seed.
pub type Seed = [u8; 32];
