//! When proposals are passed to raft.
//!
//! Every batch costs each node a write, a sync and several messages, whatever its size. So a busy leader
//! collects proposals until they are as many as the entries that it has not committed. Batches then grow
//! with the load. No clock is involved: a proposal waits at most until the entries before it are committed.
//!
//! Each command stays an entry of its own, because sessions, epochs and locks are identified by indexes of the log.

use raft::StateRole;
use raft::eraftpb::{self, MessageType};

use super::Node;
use crate::error::Error;
use crate::limits::{APPEND_BYTES, COLLECTED_BYTES, MESSAGE_ENTRIES_MAX, UNCOLLECTED_MAX};

/// Proposals of this node and of its followers that raft does not have yet, in order.
#[derive(Default)]
pub(super) struct Proposals {
    entries: Vec<eraftpb::Entry>,
    bytes: usize,
}

impl Proposals {
    pub(super) fn extend(&mut self, entries: impl IntoIterator<Item = eraftpb::Entry>) {
        let counted = |entry: &eraftpb::Entry| self.bytes += entry.data.len();
        self.entries.extend(entries.into_iter().inspect(counted));
    }
}

impl Node {
    /// Whether there are proposals that should not wait for more.
    pub(super) fn are_proposals_due(&self) -> bool {
        let raft = &self.raft.raft;
        let Proposals { entries, bytes } = &self.proposals;
        let uncommitted = raft.raft_log.last_index() - raft.raft_log.committed;
        !entries.is_empty()
            && (raft.state != StateRole::Leader
                || uncommitted <= UNCOLLECTED_MAX
                || entries.len() as u64 >= uncommitted
                || *bytes >= COLLECTED_BYTES)
    }

    /// Passes all proposals to raft, which appends or forwards them.
    ///
    /// # Errors
    /// [`Error::Busy`]: raft has refused some, and those behind them are dropped.
    pub(super) fn pass_proposals(&mut self) -> Result<(), Error> {
        let all = std::mem::take(&mut self.proposals).entries;
        let mut rest = all.into_iter().peekable();
        while rest.peek().is_some() {
            let mut message = self.to_self(MessageType::MsgPropose);
            message.entries.reserve(rest.len().min(MESSAGE_ENTRIES_MAX));
            let mut bytes = 0;
            while let Some(entry) = rest.next_if(|entry| {
                bytes == 0
                    || bytes + entry.data.len() <= APPEND_BYTES
                        && message.entries.len() < MESSAGE_ENTRIES_MAX
            }) {
                bytes += entry.data.len();
                message.entries.push(entry);
            }
            self.raft.raft.step(message).map_err(|_| Error::Busy)?;
        }
        Ok(())
    }
}
