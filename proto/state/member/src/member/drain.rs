//! Takes the outputs of the log and of the watchers, and applies committed entries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{Membership, Role};
use ledger::{Command, watchers};
use model::LogIndex;

use super::{Member, READ_MARK};
use crate::about;
use crate::disk::Writes;
use crate::limits::{STATE_BYTES_PER_SECOND, STATE_PATIENCE, WAITING_BYTES_MAX, WAITING_MAX};
use crate::output::Output;
use crate::peer::Kind;
use crate::space;
use crate::state::State;

impl Member {
    /// Queues a command. If there is no room it is lost, as commands may be.
    pub(super) fn queue(&mut self, command: Bytes) {
        if self.writes != Writes::None
            && let Some(command) = space::admit(self.shortage(), command)
            && self.waiting.len() < WAITING_MAX
            && self.waiting_bytes + command.len() <= WAITING_BYTES_MAX
        {
            self.waiting_bytes += command.len();
            self.waiting.push_back(command);
        }
    }

    pub(super) fn propose(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        match self.node.handle_proposals(self.waiting.iter().cloned()) {
            // The requester repeats it when there is no answer.
            Ok(()) | Err(consensus::Error::Size(_) | consensus::Error::Busy) => {
                self.waiting.clear();
                self.waiting_bytes = 0;
            }
            // Until there is a leader.
            Err(
                consensus::Error::NoLeader
                | consensus::Error::NotLeader(_)
                | consensus::Error::Membership(_)
                | consensus::Error::Misbehaved(..),
            ) => return,
        }
        self.drain();
    }

    /// Takes all outputs of the parts.
    pub(super) fn drain(&mut self) {
        loop {
            if let Some(output) = self.node.poll_output() {
                self.handle_node(output);
            } else if let Some(output) = self.watchers.poll_output() {
                self.handle_watchers(output);
            } else {
                break;
            }
        }
    }

    pub(super) fn handle_node(&mut self, output: consensus::Output) {
        use consensus::Output as O;
        match output {
            O::Send { to, message } => {
                let message = self.to_peer(Kind::Log, to, &message);
                self.outputs.push_back(Output::ToPeer { to, message });
            }
            O::SendSnapshot { to, message, index } => {
                debug_assert_eq!(index, self.ledger.applied());
                let message = self.to_peer(Kind::State, to, &message);
                let bytes = self.ledger.counts().object_bytes as u64;
                let seconds = bytes / STATE_BYTES_PER_SECOND;
                let until = self.now + STATE_PATIENCE + Duration::from_secs(seconds);
                self.sending.insert(to, until);
                self.outputs.push_back(Output::SnapshotToPeer {
                    to,
                    message,
                    state: self.snapshot(),
                    index,
                });
            }
            O::Persist { ticket, write } => {
                let incoming = self.incoming.as_ref();
                let state = incoming
                    .filter(|_| write.snapshot.is_some())
                    .map(State::snapshot);
                self.outputs.push_back(Output::Persist {
                    ticket,
                    write,
                    state,
                });
            }
            O::Apply { index, term, data } => match Command::decode(&data) {
                Ok(command) => self.apply(index, term, &command, data.len()),
                // Members do not propose this. All skip it alike.
                Err(_) => self.skip(index, term, data.len()),
            },
            O::Skip { index, term } => self.skip(index, term, 0),
            O::Membership {
                index,
                term,
                membership,
            } => {
                self.set_membership(membership.clone());
                self.skip(index, term, 0);
                self.outputs.push_back(Output::Membership(membership));
            }
            O::Restore { snapshot } => self.restore(snapshot),
            O::ReadReady { ctx, .. } if self.freshness.handle_answer(ctx, self.now) => {}
            O::ReadReady { ctx, .. } if ctx & READ_MARK != 0 => {
                self.outputs.push_back(Output::Read(ctx & !READ_MARK));
            }
            O::ReadReady { ctx, index } => {
                self.watchers.handle_read_index(ctx, index, self.now);
            }
            O::Role { role, term, leader } => {
                let leads = role == Role::Leader;
                if leads != self.leads {
                    self.leads = leads;
                    let now = self.lease_time();
                    self.leases.handle_role(leads, &self.ledger, now);
                }
                self.announce_leader(leader);
                self.request_freshness();
                self.outputs.push_back(Output::Role { role, term, leader });
            }
        }
    }

    pub(super) fn handle_watchers(&mut self, output: watchers::Output) {
        match output {
            watchers::Output::ToEdge { id, message } => self.outputs.push_back(Output::ToEdge {
                attach: id,
                message,
            }),
            watchers::Output::Propose(command) => self.queue(command),
            watchers::Output::RoomsWanted => self.outputs.push_back(Output::RoomsWanted),
            watchers::Output::ReadIndex { ctx } => {
                // Without a leader there is no answer, and the request is repeated.
                let _ = self.node.handle_read(ctx);
            }
            watchers::Output::Refuse { id, why } => {
                self.outputs
                    .push_back(Output::RefuseEdge { attach: id, why });
            }
        }
    }

    pub(super) fn apply(&mut self, index: LogIndex, term: u64, command: &Command, bytes: usize) {
        let applied = self.ledger.apply(index, command);
        let enabling = [
            self.ledger.tables().enabled(),
            self.ledger.rooms_enabled(),
            self.ledger.transactions_enabled(),
        ];
        if enabling.contains(&Some(index)) {
            // An earlier release would skip the new entries silently, but it refuses a snapshot with their state.
            self.unsaved.is_due = true;
        }
        self.watchers.handle_applied(&self.ledger, &applied);
        self.leases.handle_applied(&applied, self.lease_time());
        self.leases.handle_orphans(&self.ledger, self.lease_time());
        if let Command::OriginRemoved(origin) = command {
            self.removed.remove(origin);
        }
        if !applied.effects.is_empty() {
            self.outputs.push_back(Output::Applied(Arc::new(applied)));
        }
        self.advance(index, term, bytes);
    }

    pub(super) fn skip(&mut self, index: LogIndex, term: u64, bytes: usize) {
        self.ledger.skip(index);
        self.watchers.handle_progress(&self.ledger);
        self.advance(index, term, bytes);
    }

    /// The membership of the cluster has changed.
    pub(super) fn set_membership(&mut self, membership: Membership) {
        let names = about::names(&membership);
        self.removed.extend(about::names(&self.at.membership));
        self.removed.retain(|name| !names.contains(name));
        self.at.membership = membership;
    }
}
