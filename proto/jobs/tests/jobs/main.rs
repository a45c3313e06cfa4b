//! The machines and parsers of jobs.
#![allow(
    clippy::unwrap_used,
    reason = "tests fail by panicking, in their helpers too"
)]

mod bounds;
mod exchanges;
mod machines;
mod rules;
mod secrets;
mod srt_urls;
