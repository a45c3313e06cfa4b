//! What [`Placement`](crate::Placement) and a [`Publisher`](crate::Publisher) tell each other.

use media::Backlog;
use model::Epoch;

use crate::link::{LinkId, Reason};

/// One publish of one client, numbered by the shell. A number is never used twice in the life of the
/// edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicationId(pub u64);

/// The position of a source among the sources of its stream. A smaller priority is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Priority(u8);

impl Priority {
    /// The main encoder, and every publisher that names no priority.
    pub const MAIN: Self = Self(1);
    /// The fallback, which is worse than every encoder.
    pub const FALLBACK: Self = Self(10);

    /// The priority of an encoder: the nearest number from 1 to 9.
    #[must_use]
    pub fn of_encoder(number: u64) -> Self {
        Self(
            u8::try_from(number)
                .unwrap_or(u8::MAX)
                .clamp(Self::MAIN.0, Self::FALLBACK.0 - 1),
        )
    }

    /// Its number.
    #[must_use]
    pub const fn get(self) -> u8 {
        self.0
    }

    pub(crate) fn better(self) -> impl Iterator<Item = Self> {
        (Self::MAIN.0..self.0).map(Self)
    }
}

/// What the frames of a publisher say about it. Only a source on standby is more than [`Self::Flowing`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// Its media is overdue.
    Stalled,
    /// Its media is not overdue.
    #[default]
    Flowing,
    /// It also has a key frame to begin with.
    Ready,
    /// It has also been flowing for [`return_after`](crate::publisher::Settings::return_after).
    Steady,
}

/// A message to the publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ToPublisher {
    /// Another source of the stream has the turn: accept the client, and keep its frames.
    Standby,
    /// The publish continues under this epoch. Answer with [`ToPlacement::Position`].
    Restart {
        /// The epoch that the log granted.
        epoch: Epoch,
    },
    /// Another client wants the name: check that the publisher is alive.
    Challenged {
        /// What is known of the other client.
        by: Challenger,
    },
    /// Answer with [`ToPlacement::Position`], so that another origin can continue the publish.
    ReportPosition,
    /// The link that carried the publish is down.
    Detached {
        /// The link.
        link: LinkId,
    },
    /// The origin does not carry the publish any more. The log decides whether it continues.
    Fenced {
        /// The link to that origin.
        link: LinkId,
    },
    /// The publish is refused or over.
    Ended {
        /// Why.
        reason: Reason,
    },
}

/// A client that wants a name which another publisher holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Challenger {
    /// A client of this edge with the publisher's address: nearly always the same encoder, whose old
    /// connection is dead.
    SameAddress,
    /// Another client, or one of another edge.
    Other,
}

/// The replay of a recorded publish that has ended, or has left its turn to another source.
#[derive(Debug)]
pub struct Tail {
    /// The last seconds of the publish. All frames have the same epoch.
    pub frames: Box<Backlog>,
    /// See [`media::TailOf::read_micros`].
    pub read_micros: u64,
    /// The link on which an origin was told of the end, if one carried the publish.
    pub ended_on: Option<LinkId>,
    /// See [`media::TailOf::resumed_in`].
    pub resumed_in: Option<Epoch>,
}

/// A message from the publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ToPlacement {
    /// The publish is in this epoch, and its next frame has this number.
    Position {
        /// The epoch.
        epoch: Epoch,
        /// The earlier epoch that the frames still belong to, if the publisher has to complete one.
        completes: Option<Epoch>,
        /// The number of the next frame.
        next: u64,
    },
    /// The earlier epoch is complete. The publisher needs an origin for the new one, and then leaves
    /// the present origin. It completes the earlier epoch again if that link is [`ToPublisher::Detached`]
    /// before.
    Completed {
        /// The new epoch.
        epoch: Epoch,
        /// The number of the next frame.
        next: u64,
    },
    /// The health of the publisher has changed.
    Health(Health),
    /// The challenged publisher is alive.
    Affirm,
    /// The publish is over. The origin that carried it, if any, has been told.
    Unpublish,
}
