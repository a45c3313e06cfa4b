//! What a facade reports: events, the result of its setup, and results of writes.

use amf::Value;
use model::ObjectName;
use session::RequestId;
use session::client::Status;
use session::room::{CONTINUED, STALLED};

use super::ServerState;
use crate::sync::SyncEvent;

/// An event of a facade. Servers are identified by their index in the list given to
/// [`MultiConnection::connect`](super::MultiConnection::connect).
#[derive(Clone, Debug, PartialEq)]
pub enum MultiEvent {
    /// The setup has succeeded or failed.
    OnStatus(SetupStatus),
    /// The state of a server changed.
    Server {
        /// The server.
        server: usize,
        /// Its state.
        state: ServerState,
    },
    /// A shared object changed, or writes to it were answered.
    Sync {
        /// The object.
        name: String,
        /// The changes.
        event: SyncEvent,
    },
    /// A client, perhaps this one, sent a message to all users of a shared object.
    Message {
        /// The object.
        name: String,
        /// The method.
        handler: String,
        /// Its arguments.
        args: Vec<Value>,
    },
    /// A server refused a shared object or a request about it. Or, with `SharedObject.Missed`, some of its messages may be missing.
    SoStatus {
        /// The object.
        name: String,
        /// The server.
        server: usize,
        /// `SharedObject.BadPersistence` and the like.
        code: String,
    },
    /// A status of the published stream.
    NsStatus {
        /// The server.
        server: usize,
        /// The status.
        status: Box<Status>,
    },
    /// A status of a connection.
    NetStatus {
        /// The server.
        server: usize,
        /// The status.
        status: Box<Status>,
    },
    /// A server calls a method of the client.
    Call {
        /// The server.
        server: usize,
        /// For [`MultiConnection::answer`](super::MultiConnection::answer); `None` if the server wants no answer.
        request: Option<RequestId>,
        /// The method's name.
        name: String,
        /// The arguments.
        args: Vec<Value>,
    },
}

impl MultiEvent {
    /// A warning of the facade itself.
    pub(super) fn warning(server: usize, code: &str, description: &str) -> Self {
        Self::own(server, "warning", code, description)
    }

    /// Reports that a shared object has stopped or resumed getting changes. This is no [`Self::SoStatus`], which programs treat as a refusal.
    pub(super) fn stall(server: usize, object: &ObjectName, is_stalled: bool) -> Self {
        if is_stalled {
            let why =
                format!("the edge has lost its cluster, so the object {object} may be out of date");
            Self::warning(server, STALLED, &why)
        } else {
            let why = format!("the object {object} gets changes again");
            Self::own(server, "status", CONTINUED, &why)
        }
    }

    fn own(server: usize, level: &str, code: &str, description: &str) -> Self {
        let status = Box::new(Status {
            code: code.to_owned(),
            level: level.to_owned(),
            description: description.to_owned(),
            info: Value::Undefined,
        });
        Self::NetStatus { server, status }
    }
}

/// The result of a setup. Its text names the missing servers and the reasons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetupStatus {
    /// Whether the facade can be used. If not, all connections are closed.
    pub complete: bool,
    /// The address and state of each server.
    pub servers: Vec<(String, ServerState)>,
}

impl SetupStatus {
    /// The status code of ActionScript: `NetConnection.Setup.Success` or
    /// `NetConnection.Setup.Failed`.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        if self.complete {
            "NetConnection.Setup.Success"
        } else {
            "NetConnection.Setup.Failed"
        }
    }
}

impl std::fmt::Display for SetupStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut missing = 0;
        for (url, state) in &self.servers {
            let why = match state {
                ServerState::Lost(why) => why,
                ServerState::Dialling => "no answer in time",
                ServerState::Standby
                | ServerState::Primary
                | ServerState::Unnumbered(_)
                | ServerState::Closed => continue,
            };
            let separator = if missing > 0 { "; " } else { "" };
            // A query may hold a secret.
            let url = model::url::without_query(url);
            write!(f, "{separator}{url}: {why}")?;
            missing += 1;
        }
        let is_connected = |(_, state): &(String, ServerState)| *state == ServerState::Standby;
        match missing {
            0 if !self.complete => f.write_str("the program has closed the connections"),
            0 => f.write_str("all servers are connected"),
            // All servers were required.
            _ if !self.complete && self.servers.iter().any(is_connected) => {
                f.write_str(" (Need::One continues with the connected servers)")
            }
            _ => Ok(()),
        }
    }
}

/// The result of a write or a message.
#[derive(Clone, Debug, PartialEq)]
pub enum SoOutcome {
    /// It is applied.
    Success {
        /// The object's version after it.
        version: u32,
    },
    /// Another client changed the slot first.
    Reject {
        /// The slot's value; `None` if it was removed.
        value: Option<Value>,
    },
    /// It was refused.
    Refused {
        /// `SharedObject.NoWriteAccess` and the like.
        code: String,
    },
    /// Its outcome is unknown. It may have been applied, or be applied later; then it arrives as a change.
    /// [`MultiConnection::await_outcomes`](super::MultiConnection::await_outcomes) waits for the outcome.
    Undecided,
    /// It was not sent, because no server could be reached.
    Unreachable,
    /// It was not sent, because this program changed the slot again.
    Replaced,
}
