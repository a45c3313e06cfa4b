//! Nodes of the previous release in the list of nodes.
//!
//! Last needed for release 0.3.0.

/// The release of a node that has reported this version. An origin of 0.3.0 reports none, and an edge reports 0.1.0.
pub(crate) fn version(reported: &str) -> &str {
    match reported {
        "" | "0.1.0" => "0.3.0",
        version => version,
    }
}
