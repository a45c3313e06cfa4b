//! The vocabulary of Selvage: types and small functions that all other crates share.
//!
//! * [`name`] and [`key`]: names and keys (`AppName`, `StreamKey`, …), validated once on entry and
//!   cheap to clone afterwards.
//! * [`id`]: identities (`EdgeId`, `SessionId`, `Epoch`).
//! * [`frame`]: one media message with its class, [`Frame`].
//! * [`leb128`]: numbers of variable length, for stored and transmitted formats.
//! * [`object`]: the parts of a remote SharedObject.
//! * [`recording`]: what a publisher wants of its recording.
//! * [`secret`]: texts that must not be printed, [`Secret`].
//! * [`time`]: media time, and the single place where the 32-bit wire clock is unwrapped.
//! * [`trace`]: the contexts of spans.
//! * [`url`], [`date`], [`Backoff`] and [`SplitMix`]: the one URL parser, calendar, exponential backoff and seeded generator.

mod backoff;
pub mod certificate;
pub mod date;
pub mod floor;
mod frame;
pub mod id;
pub mod key;
pub mod leb128;
pub mod name;
pub mod object;
pub mod prefetch;
pub mod recording;
pub mod secret;
mod split_mix;
pub mod time;
pub mod trace;
pub mod url;
mod withdrawn;

pub use backoff::Backoff;
pub use floor::Floor;
pub use frame::{Class, FourCc, Frame, Kind, Position, Sequenced, Slot};
pub use id::{EdgeId, EdgeLife, Epoch, LogIndex, NodeId, OriginId, SessionId};
pub use key::{AppInstance, StreamKey};
pub use name::{AppName, InstanceName, NameError, StreamName, VhostName};
pub use object::{ObjectKey, ObjectKind, ObjectName, Policy, SlotName, SlotOp, SlotValue, Version};
pub use recording::RecordMode;
pub use secret::Secret;
pub use split_mix::SplitMix;
pub use time::{MediaTime, Unwrapper};
pub use withdrawn::Withdrawn;
