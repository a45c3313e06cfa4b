//! Membership, data folders and rolling updates.

mod data;
mod members;
mod pause;
mod retire;
mod rolling;
mod scale;
mod secret;
mod upgrade;
