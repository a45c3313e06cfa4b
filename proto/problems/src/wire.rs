//! Messages between a node and an origin, as JSON. A later release may add fields that have defaults.

use serde::{Deserialize, Serialize};

use crate::event::{Cursor, Event};
use crate::problem::Problem;

/// What a node tells every origin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub(crate) node: String,
    pub(crate) source: u32,
    pub(crate) is_origin: bool,
    pub(crate) has_webhook: bool,
    /// The node is shutting down, so its silence will be no surprise.
    pub(crate) is_leaving: bool,
    pub(crate) wall_ms: u64,
    /// Names the node's list of problems.
    pub(crate) revision: u64,
    /// That list, unless the origin has it.
    pub(crate) problems: Option<Vec<Problem>>,
    /// Events that the origin lacks.
    pub(crate) events: Vec<Event>,
    /// The events that the webhook has taken. Edges keep their part, so that a restarted origin does not send it again.
    pub(crate) delivered: Cursor,
}

/// What an origin has of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Receipt {
    /// The revision of the node's problems; `None` if the origin has none.
    pub(crate) revision: Option<u64>,
    pub(crate) events: Cursor,
    pub(crate) delivered: Cursor,
}

macro_rules! json {
    ($($name:ident),*) => {$(
        impl $name {
            /// As JSON.
            #[must_use]
            pub fn encode(&self) -> bytes::Bytes {
                serde_json::to_vec(self).unwrap_or_default().into()
            }

            /// Reads JSON.
            #[must_use]
            pub fn decode(bytes: &[u8]) -> Option<Self> {
                serde_json::from_slice(bytes).ok()
            }
        }
    )*};
}

json!(Report, Receipt);
