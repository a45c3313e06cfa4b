//! What all parts use to run: identifiers, mailboxes, randomness and rate limits.
#![allow(
    missing_docs,
    reason = "only the other crates of the edge use these items"
)]

pub mod ids;
pub mod mailbox;
pub mod random;
pub mod rates;
pub mod turn;
