//! Work that one edge does for the whole cluster.

pub(crate) mod groups;
