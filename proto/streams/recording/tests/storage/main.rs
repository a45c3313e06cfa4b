//! Tests of recordings and VOD files.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod corpus;
mod data;
mod edits;
mod exports;
mod formats;
mod recording;
mod vod_files;
