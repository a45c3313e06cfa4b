//! A tour of the product: one short test for each protocol and main feature, and the checks that need no server.
//!
//! These tests need no root, no browser and no earlier release. Their only foreign programs are those of
//! `cluster-tests/peers/conda.txt`, the newer FFmpeg and Node.js. The program `cluster` covers each topic in depth.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

mod access;
mod architecture;
mod channels;
mod checks;
mod configuration;
mod faults;
mod http;
mod jobs;
mod objects;
mod operations;
mod recordings;
mod rtmfp;
mod rtmp;
mod srt;
mod traces;
mod versions;
mod webrtc;

// The lab cannot have this client, which needs a feature of the crate `webrtc` that only tests may turn on.
#[path = "../cluster/webrtc/caller.rs"]
#[expect(dead_code, reason = "the program `cluster` uses the rest")]
mod webrtc_caller;
