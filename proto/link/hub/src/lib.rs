//! The streams of an origin: who publishes each, its backlogs, and what each subscriber reads next.
//!
//! ```text
//!   edge ══ link ══▶ Hub::publish, append ──▶ Stream: publisher, backlog, subscribers
//!                                               │ wakes, once per batch
//!   edge ◀═ link ═══ Hub::read ◀── Outbox ◀─────┘
//! ```
//!
//! * [`stream`] has the state machine of one stream. Links to edges implement [`stream::Output`], and so does the recorder.
//! * [`Hub`] holds all streams, and the limits on all of them together.
//! * [`outbox`] is the output that sends streams to an edge.
//!
//! A subscriber is a cursor and a credit: an edge that does not read lags, and costs the others nothing.
//!
//! Time is an argument. Unlike other machines, the hub has locks, because the links of an origin run on several threads. The
//! simulator drives the same code from one thread.
#![allow(
    clippy::disallowed_types,
    reason = "the threads of an origin share its streams"
)]

pub mod counters;
mod hub;
pub mod limits;
pub mod outbox;
mod signal;
pub mod stream;

pub use hub::{Hub, Links, Refusal};
pub use limits::Limits;
