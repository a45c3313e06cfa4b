//! Clients with a connection, and the threads that serve them.
//!
//! [`neutral`] is what all protocols share. [`client`] adapts RTMP to it, whichever transport carries that, and [`srt`] adapts SRT.

pub(crate) mod client;
pub(crate) mod context;
pub(crate) mod neutral;
pub(crate) mod shard;
pub(crate) mod srt;
mod strangers;
pub(crate) mod webrtc;
