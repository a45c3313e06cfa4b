//! Tests of HLS segments and playlists.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod audience;
mod continuity;
mod corpus;
mod faults;
mod packing;
mod recorded;
mod requests;
mod spellings;
