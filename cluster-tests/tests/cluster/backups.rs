//! `selvage backup` and `selvage restore`.

mod closed;
mod cluster;
mod faults;
mod missing;
mod server;
