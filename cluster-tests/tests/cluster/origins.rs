//! Membership, data folders and rolling updates.

mod data;
mod members;
mod pause;
mod rolling;
mod scale;
mod secret;
mod upgrade;
