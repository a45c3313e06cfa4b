//! What an edge tells a client that follows an object's messages, besides the messages.

use bytes::Bytes;
use model::{ObjectKind, ObjectName};

use super::second::public_name;
use super::wire::{self, ObjectMessage, WireEvent, Writer};
use super::{Position, status};
use crate::encoding::ObjectEncoding;

/// An edge's progress report. Each is a message of its own, with one status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The edge has delivered every message up to this position.
    Passed(Position),
    /// The edge may have skipped messages.
    Missed,
    /// The edge gets no changes from the cluster, so the client's copy may be out of date.
    Stalled,
    /// The edge gets changes again.
    Continued,
}

impl Progress {
    /// Reads a server's message; `None` if it is no progress report.
    #[must_use]
    pub fn of(message: &ObjectMessage) -> Option<Self> {
        let [WireEvent::Status { code, level }] = message.events.as_slice() else {
            return None;
        };
        match code.as_ref() {
            status::PASSED => Position::parse(level).map(Self::Passed),
            status::MISSED => Some(Self::Missed),
            status::STALLED => Some(Self::Stalled),
            status::CONTINUED => Some(Self::Continued),
            _ => None,
        }
    }

    /// Encodes the body of the message.
    #[must_use]
    pub fn body(self, name: &ObjectName, kind: ObjectKind, encoding: ObjectEncoding) -> Bytes {
        let mut out = Writer::new(encoding, public_name(name), 0, wire::flags(kind));
        match self {
            Self::Passed(position) => out.status(status::PASSED, &position.to_string()),
            Self::Missed => out.status(status::MISSED, "warning"),
            Self::Stalled => out.status(status::STALLED, "warning"),
            Self::Continued => out.status(status::CONTINUED, "status"),
        }
        out.finish()
    }
}
