//! What leaves the server when a recording is complete: files for people, and notices to a backend.

pub(crate) mod files;
pub(crate) mod notices;
