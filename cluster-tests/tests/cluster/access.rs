//! Who may publish, play, read and write.

mod budget;
mod exhaustion;
mod keys;
mod matrix;
mod proxies;
mod quotas;
mod rules;
mod sessions;
pub(crate) mod stage;
mod webhooks;
