//! Takes the reports of all nodes, and asks them for more. [`reports::Roster`] decides.
//!
//! | to | use |
//! |---|---|
//! | learn what runs | [`Reports::view`] |
//! | list, close or call clients | [`Reports::ask_edges`], [`Reports::ask_edge`] |
//! | wait until a setting is in force | [`Reports::unconfirmed`], [`Reports::until_leases_follow`] |

mod confirmation;
mod own;
mod questions;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::reports_server::{self, ReportsServer};
use fabric::v1::{FromNode, NodeAnswer, NodeSummary, ToNode, from_node};
use futures_util::future::OptionFuture;
use node::problems::Problems;
use node::shutdown::Drain;
use node::task::{Boxed, boxed};
use node_reporter::Reporter;
use parking_lot::Mutex;
use problems::Presence;
use reports::{ConnectionId, Membership, REQUESTS_MAX, Roster, Survey, View};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming};

pub use self::own::OwnParts;
pub use self::questions::Answers;
use crate::jobs;
use crate::slots::Slots;
use origin_apps::REPLICA_PREFIX;
use origin_config::limits::{HELLO_TIMEOUT, Limits};
use origin_raft::{Leadership, MemberState, RaftHandle};

/// How often an origin that has just returned checks whether all nodes have reported.
const CATCH_UP_CHECK: Duration = Duration::from_millis(50);

/// The latest report of every node. Clones are the same.
#[derive(Clone)]
pub struct Reports(Arc<Inner>);

/// The parts of an origin that a view is made of.
pub struct Sources {
    pub raft: RaftHandle,
    pub lead: watch::Receiver<Leadership>,
    pub problems: Problems,
    pub jobs: jobs::Service,
    pub own: OwnParts,
}

struct Inner {
    sources: Sources,
    reporter: Reporter,
    /// Locked after `problems`.
    state: Mutex<State>,
    /// Changes with each answer, and when a connection ends.
    answered: watch::Sender<()>,
    slots: Slots,
    stopped: Drain,
}

struct State {
    roster: Roster,
    outboxes: BTreeMap<ConnectionId, Outbox>,
}

struct Outbox {
    messages: mpsc::Sender<ToNode>,
    /// The callers that wait for answers, by the numbers of their questions.
    waiting: BTreeMap<u64, oneshot::Sender<Option<NodeAnswer>>>,
}

/// The connection of a node, until this is dropped.
struct Connection {
    reports: Reports,
    id: ConnectionId,
}

impl Reports {
    /// Serves until `stopped`.
    pub fn new(sources: Sources, stopped: Drain, limits: &Limits) -> Self {
        Self(Arc::new(Inner {
            reporter: Reporter::new(sources.problems.clone(), sources.own.clone()),
            state: Mutex::new(State {
                roster: Roster::new(sources.problems.now()),
                outboxes: BTreeMap::new(),
            }),
            sources,
            answered: watch::Sender::default(),
            slots: Slots::per_link(limits),
            stopped,
        }))
    }

    pub fn server(self) -> ReportsServer<Self> {
        ReportsServer::new(self).max_decoding_message_size(GRPC_MESSAGE_MAX)
    }

    /// Reports to the other origins until `stop` starts.
    pub fn report_to_others(&self, stop: Drain) -> Boxed<'static, ()> {
        let Sources { raft, lead, .. } = &self.0.sources;
        let others = own::others(raft.clone(), lead.clone());
        self.0.reporter.clone().run(others, stop)
    }

    /// The cluster, with the answers to a survey. This begins with [`Self::until_caught_up`].
    pub fn view(&self, survey: Survey) -> Boxed<'_, View> {
        boxed(async move {
            self.until_caught_up().await;
            let began = self.0.sources.problems.now().uptime;
            let own = survey
                .origins
                .map(|_| self.0.reporter.report(survey.section));
            let (own, ()) = tokio::join!(OptionFuture::from(own), self.survey(&survey, began));
            let mut view = self.read(&survey, began).await;
            if let Some(own) = own {
                view.add_origin(own);
            }
            view
        })
    }

    /// The cluster as this origin knows it now, without waiting for any node.
    pub fn view_now(&self) -> Boxed<'_, View> {
        boxed(self.read(&Survey::NONE, Duration::ZERO))
    }

    /// Waits a moment for missing reports and for the Raft log, if this origin has just returned.
    pub async fn until_caught_up(&self) {
        while self.is_catching_up() && !self.view_now().await.is_complete() {
            tokio::time::sleep(CATCH_UP_CHECK).await;
        }
    }

    /// Whether another origin would know more, because this one lacks reports after a start, a pause or a partition.
    pub async fn is_behind(&self) -> bool {
        let now = self.0.sources.problems.now();
        let is_cut_off = self.0.state.lock().roster.is_cut_off(now);
        (is_cut_off || self.is_catching_up()) && !self.view_now().await.is_complete()
    }

    /// How many origins are known to be stopped or silent.
    pub async fn absent_origins(&self) -> usize {
        if self.is_behind().await {
            return 0;
        }
        let view = self.view_now().await;
        let is_absent = |it| matches!(it, Presence::Stopped | Presence::Silent);
        view.origins().filter(|it| is_absent(it.1.presence)).count()
    }

    fn is_catching_up(&self) -> bool {
        let now = self.0.sources.problems.now();
        self.0.state.lock().roster.is_catching_up(now)
    }

    /// Returns when every node has answered or timed out.
    async fn survey(&self, survey: &Survey, began: Duration) {
        let mut answered = self.0.answered.subscribe();
        loop {
            let remaining = {
                let mut state = self.0.state.lock();
                let now = self.0.sources.problems.now();
                let progress = state.roster.poll_survey(survey, began, now);
                for (id, request) in progress.requests {
                    state.send(id, request);
                }
                progress.deadline.map(|it| it.saturating_sub(now.uptime))
            };
            let Some(remaining) = remaining else { return };
            let _ = tokio::time::timeout(remaining, answered.changed()).await;
        }
    }

    async fn read(&self, survey: &Survey, began: Duration) -> View {
        let Sources { problems, jobs, .. } = &self.0.sources;
        let membership = self.membership().await;
        let view = problems.with(|node, now| {
            let roster = &self.0.state.lock().roster;
            roster.view((survey, began), membership, node, now)
        });
        let jobs = jobs.states();
        View { jobs, ..view }
    }

    async fn membership(&self) -> Membership {
        let Sources {
            raft, lead, own, ..
        } = &self.0.sources;
        let members = raft.status(false).await.unwrap_or_default().members;
        let registered = raft.read(|ledger| {
            let names = ledger.edges().map(|it| it.edge.to_string());
            names.filter(|it| !it.starts_with(REPLICA_PREFIX)).collect()
        });
        let registered_edges = registered.await.unwrap_or_default();
        let (linked, lead) = (own.hub.links().edges().into_iter(), *lead.borrow());
        Membership {
            origins: members.into_iter().map(|it| it.name).collect(),
            registered_edges,
            linked_edges: linked.map(|edge| edge.to_string()).collect(),
            is_current: matches!(lead.state, MemberState::UpToDate | MemberState::Learner)
                && lead.leader.is_some(),
        }
    }

    fn open(&self, summary: NodeSummary, messages: mpsc::Sender<ToNode>) -> Connection {
        let mut state = self.0.state.lock();
        let (id, waiting) = (state.roster.open(summary), BTreeMap::new());
        state.outboxes.insert(id, Outbox { messages, waiting });
        let reports = self.clone();
        Connection { reports, id }
    }

    /// Takes the messages of a node until its call ends.
    async fn serve(
        &self,
        mut incoming: Streaming<FromNode>,
        out: mpsc::Sender<ToNode>,
    ) -> Option<()> {
        let first = tokio::time::timeout(HELLO_TIMEOUT, incoming.message()).await;
        let mut message = first.ok()?.ok()??;
        let Some(from_node::Body::Report(report)) = &message.body else {
            return None;
        };
        let connection = self.open(report.summary.clone()?, out.clone());
        loop {
            if let Some(receipt) = connection.handle(message) {
                out.send(receipt).await.ok()?;
            }
            message = incoming.message().await.ok()??;
        }
    }
}

impl State {
    /// A request that does not fit into the queue times out.
    fn send(&self, id: ConnectionId, request: ToNode) {
        if let Some(outbox) = self.outboxes.get(&id) {
            let _ = outbox.messages.try_send(request);
        }
    }
}

impl Connection {
    /// Returns the receipt if the message needs one.
    fn handle(&self, mut message: FromNode) -> Option<ToNode> {
        let (inner, number) = (&self.reports.0, message.number);
        let answer = match &mut message.body {
            Some(from_node::Body::Answer(answer)) => Some(std::mem::take(answer)),
            Some(from_node::Body::Report(_)) | None => None,
        };
        let receipt = inner.sources.problems.receive(|node, now| {
            let mut state = inner.state.lock();
            if let Some(caller) = state.outboxes.get_mut(&self.id)?.waiting.remove(&number) {
                let _ = caller.send(answer);
            }
            state.roster.handle(self.id, message, node, now)
        });
        if number != 0 {
            inner.answered.send_replace(());
        }
        receipt
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let inner = &self.reports.0;
        inner.sources.problems.with(|node, now| {
            let mut state = inner.state.lock();
            state.roster.close(self.id, node, now);
            state.outboxes.remove(&self.id);
        });
        inner.answered.send_replace(());
    }
}

#[tonic::async_trait]
impl reports_server::Reports for Reports {
    type AttendStream = Pin<Box<dyn Stream<Item = Result<ToNode, Status>> + Send>>;

    async fn attend(
        &self,
        request: Request<Streaming<FromNode>>,
    ) -> Result<Response<Self::AttendStream>, Status> {
        let slot = self.0.slots.take()?;
        // One more for the receipt.
        let (out, outgoing) = mpsc::channel(REQUESTS_MAX + 1);
        let (this, incoming) = (self.clone(), request.into_inner());
        node::task::spawn(async move {
            // The response ends only after the connection has left the roster.
            tokio::select! {
                _ = this.serve(incoming, out.clone()) => {}
                () = out.closed() => {}
                () = this.0.stopped.draining() => {}
            }
        });
        Ok(slot.respond(ReceiverStream::new(outgoing).map(Ok)))
    }
}
