//! The edge: serves players and publishers, and relays streams to and from origins.
//!
//! ```text
//!                   ┌────────────────────── a shard ───────────────────────┐
//!  client ─ socket ─┤ transport ─ session ─ client ─┬─ publisher ──────────┼─▶ link ─▶ origin
//!                   │                               └─ play ◀─ viewers ◀───┼── stream ◀─ link ◀─ origin
//!                   └──────────────────────────────────────────────────────┘      └─▶ other outputs
//! ```
//!
//! The first two rows are modules of this crate, and the others are crates in its folder. Each imports only those further down:
//!
//! | part | job |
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
//! | `observe`, `runtime`, `config` | used by all |
//!
//! Each part defines its own events, and is given a `Mailbox` for them. It does not know who receives
//! them.
//!
//! An [`Edge`] is built first, with every listener bound, and then run:
//! `Edge::build(config, ..).await?.run(drain).await`.

mod admin;
mod assembly;

pub use assembly::{BuildError, Edge, Flags, Listeners, Origins, Restart, check, main};
pub use edge_config as config;
pub use edge_config::{Coalesce, Config};
pub use edge_http::{BadWords, UnreadableLibrary};
pub use edge_jobs::exec_if_child;
pub use relay::route;
