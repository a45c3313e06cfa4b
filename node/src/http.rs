//! The HTTP server and the HTTP client of all processes.
//!
//! | to | use |
//! |---|---|
//! | serve a router at a port for probes or operators | [`Server`] |
//! | share such a port with another protocol | [`accept`], and [`Slot::serve`] |
//! | serve a connection that was accepted at a public port | [`serve`] |
//! | decide whether a request from the loopback is local | [`is_forwarded`], [`has_local_host`] |
//! | send requests | [`client`], [`read_body`] |
//!
//! The server speaks HTTP/1 and HTTP/2. Every wait for a client has a timeout; see [`crate::limits`].

mod activity;
mod body;
mod client;
mod direct;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod host;
mod listener;
mod local;
mod server;
mod socket;
mod streams;

pub use budget::subscriber;

pub use self::activity::Work;
pub use self::client::{ClientSettings, client, read_body};
pub use self::listener::{Priority, Server, Slot, accept};
pub use self::local::{has_local_host, is_forwarded};
pub use self::server::{ClientAddr, serve};
pub use self::socket::{Connection, Hooks, Io};
