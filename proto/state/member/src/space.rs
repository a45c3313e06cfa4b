//! Keeps the Raft log and its state within the disks and the memory of the origins.
//!
//! Each member sends its [`Space`] along with its messages, and the leader sends that of the cluster. Whoever proposes work of clients
//! or a file asks that value first. Encoders and deletions are never refused here.

use bytes::Bytes;
use ledger::shortage::may_grow;
use ledger::tables::Tables;
use ledger::{Command, Counts, Request, Shortage, object};

use crate::limits::{
    OBJECT_COST, PROGRAM_BYTES, SESSION_COST, SHARE_BYTES_MIN, SHARE_PARTS, TAIL_BYTES,
};

/// The resources of one origin, or of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The memory limit in bytes; 0 if it is unknown. A cluster has the least limit of its origins, because each holds the whole state.
    pub memory: u64,
    /// The Raft log cannot refill its reserve. For a cluster: the other origins would have no majority without such origins.
    pub is_disk_short: bool,
}

impl Space {
    /// Bytes that shared objects may take. Uploads and the state of scripts are accepted until the tables have as many.
    #[must_use]
    pub fn share(self) -> usize {
        if self.memory == 0 {
            return usize::MAX;
        }
        let share = self.memory.saturating_sub(PROGRAM_BYTES) / SHARE_PARTS;
        usize::try_from(share.max(SHARE_BYTES_MIN)).unwrap_or(usize::MAX)
    }

    /// Bytes of entries that are kept in memory for members that are behind.
    #[must_use]
    pub fn tail_bytes(self) -> usize {
        TAIL_BYTES.min(self.share() / 2)
    }

    /// What clients lack with a state of this size.
    #[must_use]
    pub fn shortage(self, counts: Counts) -> Shortage {
        let bytes = counts.object_bytes + counts.sessions * SESSION_COST;
        let (objects, share) = (counts.objects * OBJECT_COST, self.share());
        if self.is_disk_short {
            Shortage::Disk
        } else if objects > share.saturating_add(share / 4) {
            Shortage::Objects
        } else if bytes + objects > share {
            Shortage::Memory
        } else {
            Shortage::None
        }
    }

    /// Bytes by which uploads and the state of scripts may still grow.
    #[must_use]
    pub fn bulk_room(self, tables: &Tables) -> usize {
        self.share().saturating_sub(tables.bytes())
    }

    /// Whether the tables take further channels, keys, links and the like. These rows have room above [`Self::bulk_room`].
    #[must_use]
    pub fn takes_rows(self, tables: &Tables) -> bool {
        tables.bytes() < self.share().saturating_add(self.share() / 2)
    }

    /// The least of two memory limits.
    pub(crate) fn least_memory(one: u64, other: u64) -> u64 {
        let known = [one, other].into_iter().filter(|bytes| *bytes > 0);
        known.min().unwrap_or(0)
    }
}

/// The entry for a command during a shortage, if any. Edges refuse their clients themselves, so this concerns the requests that were
/// under way when the shortage began.
pub(crate) fn admit(shortage: Shortage, command: Bytes) -> Option<Bytes> {
    if shortage == Shortage::None {
        return Some(command);
    }
    let Ok(Command::Propose(mut proposal)) = Command::decode(&command) else {
        return Some(command);
    };
    if shortage == Shortage::Disk {
        return (!is_of_a_client(&proposal.request)).then_some(command);
    }
    if let Request::Object(request) | Request::Fenced { request, .. } = &proposal.request
        && matches!(request, object::Request::Batch { ops, .. } if may_grow(ops))
    {
        // The client is told that its write was not made, and its later requests keep their numbers.
        proposal.request = Request::Void;
        return Some(Command::Propose(proposal).encode());
    }
    Some(command)
}

/// Whether a request belongs to the session of a client. A session's requests are dropped all or not at all: any one after a
/// dropped one would be written only to be refused as out of order.
const fn is_of_a_client(request: &Request) -> bool {
    match request {
        Request::Object(
            object::Request::Open { .. }
            | object::Request::Watch { .. }
            | object::Request::Close { .. },
        )
        | Request::Edge(_)
        | Request::Claim(_)
        | Request::Room(_) => false,
        Request::Object(_) | Request::Fenced { .. } | Request::Void | Request::Home { .. } => true,
    }
}

#[cfg(test)]
mod tests;
