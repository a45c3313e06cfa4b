//! The events of the cluster, for clients that poll.

use ::problems::{Cursor, Node};
use serde::Deserialize as _;

use crate::response::{Event, EventLog};

/// Which events a client asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The position after the last event that the client has; `None` asks only for the present position.
    pub after: Option<Cursor>,
    /// At most so many.
    pub limit: usize,
    /// Whether the client has been away, so that the origin may have restarted. See [`Node::drop_unknown`].
    pub resumes: bool,
}

/// The events after a position, each with the position after it.
#[must_use]
pub fn list(node: &Node, wanted: Wanted) -> EventLog {
    let mut cursor = wanted.after.unwrap_or_else(|| node.head().clone());
    let has_lost = wanted.resumes && node.drop_unknown(&mut cursor);
    let batch = node.events(&cursor, wanted.limit);
    cursor = batch.start;
    let events = batch.events.iter().map(|event| {
        cursor.pass(event);
        Event {
            cursor: Some(cursor.to_string()),
            ..Event::deserialize(&event.show()).unwrap_or_default()
        }
    });
    EventLog {
        events: events.collect(),
        next: batch.next.to_string(),
        missed: batch.has_gap || has_lost,
    }
}
