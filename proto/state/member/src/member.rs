//! The machine.

mod drain;
mod periodic;
mod saving;
mod space;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::{Change, Membership, Node, Role, SnapshotMeta, Ticket};
use ledger::watchers::{AttachId, Watchers};
use ledger::wire::ToOrigin;
use ledger::{Command, Expiry, Ledger};
use model::{LogIndex, NodeId, OriginId};

use self::saving::Unsaved;
use crate::about;
use crate::disk::Writes;
use crate::error::{Error, RestoreError};
use crate::freshness::Freshness;
use crate::limits::{SAVE_AFTER_START, SAVE_AGAIN};
use crate::output::{Output, Restored, Setup, Status};
use crate::peer::{self, Kind, Stamps};
use crate::space::Space;
use crate::state::State;

/// Distinguishes the reads of the shell from those of edges and of [`Freshness`].
const READ_MARK: u64 = 1 << 62;

/// One origin as a member of the cluster. The crate's manual says how it is driven.
#[derive(Debug)]
pub struct Member {
    setup: Setup,
    now: Instant,
    /// Time without any contact because this process was stopped. Expiry do not run then.
    stopped: Duration,
    node: Node,
    ledger: Ledger,
    /// The index of the ledger. The node is ahead while its outputs are being taken.
    at: SnapshotMeta,
    watchers: Watchers,
    leases: Expiry,
    outputs: VecDeque<Output>,
    waiting: VecDeque<Bytes>,
    waiting_bytes: usize,
    /// The state of a snapshot that is being written.
    incoming: Option<State>,
    unsaved: Unsaved,
    /// The last entry of the newest state on the disk.
    saved: LogIndex,
    saving: Option<LogIndex>,
    /// No state is saved before this time.
    save_after: Instant,
    /// A state is saved at this time, however little was applied.
    save_by: Instant,
    writes: Writes,
    /// Whether the log used its reserve when it could last be written.
    is_disk_short: bool,
    /// What the other members have sent last.
    spaces: BTreeMap<NodeId, Space>,
    /// Members that are being sent a state, and when it is given up.
    sending: BTreeMap<NodeId, Instant>,
    leads: bool,
    next_contacts: Instant,
    /// Names of origins that have left, not yet reported to the ledger.
    removed: BTreeSet<OriginId>,
    leaving: bool,
    ignored: bool,
    freshness: Freshness,
}

impl Member {
    /// Restores a member from its disk.
    ///
    /// # Errors
    /// The disk does not have what was written to it.
    pub fn new(setup: Setup, restored: Restored, now: Instant) -> Result<Self, RestoreError> {
        let mut ledger = Ledger::new();
        let mut snapshot = None;
        if let Some(saved) = restored.saved {
            ledger = saved.ledger;
            snapshot = Some(saved.meta);
        }
        let log = consensus::Restored {
            hard_state: restored.hard_state,
            snapshot,
            entries: restored.entries,
        };
        let at = log.snapshot.clone().unwrap_or(SnapshotMeta {
            index: LogIndex(0),
            term: 0,
            membership: Membership::default(),
        });
        let node = Node::new(&setup.consensus, log, now).map_err(RestoreError::Log)?;
        let mut member = Self {
            now,
            stopped: Duration::ZERO,
            node,
            ledger,
            saved: at.index,
            at,
            watchers: Watchers::new(),
            leases: Expiry::new(setup.edge_lease),
            outputs: VecDeque::new(),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            incoming: None,
            unsaved: Unsaved::head_start(&setup),
            saving: None,
            save_after: now,
            save_by: now + SAVE_AFTER_START,
            writes: Writes::All,
            is_disk_short: false,
            spaces: BTreeMap::new(),
            sending: BTreeMap::new(),
            leads: false,
            next_contacts: now + setup.contacts_every,
            removed: BTreeSet::new(),
            leaving: false,
            ignored: false,
            freshness: Freshness::default(),
            setup,
        };
        member.trim();
        member.drain();
        Ok(member)
    }

    /// When [`handle_timeout`](Self::handle_timeout) is due.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        let leases = self.leases.deadline().map(|end| end + self.stopped);
        let others = [leases, self.watchers.deadline()];
        let states = self.sending.values().copied();
        let own = self.node.deadline().min(self.next_contacts);
        let others = others.into_iter().flatten().chain(states);
        others.fold(own, Instant::min)
    }

    /// Handles what is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.wake(now);
        self.node.handle_timeout(now);
        self.give_up_states(now);
        self.watchers.handle_timeout(now);
        if self.next_contacts <= now {
            self.next_contacts = now + self.setup.contacts_every;
            self.request_freshness();
            self.report_contacts();
            self.promote();
            self.report_removed();
            self.save_in_time();
        }
        // The contacts come first, because they may renew a lease that is due.
        for command in self.leases.handle_timeout(self.lease_time()) {
            self.queue(command.encode());
        }
        self.drain();
    }

    /// A message that another member sent with [`Output::ToPeer`].
    ///
    /// # Errors
    /// It is not a message of a member, or not of the member that it names.
    pub fn handle_peer(
        &mut self,
        from: NodeId,
        message: &Bytes,
        now: Instant,
    ) -> Result<(), Error> {
        self.wake(now);
        let (kind, body) = self.open(from, message)?;
        match kind {
            Kind::Log => self.node.handle_message(from, &body)?,
            Kind::State => return Err(Error::Malformed(from)),
            Kind::Contacts => {
                let edges = peer::decode_contacts(&body).ok_or(Error::Malformed(from))?;
                if self.leads && self.node.membership().has(from) {
                    self.leases.handle_contact(&edges, self.lease_time());
                }
            }
        }
        self.drain();
        Ok(())
    }

    /// A state that another member sent with [`Output::SnapshotToPeer`].
    ///
    /// # Errors
    /// It is not a message of a member, or not of the member that it names.
    pub fn handle_snapshot(
        &mut self,
        from: NodeId,
        message: &Bytes,
        state: State,
        now: Instant,
    ) -> Result<(), Error> {
        self.wake(now);
        let opened = self.open(from, message).and_then(|(kind, body)| {
            let is_state = kind == Kind::State;
            is_state.then_some(body).ok_or(Error::Malformed(from))
        });
        let body = match opened {
            Ok(body) if self.incoming.is_none() => body,
            // Another state is being written; the sender will find out the index.
            other => {
                self.discard(state);
                return other.map(drop);
            }
        };
        // The outputs that this produces need the state.
        let index = state.index();
        self.incoming = Some(state);
        let taken = self.node.handle_snapshot(from, &body, index);
        if taken != Ok(true)
            && let Some(state) = self.incoming.take()
        {
            self.discard(state);
        }
        self.drain();
        taken?;
        Ok(())
    }

    fn discard(&mut self, state: State) {
        let ledger = Box::new(state.ledger);
        self.outputs.push_back(Output::Discarded(ledger));
    }

    /// Everything up to this ticket is on the disk.
    pub fn handle_persisted(&mut self, ticket: Ticket, now: Instant) {
        self.wake(now);
        self.node.handle_persisted(ticket);
        self.drain();
    }

    /// A state from [`Output::SaveSnapshot`] is on the disk.
    pub fn handle_snapshot_saved(&mut self, index: LogIndex) {
        if self.saving == Some(index) {
            (self.saving, self.saved) = (None, index);
            self.compact(index);
        }
    }

    /// A state from [`Output::SaveSnapshot`] could not be written. A newer one follows after a pause.
    pub fn handle_snapshot_failed(&mut self, index: LogIndex) {
        if self.saving == Some(index) {
            self.saving = None;
            self.unsaved.is_due = true;
            self.save_after = self.now + SAVE_AGAIN;
            self.save_by = self.save_after;
        }
    }

    /// Sets which commands the disk takes. Others are lost, as commands may be.
    pub fn set_writes(&mut self, writes: Writes) {
        if writes != Writes::None {
            self.is_disk_short = writes == Writes::Essential;
        }
        if std::mem::replace(&mut self.writes, writes) != writes {
            self.announce_leader(self.node.role().2);
            self.drain();
        }
    }

    /// Edges of a member that cannot write are told that there is no leader. They then hold their requests back, so these
    /// are certainly not applied, and they attach to another origin if there is one.
    fn announce_leader(&mut self, leader: Option<NodeId>) {
        let leader = leader.filter(|_| self.writes != Writes::None);
        self.watchers.handle_leader(leader);
    }

    /// A message to that member was lost.
    pub fn handle_unreachable(&mut self, peer: NodeId) {
        self.node.handle_unreachable(peer);
        self.drain();
    }

    /// The result of the newest [`Output::SnapshotToPeer`] to that member. It is ignored if the
    /// state was given up before.
    pub fn handle_snapshot_sent(&mut self, peer: NodeId, arrived: bool) {
        if self.sending.remove(&peer).is_some() {
            self.node.handle_snapshot_sent(peer, arrived);
            self.drain();
        }
    }

    /// An edge opened a link. No number is used twice.
    pub fn handle_attach(&mut self, attach: AttachId, now: Instant) {
        self.wake(now);
        self.watchers.handle_attach(attach, now);
        self.drain();
    }

    /// A message from an edge.
    ///
    /// # Errors
    /// It is malformed: the attachment has ended.
    pub fn handle_edge(
        &mut self,
        attach: AttachId,
        message: Bytes,
        now: Instant,
    ) -> Result<(), ledger::codec::Error> {
        self.wake(now);
        let message = ToOrigin::decode(message);
        let result = match message {
            Ok(message) => {
                self.watchers
                    .handle_message(attach, message, &self.ledger, now);
                Ok(())
            }
            Err(error) => {
                self.watchers.handle_detach(attach);
                Err(error)
            }
        };
        self.drain();
        result
    }

    /// An edge shows that it runs.
    pub fn handle_heartbeat(&mut self, attach: AttachId) {
        self.watchers.handle_heartbeat(attach);
    }

    /// The link of an edge has ended.
    pub fn handle_detach(&mut self, attach: AttachId) {
        self.watchers.handle_detach(attach);
        self.drain();
    }

    /// Proposes a command through the leader, whoever that is. It may be lost, or applied much later.
    pub fn handle_proposal(&mut self, command: &Command) {
        self.queue(command.encode());
        self.drain();
    }

    /// Requests [`Output::Read`] with this number, which is below 2^62. There may be no answer.
    pub fn handle_read(&mut self, number: u64) {
        // The caller repeats it.
        let _ = self.node.handle_read(READ_MARK | number);
        self.drain();
    }

    /// Changes the membership of the cluster. A learner that was added becomes a voter when it has
    /// caught up.
    ///
    /// # Errors
    /// The reason for refusing it; above all, that another member leads.
    pub fn propose_membership(&mut self, changes: &[Change]) -> Result<(), consensus::Error> {
        let proposed = self.node.propose_membership(changes);
        self.drain();
        proposed
    }

    /// Transfers leadership to another voter, or to the one that is most up to date.
    ///
    /// # Errors
    /// The reason for refusing it; above all, that another member leads.
    pub fn transfer_leadership(&mut self, to: Option<NodeId>) -> Result<(), consensus::Error> {
        let furthest = || {
            let status = self.node.status();
            let voters = status.membership.voters;
            let able = status
                .peers
                .iter()
                .filter(|peer| peer.active && voters.contains(&peer.id));
            able.max_by_key(|peer| peer.matched).map(|peer| peer.id)
        };
        let (_, _, leader) = self.node.role();
        let to = to
            .or_else(furthest)
            .ok_or(consensus::Error::NotLeader(leader))?;
        let transferred = self.node.transfer_leadership(to);
        self.drain();
        transferred
    }

    /// The process is about to end: edges are asked to attach elsewhere, and leadership is
    /// transferred.
    pub fn start_leaving(&mut self) {
        self.leaving = true;
        self.watchers.leaving();
        // A single member, or a follower, has no leadership to transfer.
        let _ = self.transfer_leadership(None);
        self.drain();
    }

    /// The state of the member for operators.
    #[must_use]
    pub fn status(&self) -> Status {
        Status {
            log: self.node.status(),
            waiting: self.waiting.len(),
            leaving: self.leaving,
            ignored: self.ignored,
        }
    }

    /// Names of the voters without recent contact, as far as this member can know: a follower is in
    /// contact with its leader alone.
    #[must_use]
    pub fn silent(&self) -> Vec<String> {
        let about = &self.node.membership().about;
        let silent = self.node.silent();
        let names = silent.iter().map(|id| {
            let name = about.get(id).map(|about| about::read(&about.text).0);
            name.filter(|name| !name.is_empty())
                .map_or_else(|| format!("node {id}"), str::to_owned)
        });
        names.collect()
    }

    /// Whether it has applied what the cluster had committed lately, by the leader's read index.
    pub fn is_up_to_date(&mut self) -> bool {
        self.freshness.handle_time(self.now)
    }

    /// The state.
    #[must_use]
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Its role, the term, and the leader as far as it knows.
    #[must_use]
    pub fn role(&self) -> (Role, u64, Option<NodeId>) {
        self.node.role()
    }

    /// What the shell must do next. Commands that arrived since the last time are proposed together
    /// after all other outputs.
    pub fn poll_output(&mut self) -> Option<Output> {
        if self.outputs.is_empty() {
            self.propose();
        }
        self.outputs.pop_front()
    }

    /// Time has passed. A timeout is due at least as often as contacts are reported, so any longer
    /// gap is time in which the process, or its machine, was stopped.
    fn wake(&mut self, now: Instant) {
        let passed = now.saturating_duration_since(self.now);
        self.stopped += passed.saturating_sub(self.setup.contacts_every);
        self.now = self.now.max(now);
    }

    /// The clock of the leases, which stands still while there can be no contact: the messages of
    /// edges wait in a socket then.
    fn lease_time(&self) -> Instant {
        self.now.checked_sub(self.stopped).unwrap_or(self.now)
    }

    /// Whether a message is between these two folders.
    fn open(&mut self, from: NodeId, message: &Bytes) -> Result<(Kind, Bytes), Error> {
        let (kind, stamps, body) = peer::decode(message).ok_or(Error::Malformed(from))?;
        if stamps.to != 0 && stamps.to != self.setup.stamp {
            self.ignored = true;
            return Err(Error::OurFolder(from));
        }
        let known = self.stamp_of(from);
        if known != 0 && stamps.from != known {
            return Err(Error::TheirFolder(from));
        }
        Ok((kind, body))
    }

    /// The stamp of a member's folder; 0 if it is not known.
    fn stamp_of(&self, id: NodeId) -> u64 {
        let about = self.node.membership().about.get(&id);
        about.map_or(0, |about| about.stamp)
    }

    fn to_peer(&self, kind: Kind, to: NodeId, body: &[u8]) -> Bytes {
        let stamps = Stamps {
            from: self.setup.stamp,
            to: self.stamp_of(to),
        };
        peer::encode(kind, stamps, body)
    }
}
