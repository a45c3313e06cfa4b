//! What all parts use to run: identifiers, mailboxes, timers, randomness and rate limits.

pub(crate) mod ids;
pub(crate) mod mailbox;
pub(crate) mod random;
pub(crate) mod rates;
pub(crate) mod timer;
pub(crate) mod turn;
