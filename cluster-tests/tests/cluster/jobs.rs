//! Pushes, pulls and renditions.

mod bounds;
mod cameras;
mod continuity;
mod destinations;
mod digest;
mod draining;
mod ffmpeg_check;
mod hls;
mod ladders;
mod looks;
mod platform;
mod pull;
mod push;
mod rtsp;
mod srt;
mod switching;
mod transcode;
