//! What operators have set. Each setting is a row of a replicated table, and each request is one transaction.
//!
//! ```text
//!  request ─▶ a function of this crate ─▶ Draft ─▶ one entry of the Raft log ─▶ tables of all origins ─▶ copies at the edges
//! ```
//!
//! | module | rows |
//! |---|---|
//! | [`channel`] | a channel, with its stream key, its recording command and its rules for jobs; [`request`] changes it |
//! | [`broadcast`] | the broadcasts of channels and recorded streams |
//! | [`erasure`] | the deletions of whole recordings |
//! | [`inheritance`] | the recordings that deleted channels have left |
//! | [`stage`] | the state of a channel's [`show`] |
//! | [`events`] | the events about broadcasts |
//! | [`past`] | where the open frames of a live stream begin |
//! | [`chat`] | the broadcast that has a channel's open chat |
//! | [`link`] | the share links and previews of channels |
//! | [`key`], [`ban`] | other issued keys; bans |
//! | [`closure`] | why the data is closed: a restore, or the access rules that have guarded it |
//! | [`guard`] | the applications and paths that stay closed without their script or key |
//! | [`rule`], [`record`] | rules for jobs and recording commands of streams without a channel |
//! | [`deployment`] | the versions of deployed applications |
//! | [`durable`] | what scripts keep across restarts |
//! | [`upload`] | the files of [posters](poster) and deployments, in chunks |
//!
//! A function that changes settings reads and writes a [`Draft`], and takes the time and all random values as arguments. The
//! driver commits the draft with [`finish`], and calls the function again after a conflict.
//!
//! [`follow`] keeps the edges' copies, a [`lease`] bounds how long an edge trusts its copy, and [`migration`] converts the settings of releases up to 0.4.0.

#![forbid(unsafe_code)]

pub mod ban;
pub mod broadcast;
pub mod channel;
pub mod chat;
pub mod closure;
mod command;
pub mod deployment;
pub mod durable;
pub mod erasure;
pub mod events;
pub mod follow;
pub mod guard;
pub mod inheritance;
mod issued;
pub mod key;
pub mod lease;
pub mod link;
pub mod migration;
pub mod past;
pub mod poster;
pub mod record;
mod refusal;
pub mod rendition;
pub mod request;
mod row;
pub mod rule;
pub mod show;
pub mod stage;
mod sweep;
#[cfg(test)]
mod tests;
pub mod upload;

pub use ledger::tables::{Draft, Tables};

pub use self::follow::{finish, position};
pub use self::refusal::Refusal;
pub use self::sweep::sweep;
