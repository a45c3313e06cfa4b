//! Turns progress into problems, and keeps the events of a cluster. Nothing else decides what an operator is told.
//!
//! ```text
//!  ingest, job, recorder, disk ──progress──▶ Watch ──finding──▶ Node ──▶ problems, events ──Report──▶ every origin's Node
//! ```
//!
//! A part only counts: frames, bytes, stored segments. A `Watch` of [`encoder`], [`job`], [`recording`] or [`disk`] compares the
//! counts with the clock, and adds a [`Finding`] to an [`Inspection`] if they do not advance. A finding that lasts becomes a
//! [`Problem`], which ends when the finding stays away.
//!
//! Each edge and each origin has one [`Node`]:
//!
//! 1. Every [`Settings::inspect_every`], let all parts fill an [`Inspection`], and pass it to [`Node::observe`].
//! 2. Pass what happens to streams, recordings and jobs to [`Node::record`].
//! 3. Send [`Node::report`] to every other origin, every [`Settings::report_every`] and after each change. The origin answers
//!    with [`Node::handle_report`].
//!
//! Problems and these events do not use the Raft log, so they still work without a majority or a disk. Only the events about broadcasts
//! come from that log ([`Node::handle_stored`]).
//!
//! [`silence`] decides whether a process still calls an origin that does not answer.

#![forbid(unsafe_code)]

mod code;
mod delivery;
pub mod disk;
pub mod draining;
pub mod encoder;
mod event;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod inspection;
pub mod job;
mod journal;
pub mod link;
pub mod losses;
mod monitor;
mod node;
mod peers;
mod problem;
pub mod recording;
pub mod renewal;
pub mod restart;
pub mod silence;
mod wire;

pub use self::code::{Code, Severity};
pub use self::delivery::{Answer, Attempt, Fate};
pub use self::event::{Cursor, End, Event, Happening, OnAir, Tracing};
pub use self::inspection::{Finding, Inspection, Now, Settings};
pub use self::journal::{Batch, EVENTS_MAX};
pub use self::monitor::Change;
pub use self::node::{Identity, Node};
pub use self::peers::{HeldBack, Lead, Presence, Published, UNHEARD};
pub use self::problem::{Problem, Subject};
pub use self::wire::{Receipt, Report};
