//! Work that one edge does for the whole cluster: pushes, pulls, renditions, and exchanges with RTMFP groups.
//!
//! The decisions are in the crate `jobs`. [`worker`] reports to the origins and starts a task for each job that it is
//! offered; [`job`] runs its attempts, and opens connections only under its [`lease`].

mod align;
mod converter;
pub(crate) mod exchange;
mod fallback;
mod ffmpeg;
mod job;
mod lease;
mod losses;
mod opus;
mod permits;
mod pull;
mod push;
pub(crate) mod reloading;
mod remote;
mod srt;
mod transcode;
pub(crate) mod worker;

pub(crate) use self::fallback::Clips;
pub(crate) use self::ffmpeg::check as check_ffmpeg;
pub use self::ffmpeg::exec_if_child;
pub(crate) use self::job::Context;
pub(crate) use self::permits::Permits;
pub(crate) use self::pull::Cursors;
