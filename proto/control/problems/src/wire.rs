//! What a node and an origin exchange about problems and events. The crate `reports` encodes both messages.

use crate::event::{Cursor, Event};
use crate::problem::Problem;

/// What a node tells every origin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The node's name.
    pub node: String,
    /// See [`Identity::source`](crate::Identity::source).
    pub source: u32,
    /// Whether other nodes report to this node.
    pub is_origin: bool,
    /// Whether the node can send events to the webhook.
    pub has_webhook: bool,
    /// The node is shutting down, so its silence will be no surprise.
    pub is_leaving: bool,
    /// The node's clock.
    pub wall_ms: u64,
    /// Names the node's list of problems.
    pub revision: u64,
    /// That list, unless the origin has it.
    pub problems: Option<Vec<Problem>>,
    /// Events that the origin lacks.
    pub events: Vec<Event>,
    /// The events that the webhook has taken. Edges keep their part, so that a restarted origin does not send it again.
    pub delivered: Cursor,
}

/// What an origin has of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// The revision of the node's problems; `None` if the origin has none.
    pub revision: Option<u64>,
    /// The newest events that the origin has.
    pub events: Cursor,
    /// See [`Report::delivered`].
    pub delivered: Cursor,
}
