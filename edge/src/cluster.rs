//! The edge as a part of the cluster: its links to origins, and everything that travels on them.

pub(crate) mod apps;
pub(crate) mod cards;
pub(crate) mod channels;
pub(crate) mod jobs;
pub(crate) mod leases;
pub(crate) mod library;
pub(crate) mod link;
pub(crate) mod operate;
pub(crate) mod origins;
pub(crate) mod peers;
pub(crate) mod replica;
pub(crate) mod streams;
