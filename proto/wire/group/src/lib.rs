//! RTMFP groups: clients that know one groupspec form a mesh and pass messages and streams among
//! themselves.
//!
//! * [`GroupSpec`] is the text that names a group. The servers only see its hash, the [`GroupId`].
//! * [`bootstrap`] is the part of the servers: who is told of whom when members join and leave.
//! * [`member`] is the machine of one membership: neighbours, posts, streams, objects.
//! * [`host`] connects memberships to an RTMFP endpoint.
//! * [`wire`] has the messages.
//!
//! The crate owns no socket, clock or source of randomness.

pub mod bootstrap;
mod dice;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod host;
mod identity;
pub mod limits;
pub mod member;
mod proof;
mod ranges;
mod seal;
mod spec;
pub mod wire;

pub use host::Host;
pub use identity::{GroupAddress, GroupId, PeerId};
pub use member::Member;
pub use proof::{membership_proof, verify_membership};
pub use ranges::Ranges;
pub use spec::{GroupSpec, GroupSpecifier, MulticastAddress, NotAGroupSpec, Password};
