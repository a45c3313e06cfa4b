//! The task that owns the member. It handles inputs one after another, and passes the outputs to
//! the log's thread, the peers and the edges.
//!
//! It handles all queued inputs before it handles the outputs, so that under load one write serves
//! many proposals.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{Role, Ticket};
use ledger::Effect;
use ledger::claim;
use ledger::watchers::{AttachId, Refusal};
use member::disk::Writes;
use member::{Member, Output, about};
use model::{LogIndex, NodeId};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tonic::Status;

use super::changes::Changes;
use super::commits::Commits;
use super::expire_publishes;
use super::handle::{Change, Input, RaftHandle, Refused};
use super::leadership::{Leadership, MemberState};
use super::peers::{Peers, SnapshotSent};
use super::queue::{Queue, QueueEnd};
use super::storage::{DiskFault, Storage};
use super::tables::{Answer, Questions};
use super::traces::Traces;
use super::{Error, record, report};
use crate::log::Log;
use crate::log::worker::{Done, Job, Worker};
use hub::Hub;
use node::clock::now;

/// Inputs that are handled before the outputs.
const INPUTS_MAX: usize = 256;

/// The snapshot at a stop is given up after this time. The next start replays the entries instead.
const LAST_SAVE_MAX: Duration = Duration::from_secs(2);

/// Why a driver has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    /// The process stops.
    Stopped,
    /// This member was removed.
    Removed,
    /// It has founded a second cluster, and the majority of the first one counts it as a member.
    Outvoted,
    /// Its folder was restored to an earlier state, so entries that it had acknowledged are
    /// missing.
    Outdated(LostEntries),
    /// It cannot write its log, and the others can go on without it. The driver returns the error of the disk instead.
    Replaceable,
}

/// The entries that a member has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("its data folder is an old copy: it had entry {had} of the log, and now ends at {last}")]
pub(super) struct LostEntries {
    /// The cluster knows that the member had this entry.
    had: LogIndex,
    /// Its last one.
    last: LogIndex,
}

pub(super) struct Driver {
    pub(super) member: Member,
    pub(super) membership: consensus::Membership,
    pub(super) node: NodeId,
    pub(super) raft: RaftHandle,
    pub(super) inputs: mpsc::Receiver<Input>,
    pub(super) worker: Worker<Ticket>,
    pub(super) done: mpsc::UnboundedReceiver<Done<Ticket>>,
    pub(super) peers: Peers,
    pub(super) sent: mpsc::UnboundedReceiver<SnapshotSent>,
    pub(super) hub: Arc<Hub>,
    pub(super) lead: watch::Sender<Leadership>,
    pub(super) edges: BTreeMap<AttachId, Queue>,
    pub(super) changes: Changes,
    pub(super) questions: Questions,
    /// Whether it was logged that the cluster knows this number with another data folder.
    pub(super) foreign_folder_logged: bool,
    /// Set if this member has lost entries.
    pub(super) lost: Option<LostEntries>,
    /// Set if a leader lacks committed entries: the message for operators.
    pub(super) outdated_leader: Option<String>,
    pub(super) storage: Storage,
    /// The result of the last check of the disk.
    pub(super) fault: Option<DiskFault>,
    pub(super) traces: Traces,
    pub(super) commits: Commits,
}

impl Driver {
    /// Runs until `stop`, or until this member is removed. Returns the log, unless it failed.
    pub(super) async fn run(
        mut self,
        stop: impl Future<Output = Ended>,
    ) -> Result<(Ended, Option<Log>), Error> {
        tokio::pin!(stop);
        let ledger = self.member.ledger();
        self.hub
            .ledger_restored(ledger.applied(), ledger.streams(), now());
        self.questions.restored(self.member.ledger(), &self.raft);
        self.handle_membership(self.membership.clone());
        self.handle_outputs();
        let mut batch = Vec::with_capacity(INPUTS_MAX);
        let ended = loop {
            let deadline = Instant::from_std(self.member.deadline());
            tokio::select! {
                ended = &mut stop => break Ok(ended),
                Some(done) = self.done.recv() => {
                    self.traces.begin();
                    if let Err(error) = self.handle_done(done) {
                        break Err(error);
                    }
                }
                count = self.inputs.recv_many(&mut batch, INPUTS_MAX) => {
                    if count == 0 {
                        break Ok(Ended::Stopped);
                    }
                    self.traces.begin();
                    for input in batch.drain(..) {
                        self.handle_input(input);
                    }
                }
                Some(sent) = self.sent.recv() => {
                    // A newer one may have replaced it.
                    if self.peers.is_last(&sent) {
                        self.member.handle_snapshot_sent(sent.to, sent.arrived);
                    }
                }
                () = tokio::time::sleep_until(deadline) => {
                    self.traces.begin();
                    self.member.handle_timeout(now());
                    expire_publishes(&self.hub, now());
                }
            }
            self.check_disk();
            self.handle_outputs();
            if self.membership.removed.contains(&self.node) && !self.membership.has(self.node) {
                break Ok(Ended::Removed);
            }
            if let Some(lost) = self.lost {
                break Ok(Ended::Outdated(lost));
            }
            self.publish_state();
        };
        for queue in self.edges.values() {
            queue.end(QueueEnd::Broken(super::handle::shutting_down()));
        }
        self.raft.set_disk_fault(None);
        let (worker, storage) = (self.worker, self.storage);
        let is_orderly = matches!(ended, Ok(Ended::Stopped)) && self.fault.is_none();
        let unsaved = self.member.unsaved_snapshot().filter(|_| is_orderly);
        let is_hanging = storage.failure.is_none() && self.fault.is_some_and(|it| it.is_outage());
        let mut log = None;
        if is_hanging {
            worker.abandon();
        } else {
            // The thread may be in a sync, which cannot be interrupted.
            let finished = node::task::spawn_blocking(move || finish(worker, unsaved));
            if let Ok(Ok(finished)) = tokio::time::timeout(storage.patience, finished).await {
                log = finished;
            }
        }
        match ended? {
            Ended::Replaceable => Err(storage.into_error()),
            ended @ (Ended::Stopped | Ended::Removed | Ended::Outvoted | Ended::Outdated(_)) => {
                Ok((ended, log))
            }
        }
    }

    /// Tells the member and the services when the disk stops taking entries, and when it takes them again.
    fn check_disk(&mut self) {
        let is_alone = self.membership.voters.len() == 1 && self.membership.is_voter(self.node);
        let fault = self.storage.check(self.worker.appending(), is_alone);
        if fault == self.fault {
            return;
        }
        let writes = fault.as_ref().map_or(Writes::All, |it| it.writes);
        self.member.set_writes(writes);
        if let Some(fault) = fault.as_ref().filter(|it| it.is_outage()) {
            self.changes.fail(fault.undecided().message());
        }
        self.raft.set_disk_fault(fault.clone());
        self.fault = fault;
    }

    fn publish_state(&mut self) {
        let rivals = self.raft.rivals();
        rivals.set_log(self.member.ledger().name());
        let refusal = rivals.refusal();
        let level = self.member.is_up_to_date() && refusal.is_none();
        let state = match (self.membership.is_voter(self.node), level) {
            (true, true) => MemberState::UpToDate,
            (true, false) => MemberState::Behind,
            (false, _) => MemberState::Learner,
        };
        self.raft
            .set_problem(refusal.unwrap_or_else(|| self.problem(state)));
        self.lead.send_if_modified(|lead| {
            let changed = lead.state != state;
            lead.state = state;
            changed
        });
    }

    /// Why it is not up to date. Empty if the state says enough.
    fn problem(&self, state: MemberState) -> String {
        if state == MemberState::UpToDate {
            return String::new();
        }
        if let Some(problem) = &self.outdated_leader {
            return problem.clone();
        }
        let silent = match self.lead.borrow().leader {
            Some(_) => Vec::new(),
            None => self.member.silent(),
        };
        if silent.is_empty() {
            return String::new();
        }
        let silent = silent.join(", ");
        format!("no leader is known: a majority is needed, and there is no connection to {silent}")
    }

    /// A message shows that this origin or the leader has lost data.
    fn handle_loss(&mut self, from: NodeId, what: consensus::Misbehaviour) {
        if let consensus::Misbehaviour::Lost { said, last } = what {
            self.lost = Some(LostEntries { had: said, last });
        }
        if let consensus::Misbehaviour::Undone { at } = what
            && self.outdated_leader.is_none()
        {
            let problem = format!(
                "node {from} leads without entry {at}, which is committed and exists here: an \
                 origin was started with an old copy of its data folder, and later entries exist \
                 only in this one"
            );
            tracing::error!(node = %self.node, "{problem}");
            self.outdated_leader = Some(problem);
        }
    }

    fn handle_done(&mut self, done: Done<Ticket>) -> Result<(), Error> {
        match done {
            Done::Written { ticket, began } => {
                self.traces.written(ticket, began);
                self.member.handle_persisted(ticket, now());
            }
            Done::Saved { index } => {
                tracing::info!(index, "snapshot saved");
                self.member.handle_snapshot_saved(model::LogIndex(index));
            }
            Done::Unsaved { index, error } => {
                let error = node::process::chain(&error);
                tracing::warn!(error, "a snapshot of the Raft log is postponed");
                self.member.handle_snapshot_failed(LogIndex(index));
            }
            Done::Failing(error) => self.storage.failure = Some(error),
            Done::Resumed => self.storage.failure = None,
            Done::Reserve { is_low } => self.storage.is_reserve_low = is_low,
            Done::Failed(error) => return Err(Error::Log(error)),
        }
        Ok(())
    }

    fn handle_input(&mut self, input: Input) {
        match input {
            Input::Peer {
                from,
                space,
                messages,
                fault,
            } => {
                self.member.handle_space(from, space);
                self.handle_peer_messages(from, messages, &fault);
            }
            Input::Snapshot {
                from,
                message,
                state,
                answer,
            } => {
                tracing::info!(%from, index = %state.index(), "received a snapshot");
                let taken = self
                    .member
                    .handle_snapshot(from, &message, *state, now())
                    .map_err(|error| {
                        tracing::warn!(%from, %error, "refused a snapshot");
                        Status::invalid_argument(error.to_string())
                    });
                let _ = answer.send(taken);
            }
            Input::Attach { attach, queue } => {
                self.edges.insert(attach, queue);
                self.member.handle_attach(attach, now());
            }
            Input::Heartbeat { attach } => self.member.handle_heartbeat(attach),
            Input::Edge { attach, messages } => self.handle_edge_messages(attach, messages),
            Input::Detach { attach } => {
                if self.edges.remove(&attach).is_some() {
                    self.traces.detached(attach);
                    self.member.handle_detach(attach);
                }
            }
            Input::Status { answer } => {
                let status = report::status(&self.member, self.node, self.edges.len());
                let _ = answer.send(status);
            }
            Input::State { answer } => {
                let _ = answer.send(self.member.snapshot());
            }
            Input::Streams { max, answer } => {
                let streams = self.member.ledger().streams();
                // Other virtual hosts have renditions, quota slots, and the marks of sources on standby.
                let public = model::VhostName::default_vhost();
                let held =
                    streams.filter(|(key, state)| state.holder.is_some() && key.at.vhost == public);
                let named = held.map(|(key, state)| (key.clone(), state));
                let _ = answer.send(named.take(max).collect());
            }
            Input::Change { change, answer } => {
                // A follower passes the change on to the leader, and a transfer of the lead writes nothing.
                let is_written = self.lead.borrow().here && !matches!(change, Change::Transfer(_));
                if let Some(fault) = self
                    .fault
                    .as_ref()
                    .filter(|it| is_written && it.is_outage())
                {
                    let _ = answer.send(Err(Refused::Status(fault.refusal())));
                    return;
                }
                self.changes.request(&mut self.member, change, answer);
                // It may be complete already.
                self.changes.complete(&self.membership);
            }
            Input::Read(read) => read(self.member.ledger()),
            Input::Ask { question, answer } => {
                self.questions
                    .ask(&mut self.member, question, answer, now());
            }
            Input::Leave => self.member.start_leaving(),
        }
    }

    fn handle_peer_messages(
        &mut self,
        from: NodeId,
        messages: Vec<Bytes>,
        fault: &mpsc::Sender<Status>,
    ) {
        let now = now();
        for message in messages {
            let Err(error) = self.member.handle_peer(from, &message, now) else {
                continue;
            };
            if matches!(error, member::Error::OurFolder(_)) {
                self.log_foreign_folder();
            }
            if let member::Error::Consensus(consensus::Error::Misbehaved(_, what)) = error {
                self.handle_loss(from, what);
            }
            tracing::warn!(%from, %error, "refused messages of an origin");
            // The first reason ends the stream.
            let _ = fault.try_send(Status::invalid_argument(error.to_string()));
            return;
        }
    }

    fn handle_edge_messages(&mut self, attach: AttachId, messages: Vec<Bytes>) {
        if !self.edges.contains_key(&attach) {
            return;
        }
        let (lead, now) = (*self.lead.borrow(), now());
        for message in messages {
            self.traces.heard(attach, &message, lead);
            if let Err(error) = self.member.handle_edge(attach, message, now) {
                tracing::warn!(attach = attach.0, %error, "refused a message of an edge");
                self.detach(attach, Status::invalid_argument(error.to_string()));
                return;
            }
        }
    }

    fn handle_outputs(&mut self) {
        self.raft.spaces().publish(&self.member);
        let now = now();
        while let Some(output) = self.member.poll_output() {
            match output {
                Output::ToPeer { to, message } => {
                    if !self.peers.send(to, message) {
                        self.member.handle_unreachable(to);
                    }
                }
                Output::SnapshotToPeer {
                    to,
                    message,
                    state,
                    index,
                } => self.peers.send_snapshot(to, message, index.0, state),
                Output::Persist {
                    ticket,
                    write,
                    state,
                } => {
                    let lead = *self.lead.borrow();
                    self.traces.persist(ticket, &write, lead);
                    self.commits.given(&write.entries, lead.here, now);
                    let write = record::write(&write, state);
                    self.worker.submit(Job::Write { ticket, write });
                }
                Output::SaveSnapshot { state } => {
                    self.worker.submit(Job::Save(record::snapshot(state)));
                }
                Output::Discarded(state) => {
                    node::task::spawn_blocking(move || drop(state));
                }
                // The log keeps the entries behind its older snapshot, which are more.
                Output::Compacted { .. } => {}
                Output::ToEdge { attach, message } => self.send_to_edge(attach, message),
                Output::RefuseEdge { attach, why } => {
                    let status = refusal(why);
                    tracing::info!(attach = attach.0, why = status.message(), "edge detached");
                    self.traces.detached(attach);
                    if let Some(queue) = self.edges.remove(&attach) {
                        queue.end(QueueEnd::Broken(status));
                    }
                }
                Output::Applied(applied) => {
                    self.traces.applied(&applied);
                    self.commits.applied(&applied, now);
                    for effect in &applied.effects {
                        if let Effect::Claim(claim::Effect::Stream { key, state }) = effect {
                            self.hub.ledger_changed(key, state, now);
                        }
                        // An origin that restarts without a majority applies only the entries that its disk knows
                        // to be committed. Without a new channel or deployment, it would let edges admit everybody.
                        if let Effect::Tables(ledger::tables::Effect::Transacted { .. }) = effect {
                            self.worker.flush();
                        }
                        self.questions
                            .applied(effect, self.member.ledger(), &self.raft);
                    }
                    self.hub.ledger_reached(applied.index);
                }
                Output::Restored { index } => {
                    tracing::info!(%index, "replaced the state by a snapshot of the leader");
                    self.hub
                        .ledger_restored(index, self.member.ledger().streams(), now);
                    self.questions.restored(self.member.ledger(), &self.raft);
                }
                Output::RoomsWanted => self.raft.rooms_wanted().notify_one(),
                Output::Read(number) => self.questions.answer(number, Answer::Reached),
                Output::Membership(membership) => self.handle_membership(membership),
                Output::Role { role, term, leader } => self.handle_role(role, term, leader),
            }
        }
        self.traces.end(*self.lead.borrow());
    }

    fn log_foreign_folder(&mut self) {
        if !std::mem::replace(&mut self.foreign_folder_logged, true) {
            tracing::error!(
                node = %self.node,
                "the cluster knows this origin's number with another data folder: \
                 empty this one to let the origin rejoin"
            );
        }
    }

    fn send_to_edge(&mut self, attach: AttachId, message: Bytes) {
        let Some(queue) = self.edges.get(&attach) else {
            return;
        };
        if queue.push(message).is_err() {
            tracing::warn!(attach = attach.0, "detached an edge that does not read");
            let status = Status::resource_exhausted("the edge does not read its messages");
            self.detach(attach, status);
        }
    }

    fn detach(&mut self, attach: AttachId, status: Status) {
        if let Some(queue) = self.edges.remove(&attach) {
            queue.end(QueueEnd::Broken(status));
            self.traces.detached(attach);
            self.member.handle_detach(attach);
        }
    }

    fn handle_role(&mut self, role: Role, term: u64, leader: Option<NodeId>) {
        let leads = leader.map(|leader| leader.to_string()).unwrap_or_default();
        match role {
            Role::Leader => tracing::info!(node = %self.node, term, "leader"),
            Role::Follower => tracing::info!(node = %self.node, term, leader = leads, "follower"),
            Role::PreCandidate | Role::Candidate => {
                tracing::info!(node = %self.node, term, "candidate");
            }
        }
        let here = role == Role::Leader;
        self.lead.send_modify(|lead| {
            lead.leader = leader;
            lead.here = here;
        });
        if here && self.raft.is_copy() {
            tracing::warn!("the data folder is a copy, and may lack later changes");
            let write = Some(settings::closure::after_restore(
                self.member.ledger().applied(),
            ));
            let entry = ledger::tables::Entry { number: 0, write };
            self.member.handle_proposal(&ledger::Command::Tables(entry));
        }
        if !here {
            self.commits.follow();
            self.changes.fail("the lead was lost before it was decided");
        }
    }

    fn handle_membership(&mut self, membership: consensus::Membership) {
        let known: BTreeMap<_, _> = membership
            .about
            .iter()
            .map(|(id, about)| (*id, about::read(&about.text)))
            .collect();
        let numbers = |ids: &std::collections::BTreeSet<NodeId>| {
            ids.iter()
                .map(NodeId::to_string)
                .collect::<Vec<_>>()
                .join(" ")
        };
        tracing::info!(
            voters = numbers(&membership.voters),
            learners = numbers(&membership.learners),
            "membership"
        );
        let addresses = known
            .iter()
            .map(|(id, (name, address))| (*id, *name, *address));
        self.raft.addresses().set_members(addresses);
        self.peers.retain(|id| membership.has(id));
        self.membership = membership;
        self.changes.complete(&self.membership);
    }
}

/// Ends the log's thread, and saves the last state.
fn finish(worker: Worker<Ticket>, unsaved: Option<Arc<member::Snapshot>>) -> Option<Log> {
    let (mut log, began) = (worker.finish()?, std::time::Instant::now());
    if let Some(state) = unsaved.map(record::snapshot)
        && let Err(error) = log.save_unless(&state, &|| began.elapsed() > LAST_SAVE_MAX)
    {
        let error = node::process::chain(&error);
        tracing::warn!(error, "the Raft log ends without a snapshot");
    }
    Some(log)
}

fn refusal(why: Refusal) -> Status {
    match why {
        Refusal::Behind => Status::unavailable("this origin is behind what the edge has seen"),
        Refusal::Restored => {
            Status::unavailable("this origin has received a snapshot: attach again")
        }
        Refusal::Superseded => Status::aborted("the edge attached a second time"),
        Refusal::NotAttached => Status::failed_precondition("the first message must be Attach"),
        Refusal::AttachedTwice => Status::failed_precondition("a second Attach"),
        Refusal::BadCommand => {
            Status::invalid_argument("the proposal is not a valid command of this edge")
        }
        Refusal::TooMany => Status::resource_exhausted("the edge has too many requests"),
    }
}
