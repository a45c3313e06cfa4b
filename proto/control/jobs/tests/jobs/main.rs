//! The machines and parsers of jobs.
#![allow(
    clippy::unwrap_used,
    reason = "tests fail by panicking, in their helpers too"
)]

mod audio;
mod bounds;
mod byte_ranges;
mod camera_failures;
mod cameras;
mod continuity;
mod conversions;
mod destinations;
mod error_log;
mod exchanges;
mod fallback;
mod machines;
mod pulled_messages;
mod pulls;
mod push_connections;
mod pushes;
mod readiness;
mod rules;
mod runner;
mod secrets;
mod srt_sources;
mod srt_urls;
mod supervision;
mod workers;
