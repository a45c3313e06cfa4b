//! Drives the [`Scheduler`] of jobs, and checks the rules from the admin API against the edges' configurations.

mod channels;
mod stages;

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use access::channel::ChannelName;
use api::channels::Rules;
use api::problems::Known;
use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::JobMessage;
use fabric::v1::jobs_server::{Jobs, JobsServer};
use jobs::limits::REPORT_EVERY;
use jobs::wire::{Command, JobId, Plan, Report};
use jobs::{Definition, Obstacle, Reason, Rule, Scheduler};
use model::{LogIndex, VhostName};
use node::shutdown::Drain;
use parking_lot::{Mutex, MutexGuard};
use problems::{Code, HeldBack, Subject};
use settings::channel::Channel;
use settings::{closure, rule};
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming};
use tracing::info;

use super::slots::Slots;
use origin_config::limits::{HELLO_TIMEOUT, Limits};
use origin_raft::settings::refused;
use origin_raft::{Leadership, RaftHandle, Update};

/// Serves edges and operators. Clones are the same.
#[derive(Clone)]
pub struct Service {
    raft: RaftHandle,
    state: Arc<Mutex<State>>,
    reported: Arc<Notify>,
    stopped: Drain,
    slots: Slots,
    /// Stands for this cluster in the search for loops while this origin leads. Clusters may have equal names.
    mark: u64,
    /// When this origin has started.
    started: std::time::Instant,
}

#[derive(Default)]
struct State {
    scheduler: Scheduler,
    edges: BTreeMap<String, Edge>,
    /// When this origin last scheduled as the leader; `None` if it follows.
    led: Option<Instant>,
    /// How long the scheduler last took.
    took: Duration,
}

struct Edge {
    commands: mpsc::Sender<JobMessage>,
    /// The version of the rules and the plan that this origin, as the leader, has last sent to the edge.
    plan: Option<(u64, Plan)>,
    /// The successors that the edge was last told of.
    successors: Vec<(JobId, u64)>,
}

/// How often new publishes and silent workers are looked for while there are rules.
const TICK: Duration = Duration::from_millis(200);

/// Reports are collected for this long, so that many edges do not cost more than a few.
const COLLECT: Duration = Duration::from_millis(30);

/// A slow scheduler pauses for this many times its own duration, so that it does not delay the Raft log.
const COLLECT_FACTOR: u32 = 8;

/// How long the jobs of a removed rule may take to end.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// Commands that wait for one edge. A plan that does not fit is sent later.
const QUEUE: usize = 8;

impl Service {
    /// Serves until `stopped`.
    pub fn new(raft: RaftHandle, stopped: Drain, limits: &Limits) -> Self {
        Self {
            raft,
            state: Arc::default(),
            reported: Arc::default(),
            stopped,
            slots: Slots::per_link(limits),
            mark: RandomState::new().hash_one(()),
            started: std::time::Instant::now(),
        }
    }

    pub fn server(self) -> JobsServer<Self> {
        JobsServer::new(self).max_decoding_message_size(GRPC_MESSAGE_MAX)
    }

    /// Schedules for ever. Only the leader tells the edges.
    pub async fn run(self, lead: watch::Receiver<Leadership>) {
        let scheduled = Notify::new();
        tokio::join!(
            self.recall_outages(lead.clone()),
            self.schedule_for_ever(lead, &scheduled),
            self.store_suffixes(&scheduled)
        );
    }

    async fn schedule_for_ever(&self, mut lead: watch::Receiver<Leadership>, scheduled: &Notify) {
        let mut updates = self.raft.updates();
        self.load();
        loop {
            let is_leader = lead.borrow_and_update().here;
            let is_due = self
                .schedule(Some(is_leader))
                .await
                .is_some_and(|mut state| {
                    state.send_successors();
                    is_leader && state.send_plans(self.mark, false)
                });
            // A leader that was paused must not end jobs by what it knew before.
            if is_due && self.raft.barrier().await.is_ok() && lead.borrow().here {
                self.load();
                if let Some(mut state) = self.schedule(Some(true)).await {
                    state.send_plans(self.mark, true);
                }
            } else if !is_leader {
                self.state()
                    .edges
                    .values_mut()
                    .for_each(|edge| edge.plan = None);
            }
            if is_leader {
                scheduled.notify_one();
            }
            let ticks = is_due || self.state().scheduler.has_rules();
            let collect = (COLLECT_FACTOR * self.state().took).clamp(COLLECT, REPORT_EVERY / 2);
            let changed = async {
                loop {
                    match updates.next().await {
                        Update::Row(path) if path.key::<closure::Reason>().is_some() => return,
                        Update::Row(path)
                            if path.key::<rule::Row>().or(path.key::<Channel>()).is_none() => {}
                        Update::Row(_) | Update::All => return,
                    }
                }
            };
            tokio::select! {
                () = changed => self.load(),
                () = self.reported.notified() => tokio::time::sleep(collect).await,
                Ok(()) = lead.changed() => {}
                () = tokio::time::sleep(TICK.max(collect)), if ticks => {}
            }
        }
    }

    /// Every job with its worker and state, for the [view](reports::View) of the cluster.
    pub fn states(&self) -> Vec<reports::Job> {
        let state = self.state();
        state.scheduler.list().into_iter().map(Into::into).collect()
    }

    /// The jobs that a limit or a back-off keeps from starting, and the rules that are not ready for a broadcast.
    pub fn held_back(&self) -> Vec<HeldBack> {
        let scheduler = &self.state().scheduler;
        let limited = scheduler.shortfalls().into_iter().map(|it| HeldBack {
            code: match it.reason {
                Reason::Jobs => Code::JobLimit,
                Reason::ViewersJobs | Reason::Trials => Code::DemandLimited,
                Reason::Failed => Code::DemandUnmet,
            },
            subject: Subject::job(&it.id.rule, &it.id.stream),
            cause: it.cause,
        });
        let unready = scheduler.unready().into_iter().map(|it| HeldBack {
            code: match it.obstacle {
                Obstacle::Paused => Code::PushPaused,
                Obstacle::NoWorker => Code::RuleUnready,
                Obstacle::Media => Code::FallbackUnready,
            },
            subject: Subject::job(&it.rule.name, it.rule.streams.as_str()),
            cause: it.cause,
        });
        limited.chain(unready).collect()
    }

    /// The jobs that have lost their rule together with an edge within this time, with the reason.
    pub fn orphans(&self, within: Duration) -> Vec<(Subject, String)> {
        let mut state = self.state();
        let all = state
            .scheduler
            .orphans(within, node::clock::now())
            .map(|(id, edge)| {
                let why = format!("{edge} was the last edge with its rule, and is gone");
                (Subject::job(&id.rule, &id.stream), why)
            });
        all.collect()
    }

    /// Makes the rules and jobs follow the Raft log now, so that a request sees the change before it.
    pub async fn refresh(&self) {
        self.load();
        drop(self.schedule(None).await);
    }

    /// For the admin API. `known` was read after [`Self::refresh`].
    pub fn list(&self, known: &Known) -> api::response::Rules {
        api::jobs::list(&self.state().scheduler, known)
    }

    /// The rules that apply to a channel.
    pub async fn of_channel(&self, name: &ChannelName, known: &Known) -> Rules {
        let own = rule::own(&self.raft.tables(), name);
        self.load();
        drop(self.schedule(None).await);
        Rules::of(name, &self.state().scheduler, &own, known)
    }

    /// See [`Scheduler::host_to_confirm`].
    pub fn host_to_confirm(&self, definition: &Definition) -> Option<String> {
        let rule = rule::check(definition.clone()).ok()?;
        let state = self.state();
        Some(state.scheduler.host_to_confirm(&rule.about)?.name.clone())
    }

    /// Refuses a rule whose name is in the configuration of an edge, or whose hosts no worker connects to.
    pub fn check(&self, rule: &Rule) -> Result<(), Status> {
        self.check_stored(&rule.about.name)?;
        let refusal = self.state().scheduler.refuses_hosts(&rule.about);
        refusal.map_or(Ok(()), |why| Err(Status::failed_precondition(why)))
    }

    /// Stores a rule. Returns its name.
    pub async fn add(&self, definition: Definition) -> Result<String, Status> {
        let rule = rule::check(definition).map_err(refused)?;
        self.check(&rule)?;
        self.raft.transact(|it| rule::add(it, &rule)).await?;
        log_added(&rule);
        Ok(rule.about.name)
    }

    pub async fn remove(&self, name: &str) -> Result<(), Status> {
        if !self.raft.transact(|it| Ok(rule::remove(it, name))).await? {
            self.check_stored(name)?;
            return Err(refused(rule::unknown(name)));
        }
        info!(name, "a rule for jobs is removed");
        Ok(())
    }

    /// Waits until no edge reports a job of a rule that was removed. Returns the edges that still do.
    pub async fn until_ended(&self, name: &str) -> Vec<String> {
        let until = tokio::time::Instant::now() + END_TIMEOUT;
        loop {
            // A rule of a configuration may have the same name.
            let running: Vec<_> = match &self.state().scheduler {
                scheduler if scheduler.is_configured(name) => Vec::new(),
                scheduler => scheduler
                    .runners(name)
                    .map(|(edge, _)| edge.to_owned())
                    .collect(),
            };
            if running.is_empty() || tokio::time::Instant::now() >= until {
                return running;
            }
            tokio::time::sleep(COLLECT).await;
        }
    }

    /// Starts a push that is paused or off, or makes the jobs of a rule begin a new attempt.
    pub async fn restart(&self, name: &str) -> Result<(), Status> {
        self.raft.barrier().await?;
        let is_configured = self.state().scheduler.is_configured(name);
        if !is_configured && self.raft.transact(|it| rule::resume(it, name)).await? {
            info!(name, "a push is started");
            return Ok(());
        }
        let mut state = self.state();
        state.scheduler.restart(name);
        let own = state
            .scheduler
            .list()
            .into_iter()
            .filter(|it| it.id.rule == name && !it.is_held);
        let workers: Vec<_> = own.map(|it| it.worker).collect();
        if let Some(Err(why)) = workers
            .first()
            .filter(|_| workers.iter().all(Result::is_err))
        {
            return Err(Status::failed_precondition(format!(
                "no worker runs {name}: {why}"
            )));
        }
        let json = Command::Restart(name.to_owned()).encode();
        let runners: BTreeMap<_, _> = state.scheduler.runners(name).collect();
        let mut result = Ok(());
        for (edge, link) in &state.edges {
            let is_sent = link
                .commands
                .try_send(JobMessage { json: json.clone() })
                .is_ok();
            if runners
                .get(edge.as_str())
                .is_some_and(|is_silent| *is_silent || !is_sent)
            {
                result = Err(Status::aborted(format!(
                    "{edge} runs a job of {name}, and does not answer"
                )));
            }
        }
        result
    }

    fn check_stored(&self, name: &str) -> Result<(), Status> {
        match self.state().scheduler.is_configured(name) {
            true => Err(Status::failed_precondition(format!(
                "{name} is in the configuration of an edge: change it there"
            ))),
            false => Ok(()),
        }
    }

    fn load(&self) {
        let tables = self.raft.tables();
        let (stored, stages) = (rule::all(&tables), settings::stage::all(&tables));
        let paused = stored.iter().filter(|it| it.is_paused);
        let scheduler = &mut self.state().scheduler;
        scheduler.set_closed(closure::is_restored(&tables));
        scheduler.set_paused(paused.map(|it| it.rule.about.name.clone()));
        scheduler.set_private(stages.private);
        scheduler.set_stages(stages.rehearsed, stages.starting_soon);
        scheduler.set_stored(stored.into_iter().map(|it| it.rule));
    }

    /// `is_leader` is `None` if the caller does not know. The state is still locked, so its plans cover all reports.
    async fn schedule(&self, is_leader: Option<bool>) -> Option<MutexGuard<'_, State>> {
        let has_rules = self.state().scheduler.has_rules();
        let streams = match has_rules {
            true => self.raft.streams(usize::MAX).await.ok()?,
            false => Vec::new(),
        };
        let public = VhostName::default_vhost();
        let streams = streams.into_iter().filter(|it| it.0.at.vhost == public);
        let publishers = streams.map(|(key, stream)| {
            let edge = stream.holder.map(|it| it.edge.to_string());
            (key.canonical().path(), edge.unwrap_or_default())
        });
        let publishers: BTreeMap<_, _> = publishers.collect();
        let published = publishers.keys().cloned().collect();
        let (mut state, now) = (self.state(), node::clock::now());
        // The first rules have arrived meanwhile, and another call follows.
        if !has_rules && state.scheduler.has_rules() {
            return None;
        }
        if let Some(is_leader) = is_leader {
            state.led = is_leader.then_some(now);
            state.scheduler.set_lead(is_leader, now);
        }
        state.scheduler.set_publishers(publishers);
        state.scheduler.schedule(&published, now);
        state.took = node::clock::now().saturating_duration_since(now);
        Some(state)
    }

    /// Takes the reports of an edge until its link ends, or it has a newer one.
    async fn read(
        &self,
        name: &str,
        own: &mpsc::Sender<JobMessage>,
        mut incoming: Streaming<JobMessage>,
    ) {
        while let Ok(Some(message)) = incoming.message().await {
            let report = Report::decode(&message.json);
            let mut state = self.state();
            match report.filter(|it| it.edge == name && state.is_link(name, own)) {
                Some(report) => self.take_report(&mut state, report, own),
                None => return,
            }
        }
    }

    /// A report also stands in for the renewal of the edge's leases, as long as the leader answers it.
    fn take_report(&self, state: &mut State, report: Report, link: &mpsc::Sender<JobMessage>) {
        let now = node::clock::now();
        let since = LogIndex(report.leases_since.unwrap_or_default());
        self.raft.note_contact(report.edge.clone(), since);
        let leads = state.led.is_some_and(|at| now < at + 2 * REPORT_EVERY);
        if leads && report.leases_since.is_some() && !report.jobs.is_empty() {
            let json = Command::Heard.encode();
            let _ = link.try_send(JobMessage { json });
        }
        state.scheduler.handle_report(report, now);
        self.reported.notify_one();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// Returns whether a plan has changed. It is sent only if the lead `is_confirmed`.
    fn send_plans(&mut self, mark: u64, is_confirmed: bool) -> bool {
        let Self {
            scheduler, edges, ..
        } = self;
        let mut has_changed = false;
        for (name, edge) in edges {
            let version = scheduler.rules_version();
            let plan = (version, scheduler.plan_without_rules(name, mark));
            if edge.plan.as_ref() == Some(&plan) {
                continue;
            }
            has_changed = true;
            if !is_confirmed {
                break;
            }
            let has_rules = edge.plan.as_ref().is_some_and(|it| it.0 == version);
            let sent = match has_rules {
                true => plan.1.clone(),
                false => scheduler.plan(name, mark),
            };
            let json = Command::Plan(Box::new(sent)).encode();
            edge.plan = edge
                .commands
                .try_send(JobMessage { json })
                .ok()
                .map(|()| plan);
        }
        has_changed
    }

    /// Tells each edge which of its jobs have a successor, if that has changed.
    fn send_successors(&mut self) {
        let mut all = self.scheduler.successors();
        for (name, edge) in &mut self.edges {
            let successors = all.remove(name.as_str()).unwrap_or_default();
            if edge.successors != successors {
                let json = Command::Superseded(successors.clone()).encode();
                if edge.commands.try_send(JobMessage { json }).is_ok() {
                    edge.successors = successors;
                }
            }
        }
    }

    fn is_link(&self, name: &str, link: &mpsc::Sender<JobMessage>) -> bool {
        self.edges
            .get(name)
            .is_some_and(|it| it.commands.same_channel(link))
    }
}

/// Logs a rule that was stored, without its secrets.
pub fn log_added(Rule { about, .. }: &Rule) {
    info!(
        name = about.name,
        kind = about.kind.name(),
        streams = about.streams.as_str(),
        target = about.target,
        "a rule for jobs is added"
    );
}

#[tonic::async_trait]
impl Jobs for Service {
    type AttendStream = Pin<Box<dyn Stream<Item = Result<JobMessage, Status>> + Send>>;

    async fn attend(
        &self,
        request: Request<Streaming<JobMessage>>,
    ) -> Result<Response<Self::AttendStream>, Status> {
        let slot = self.slots.take()?;
        let mut incoming = request.into_inner();
        let first = tokio::time::timeout(HELLO_TIMEOUT, incoming.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("no first message"))??;
        let first = first.and_then(|it| Report::decode(&it.json));
        let first =
            first.ok_or_else(|| Status::invalid_argument("the first message is no report"))?;
        let (commands, outgoing) = mpsc::channel(QUEUE);
        let (service, name, own) = (self.clone(), first.edge.clone(), commands.clone());
        let edge = Edge {
            commands,
            plan: None,
            successors: Vec::new(),
        };
        {
            // Under one lock: a plan for an edge without a report would end its jobs.
            let mut state = self.state();
            state.edges.insert(name.clone(), edge);
            self.take_report(&mut state, first, &own);
        }
        node::task::spawn(async move {
            tokio::select! {
                () = service.read(&name, &own, incoming) => {}
                () = own.closed() => {}
                () = service.stopped.draining() => {}
            }
            let mut state = service.state();
            if state.is_link(&name, &own) {
                state.edges.remove(&name);
                state.scheduler.handle_gone(&name);
                service.reported.notify_one();
            }
        });
        Ok(slot.respond(ReceiverStream::new(outgoing).map(Ok)))
    }
}
