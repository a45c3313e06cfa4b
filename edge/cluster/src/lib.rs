//! The edge as a part of the cluster: its links to origins, and everything that travels on them.
#![allow(
    missing_docs,
    reason = "only the other crates of the edge use these items"
)]

pub mod apps;
pub mod chats;
pub mod jobs;
pub mod leases;
pub mod library;
pub mod link;
pub mod operate;
pub mod origins;
pub mod peers;
pub mod posters;
pub mod replica;
pub mod settings;
pub mod streams;
