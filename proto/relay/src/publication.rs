//! What [`Placement`](crate::Placement) and a [`Publisher`](crate::Publisher) tell each other.

use model::Epoch;

use crate::link::{LinkId, Reason};

/// One publish of one client, numbered by the shell. A number is never used twice in the life of the
/// edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicationId(pub u64);

/// A message to the publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ToPublisher {
    /// Another publisher with the same token holds the name: accept the client, and keep its frames.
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
    /// The challenged publisher is alive.
    Affirm,
    /// The publish is over. The origin that carried it, if any, has been told.
    Unpublish,
}
