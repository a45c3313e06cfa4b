//! The origin: holds streams and sends them to edges.
//!
//! ```text
//!   edge ══ Media.Link ══▶ service::media ──▶ hub ──▶ Stream: publisher, backlog, subscribers
//!                            session (reads)          │
//!   edge ◀═ Media.Link ══════ writer ◀── outbox ◀─────┘ wakes, once per batch
//! ```
//!
//! This crate puts the parts together: `assembly` builds and runs the origin, `status` and `metrics` report its state,
//! `watching` finds its problems, and `webhook` sends the cluster's events. The parts are crates:
//!
//! * [`hub`] holds the streams.
//! * [`origin_raft`] keeps the Raft log, which decides who holds which name.
//! * [`origin_recorder`] keeps recordings, and [`origin_apps`] runs the scripts of applications.
//! * [`origin_service`] has the gRPC services. For each link one task reads, and the response is written
//!   from the backlogs when the transport has room.
//! * [`origin_operators`] answers the admin API.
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

mod assembly;
pub mod backup;
mod flags;
mod metrics;
mod status;
mod watching;
mod webhook;

pub use assembly::{BuildError, Origin, Parts, RunError, check};
pub use flags::{Flags, main};
pub use origin_apps::{StoredObject, check_application, stored_objects};
pub use origin_config as config;
pub use origin_config::{Config, limits};
pub use origin_raft::{copies, log};
pub use origin_service::fms::Error as FmsAdminError;
pub use script::{fso, is_script, main_script};
