//! The chat and the polls of a broadcast.
//!
//! ```text
//!  writer ─POST─▶ Room::decide ─▶ operations ─▶ Raft log ─▶ shared objects ─▶ Room at each edge ─▶ Document ─▶ cache ─▶ readers
//! ```
//!
//! The state is three [shared objects](Part). An edge subscribes to them once for all its viewers, and keeps their content in a
//! [`Room`]. The room turns a [`Command`] into operations, and changes only when their results return from the Raft log. So all
//! edges show the same lines in the same order.
//!
//! The objects hold only a running chat's newest lines. The Raft leader moves older lines, and ended chats, into [`Page`]s on disk.
//!
//! Viewers never subscribe themselves. The right to watch a channel decides who reads, and only an edge can say who has written a
//! line. The ledger counts each [vote](ledger::room::Action::Vote), so two edges cannot both accept one member.

#![forbid(unsafe_code)]

mod command;
mod content;
mod decisions;
mod document;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod limits;
mod objects;
mod page;
mod room;
#[cfg(test)]
mod tests;
mod writer;

pub use self::command::{Command, Message, Refusal};
pub use self::content::{Line, Poll};
pub use self::document::{Document, Profile};
pub use self::objects::{ChatId, Owner, Part};
pub use self::page::Page;
pub use self::room::Room;
pub use self::writer::Writer;
