//! Entries of the log.

use bytes::Bytes;
use model::{AppInstance, EdgeLife, ObjectKey, OriginId, SessionId};

use crate::codec::{Coded as _, Error, FORMAT, Reader, decode, encode, layout};
use crate::limits::{COMMAND_BYTES_MAX, TRACE_BYTES_MAX};
use crate::{access, claim, edge, lease, object, room, tables};

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// A request, applied at most once and in order, by its session and number.
    Propose(Proposal),
    /// The leader had no contact with this life of an edge for too long. Its interests,
    /// sessions and claims end.
    EdgeLost(EdgeLife),
    /// The leader found that a lock's lease is over.
    LockExpired {
        /// The object.
        key: ObjectKey,
        /// The lock.
        token: u64,
    },
    /// An origin was removed for good: no stream's media is there.
    OriginRemoved(OriginId),
    /// A change of the keys or bans from before [transactions](Self::Transaction).
    Access(access::Entry),
    /// An origin changes a row of a table. The first of these may be proposed only if all origins know it.
    Tables(tables::Entry),
    /// A node renews, acquires or releases leases. It may be proposed only once tables are
    /// [enabled](tables::Tables::enabled).
    Lease(lease::Entry),
    /// An origin enables operations, which all origins must know, or ends the presence of a lost edge's clients.
    Room(room::Entry),
    /// An origin changes several rows at once. The first of these may be proposed only if all origins know it.
    Transaction(tables::Transaction),
}

/// What this release knows of the log, which origins tell each other. An origin skips entries that it does not know,
/// and would then have another state than the others.
///
/// * 1: [`Command::Access`]
/// * 2: [`Command::Tables`], [`Command::Lease`] and [`Request::Fenced`]
/// * 3: [`Command::Room`] and [`Request::Room`]
/// * 4: [`Command::Transaction`], [`access::Change::Clear`], [`object::Request::Watch`], and the actions from
///   [`room::Action::Remove`] to [`room::Action::EndPoll`]
pub const KNOWN: u32 = 4;

/// A numbered request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Whose request. An edge has a session of its own for its own requests.
    pub session: SessionId,
    /// Its number in the session, from 1.
    pub seq: u64,
    /// Where the answer goes. It must have registered with
    /// [`edge::Request::Register`].
    pub edge: EdgeLife,
    /// Whether the session survives the loss of its edge, because its client may reconnect
    /// at another edge and repeat the request.
    pub durable: bool,
    /// W3C traceparent of the span it belongs to, or empty. It is passed on with the effects
    /// and changes nothing.
    pub trace: Bytes,
    /// What is requested.
    pub request: Request,
}

/// A request, by the replicated type that it is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// An edge registers, or ends sessions.
    Edge(edge::Request),
    /// A shared object is opened, changed or locked.
    Object(object::Request),
    /// A publisher claims a stream's name, or gives it back.
    Claim(claim::Request),
    /// Operations of an edge's clients.
    Room(room::Request),
    /// A request of a lease's holder. After the lease has ended it is like [`Self::Void`].
    Fenced {
        /// The lease.
        fence: lease::Fence,
        /// The request.
        request: object::Request,
    },
    /// Uses up the number and does nothing, unless the request that had the number is committed
    /// first. So an undecided request does not block the later ones of its session.
    Void,
    /// Old logs may have this proposal of a home for an instance. Uses up the number and does
    /// nothing.
    Home {
        /// The instance.
        at: AppInstance,
        /// Its home.
        origin: OriginId,
    },
}

impl Command {
    /// The command as it stands in the log.
    ///
    /// Nothing is checked here: [`decode`](Self::decode) refuses a command that exceeds a limit.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Reads a command. Byte strings are copied, so that state does not keep messages alive.
    ///
    /// # Errors
    /// The bytes are not the canonical form of a command within the [limits](crate::limits).
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        decode(Reader::copying(bytes), COMMAND_BYTES_MAX)
    }

    /// As [`Self::decode`], for a command that is not kept: byte strings are slices of `bytes`.
    pub(crate) fn decode_shared(bytes: &Bytes) -> Result<Self, Error> {
        decode(Reader::sharing(bytes), COMMAND_BYTES_MAX)
    }

    /// The trace context of an encoded command, without decoding the rest; empty if it has none
    /// or is malformed.
    #[must_use]
    pub fn trace_of(command: &[u8]) -> &[u8] {
        trace(command).unwrap_or_default()
    }
}

fn trace(command: &[u8]) -> Result<&[u8], Error> {
    let mut from = Reader::copying(command);
    if (from.u8()?, from.u8()?) != (FORMAT, 0) {
        return Ok(&[]);
    }
    SessionId::take(&mut from)?;
    let _seq = from.u64()?;
    let _edge = from.text(model::EdgeId::MAX_LEN)?;
    let _incarnation = from.u64()?;
    let _durable = from.u8()?;
    let len = from.count("trace", TRACE_BYTES_MAX)?;
    from.raw(len)
}

layout! {
    enum Command {
        0 => Propose(proposal),
        1 => EdgeLost(edge),
        2 => LockExpired { key, token },
        3 => OriginRemoved(origin),
        4 => Access(entry),
        5 => Tables(entry),
        6 => Lease(entry),
        7 => Room(entry),
        8 => Transaction(transaction),
    }
    struct Proposal { session, seq, edge, durable, trace: bytes(TRACE_BYTES_MAX), request }
    enum Request {
        8 => Home { at, origin },
        13 => Void,
        14 => Fenced { fence, request },
        // New types have tags from 17 on.
        _ => Edge(edge::Request),
        _ => Object(object::Request),
        _ => Claim(claim::Request),
        _ => Room(room::Request),
    }
}
