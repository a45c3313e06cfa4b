//! The messages between nodes, and their conversions. The crate `fabric` has the gRPC services that carry them.
//!
//! `proto/fabric/v1/*.proto` in this crate is the documented contract, and [`v1`] is generated from it.
//!
//! * [`convert`]: names and frames to and from their wire form. Messages are checked once, here,
//!   and refused with the name of the invalid field.
//! * [`credit`]: credits, which bound the bytes in flight for each publication and subscription
//!   of a link.
//! * [`limits`]: sizes that both sides rely on.
//! * [`peers`]: peers that are to be introduced, checked in the same way.
//!
//! A frame's payload is never copied by the conversions:
//!
//! ```
//! use selvage_messages::convert::{self, Arrival};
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
//! # Ok::<(), selvage_messages::convert::Invalid>(())
//! ```

pub mod access;
mod confirmation;
pub mod convert;
mod error;
pub mod limits;
pub mod peers;
pub mod tail;

/// Generated from `proto/fabric/v1/*.proto`, where it is documented.
#[allow(
    missing_docs,
    clippy::all,
    clippy::wildcard_enum_match_arm,
    clippy::use_self,
    reason = "generated code; the contract is documented in the .proto files"
)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/selvage.fabric.v1.rs"));
}

pub use convert::{Arrival, Invalid};
pub use error::LinkError;
pub use limits::{BATCH_BYTES, BATCH_FRAMES_MAX, GRPC_MESSAGE_MAX, LINK_CREDIT};
pub use media::credit::{self, Credit, Owed};
