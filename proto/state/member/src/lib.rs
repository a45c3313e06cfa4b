//! One origin as a member of the cluster: the log, the ledger and the attached edges, as one
//! machine. The origin's process runs it, and so does the simulator.
//!
//! ```text
//!   edges ◀══ ToEdge ══ Watchers ◀── Applied ── Ledger ◀─ committed ─ consensus::Node ◀═▶ peers
//!         ══ handle_edge ══▶ │                                           ▲   │
//!                            └────────── pending commands ───────────────┘   └─▶ Persist
//!                                 Expiry (at the leader) ──┘
//! ```
//!
//! # How a member is driven
//!
//! Like every machine here: one call that changes it, then all outputs of
//! [`poll_output`](Member::poll_output), in order. Several calls before draining are allowed, and
//! faster: pending commands are proposed together when the other outputs have been taken.
//! [`handle_timeout`](Member::handle_timeout) is due at the [`deadline`](Member::deadline).
//!
//! * [`Output::Persist`] is written in order. While the disk fails or hangs, the shell says so with
//!   [`set_writes`](Member::set_writes); see [`disk`].
//! * [`Output::SnapshotToPeer`] is always answered with
//!   [`handle_snapshot_sent`](Member::handle_snapshot_sent): until then the peer is sent nothing
//!   else. If that takes too long, the state is given up and sent again.
//! * A [`Snapshot`] is written, sent and read in parallel to the member.
//! * Messages between two members keep their order. They may be lost.
//!
//! # Who may vote
//!
//! An empty node that votes under a voter's number can elect a leader that lacks committed entries.
//! So every data folder has a random stamp. The membership has the stamp of each member, and every
//! message between members has the stamps of both folders. A member accepts only messages that are
//! for its own folder and from the folder that it knows. A node that returns with another folder is
//! cut off and reports [`Status::ignored`]; it must be removed, and added as a learner under an
//! unused number. A member without a known stamp (0) is accepted.
//!
//! A stamp cannot detect a folder that was restored from a backup. When the leader refers to
//! entries that such a node had acknowledged, they are refused as
//! [`Lost`](consensus::Misbehaviour::Lost), and the node must begin again. If no such leader is
//! left, the node may help to elect one that lacks committed entries; a node that has them refuses
//! that leader with [`Undone`](consensus::Misbehaviour::Undone).
//!
//! A new member starts with [`Restored::default`]. The leader adds it
//! ([`propose_membership`](Member::propose_membership)) and sends it the state; it becomes a voter
//! when it has caught up.
//!
//! When an origin has left the cluster, the leader proposes
//! [`Command::OriginRemoved`](ledger::Command::OriginRemoved), so that no stream is placed there
//! any more.

pub mod about;
pub mod disk;
pub mod limits;
pub mod rivals;
pub mod space;

mod error;
mod freshness;
mod member;
mod output;
mod peer;
mod state;

pub use error::{Error, RestoreError};
pub use member::Member;
pub use output::{Output, Restored, Setup, Status};
pub use state::{Snapshot, State};
