//! Who may publish, play, read and write.

mod keys;
mod quotas;
mod rules;
mod webhooks;
