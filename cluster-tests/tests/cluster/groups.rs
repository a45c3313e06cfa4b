//! RTMFP groups.

mod members;
mod multicast;
mod streams;
