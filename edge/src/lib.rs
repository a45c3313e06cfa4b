//! The edge: serves players and publishers, and relays streams to and from origins.
//!
//! ```text
//!                   ┌────────────────────── a shard ───────────────────────┐
//!  client ─ socket ─┤ transport ─ session ─ client ─┬─ publisher ──────────┼─▶ link ─▶ origin
//!                   │                               └─ play ◀─ viewers ◀───┼── stream ◀─ link ◀─ origin
//!                   └──────────────────────────────────────────────────────┘      └─▶ other outputs
//! ```
//!
//! Modules import only modules further down in this table:
//!
//! | module | job |
//! |---|---|
//! | `assembly` | binds listeners, and starts and ends all parts |
//! | `flags` | the command line |
//! | `accept` | accepts TCP connections |
//! | `shard` | one thread: passes the events of all parts to its clients and viewers |
//! | `client` | a connected client: what it publishes, plays and shares |
//! | `context` | what the clients of a shard share |
//! | `viewers` | the output for RTMP and RTMFP viewers: one per stream and shard |
//! | `output` | streams over HTTP |
//! | `front` | HTTP clients at the ports for RTMP |
//! | `transport` | a client's bytes: TCP, TLS, RTMFP or a tunnel |
//! | `tunnel` | RTMP inside HTTP |
//! | `rtmfp` | UDP sockets, sessions and flows |
//! | `decisions` | follows the keys and bans of operators |
//! | `status` | the state of the edge for operators, metrics and origins |
//! | `streams` | subscribes and publishes streams; drives [`relay::Placement`] |
//! | `peers` | introduces RTMFP clients to each other |
//! | `groups` | the cluster as a member of RTMFP groups |
//! | `replica` | the edge's replica of the log |
//! | `apps` | applications with scripts, which run at origins |
//! | `link` | links to origins |
//! | `config`, `limits`, `metrics`, `permits`, `rates`, `trace`, `ids`, `mailbox`, `timer`, `proxy` | used by all |
//!
//! Each part defines its own events, and is given a `Mailbox` for them. It does not know who receives
//! them.
//!
//! An [`Edge`] is built first, with every listener bound, and then run:
//! `Edge::build(config, ..).await?.run(drain).await`.

mod accept;
mod access;
mod apps;
mod assembly;
mod client;
pub mod config;
mod context;
mod decisions;
mod flags;
mod front;
mod groups;
mod ids;
mod library;
pub mod limits;
mod link;
mod mailbox;
mod metrics;
mod output;
mod peers;
mod permits;
pub mod proxy;
mod random;
mod rates;
mod replica;
mod rtmfp;
mod shard;
mod status;
mod streams;
mod tally;
mod timer;
mod trace;
mod transport;
mod tunnel;
mod viewers;

pub use assembly::{BuildError, Edge, Listeners, Origins};
pub use config::{Coalesce, Config};
pub use flags::{Flags, main};
pub use output::{Trials, UnreadableLibrary};
pub use relay::route;
