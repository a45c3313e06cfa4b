//! Viewers behind a cache: the status, passes and beacons. The example `crowd` measures thousands of them.

mod page;
mod replay;
mod standstill;
mod status;
