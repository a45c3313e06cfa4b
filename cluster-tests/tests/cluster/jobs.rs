//! Pushes, pulls and renditions.

mod ladders;
mod pull;
mod push;
pub(crate) mod stage;
mod switching;
mod transcode;
