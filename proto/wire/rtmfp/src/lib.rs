//! RTMFP, a carrier of RTMP messages over UDP: packets, handshake, encryption, sessions, flows.
//!
//! RTMFP (RFC 7016) sends messages in encrypted datagrams. A session has any number of flows.
//! Each flow delivers messages in order or as they arrive, and may drop late ones. A server can
//! introduce two peers behind NATs to each other. RFC 7425 specifies the encryption and how RTMP
//! messages are mapped to flows.
//!
//! Start with [`endpoint`], which manages the sessions of a socket, and [`session`]. [`tc`] maps
//! RTMP messages to flows. The crate owns no socket, clock or source of randomness.
//!
//! ```text
//!  datagram ─▶ packet (session id) ─▶ crypto (open in place) ─▶ packet (header) ─▶ chunk
//!                                                                                  │
//!                      startup: hello, keying ◀───── mode 3 ──────────────────────┤
//!                      session: ping, close, mobility ◀── modes 1 and 2 ──────────┤
//!                      flow: data, acknowledgements ◀─────────────────────────────┘
//! ```

pub mod address;
pub mod chunk;
pub mod congestion;
pub mod crypto;
pub mod endpoint;
mod error;
pub mod flow;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod limits;
mod mode;
pub mod option;
pub mod packet;
mod reassembly;
pub mod round_trip;
pub mod session;
pub mod startup;
pub mod tc;
pub mod vlu;
pub mod wire;

pub use error::Error;
