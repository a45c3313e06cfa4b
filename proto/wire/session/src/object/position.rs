//! Positions of messages in the Raft log.
//!
//! A client that subscribes to an object at several edges gets each message several times, and cannot tell equal messages apart
//! by their content. If it [asks for positions](crate::numbered::announcement), the edge puts the status
//! `SharedObject.Position` before each message and each `SharedObject.Sent`, with `LOG.INDEX.ORDINAL` in place of the level.

use super::wire::{ObjectMessage, WireEvent};

/// The code of the status that carries a position.
pub(super) const CODE: &str = "SharedObject.Position";

/// A position in the sequence of an object's messages. It is the same at all edges. The edge that names it sends no message
/// of an earlier position afterwards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{log}.{index}.{ordinal}")]
pub struct Position {
    /// Identifies the Raft log. The order of positions in different logs means nothing.
    pub log: u64,
    /// The entry of the log.
    pub index: u64,
    /// Counts the object's messages in that entry. The release of a lock delivers all messages that have waited for it.
    pub ordinal: u32,
}

impl Position {
    /// The positions in a server's message: one for each message to all and each confirmation, or none.
    pub fn all_in(message: &ObjectMessage) -> impl Iterator<Item = Self> {
        message.events.iter().filter_map(|event| {
            let WireEvent::Status { code, level } = event else {
                return None;
            };
            Self::parse(level).filter(|_| code.as_ref() == CODE)
        })
    }

    /// Reads `LOG.INDEX.ORDINAL`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (log, rest) = text.split_once('.')?;
        let (index, ordinal) = rest.split_once('.')?;
        Some(Self {
            log: log.parse().ok()?,
            index: index.parse().ok()?,
            ordinal: ordinal.parse().ok()?,
        })
    }
}

/// A client's request for every message of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Follow {
    /// From the beginning of this subscription.
    FromNow,
    /// After the position that it has reached before.
    After(Position),
}

impl Follow {
    /// Reads the level of a [`FOLLOW`](crate::room::FOLLOW) status. An invalid position belongs to no log, so its client gets a report of a
    /// gap.
    #[must_use]
    pub fn parse(level: &str) -> Self {
        match level {
            "" => Self::FromNow,
            _ => Self::After(Position::parse(level).unwrap_or_default()),
        }
    }
}
