//! The handle through which services reach this origin's member of the cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use fabric::v1;
use ledger::Ledger;
use ledger::effect::StreamState;
use ledger::tables::Tables;
use ledger::watchers::AttachId;
use member::space::Space;
use member::{Snapshot, State};
use model::{LogIndex, NodeId, StreamKey};
use node::origins::{Client, Origin};
use tokio::sync::{Mutex, Notify, broadcast, mpsc, oneshot, watch};
use tonic::Status;

use super::expulsion::REMOVED;
use super::peers::AddressBook;
use super::queue::Queue;
use super::rivals::Rivals;
use super::space::Spaces;
use super::storage::DiskFault;
use super::tables::{Answer, Question, Update};

/// Updates that a slow follower of the tables may miss before it must look at everything.
const UPDATES_KEPT: usize = 4096;

/// An input of the member's task.
pub enum Input {
    /// Messages of another origin.
    Peer {
        from: NodeId,
        space: Space,
        messages: Vec<Bytes>,
        /// Takes the reason if a message is refused. The stream then ends.
        fault: mpsc::Sender<Status>,
    },
    /// A snapshot from another origin.
    Snapshot {
        from: NodeId,
        message: Bytes,
        state: Box<State>,
        answer: oneshot::Sender<Result<(), Status>>,
    },
    /// An edge attaches. Its messages go to the queue.
    Attach { attach: AttachId, queue: Queue },
    /// Messages of an edge.
    Edge {
        attach: AttachId,
        messages: Vec<Bytes>,
    },
    /// An edge shows that it runs.
    Heartbeat { attach: AttachId },
    /// An edge's stream has ended.
    Detach { attach: AttachId },
    /// Asks for the member's status.
    Status {
        answer: oneshot::Sender<v1::ClusterStatus>,
    },
    /// Asks for the current state, to read it on another thread.
    State {
        answer: oneshot::Sender<Arc<Snapshot>>,
    },
    /// Asks for up to `max` published streams.
    Streams {
        max: usize,
        answer: oneshot::Sender<Vec<(StreamKey, StreamState)>>,
    },
    /// Changes the membership or the leader.
    Change {
        change: Change,
        answer: oneshot::Sender<Result<Changed, Refused>>,
    },
    /// Reads the current state.
    Read(Box<dyn FnOnce(&Ledger) + Send>),
    /// Asks the log under a number. Without `answer` it repeats the question.
    Ask {
        question: (u64, Question),
        answer: Option<oneshot::Sender<Answer>>,
    },
    /// The process shuts down: another origin should lead.
    Leave,
}

/// A change of the cluster.
#[derive(Clone, Debug)]
pub enum Change {
    Add(v1::AddRequest),
    Remove(v1::RemoveRequest),
    Transfer(Option<NodeId>),
}

/// The result of a change.
#[derive(Clone, Debug)]
pub enum Changed {
    Added(v1::AddReply),
    Removed(v1::RemoveReply),
    /// Another member was asked to lead.
    Asked,
}

/// Why a change is refused.
#[derive(Debug)]
pub enum Refused {
    /// Only the leader makes changes, and this is the leader.
    Leads(NodeId),
    /// For another reason.
    Status(Status),
}

/// The stage of this origin's membership.
#[derive(Clone)]
pub enum Stage {
    /// It reads its log.
    Starting,
    /// It has an empty folder and looks for a cluster.
    Blank {
        node: u64,
        stamp: u64,
        founders: Vec<v1::Member>,
        /// What it waits for, for operators.
        waiting: String,
    },
    /// It no longer takes part, because it was removed or has an outdated folder.
    Removed {
        node: NodeId,
        stamp: u64,
        /// The reason and the next step, for operators.
        why: String,
        then: String,
    },
    /// It takes part.
    Running {
        node: NodeId,
        stamp: u64,
        inputs: mpsc::Sender<Input>,
    },
}

/// Notifies of changes of [`RaftHandle::problem`].
pub struct ProblemChanges {
    stage: watch::Receiver<Stage>,
    problem: watch::Receiver<String>,
}

/// See [`RaftHandle::updates`].
pub struct Updates(broadcast::Receiver<Update>);

impl Updates {
    /// The next change. Cancel safe.
    pub async fn next(&mut self) -> Update {
        match self.0.recv().await {
            Ok(update) => update,
            Err(broadcast::error::RecvError::Lagged(_)) => Update::All,
            Err(broadcast::error::RecvError::Closed) => std::future::pending().await,
        }
    }
}

/// See the [module](self). Clones refer to the same member.
#[derive(Clone)]
pub struct RaftHandle(Arc<Inner>);

struct Inner {
    name: String,
    address: String,
    cluster: u64,
    stage: watch::Sender<Stage>,
    problem: watch::Sender<String>,
    disk_fault: watch::Sender<Option<DiskFault>>,
    settings_changed: watch::Sender<()>,
    /// Held by a transaction that has had a conflict.
    conflicting: Mutex<()>,
    tables: watch::Sender<Arc<Tables>>,
    updates: broadcast::Sender<Update>,
    attachments: AtomicU64,
    /// The last digest and the entry it belongs to.
    digest: Mutex<Option<(LogIndex, u128)>>,
    book: AddressBook,
    client: Client,
    rivals: Rivals,
    rooms_wanted: Notify,
    spaces: Spaces,
    is_copy: AtomicBool,
}

impl RaftHandle {
    pub fn new(
        name: String,
        address: String,
        cluster: u64,
        book: AddressBook,
        client: Client,
    ) -> Self {
        Self(Arc::new(Inner {
            name,
            address,
            cluster,
            stage: watch::Sender::new(Stage::Starting),
            problem: watch::Sender::new(String::new()),
            disk_fault: watch::Sender::default(),
            settings_changed: watch::Sender::default(),
            conflicting: Mutex::new(()),
            tables: watch::Sender::default(),
            updates: broadcast::Sender::new(UPDATES_KEPT),
            attachments: AtomicU64::new(1),
            digest: Mutex::new(None),
            book,
            client,
            rivals: Rivals::default(),
            rooms_wanted: Notify::new(),
            spaces: Spaces::default(),
            is_copy: AtomicBool::new(false),
        }))
    }

    /// Whether the data folder is a [copy](crate::copies) that may lack later changes.
    pub fn is_copy(&self) -> bool {
        self.0.is_copy.load(Ordering::Relaxed)
    }

    pub fn set_copy(&self, is_copy: bool) {
        self.0.is_copy.store(is_copy, Ordering::Relaxed);
    }

    pub fn enter(&self, stage: Stage) {
        self.0.stage.send_replace(stage);
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    pub fn address(&self) -> &str {
        &self.0.address
    }

    pub fn cluster(&self) -> u64 {
        self.0.cluster
    }

    pub fn addresses(&self) -> &AddressBook {
        &self.0.book
    }

    pub fn client(&self) -> &Client {
        &self.0.client
    }

    pub fn rivals(&self) -> &Rivals {
        &self.0.rivals
    }

    /// The signal that an edge waits for increments, appends and presence to be enabled.
    pub(super) fn rooms_wanted(&self) -> &Notify {
        &self.0.rooms_wanted
    }

    pub(super) fn spaces(&self) -> &Spaces {
        &self.0.spaces
    }

    /// A new number for an attachment.
    pub fn attach_id(&self) -> AttachId {
        AttachId(self.0.attachments.fetch_add(1, Ordering::Relaxed))
    }

    /// The member's number and its inputs, while it runs.
    pub fn running(&self) -> Result<(NodeId, mpsc::Sender<Input>), Status> {
        if let Some(why) = self.0.rivals.refusal() {
            return Err(Status::unavailable(why));
        }
        match &*self.0.stage.borrow() {
            Stage::Running { node, inputs, .. } => Ok((*node, inputs.clone())),
            Stage::Starting | Stage::Blank { .. } => Err(Status::unavailable(
                "this origin does not take part in the cluster yet",
            )),
            Stage::Removed { why, .. } => Err(Status::unavailable(format!(
                "this origin does not take part in the cluster: {why}"
            ))),
        }
    }

    /// Sends an input to the member.
    pub async fn send(&self, input: Input) -> Result<(), Status> {
        let (_, inputs) = self.running()?;
        inputs.send(input).await.map_err(|_| shutting_down())
    }

    /// Why this origin is not up to date with its cluster, for operators. Empty if it is, or if the
    /// reason is unknown.
    pub fn problem(&self) -> String {
        match &*self.0.stage.borrow() {
            Stage::Blank { waiting, .. } => waiting.clone(),
            Stage::Removed { why, then, .. } => format!("{why}: {then}"),
            Stage::Starting | Stage::Running { .. } => self.0.problem.borrow().clone(),
        }
    }

    /// Sets the [`problem`](Self::problem) of a running member.
    pub(crate) fn set_problem(&self, problem: String) {
        self.0.problem.send_if_modified(|known| {
            let changed = *known != problem;
            *known = problem;
            changed
        });
    }

    /// Resolves when [`problem`](Self::problem) may have changed.
    pub async fn problem_changed(&self, seen: &mut ProblemChanges) {
        tokio::select! {
            _ = seen.stage.changed() => {}
            _ = seen.problem.changed() => {}
        }
    }

    pub fn problem_changes(&self) -> ProblemChanges {
        ProblemChanges {
            stage: self.0.stage.subscribe(),
            problem: self.0.problem.subscribe(),
        }
    }

    /// Why the Raft log of this origin does not take every entry.
    pub fn disk_fault(&self) -> watch::Receiver<Option<DiskFault>> {
        self.0.disk_fault.subscribe()
    }

    pub(super) fn set_disk_fault(&self, fault: Option<DiskFault>) {
        self.0.disk_fault.send_replace(fault);
    }

    /// The fault, if this origin writes nothing.
    pub(super) fn outage(&self) -> Option<DiskFault> {
        let fault = self.0.disk_fault.borrow().clone();
        fault.filter(DiskFault::is_outage)
    }

    pub(super) fn settings_changed(&self) -> &watch::Sender<()> {
        &self.0.settings_changed
    }

    pub(super) fn conflicting(&self) -> &Mutex<()> {
        &self.0.conflicting
    }

    /// The replicated tables, as this origin has them.
    pub fn tables(&self) -> Arc<Tables> {
        self.0.tables.borrow().clone()
    }

    pub(super) fn set_tables(&self, tables: &Tables) {
        self.0.tables.send_replace(Arc::new(tables.clone()));
    }

    /// The changes of the state from now on.
    pub fn updates(&self) -> Updates {
        Updates(self.0.updates.subscribe())
    }

    pub(super) fn announce(&self, update: Update) {
        // There may be no follower.
        let _ = self.0.updates.send(update);
    }

    /// The member's status, with a digest of its state on request.
    pub async fn status(&self, digest: bool) -> Result<v1::ClusterStatus, Status> {
        let mut status = v1::ClusterStatus {
            name: self.0.name.clone(),
            cluster: self.0.cluster,
            known: ledger::command::KNOWN,
            ..v1::ClusterStatus::default()
        };
        let stage = self.0.stage.borrow().clone();
        match stage {
            Stage::Starting => return Err(Status::unavailable("this origin is starting")),
            Stage::Blank {
                node,
                stamp,
                founders,
                waiting,
            } => {
                status.node = node;
                status.stamp = stamp;
                status.members = founders;
                status.blank = true;
                status.waiting = waiting;
            }
            Stage::Removed {
                node,
                stamp,
                why,
                then,
            } => {
                status.node = node.0.get();
                status.stamp = stamp;
                status.removed = true;
                if why == REMOVED {
                    status.waiting = then;
                } else {
                    // It was not removed. Operators see an origin that has not joined yet; other
                    // origins see one that founds no cluster.
                    status.blank = true;
                    status.waiting = format!("{why}: {then}");
                }
            }
            Stage::Running { stamp, inputs, .. } => {
                let (answer, reply) = oneshot::channel();
                inputs
                    .send(Input::Status { answer })
                    .await
                    .map_err(|_| shutting_down())?;
                let running = reply.await.map_err(|_| shutting_down())?;
                status = v1::ClusterStatus {
                    name: status.name,
                    cluster: status.cluster,
                    stamp,
                    unwritable: self.outage().is_some(),
                    ..running
                };
                for member in status.members.iter_mut().filter(|it| it.address.is_empty()) {
                    let node = member.node.try_into().ok().map(NodeId);
                    let known = node.and_then(|node| self.addresses().find(node));
                    member.address = known.map(|it| it.to_string()).unwrap_or_default();
                }
                if digest {
                    let (applied, digest) = self.digest().await?;
                    (status.applied, status.digest) = (applied.0, format!("{digest:032x}"));
                }
            }
        }
        Ok(status)
    }

    /// The other members, the silent ones last.
    pub async fn others(&self) -> Vec<Origin> {
        let status = self.status(false).await.unwrap_or_default();
        let address = |node: u64| self.addresses().find(NodeId(node.try_into().ok()?));
        let others = status.members.iter().filter(|it| it.node != status.node);
        let others = others.map(|it| self.client().member(&it.name, address(it.node).as_ref()));
        let mut others: Vec<_> = others.collect();
        others.sort_by_cached_key(Origin::is_silent);
        others
    }

    /// The current state, to read it on another thread.
    pub async fn state(&self) -> Result<Arc<Snapshot>, Status> {
        let (answer, reply) = oneshot::channel();
        self.send(Input::State { answer }).await?;
        reply.await.map_err(|_| shutting_down())
    }

    /// A hash of the state, and the entry it belongs to. It reads the whole state, so it runs once
    /// for each entry, and one at a time.
    async fn digest(&self) -> Result<(LogIndex, u128), Status> {
        let mut known = self.0.digest.lock().await;
        let state = self.state().await?;
        if let Some(known) = known.filter(|(of, _)| *of == state.index()) {
            return Ok(known);
        }
        let digest = node::task::spawn_blocking(move || (state.index(), state.digest()));
        let digest = digest.await.map_err(|_| shutting_down())?;
        *known = Some(digest);
        Ok(digest)
    }

    /// Up to `max` published streams without renditions, in the order of their names.
    pub async fn streams(&self, max: usize) -> Result<Vec<(StreamKey, StreamState)>, Status> {
        let (answer, reply) = oneshot::channel();
        self.send(Input::Streams { max, answer }).await?;
        reply.await.map_err(|_| shutting_down())
    }

    /// Changes the cluster, if this origin leads it.
    pub async fn change(&self, change: Change) -> Result<Changed, Refused> {
        let (answer, reply) = oneshot::channel();
        self.send(Input::Change { change, answer })
            .await
            .map_err(Refused::Status)?;
        reply.await.map_err(|_| Refused::Status(shutting_down()))?
    }
}

pub(crate) fn shutting_down() -> Status {
    Status::unavailable("this origin is shutting down")
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use super::*;

    #[tokio::test]
    async fn an_origin_with_an_old_folder_was_not_removed() {
        let calls = node::metrics::Calls::made(&node::metrics::Metrics::new("origin", "origin-0"));
        let client = Client::new(node::link::Settings::default(), None, calls);
        let raft = RaftHandle::new(
            "origin-0".into(),
            String::new(),
            1,
            AddressBook::default(),
            client,
        );
        let enter = |why: &str| {
            raft.enter(Stage::Removed {
                node: NodeId(NonZeroU64::MIN),
                stamp: 7,
                why: why.into(),
                then: "it rejoins".into(),
            });
        };
        enter(REMOVED);
        let status = raft.status(false).await.unwrap();
        assert_eq!(status.waiting, "it rejoins");
        assert!(status.removed && !status.blank);
        enter("its data folder is an old copy");
        let status = raft.status(false).await.unwrap();
        assert_eq!(status.waiting, "its data folder is an old copy: it rejoins");
        // Operators see an origin that has not joined yet.
        assert!(status.removed && status.blank);
    }
}
