//! The gRPC services for edges, other origins and operators.
#![allow(
    missing_docs,
    reason = "only the other crates of the origin use these items"
)]

pub mod access;
pub mod apps;
pub mod chat_pages;
pub mod cluster;
pub mod detours;
pub mod directory;
pub mod fms;
pub mod following;
mod forward;
pub mod jobs;
pub mod leases;
pub mod media;
pub mod peers;
pub mod raft;
pub mod recordings;
pub mod reports;
pub mod shared;
mod slots;
pub mod tunnels;
