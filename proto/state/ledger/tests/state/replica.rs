//! Edges and origins together, without a network: the updates for clients under all faults in
//! between.

#![allow(
    clippy::print_stdout,
    clippy::wildcard_enum_match_arm,
    reason = "a test that finds what it does not expect has failed"
)]

mod asks;
mod claims;
mod crowds;
mod durable;
mod faults;
mod lab;
mod lost;
mod many;
mod random;
