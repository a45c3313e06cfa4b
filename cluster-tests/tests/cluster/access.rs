//! Who may publish, play, read and write.

mod bans;
mod budget;
mod closed;
mod exhaustion;
mod floods;
mod keys;
mod matrix;
pub(crate) mod media_cluster;
mod names;
mod ports;
mod proxies;
mod quotas;
mod reserve;
mod rooms;
mod rules;
mod sessions;
mod turns;
mod webhooks;
