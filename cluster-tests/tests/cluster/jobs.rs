//! Pushes, pulls and renditions.

mod bounds;
mod ladders;
mod pull;
mod push;
pub(crate) mod stage;
mod switching;
mod transcode;
