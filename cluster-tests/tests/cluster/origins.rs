//! Membership, data folders and rolling updates.

mod data;
mod members;
mod pause;
mod retire;
mod rolling;
mod scale;
mod second_cluster;
mod secret;
mod unplugged;
mod upgrade;
