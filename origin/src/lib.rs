//! The origin: holds streams and sends them to edges.
//!
//! ```text
//!   edge ══ Media.Link ══▶ service::media ──▶ hub ──▶ Stream: publisher, backlog, subscribers
//!                            session (reads)          │
//!   edge ◀═ Media.Link ══════ writer ◀── outbox ◀─────┘ wakes, once per batch
//! ```
//!
//! * [`stream`] has the state machine of one stream. Links to edges implement [`stream::Output`], and so does
//!   `recorder`, which keeps recordings.
//! * `apps` runs the scripts of applications.
//! * `assembly` builds and runs the origin; `status` and `metrics` report its state, `watching` finds its problems, and
//!   `webhook` sends the cluster's events.
//! * [`hub`] holds all streams and the limits on all of them together.
//! * [`outbox`] is the output that sends streams to an edge.
//! * [`directory`] knows which edge has which RTMFP peer.
//! * [`log`] keeps the replicated log on disk, and [`raft`] is this origin's membership in the
//!   cluster, which decides who holds which name.
//! * [`service`] has the gRPC services. For each link one task reads, and the response is written
//!   from the backlogs when the transport has room.
//!
//! A subscriber is a cursor and a credit: an edge that does not read lags, and costs the others
//! nothing.
//!
//! An origin is assembled first, with its listeners bound, and then run:
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use selvage_origin::{Config, Origin};
//!
//! let origin = Origin::build(Config::default()).await?;
//! println!("edges can connect to {:?}", origin.grpc_addr);
//! origin.run(node::shutdown::Drain::new()).await?;
//! # Ok(())
//! # }
//! ```

mod apps;
mod assembly;
pub mod backup;
pub mod config;
pub mod counters;
pub mod directory;
mod films;
mod flags;
mod fms;
pub mod hub;
pub mod limits;
pub mod log;
mod metrics;
mod operators;
pub mod outbox;
pub mod raft;
mod recorder;
pub mod service;
mod status;
pub mod stream;
mod watching;
mod webhook;

pub use apps::{StoredObject, check_application, stored_objects};
pub use assembly::{BuildError, Origin, Parts, RunError, check};
pub use config::Config;
pub use flags::{Flags, main};
pub use fms::Error as FmsAdminError;
pub use script::{fso, is_script, main_script};

/// Tokio's time, which tests can pause.
fn now() -> std::time::Instant {
    tokio::time::Instant::now().into_std()
}

/// An unpredictable number other than 0.
fn chance() -> u64 {
    use std::hash::{BuildHasher, Hasher};
    let mut hasher = std::collections::hash_map::RandomState::new().build_hasher();
    hasher.write_u32(std::process::id());
    hasher.finish().max(1)
}
