//! Pushes, pulls and renditions.

mod bounds;
mod continuity;
mod digest;
mod hls;
mod ladders;
mod pull;
mod push;
mod rtsp;
mod srt;
pub(crate) mod stage;
mod switching;
mod transcode;
