//! The messages of groups, and the metadata of the flows that carry them.
//!
//! | metadata | messages |
//! |---|---|
//! | [`SERVER_CHANNEL`] | between a member and its server |
//! | [`CONTROL`] | [`Hello`], [`Report`], and others of [`control`] |
//! | [`MEDIA_CONTROL`] | [`media::Control`], a flow for each stream |
//! | [`MEDIA`] | [`media::Fragment`], a flow for each stream |
//! | [`TALK`], [`OBJECTS`] | [`own`]: what only members with this crate understand |
//!
//! A flow of the second kind responds to the far end's control flow, one of the third to the far end's flow
//! of the second kind, and so on. [`ip_multicast`] has what is sent without any flow.

mod build;
pub mod control;
pub mod ip_multicast;
pub mod media;
pub mod own;
mod server;

pub use control::{Control, Hello, Report, ReportedMember};
pub use server::{SERVER_CHANNEL, join, neighbour, read_join, read_neighbour};

/// Membership and reports, one in each direction.
pub const CONTROL: &[u8] = b"GR\x1c";

/// Announcements, maps and requests of a stream.
pub const MEDIA_CONTROL: &[u8] = b"GR\x11";

/// Fragments of a stream.
pub const MEDIA: &[u8] = b"GR\x12";

/// Posts and messages to single members.
pub const TALK: &[u8] = b"GRselvage talk";

/// Object replication. Objects are large, and would delay posts in the same flow.
pub const OBJECTS: &[u8] = b"GRselvage objects";
