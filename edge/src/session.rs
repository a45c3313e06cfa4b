//! RTMP sessions, whichever transport carries them, and the threads that serve them.

pub(crate) mod client;
pub(crate) mod context;
pub(crate) mod shard;
mod strangers;
