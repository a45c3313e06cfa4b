//! Remote shared objects.

mod faults;
mod history;
mod linear;
mod multi;
mod peers;
mod tracer;
mod wire;
