//! The replicated log, the edges that are attached to it, and the origins that apply it.
//!
//! It is one [`Member`] that never fails: the other world shows how the log itself survives. Edges may
//! be cut off from it.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::About;
use ledger::claim;
use ledger::effect::{Effect, StreamState};
use ledger::watchers::AttachId;
use member::{Member, Output, Restored, Setup};
use model::{LogIndex, NodeId, StreamKey};

use super::links::RECONNECT;
use super::{BroadcastSimulation, Event, Outcome};
use crate::net::Host;

/// The log, as a host of the network.
pub(super) const LOG: Host = Host::Origin(usize::MAX);

/// The streams that an entry of the log has changed.
pub(super) type Changes = Vec<(StreamKey, StreamState)>;

pub(super) struct Log {
    pub(super) member: Member,
    /// Attached edges, by the number of the attachment.
    attachments: BTreeMap<u64, usize>,
}

impl Log {
    pub(super) fn new(seed: u64, now: Instant) -> Self {
        let node = NodeId(NonZeroU64::MIN);
        let about = About {
            stamp: 1,
            text: Bytes::new(),
        };
        let mut setup = Setup::new(node, 1, seed);
        setup.edge_lease = Duration::from_secs(3);
        Self {
            member: Member::new(setup, Restored::founding([(node, about)]), now).unwrap(),
            attachments: BTreeMap::new(),
        }
    }

    /// The newest attachment of an edge.
    pub(super) fn attachment(&self, edge: usize) -> Option<u64> {
        let newest = self.attachments.iter().rfind(|(_, of)| **of == edge);
        newest.map(|(number, _)| *number)
    }
}

impl BroadcastSimulation {
    pub(super) fn attach(&mut self, edge: usize) -> Outcome {
        if self.cuts.contains(&(edge, LOG)) {
            self.at(RECONNECT, Event::Attach(edge));
            return Ok(());
        }
        let (attachment, now) = (self.number(), self.instant());
        self.log.attachments.insert(attachment, edge);
        self.log.member.handle_attach(AttachId(attachment), now);
        self.edges[edge].replica.handle_attached_link(now);
        self.drain_log();
        self.drain(edge)
    }

    pub(super) fn detach(&mut self, attachment: u64) -> Outcome {
        let Some(edge) = self.log.attachments.remove(&attachment) else {
            return Ok(());
        };
        let now = self.instant();
        self.log.member.handle_detach(AttachId(attachment));
        self.edges[edge].replica.handle_detached(now);
        self.at(RECONNECT, Event::Attach(edge));
        self.drain_log();
        self.drain(edge)
    }

    pub(super) fn handle_to_log(&mut self, attachment: u64, message: Bytes) -> Outcome {
        if self.log.attachments.contains_key(&attachment) {
            let (from, now) = (AttachId(attachment), self.instant());
            let taken = self.log.member.handle_edge(from, message, now);
            taken.map_err(|error| format!("the log refuses a message: {error}"))?;
            self.drain_log();
        }
        Ok(())
    }

    pub(super) fn handle_from_log(&mut self, attachment: u64, message: Bytes) -> Outcome {
        let Some(edge) = self.log.attachments.get(&attachment).copied() else {
            return Ok(());
        };
        let now = self.instant();
        let refused = |error: &dyn std::fmt::Display| format!("e{edge} refuses a message: {error}");
        let message = ledger::wire::ToEdge::decode(message).map_err(|error| refused(&error))?;
        let taken = self.edges[edge].replica.handle_message(message, now);
        taken.map_err(|error| refused(&error))?;
        self.drain(edge)
    }

    pub(super) fn drain_log(&mut self) {
        let now = self.instant();
        while let Some(output) = self.log.member.poll_output() {
            match output {
                Output::RoomsWanted => panic!("no client makes operations"),
                Output::Persist { ticket, .. } => self.log.member.handle_persisted(ticket, now),
                Output::SaveSnapshot { state } => {
                    self.log.member.handle_snapshot_saved(state.index());
                }
                Output::ToEdge { attach, message } => {
                    if let Some(edge) = self.log.attachments.get(&attach.0) {
                        let to = Host::Edge(*edge);
                        self.send(LOG, to, Event::FromLog(attach.0, message));
                    }
                }
                Output::RefuseEdge { attach, .. } => {
                    self.at(Duration::from_millis(1), Event::Detach(attach.0));
                }
                Output::Applied(applied) => {
                    let effects = applied.effects.iter();
                    let changes: Changes = effects
                        .filter_map(|effect| match effect {
                            Effect::Claim(claim::Effect::Stream { key, state }) => {
                                Some((key.clone(), state.clone()))
                            }
                            _ => None,
                        })
                        .collect();
                    self.replicate(applied.index, &changes);
                }
                Output::ToPeer { .. }
                | Output::SnapshotToPeer { .. }
                | Output::Compacted { .. }
                | Output::Restored { .. }
                | Output::Discarded(_)
                | Output::Read(_)
                | Output::Membership(_)
                | Output::Role { .. } => {}
            }
        }
    }

    /// Each origin applies an entry in its own time.
    fn replicate(&mut self, index: LogIndex, changes: &Changes) {
        for (key, state) in changes {
            self.note(format_args!("the log: {key} {state:?}"));
        }
        for origin in 0..self.origins.len() {
            let life = self.origins[origin].life;
            let event = Event::Applied(origin, life, index, changes.clone());
            self.send(LOG, Host::Origin(origin), event);
        }
    }

    pub(super) fn apply(&mut self, origin: usize, life: u64, index: LogIndex, changes: &Changes) {
        let now = self.instant();
        if self.origins[origin].is_up && self.origins[origin].life == life {
            self.origins[origin].apply(index, changes, now);
            self.drain_origin(origin);
        }
    }

    /// An origin starts with the state of the log, which includes all entries that were on their way
    /// to the process before.
    pub(super) fn restart(&mut self, origin: usize) {
        self.note(format_args!("o{origin} starts"));
        let now = self.instant();
        self.origins[origin].start(self.log.member.ledger(), now);
    }
}
