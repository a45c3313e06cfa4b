//! The wire between edge and origin: gRPC services and their conversions.
//!
//! Edge and origin do not depend on each other. Both depend on this crate. `proto/fabric/v1/*.proto` is the
//! documented contract, [`v1`] is generated from it, and the modules of this crate are shared by
//! both sides:
//!
//! * [`convert`]: names and frames to and from their wire form. Messages are checked once, here,
//!   and refused with the name of the invalid field.
//! * [`credit`]: credits, which bound the bytes in flight for each publication and subscription
//!   of a link.
//! * [`limits`]: sizes that both sides rely on.
//! * [`peers`]: peers that are to be introduced, checked in the same way.
//! * [`pieces`]: pieces of recordings on their way to an origin.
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
//! scripts of their applications. `Jobs` offers pushes, pulls and transcodes to edges.
//!
//! A frame's payload is never copied by the conversions:
//!
//! ```
//! use selvage_fabric::convert::{self, Arrival};
//! use model::{Class, Epoch, FourCc, Frame, Kind, MediaTime, Position, Sequenced, Slot};
//!
//! let frame = Frame {
//!     kind: Kind::Video,
//!     class: Class::Key,
//!     slot: Slot(0),
//!     codec: FourCc(*b"avc1"),
//!     time: MediaTime(40),
//!     payload: bytes::Bytes::from_static(b"\x17\x01"),
//! };
//! let wire = convert::numbered(7, 12, &frame);
//! assert_eq!(wire.codec, 0x6176_6331);
//! assert_eq!(convert::arrival(wire)?, Arrival::Numbered { seq: 12, frame });
//! # Ok::<(), selvage_fabric::convert::Invalid>(())
//! ```

pub mod access;
mod confirmation;
pub mod convert;
pub mod limits;
pub mod peers;
pub mod pieces;
pub mod status;
pub mod tail;

/// Generated from `proto/fabric/v1/*.proto`, where it is documented.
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
    tonic::include_proto!("selvage.fabric.v1");
}

/// The `flashVer` of connections with which applications publish and play streams.
pub const RELAY: &str = "Selvage application";

/// A call on such a connection: how the edge lets the application into groups. The result has its address for RTMFP, and the
/// argument of `connect` there.
pub const GROUPS_DOOR: &str = "selvage.groups";

pub use convert::{Arrival, Invalid};
pub use limits::{BATCH_BYTES, BATCH_FRAMES_MAX, GRPC_MESSAGE_MAX, LINK_CREDIT};
pub use media::credit::{self, Credit, Owed};
pub use status::LinkError;
