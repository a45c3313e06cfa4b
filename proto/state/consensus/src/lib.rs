//! The replicated log: raft-rs behind one interface.
//!
//! ```text
//!      proposals, reads, changes of the membership
//!                        │
//!  messages ──▶ handle_* ▼                    ┌─▶ Send, SendSnapshot
//!      time ──▶ ╔════════════════╗            ├─▶ Persist ──▶ handle_persisted
//!               ║      Node      ║ ── poll_output ─▶ Apply, Skip, Membership, Restore
//!  acknowledged ╚════════════════╝            ├─▶ ReadReady
//!   writes  ──▶                               └─▶ Role
//! ```
//!
//! No other crate uses `raft`. [`Node`] does what raft-rs requires for each `Ready`, and refuses
//! input on which raft-rs would end the process.
//!
//! # How a node is driven
//!
//! 1. Call one method that changes it.
//! 2. Carry out everything that [`poll_output`](Node::poll_output) returns, in order, before the
//!    next call. Entries are applied immediately: [`Output::SendSnapshot`] means the state at that
//!    place among the outputs.
//! 3. Call [`handle_timeout`](Node::handle_timeout) at the [`deadline`](Node::deadline).
//!
//! [`Output::Persist`] requests a write, which is acknowledged when it is on the disk. Several
//! writes may be pending; one acknowledgement counts for all before it. Messages that depend on a
//! write are sent after its acknowledgement; a leader's entries are sent to its followers while it
//! still writes them itself. While the state of a received snapshot is written, the node drops all
//! messages.
//!
//! ```
//! # use std::{num::NonZeroU64, time::Instant};
//! # use bytes::Bytes;
//! # use model::NodeId;
//! use selvage_consensus::{About, Membership, Node, Output, Restored, Setup};
//!
//! # #[expect(clippy::disallowed_methods)]
//! # let now = Instant::now();
//! let id = NodeId(NonZeroU64::MIN);
//! let alone = Membership::of([(id, About::default())]);
//! let mut node = Node::new(&Setup::new(id, 7), Restored::founding(alone), now)?;
//! let mut applied = Vec::new();
//! let mut proposed = false;
//! while applied.is_empty() {
//!     node.handle_timeout(node.deadline());
//!     if !proposed {
//!         proposed = node.handle_proposals([Bytes::from("hello")]).is_ok();
//!     }
//!     while let Some(output) = node.poll_output() {
//!         match output {
//!             Output::Persist { ticket, .. } => node.handle_persisted(ticket),
//!             Output::Apply { data, .. } => applied.push(data),
//!             _ => {}
//!         }
//!     }
//! }
//! assert_eq!(applied, ["hello"]);
//! # Ok::<(), selvage_consensus::RestoreError>(())
//! ```
//!
//! # Guarantees
//!
//! * All nodes apply the same entries in the same order, and every later leader has all entries that
//!   a node has applied, unless a voter loses acknowledged entries. `tests/cluster.rs` checks this.
//! * The same seed, inputs and times give the same outputs, bit by bit.
//! * No message of another node causes a panic. A message that a correct node never sends is an
//!   error that names the sender.
//! * A proposal may be lost. It may be applied more than once if it is proposed more than once, so
//!   `ledger` numbers its requests.
//!
//! # Memberships and the disk
//!
//! In raft a membership takes effect when it is applied. So a node writes the commit index before a
//! membership takes effect: after a restart it is in effect again. A snapshot has the membership.
//!
//! The number of a node belongs to one data folder. A voter that has lost its folder has lost the
//! entries that it had acknowledged, and its vote could undo committed ones. `member` detects this
//! by the folder's stamp ([`About`]); such a node is removed and added under a new number.

pub mod limits;

mod check;
mod election;
mod error;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod log;
mod membership;
mod node;
mod output;
mod setup;

pub use error::{Error, Misbehaviour, RestoreError};
pub use membership::{About, Change, Membership, Refusal};
pub use node::Node;
pub use output::{
    Entry, EntryKind, HardState, Output, Peer, Progress, Role, SnapshotMeta, Status, Ticket, Write,
};
pub use setup::{Restored, Setup};
