//! Work that one edge does for the whole cluster: pushes, pulls, renditions, and exchanges with RTMFP groups.
//!
//! The decisions are in the crate `jobs`. [`worker`] reports to the origins and starts a task for each job that it is
//! offered; [`job`] drives the [`jobs::Runner`] of that job.
#![allow(
    missing_docs,
    reason = "only the other crates of the edge use these items"
)]

mod align;
mod audience;
mod audio;
mod converter;
pub mod exchange;
mod failures;
mod fallback;
mod ffmpeg;
mod job;
mod lease;
mod losses;
mod permits;
mod pull;
mod push;
pub mod reloading;
mod remote;
mod srt;
mod transcode;
pub mod worker;

pub use self::failures::Failures;
pub use self::fallback::Clips;
pub use self::ffmpeg::check as check_ffmpeg;
pub use self::ffmpeg::exec_if_child;
pub use self::job::Context;
pub use self::permits::Permits;
pub use self::pull::Cursors;
