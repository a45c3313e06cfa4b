//! RTMFP clients and their direct connections.

mod chat;
mod following;
mod hostile;
mod impairment;
mod introductions;
mod library;
mod nat;
mod paths;
