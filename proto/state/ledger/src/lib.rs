//! The replicated state: what every origin has, and the edge's part of it.
//!
//! ```text
//!   clients ── Replica ══ wire ══▶ Watchers ── Command ──▶ the log ──▶ Ledger::apply
//!              (edge)              (origin)                                │
//!   clients ◀─ Replica ◀══ wire ══ Watchers ◀───────── Applied { effects } ┘
//! ```
//!
//! * [`Ledger`] is the state machine. It is deterministic: no clock, no randomness, no order that
//!   differs from run to run. The same log gives the same [`effect`]s and the same digest on every
//!   origin.
//! * [`edge`], [`object`] and [`claim`] are the replicated types: edges, shared objects, and who
//!   publishes which stream. Each has its requests, answers and effects, their encoding, its state
//!   and its part of a snapshot. No type imports another or the ledger.
//! * [`room`] changes objects by operations: increments, appends and presence.
//! * [`tables`] has rows of settings and of the catalog, and [`lease`] decides which node does a job. [`access`] has the
//!   keys and bans of old logs.
//! * [`Request`], [`Answer`] and [`Effect`] have a variant for each type. [`command`] has the
//!   entries of the log, and [`effect`] what an applied entry did.
//! * [`Watchers`](watchers) is the origin's end of the links to edges: it knows which edges are
//!   attached here, and sends each the effects that concern it, in the order of the log.
//! * [`Replica`](replica) is the edge's end: it turns requests of clients into proposals, and
//!   effects into updates for each subscriber, in order.
//! * [`expiry`] belongs to the leader: edges without contact and locks that are not given back end
//!   by an entry of the log, never by a clock.
//!
//! # Guarantees
//!
//! * Every object has one history. Equal (epoch, version) means equal slots, everywhere.
//! * A request is applied at most once, and requests of one session in their order: they
//!   are numbered from 1, a repeated number gets its answer again, and a number that
//!   leaves a gap is not applied ([`effect::Answer::OutOfOrder`]).
//! * An answer is sent together with the change that it is about.
//!
//! # Adding a type
//!
//! An effect for all edges needs a variant of `Audience` in `outcome.rs`. A limit's name goes at the end of `LIMIT_NAMES`. Comments
//! in `command.rs` and `effect.rs` give the next free tags. `Ledger::begin` passes requests to the state, `END` in the snapshot says
//! how the state is stored, and `Ledger::lose` ends what belongs to a lost edge. At an edge, `replica/applied.rs` handles effects and
//! `replica/answers.rs` handles answers. An origin acts on effects in `origin/raft/src/driver.rs`. Send no message about an empty
//! state, because earlier edges refuse unknown messages.

pub mod access;
pub mod claim;
pub mod codec;
pub mod command;
pub mod edge;
pub mod effect;
pub mod expiry;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod lease;
mod ledger;
pub mod limits;
mod local;
mod name;
pub mod object;
mod outcome;
pub mod replica;
pub mod room;
mod session;
pub mod shortage;
mod table;
pub mod tables;
pub mod watchers;
pub mod wire;
mod work;

pub use command::{Command, Proposal, Request};
pub use effect::{Answer, Applied, Effect};
pub use expiry::Expiry;
pub use ledger::{Counts, Ledger, Snapshot};
pub use name::LogName;
pub use replica::Replica;
pub use shortage::Shortage;
pub use watchers::Watchers;
