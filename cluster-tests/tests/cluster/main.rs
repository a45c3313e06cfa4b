//! Tests of the whole product, with real processes and other vendors' clients: one module per topic.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking, in their helpers too"
)]

#[macro_use]
extern crate weight;

mod access;
mod air;
mod apps;

mod backups;
mod broadcasts;
mod channels;
mod commands;
mod crowds;
mod groups;
mod guarantees;
mod hls;
mod jobs;
mod limits;
mod multi;
mod objects;
mod observe;
mod origins;
mod problems;
mod product;
mod recordings;
mod releases;
mod rtmfp;
mod secrets;
mod srt;
mod streams;
mod timeline;
mod transports;
mod web;
mod webrtc;
