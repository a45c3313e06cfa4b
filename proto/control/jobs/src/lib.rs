//! Jobs: work that exactly one edge does for the cluster. A job pushes a stream to another server, pulls one, makes its
//! renditions, or exchanges it with an RTMFP group.
//!
//! ```text
//!  configuration ─┐                      ┌── Report ── every edge ── Catalog: ladders, pulls on demand
//!                 ├─▶ Rule ─▶ Scheduler ◀┤
//!  admin API ─────┘           (leader)   └── Plan ───▶ a worker ───▶ Runner: lease, attempts, back-off, status
//! ```
//!
//! A [`Rule`] and a stream make a job. The [`Scheduler`] of the leading origin offers each job to one worker. Its state is
//! soft: a new leader adopts what the workers report. That only one worker opens connections does not depend on it, but
//! on the job's lease, which the [`Runner`] obeys. A running job needs neither: it stops when it learns of a successor.
//!
//! An exchange is offered to every edge that has it configured, each time with a [`Role`](wire::Role): one edge is its
//! worker, and another one stands by.
//!
//! | module | content |
//! |---|---|
//! | [`endpoint`] | URLs with secrets and placeholders, and the hosts that the API may name |
//! | [`conversion`] | the renditions that WebRTC viewers need |
//! | [`demand`] | which requests of its viewers an edge reports |
//! | [`fallback`] | when a fallback goes on air, its format, and its loop |
//! | [`fallback_encoding`] | the arguments with which FFmpeg encodes a fallback |
//! | [`hls`] | sources with `http` and `https` URLs |
//! | [`memory`] | the prices of jobs and child processes |
//! | [`pull`] | which URL a pull reads and with which reader, when it reconnects, and what becomes of its audio |
//! | [`push`] | the frames that a destination gets, with silence for missing audio |
//! | [`runner`] | one job at one worker: when it holds its lease and runs an attempt, and what operators see of it |
//! | [`via`] | loop detection |
//! | [`wire`] | messages between edges and origins |
//! | [`ladder`] | the variants of a stream |
//! | [`transcoder`], [`ffmpeg`] | what goes into FFmpeg, and what becomes of its output |
//!
//! A fallback is a publisher of the worst priority. A pull is an ingest, so recordings and outputs treat it like any publish.

#![forbid(unsafe_code)]

mod catalog;
pub mod conversion;
pub mod demand;
pub mod endpoint;
pub mod fallback;
pub mod fallback_encoding;
pub mod ffmpeg;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
pub mod hls;
pub mod ladder;
pub mod limits;
pub mod memory;
pub mod pull;
pub mod push;
mod retries;
mod rule;
pub mod runner;
mod scheduler;
pub mod srt;
pub mod transcoder;
pub mod via;
pub mod wire;
mod worker;

pub use catalog::Catalog;
pub use retries::{BUSY, Retries, is_busy};
pub use rule::{About, Definition, Invalid, Kind, Rule, Streams};
pub use runner::Runner;
pub use scheduler::{Listed, Obstacle, Reason, Scheduler, Shortfall, Unready};
