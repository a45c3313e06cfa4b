//! The part of an edge that reports to the origins, and runs the jobs that it is offered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::response::{EdgeJob, JobState};
use bytes::Bytes;
use fabric::v1::JobMessage;
use fabric::v1::jobs_client::JobsClient;
use jobs::conversion::{self, Conversion};
use jobs::fallback::DEFAULT_RULE;
use jobs::limits::{REPORT_EVERY, REST_AFTER_ANSWER};
use jobs::wire::{CHECKING_FFMPEG, Command, JobId, Offer, Plan, Report, Role, State};
use jobs::{About, Catalog, Kind, Rule};
use model::Backoff;
use node::failure::Failure;
use node::link::{Address, PerAddress, Reconnect};
use node::metrics::{Metrics, level};
use node::origins::Client;
use node::resolve::Addresses;
use node::shutdown::Drain;
use node::task::Owned;
use node_lease::Leases;
use parking_lot::{Mutex, MutexGuard};
use problems::Inspection;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tracing::{Level, info, warn};

use super::job::{Context, Job};
use super::reloading::Configured;
use super::{align, audio, exchange, fallback, ffmpeg, pull, push, transcode};
use edge_cluster::origins::Following;

const RECONNECT: Reconnect = Reconnect {
    link: "jobs",
    level: Level::DEBUG,
    backoff: Backoff {
        first: Duration::from_millis(50),
        longest: Duration::from_secs(1),
    },
    timeout: Duration::from_secs(3),
};

/// Changes are collected for this long, since many jobs may start together.
const COLLECT: Duration = Duration::from_millis(30);

/// The jobs of this edge. Clones are the same.
#[derive(Clone, Default)]
pub struct Running(Arc<Mutex<BTreeMap<JobId, Entry>>>);

struct Entry {
    job: Arc<Job>,
    task: Owned<()>,
}

/// See the [module](self).
pub struct Worker {
    context: Arc<Context>,
    configured: BTreeMap<String, Rule>,
    running: Running,
    /// The report without its rules, and without what changes.
    report: Report,
    /// See [`Report::rules`].
    rules: Rules,
    /// The last plan, to follow it again with other rules.
    plan: Option<Plan>,
    /// When FFmpeg was last checked.
    ffmpeg_checked: Option<Instant>,
    /// The running check of FFmpeg, which returns the name of a rule that needs FFmpeg, and why FFmpeg cannot be used.
    ffmpeg_check: JoinSet<(String, Option<String>)>,
    fallback_checks: fallback::Checks,
}

type Rules = Arc<BTreeMap<String, About>>;

/// A report, and its rules apart from it.
#[derive(Clone)]
struct Outgoing {
    report: Arc<Report>,
    rules: Rules,
}

/// The connection to one origin.
struct Link {
    reports: watch::Receiver<Outgoing>,
    out: mpsc::Sender<Bytes>,
    incoming: tonic::Streaming<JobMessage>,
    /// The rules that the origin has; `None` if it needs them in each report.
    kept: Rules,
}

/// Takes the commands of all origins. Only plans and restarts wait for the worker, which may be busy. Clones are the same.
#[derive(Clone)]
struct Inbox {
    commands: mpsc::Sender<Command>,
    running: Running,
    leases: Option<Leases>,
}

impl Inbox {
    async fn take(&self, command: Command) -> Result<(), Failure> {
        match command {
            Command::Plan(_) | Command::Restart(_) => self.commands.send(command).await?,
            Command::Heard => {
                if let Some(leases) = &self.leases {
                    leases.rest_for(REST_AFTER_ANSWER);
                }
            }
            Command::Superseded(successors) => {
                let running = self.running.lock();
                for (id, epoch) in successors {
                    running.get(&id).inspect(|it| it.job.supersede(epoch));
                }
            }
        }
        Ok(())
    }
}

impl Outgoing {
    /// The message for an origin that has the rules `kept`.
    fn encode(&self, kept: Option<&Rules>) -> Bytes {
        if kept.is_some_and(|it| Arc::ptr_eq(it, &self.rules)) {
            return self.report.encode();
        }
        let all = BTreeMap::clone(&self.rules).into_iter();
        let (fallbacks, rules) = all.partition(|(_, it)| it.kind == Kind::Fallback);
        let whole = Report {
            rules,
            fallbacks,
            has_same_rules: false,
            ..Report::clone(&self.report)
        };
        whole.encode()
    }
}

impl Running {
    /// For `selvage status`. An exchange that has failed here is listed even after it has moved to another edge.
    pub fn describe(&self) -> Vec<EdgeJob> {
        let describe = |entry: &Entry| {
            let (status, about) = (entry.job.status(), &entry.job.rule.about);
            (status.role == Role::Worker || status.error.is_some()).then(|| EdgeJob {
                name: about.name.clone(),
                kind: about.kind.into(),
                stream: status.id.stream,
                target: about.target.clone(),
                state: JobState::from(status.state).into(),
                since: status.since,
                failures: status.failures,
                bytes: status.bytes,
                skips: status.skips,
                lag_ms: status.lag_ms,
                srt: status.srt.map(Into::into),
                error: status.error.map(|it| it.message),
            })
        };
        self.lock().values().filter_map(describe).collect()
    }

    /// The jobs that [outlast a drain](jobs::wire::Status::outlasts_drain).
    pub fn lasting(&self) -> Vec<JobId> {
        let all = self.lock();
        let lasting = all
            .iter()
            .filter(|(_, it)| it.job.status().outlasts_drain(it.job.rule.about.kind));
        lasting.map(|(id, _)| id.clone()).collect()
    }

    /// Compares the progress of each job with the clock.
    pub fn inspect(&self, inspection: &mut Inspection) {
        for entry in self.lock().values() {
            entry.job.inspect(inspection);
        }
    }

    /// Registers the metric of their states.
    pub fn watch(&self, metrics: &Metrics) {
        let (gauges, this) = (
            metrics.gauges(
                "selvage_jobs",
                "Jobs that this edge runs. The kind is `push`, `pull`, `renditions`, `exchange`, \
                 `fallback` or `conversion`. The state is `idle`, `connecting`, `running`, or \
                 `waiting` after a failed attempt. A job without a worker is not counted.",
                &["kind", "state"],
            ),
            self.clone(),
        );
        metrics.on_scrape(move || {
            let all: Vec<_> = this
                .lock()
                .values()
                .map(|it| (it.job.rule.about.kind, it.job.status()))
                .filter(|(_, status)| status.role == Role::Worker)
                .map(|(kind, status)| (kind, status.state))
                .collect();
            for kind in Kind::ALL {
                for state in State::ALL {
                    let count = all.iter().filter(|it| **it == (kind, state)).count();
                    gauges
                        .with_label_values(&[kind.name(), state.name()])
                        .set(level(count));
                }
            }
            std::future::ready(())
        });
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<JobId, Entry>> {
        self.0.lock()
    }
}

impl Worker {
    pub fn new(edge: String, rules: Configured, context: Context, running: Running) -> Self {
        let settings = &context.settings;
        let report = Report {
            edge,
            has_same_rules: true,
            is_worker: settings.worker,
            takes_confirmed: settings.confirm_hosts,
            lacks_ffmpeg: Some(CHECKING_FFMPEG.to_owned()),
            misses_ffmpeg: !ffmpeg::is_installed(settings),
            transcodes: settings.transcodes,
            exchanges: context
                .exchanges
                .rules()
                .map(|it| (it.about.name.clone(), it.definition.streams.clone()))
                .collect(),
            ..Report::default()
        };
        let mut worker = Self {
            context: Arc::new(context),
            configured: BTreeMap::new(),
            running,
            report,
            rules: Rules::default(),
            plan: None,
            ffmpeg_checked: None,
            ffmpeg_check: JoinSet::new(),
            fallback_checks: fallback::Checks::default(),
        };
        worker.configure(rules);
        worker
    }

    /// Takes over the rules of the configuration. Until the leader has sent its plan, the edge knows only these.
    fn configure(&mut self, Configured { rules, hosts }: Configured) {
        let now: BTreeMap<_, _> = rules
            .iter()
            .map(|it| (it.about.name.clone(), it.about.clone()))
            .collect();
        let before = std::mem::replace(&mut self.rules, Arc::new(now));
        let (report, now) = (&mut self.report, &self.rules);
        report.note_replaced(&before, now);
        (report.hosts, report.loaded_ms) = (hosts, node::clock::now_ms());

        if self.plan.is_none() {
            self.context.streams.jobs().set_catalog(Catalog {
                rules: now.values().cloned().collect(),
                ..Catalog::default()
            });
        }
        let configured = rules
            .into_iter()
            .chain(self.context.exchanges.rules().cloned());
        self.configured = configured.map(|it| (it.about.name.clone(), it)).collect();
    }

    /// Runs until it is dropped. When `drain` starts, the worker gives up its jobs, but keeps running pushes until `pushes_end`
    /// starts. It goes on reporting what its viewers want.
    pub async fn run(
        mut self,
        origins: Client,
        following: Following,
        addresses: watch::Receiver<Addresses>,
        mut rules: watch::Receiver<Configured>,
        (drain, pushes_end): (Drain, Drain),
    ) {
        let directory = self.context.streams.jobs().clone();
        self.check_ffmpeg(&directory.catalog().rules);
        if let Some(Ok((rule, lacks))) = self.ffmpeg_check.join_next().await {
            self.note_ffmpeg(&rule, lacks);
        }
        let reports = watch::Sender::new(self.report());
        let (commands, mut commanded) = mpsc::channel(1);
        let inbox = Inbox {
            commands,
            running: self.running.clone(),
            leases: self.context.leases.clone(),
        };
        let mut links = PerAddress::new(addresses);
        let attend = |address, listed| {
            attend(
                origins.clone(),
                following.clone(),
                (address, listed),
                reports.subscribe(),
                inbox.clone(),
            )
        };
        links.update(attend);
        loop {
            let has_rules =
                !directory.catalog().rules.is_empty() || !self.report.exchanges.is_empty();
            tokio::select! {
                Some(command) = commanded.recv() => match command {
                    Command::Plan(plan) => self.follow(*plan).await,
                    Command::Restart(name) => {
                        let running = self.running.lock();
                        running.iter().filter(|(id, _)| id.rule == name).for_each(|(_, it)| it.job.restart());
                    }
                    Command::Heard | Command::Superseded(_) => {}
                },
                Ok(()) = rules.changed() => {
                    let configured = rules.borrow_and_update().clone();
                    self.configure(configured);
                    if let Some(plan) = self.plan.take() {
                        self.follow(plan).await;
                    }
                }
                Some(Ok((rule, lacks))) = self.ffmpeg_check.join_next() => self.note_ffmpeg(&rule, lacks),
                () = links.changed() => links.update(attend),
                () = directory.notified() => tokio::time::sleep(COLLECT).await,
                () = tokio::time::sleep(REPORT_EVERY), if has_rules => {}
                () = drain.draining(), if !self.report.is_draining => {}
                () = pushes_end.draining(), if !self.running.lock().is_empty() => {}
            }
            if drain.is_draining() {
                (self.report.is_draining, self.report.is_worker) = (true, false);
                let kept = if pushes_end.is_draining() {
                    Vec::new()
                } else {
                    self.running.lasting()
                };
                self.end_unless(&|id, _| kept.contains(id)).await;
            }
            self.check_ffmpeg(&directory.catalog().rules);
            self.check_fallbacks(&directory.catalog().rules);
            reports.send_replace(self.report());
        }
    }

    async fn follow(&mut self, mut plan: Plan) {
        if std::mem::take(&mut plan.keeps_jobs) {
            plan.offers = self.plan.take().map(|it| it.offers).unwrap_or_default();
        }
        self.plan = Some(plan.clone());
        let has_push = plan.rules.iter().any(|it| it.kind == Kind::Push);
        self.offer_default_fallback(has_push || !plan.starting_soon.is_empty());
        let Plan {
            cluster,
            rules,
            unserved,
            failing,
            unconverted,
            converted,
            on_fallback,
            starting_soon,
            offers,
            served,
            ..
        } = plan;
        self.context.gate.learn_suffixes(Catalog::suffixes(&rules));
        self.context.gate.learn_replays(Catalog::replays(&rules));
        self.context.streams.jobs().set_catalog(Catalog {
            cluster,
            rules,
            unserved,
            failing,
            unconverted,
            converted,
            on_fallback,
            starting_soon,
            served,
        });
        let offers: Vec<_> = offers
            .into_iter()
            .filter_map(|offer| Some((self.report.rule_of(&offer, &self.configured)?, offer)))
            .filter(|(rule, offer)| {
                self.report.takes(rule.about.kind) || self.runs(&offer.id, rule)
            })
            .collect();
        self.keep(offers).await;
        let catalog = self.context.streams.jobs().catalog();
        let listed: BTreeSet<_> = catalog.rules.iter().map(|it| it.name.as_str()).collect();
        self.context.failures.retain(|rule| {
            listed.contains(rule)
                || self.configured.contains_key(rule)
                || conversion::is_built_in(rule)
        });
    }

    /// Adds the default fallback to the rules of the configuration while some stream needs it.
    fn offer_default_fallback(&mut self, is_needed: bool) {
        let settings = &self.context.settings;
        let is_wanted = is_needed && !self.report.misses_ffmpeg;
        let rule = jobs::fallback::default_rule(settings.default_fallback).filter(|_| is_wanted);
        if rule.is_some() == self.rules.contains_key(DEFAULT_RULE) {
            return;
        }
        let mut rules = BTreeMap::clone(&self.rules);
        rules.remove(DEFAULT_RULE);
        if let Some(rule) = rule {
            rules.insert(DEFAULT_RULE.to_owned(), rule.about.clone());
            self.configured.insert(DEFAULT_RULE.to_owned(), rule);
        }
        self.rules = Arc::new(rules);
    }

    fn runs(&self, id: &JobId, rule: &Rule) -> bool {
        self.running
            .lock()
            .get(id)
            .is_some_and(|it| it.job.rule == *rule)
    }

    async fn end_unless(&self, stays: &(dyn Fn(&JobId, &Rule) -> bool + Sync)) {
        let is_over = |id: &JobId, it: &mut Entry| !stays(id, &it.job.rule);
        let ended: Vec<_> = self.running.lock().extract_if(.., is_over).collect();
        for (id, mut entry) in ended {
            entry.task.abort();
            let _ = (&mut entry.task).await;
            info!(
                name = id.rule,
                stream = id.stream,
                "{} ends at this edge",
                entry.job.rule.about.kind.name()
            );
        }
    }

    /// Ends all other jobs, and then starts those that are new.
    async fn keep(&self, offers: Vec<(Rule, Offer)>) {
        let offers: BTreeMap<_, _> = offers
            .into_iter()
            .map(|(rule, it)| (it.id.clone(), (rule, it)))
            .collect();
        self.end_unless(&|id, rule| offers.get(id).is_some_and(|it| it.0 == *rule))
            .await;
        let listed: Arc<[String]> = self.report.hosts.as_slice().into();
        let mut running = self.running.lock();
        for (id, (rule, offer)) in offers {
            let hosts = self.report.hosts_for(&rule.about, &listed);
            if let Some(entry) = running.get(&id) {
                entry.job.update(&offer, &hosts);
            } else if let Some(job) =
                Job::new(offer, rule, &hosts, self.context.clone()).map(Arc::new)
            {
                let task = Owned::new(node::task::spawn(run(job.clone())));
                running.insert(id, Entry { job, task });
            }
        }
    }

    /// Looks at FFmpeg when a rule first needs it, and again for as long as it cannot be used. The check runs in a task, because
    /// a worker that stops reporting loses all its jobs.
    fn check_ffmpeg(&mut self, rules: &[About]) {
        let since_last = self.ffmpeg_checked.map(|at| at.elapsed());
        if !self.ffmpeg_check.is_empty() || !self.report.is_ffmpeg_check_due(since_last) {
            return;
        }
        let Some(rule) = rules.iter().find(|it| it.needs_ffmpeg) else {
            return;
        };
        let (context, rule) = (self.context.clone(), rule.name.clone());
        let check = async move { (rule, ffmpeg::check(&context.settings).await.err()) };
        self.ffmpeg_check.spawn(node::task::boxed(check));
    }

    fn check_fallbacks(&mut self, rules: &[About]) {
        let is_own = |it: &&About| it.kind == Kind::Fallback && self.report.is_worker;
        let own = rules.iter().filter(is_own).map(|about| {
            let configured = self
                .configured
                .get(&about.name)
                .map(|it| it.definition.slate.clone());
            let settings = configured.unwrap_or_else(|| jobs::fallback::Settings::of_rule(about));
            (
                about.name.clone(),
                (settings, about.streams.as_str().to_owned()),
            )
        });
        self.fallback_checks.update(own.collect(), &self.context);
        self.report.unusable_fallbacks = self.fallback_checks.failures();
    }

    fn note_ffmpeg(&mut self, rule: &str, lacks: Option<String>) {
        if let Some(why) = lacks.as_ref().filter(|_| lacks != self.report.lacks_ffmpeg) {
            warn!(
                name = rule,
                "this edge runs no job that needs FFmpeg: {why}"
            );
        }
        (self.report.lacks_ffmpeg, self.ffmpeg_checked) = (lacks, Some(Instant::now()));
    }

    fn report(&self) -> Outgoing {
        let jobs = self
            .running
            .lock()
            .values()
            .map(|it| it.job.status())
            .collect();
        let mut report = Report {
            jobs,
            leases_since: self.context.leases.as_ref().map(|it| it.since().0),
            ..self.report.clone()
        };
        self.context.streams.jobs().report(&mut report);
        Outgoing {
            report: Arc::new(report),
            rules: self.rules.clone(),
        }
    }
}

async fn run(job: Arc<Job>) {
    let attempt = match job.rule.about.kind {
        Kind::Push => push::attempt,
        Kind::Pull => return pull::run(&job).await,
        Kind::Renditions if job.aligns() => align::attempt,
        Kind::Renditions => transcode::attempt,
        Kind::Conversion if job.rule.about.name == Conversion::Video.name() => transcode::attempt,
        Kind::Conversion => audio::attempt,
        Kind::Exchange => return exchange::run(&job).await,
        Kind::Fallback => return fallback::run(&job).await,
    };
    job.run(&mut || attempt(&job)).await;
}

/// Keeps a link to one origin while its address is listed.
async fn attend(
    origins: Client,
    following: Following,
    (address, listed): (Address, watch::Receiver<Addresses>),
    reports: watch::Receiver<Outgoing>,
    inbox: Inbox,
) {
    let (origins, reports, inbox) = (&origins, &reports, &inbox);
    let (following, at) = (&following, &address);
    let connect = |address| async move {
        let channel = origins.dial(&address).await?;
        let mut client =
            JobsClient::new(channel).max_decoding_message_size(fabric::GRPC_MESSAGE_MAX);
        let (mut reports, (out, outgoing)) = (reports.clone(), mpsc::channel(1));
        let first = reports.borrow_and_update().clone();
        out.send(first.encode(None)).await?;
        let incoming = client
            .attend(ReceiverStream::new(outgoing).map(|json| JobMessage { json }))
            .await?;
        Ok::<_, Failure>(Link {
            reports,
            out,
            incoming: incoming.into_inner(),
            kept: first.rules,
        })
    };
    let serve = |link: Link| async move {
        let Link {
            mut reports,
            out,
            mut incoming,
            mut kept,
        } = link;
        let send = async {
            while let (Ok(()), Ok(room)) = (reports.changed().await, out.reserve().await) {
                let next = reports.borrow_and_update().clone();
                room.send(next.encode(Some(&kept)));
                kept = next.rules;
            }
            Ok(())
        };
        let receive = async {
            let mut rules = Vec::new();
            while let Some(message) = incoming.message().await? {
                let mut command = Command::decode(&message.json).ok_or("an unknown command")?;
                match &mut command {
                    Command::Plan(plan) if plan.has_same_rules => plan.rules.clone_from(&rules),
                    Command::Plan(plan) => rules.clone_from(&plan.rules),
                    Command::Restart(_) | Command::Heard | Command::Superseded(_) => {}
                }
                inbox.take(command).await?;
            }
            Ok(())
        };
        tokio::select! {
            ended = send => ended,
            ended = receive => ended,
            why = following.until_foreign(at) => Err(why),
        }
    };
    let candidates = || listed.borrow().contains(&address).then(|| address.clone());
    RECONNECT.run(candidates, connect, serve).await;
}
