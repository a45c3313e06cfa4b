//! What goes into a [`Replica`](super::Replica) and what comes out.

use std::sync::Arc;
use std::time::Duration;

use model::object::ObjectUpdate;
use model::{EdgeId, Epoch, LogIndex, ObjectKey, ObjectKind, SessionId, StreamKey};

use crate::effect::StreamState;
use crate::name::LogName;
use crate::room::Number;
use crate::wire::{Place, ToOrigin};

/// The configuration of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// The edge's name.
    pub edge: EdgeId,
    /// The seed for incarnations and the edge's own sessions. Different in each life of the
    /// process.
    pub seed: u64,
    /// When the process began, in seconds of any clock that seldom goes back, so that a later life
    /// has a greater incarnation. If it does not, registering takes one more attempt.
    pub born: u32,
    /// How long a client waits for the answer to a write, a message or a lock.
    pub write_wait: Duration,
    /// How long a client waits for its subscription.
    pub open_wait: Duration,
    /// How long an object stays open after its last subscriber here left.
    pub linger: Duration,
    /// The first 32 bits of its sessions, if their writes must be recognizable.
    pub session_prefix: Option<u32>,
}

impl Setup {
    /// The usual times: 5 s for a write, 10 s for a subscription, 5 s of lingering.
    #[must_use]
    pub fn new(edge: EdgeId, seed: u64) -> Self {
        Self {
            edge,
            seed,
            born: 0,
            write_wait: Duration::from_secs(5),
            open_wait: Duration::from_secs(10),
            linger: Duration::from_secs(5),
            session_prefix: None,
        }
    }
}

/// One client connection, numbered by the shell. A number is never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriberId(pub u64);

/// A remote call of a client, numbered by the shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// A client as the source of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subscriber {
    /// The connection.
    pub id: SubscriberId,
    /// The client's own session, if it is durable. The connection uses it from
    /// [`handle_resume`](super::Replica::handle_resume) on; other clients get a session from the
    /// edge.
    pub session: SessionId,
    /// Whether the session is the client's own, with which it may reconnect at another edge.
    pub durable: bool,
}

/// What the client may do with the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// Subscribe.
    pub read: bool,
    /// Change it, send to it, lock it.
    pub write: bool,
    /// Some operation, such as an append. Without this and `write`, a subscription creates no object.
    pub operate: bool,
}

impl Access {
    /// Everything.
    pub const FULL: Self = Self {
        read: true,
        write: true,
        operate: true,
    };
}

/// What the shell must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send this to the origin, in order.
    ToOrigin(ToOrigin),
    /// Send this update to the subscribers.
    Update {
        /// The subscribers.
        to: Recipients,
        /// The object.
        key: ObjectKey,
        /// The update.
        update: Arc<ObjectUpdate>,
        /// How far the edge has got with the object's messages. If the update is a message, this is its position.
        position: Position,
        /// The update has only the changes of operations, and goes to all subscribers, so it may be combined with later ones.
        is_operation: bool,
    },
    /// Send these followers the state of their sequence of messages.
    Mark {
        /// The followers, ascending.
        to: Arc<[SubscriberId]>,
        /// The object.
        key: ObjectKey,
        /// Its kind.
        kind: ObjectKind,
        /// The position that they have reached, or a gap.
        mark: Mark,
    },
    /// An operation is answered. Its change has been output before.
    Operated {
        /// The client.
        subscriber: SubscriberId,
        /// The call.
        call: CallId,
        /// The object.
        key: ObjectKey,
        /// The result.
        result: Operated,
    },
    /// A client's request about an object is refused because of a limit. The client also gets the
    /// [status](model::object::ObjectStatus::CreationFailed), which does not say which.
    Limited {
        /// The client.
        subscriber: SubscriberId,
        /// The object.
        key: ObjectKey,
        /// The limit and its value: `slots of the object: at most 4096`.
        why: String,
    },
    /// A call is answered.
    CallAnswer {
        /// The client.
        subscriber: SubscriberId,
        /// The call.
        call: CallId,
        /// The result.
        result: CallResult,
    },
    /// The result of a claim.
    Claim {
        /// The shell's number for it.
        publication: u64,
        /// The result.
        outcome: ClaimOutcome,
    },
    /// Another publisher wants the name: check whether the publisher is alive, then call
    /// [`affirm`](super::Replica::affirm) or [`release`](super::Replica::release).
    Challenged {
        /// The shell's number for it.
        publication: u64,
    },
    /// Close this client's connection: it numbers its requests itself, and has reached the limit of pending
    /// ones or has lost its session to another connection. The last request got no answer, and further ones are ignored.
    /// Still call [`handle_left`](super::Replica::handle_left).
    Dismiss(SubscriberId),
    /// The ledger has forgotten the session that this client numbers its requests in. The client must begin another.
    SessionLost(SubscriberId),
    /// The state of a followed stream.
    Stream {
        /// The stream.
        key: StreamKey,
        /// Its state.
        state: StreamState,
    },
    /// Attach to another origin if there is one. The current attachment continues until then.
    Reattach,
}

/// A position in the sequence of an object's messages. It is the same at all edges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The Raft log.
    pub log: LogName,
    /// Its entry.
    pub index: LogIndex,
    /// Counts the object's messages in that entry.
    pub ordinal: u32,
}

impl Position {
    pub(super) const fn at(log: LogName, place: Place) -> Self {
        let Place { index, ordinal } = place;
        Self {
            log,
            index,
            ordinal,
        }
    }

    pub(super) const fn place(self) -> Place {
        let Self { index, ordinal, .. } = self;
        Place { index, ordinal }
    }
}

/// The progress report that a follower gets besides the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// The follower has been sent all messages up to this position.
    Passed(Position),
    /// Some messages may be missing for good.
    Missed,
    /// The edge has had no origin with a leader for [`STALL_AFTER`](super::limits::STALL_AFTER), so the follower's copy may be out of date.
    Stalled,
    /// The edge has an origin with a leader again, after [`Self::Stalled`].
    Continued,
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operated {
    /// Applied: the new number, or the new length.
    Number(Number),
    /// Applied.
    Done,
    /// The slot has no number, or no list.
    WrongType,
    /// The client does not subscribe to the object.
    NotSubscribed,
    /// A limit was reached. The text names it.
    Full(String),
    /// Nothing happened, because there is no majority or the object is locked.
    Unavailable,
    /// The outcome is unknown.
    Undecided,
}

/// The subscribers of an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recipients {
    /// One.
    One(SubscriberId),
    /// All of these but one. The list is shared by all updates of the object until a subscriber
    /// joins or leaves.
    Many {
        /// These, ascending.
        subscribers: Arc<[SubscriberId]>,
        /// Not this one.
        except: Option<SubscriberId>,
    },
}

impl Recipients {
    /// Iterates over them.
    pub fn iter(&self) -> impl Iterator<Item = SubscriberId> {
        let (list, except) = match self {
            Self::One(one) => (std::slice::from_ref(one), None),
            Self::Many {
                subscribers,
                except,
            } => (&subscribers[..], *except),
        };
        list.iter().copied().filter(move |id| Some(*id) != except)
    }
}

/// The result of a lock or an unlock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallResult {
    /// The client has the lock.
    Locked {
        /// The lock.
        token: u64,
    },
    /// One level is given back.
    Unlocked,
    /// The client does not have the lock, or no longer.
    NotLocked,
    /// The client does not subscribe to the object.
    NotSubscribed,
    /// The client may not write to the object.
    NoAccess,
    /// A limit was reached; nothing happened.
    Full,
    /// Nothing happened, because no majority of the origins is reachable.
    Unavailable,
    /// The outcome is unknown. If the lock is granted later, the edge gives it back; in a
    /// durable session, whose numbers belong to the client, it ends with its lease.
    Undecided,
}

/// The result of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimOutcome {
    /// The publisher has the name. Repeated with another epoch if the ledger lost the grant and
    /// gave it again: the publish starts again.
    Granted {
        /// The publish.
        epoch: Epoch,
        /// Whether it follows a publisher with the same token, whose viewers stay.
        takeover: bool,
    },
    /// Another publisher with the same token has the name; this one is next.
    Standby,
    /// Another publisher has the name, or a limit is reached. The claim is over.
    Refused,
    /// The name was lost, possibly to another publisher. The claim is over.
    Ended {
        /// The publish.
        epoch: Epoch,
    },
    /// The ledger forgot this edge, and with it the grant. The name is claimed again, and another
    /// outcome follows; until then nothing may be published.
    Lost,
}

/// A protocol violation by an origin. The shell ends the attachment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Misbehaviour {
    /// It sent other messages before [`Attached`](crate::wire::ToEdge::Attached).
    #[error("the origin sent a message before it attached the edge")]
    NotAttached,
    /// It attached the edge twice.
    #[error("the origin attached the edge twice")]
    AttachedTwice,
    /// Its state is older than what the edge has seen.
    #[error("the origin's state is older than what the edge has seen")]
    Behind,
    /// It exceeded a limit.
    #[error("the origin exceeded a limit")]
    TooMuch,
    /// It answered a barrier that was not requested.
    #[error("the origin answered barrier {0}, which was not requested")]
    UnknownBarrier(u64),
    /// It answered a request with an answer of another kind.
    #[error("the origin answered request {seq} of session {session} with what is no answer to it")]
    WrongAnswer {
        /// The session of the request.
        session: SessionId,
        /// Its number.
        seq: u64,
    },
}
