//! RTMFP groups.

mod jobs;
mod members;
pub(crate) mod multicast;
mod streams;
