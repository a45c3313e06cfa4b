//! The gRPC services for edges, other origins and operators.

pub(crate) mod access;
pub(crate) mod apps;
pub(crate) mod cluster;
pub(crate) mod detours;
mod forward;
pub(crate) mod jobs;
pub(crate) mod leases;
pub mod media;
pub(crate) mod peers;
pub(crate) mod raft;
pub(crate) mod recordings;
pub(crate) mod shared;
mod slots;
pub(crate) mod tunnels;
