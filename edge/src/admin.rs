//! What operators ask of an edge, and what they decide for all edges.

pub(crate) mod api;
pub(crate) mod settings;
pub(crate) mod status;
