//! Remote shared objects.

mod faults;
mod history;
mod linear;
mod multi;
mod outcomes;
mod peers;
mod rooms;
mod tracer;
mod wire;
