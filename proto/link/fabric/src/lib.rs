//! The gRPC services between nodes.
//!
//! Edge and origin do not depend on each other. Both depend on this crate, which also exports everything of the crate `messages`.
//!
//! * [`segments`]: segments of recordings on their way to an origin.
//! * [`status`]: why a link ended, as a gRPC status and back.
//!
//! ```text
//!   edge                                     origin
//!    │  Hello ─────────────────────────────▶   │
//!    │  ◀───────────────────────────── Welcome │
//!    │  Publish{id} ───────────────────────▶   │  may I?
//!    │  ◀──────── Granted{id, epoch, next, credit}
//!    │  Frames ────────────────────────────▶   │  while credit > 0
//!    │  ◀───────────────────────────── Credit  │
//!    │  Subscribe{id, credit} ─────────────▶   │
//!    │  ◀────────── Source{id, ..} then Frames │  while credit > 0
//!    │  Credit ────────────────────────────▶   │
//! ```
//!
//! There are more services: `Shared` carries the replicated state to edges, `Raft` the log between
//! origins, and `Cluster` is for operators. The content of their messages is opaque here; the
//! `.proto` files say why. `Peers` reports to origins which edge has which RTMFP peer, and carries
//! introductions between edges. `Tunnels` carries requests of RTMPT between edges. `Apps` connects clients with the
//! scripts of their applications. `Jobs` offers pushes, pulls and transcodes to edges. `Reports` tells origins
//! what runs at each node.

pub mod segments;
pub mod status;

/// The services and their messages, generated from the `.proto` files of the crate `messages`.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::wildcard_enum_match_arm,
    clippy::use_self,
    clippy::unused_async,
    clippy::semicolon_if_nothing_returned,
    reason = "generated code; the contract is documented in the .proto files"
)]
pub mod v1 {
    pub use messages::v1::*;

    tonic::include_proto!("selvage.fabric.v1");
}

/// The `flashVer` of connections with which applications publish and play streams.
pub const RELAY: &str = "Selvage application";

/// A call on such a connection: how the edge lets the application into groups. The result has its address for RTMFP, and the
/// argument of `connect` there.
pub const GROUPS_DOOR: &str = "selvage.groups";

pub use messages::*;
