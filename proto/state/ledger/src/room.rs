//! Operations on shared objects that the Raft log decides: atomic increments, appends, removals and votes, and presence.
//!
//! An edge proposes the operations of all its clients together, in its own session. They become ordinary changes of
//! slots, with one effect for each object. A client that repeats an operation at another edge is recognized by
//! [`Operation::client`] and [`Operation::number`].

mod list;
mod presence;
mod results;
mod rooms;
mod values;
mod voters;

use model::{EdgeLife, ObjectKey, SessionId, SlotName, SlotValue};

use crate::codec::layout;
use crate::limits::{LIMIT_NAMES, OPERATIONS_MAX};

pub(crate) use rooms::{Rooms, Saved};

/// What an origin proposes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// All origins [know](crate::command::KNOWN) operations. Edges propose none before this entry.
    Enable,
    /// The clients of this lost edge did not reconnect in time. Their presence ends.
    Expire(EdgeLife),
}

/// What an edge proposes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Operations, in order. Each is applied or refused on its own.
    Operate(Vec<Operation>),
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// One verdict for each operation.
    Operated(Vec<Verdict>),
}

/// One operation of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The object.
    pub key: ObjectKey,
    /// The client's public ID, which is the same at all edges.
    pub client: SessionId,
    /// Increases with each operation of the client.
    pub number: u64,
    /// The lowest number that the client may still repeat. `None` for a client that repeats nothing.
    pub first: Option<u64>,
    /// The session under which the client may hold the object's lock.
    pub session: Option<SessionId>,
    /// What is to be done.
    pub action: Action,
}

/// What an operation does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Adds to the number in a slot. A missing slot counts as 0.
    Increment {
        /// The slot.
        slot: SlotName,
        /// The amount.
        by: Number,
    },
    /// Adds an item at the end of the list in a slot. A missing slot counts as an empty list.
    Append {
        /// The slot.
        slot: SlotName,
        /// The item.
        item: SlotValue,
        /// The oldest items are dropped beyond this length, and beyond the limits of a slot.
        max: u32,
    },
    /// Removes the items that match a pattern from the list in a slot.
    Remove {
        /// The slot.
        slot: SlotName,
        /// An object matches the items that have all its properties. Any other value matches the items that equal it.
        pattern: SlotValue,
    },
    /// Sets or removes a slot, whatever its version is.
    Put {
        /// The slot.
        slot: SlotName,
        /// `None` removes the slot.
        value: Option<SlotValue>,
    },
    /// Adds 1 to a number, unless the voter has voted in this poll. The verdict is the number of added votes, so a voter can repeat
    /// the action at any edge. Slots whose names begin with the poll's name and a slash hold the voters.
    Vote {
        /// The poll is open while the object has this slot. Otherwise the verdict is [`Verdict::WrongType`].
        poll: SlotName,
        /// The slot with the count of the voter's choice.
        slot: SlotName,
        /// A hash that identifies the voter.
        voter: u64,
    },
    /// Removes the slot of a poll together with its voters. The counts stay.
    EndPoll(SlotName),
    /// Sets the client's presence slot.
    Enter(SlotValue),
    /// Removes the client's presence slot.
    Leave,
    /// By an edge: removes the presence slot, unless the client has set it again through another connection.
    Depart,
    /// Keeps the presence of a connected client after its edge has begun a new incarnation. The edge proposes this action.
    Adopt,
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Applied. This is the slot's new number, the new length of its list, or the number of removed items.
    Number(Number),
    /// Applied.
    Done,
    /// The slot has no number, or no list.
    WrongType,
    /// Another session has locked the object. The operation may be repeated.
    Locked,
    /// The edge does not have the object open.
    NotOpen,
    /// The client has settled this number before, so this is a late copy.
    Late,
    /// A limit was reached.
    Full {
        /// Its name.
        limit: &'static str,
    },
}

/// A floating-point number that is compared by its bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Number {
    bits: u64,
}

impl From<f64> for Number {
    fn from(value: f64) -> Self {
        let bits = value.to_bits();
        Self { bits }
    }
}

impl From<Number> for f64 {
    fn from(number: Number) -> Self {
        Self::from_bits(number.bits)
    }
}

impl Action {
    /// Bytes that the client has chosen.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Increment { slot, .. } => slot.as_str().len(),
            Self::Append { slot, item, .. }
            | Self::Remove {
                slot,
                pattern: item,
            } => slot.as_str().len() + item.0.len(),
            Self::Put { slot, value } => {
                slot.as_str().len() + value.as_ref().map_or(0, |it| it.0.len())
            }
            Self::Vote { poll, slot, .. } => poll.as_str().len() + slot.as_str().len(),
            Self::EndPoll(poll) => poll.as_str().len(),
            Self::Enter(value) => value.0.len(),
            Self::Leave | Self::Depart | Self::Adopt => 0,
        }
    }

    /// Whether the edge must have the object open.
    pub(crate) const fn needs_open(&self) -> bool {
        !matches!(self, Self::Leave | Self::Depart | Self::Adopt)
    }
}

layout! {
    enum Entry {
        0 => Enable,
        1 => Expire(edge),
    }
    enum Request {
        15 => Operate(operations: several(OPERATIONS_MAX)),
    }
    enum Answer {
        17 => Operated(verdicts: several(OPERATIONS_MAX)),
    }
    struct Operation { key, client, number, first, session, action }
    struct Number { bits }
    enum Action {
        0 => Increment { slot, by },
        1 => Append { slot, item, max },
        2 => Enter(value),
        3 => Leave,
        4 => Depart,
        5 => Adopt,
        6 => Remove { slot, pattern },
        7 => Put { slot, value },
        8 => Vote { poll, slot, voter },
        9 => EndPoll(poll),
    }
    enum Verdict {
        0 => Number(number),
        1 => Done,
        2 => WrongType,
        3 => Locked,
        4 => NotOpen,
        5 => Late,
        6 => Full { limit: one_of(LIMIT_NAMES) },
    }
}
