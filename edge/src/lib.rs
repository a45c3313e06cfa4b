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
//! | `assembly` | the command line; binds listeners, and starts and ends all parts |
//! | `admin` | status for operators, metrics and origins; keys and bans |
//! | `jobs` | work that one edge does for the cluster: pushes, pulls, renditions, exchanges with RTMFP groups |
//! | `session` | RTMP sessions, and the shards (threads) that serve them |
//! | `http` | HTTP-FLV, HLS, recordings and pages |
//! | `egress` | outputs of a stream: viewers, readers, HLS segments |
//! | `ingest` | the way of a stream into the cluster, whatever its source is |
//! | `transport` | listeners, TLS, PROXY headers, tunnels, the UDP port and RTMFP |
//! | `access` | the gate, whose grants open streams, recordings and objects |
//! | `cluster` | links to origins: streams, the replica of the log, applications, recordings, peers |
//! | `observe`, `runtime`, `config`, `limits` | used by all |
//!
//! Each part defines its own events, and is given a `Mailbox` for them. It does not know who receives
//! them.
//!
//! An [`Edge`] is built first, with every listener bound, and then run:
//! `Edge::build(config, ..).await?.run(drain).await`.

mod access;
mod admin;
mod assembly;
mod cluster;
pub mod config;
mod egress;
mod http;
mod ingest;
mod jobs;
pub mod limits;
mod observe;
mod offers;
mod prices;
mod runtime;
mod session;
mod transport;

pub use self::jobs::exec_if_child;
pub use assembly::{BuildError, Edge, Flags, Listeners, Origins, check, main};
pub use config::{Coalesce, Config};
pub use http::{BadWords, Trials, UnreadableLibrary};
pub use relay::route;
