//! Which jobs there are, and which worker each is offered to.

mod assignment;
mod continuity;
mod conversions;
mod exchanges;
mod fallbacks;
mod held;
mod plans;
mod readiness;
mod stages;
mod trials;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use self::held::Held;
pub use self::held::{Reason, Shortfall};
pub use self::readiness::{Obstacle, Unready};
use self::trials::{Facts, Trials, WORKERS_BUSY};
use crate::limits::{JOBS_MAX, PULL_LINGER, SETTLES_WITHIN, SILENT_AFTER};
use crate::via::Via;
use crate::wire::{JobId, Report, Role, State, Status};
use crate::{About, Catalog, Kind, Rule};

/// Every origin has one, and edges obey that of the leader.
///
/// 1. Pass on the reports of the edges, and the rules from the API.
/// 2. Call [`Self::set_lead`] and [`Self::schedule`] after that, and a few times a second while it [has rules](Self::has_rules).
/// 3. Before the next report, send each edge its [`Self::plan`] and its [`Self::successors`] if they have changed.
#[derive(Debug, Default)]
pub struct Scheduler {
    edges: BTreeMap<String, Edge>,
    stored: BTreeMap<String, Rule>,
    /// No rule has jobs, because the data is restored and not yet opened.
    is_closed: bool,
    /// Stored rules that have no jobs until an operator starts them.
    paused: BTreeSet<String>,
    /// The streams that no job may send out.
    rehearsed: BTreeSet<String>,
    /// The streams that only their own destinations get.
    private: BTreeSet<String>,
    /// The streams whose poster must be on air, each with the time of that request.
    starting_soon: BTreeMap<String, u64>,
    catalog: Catalog,
    /// Counts the changes of the catalog's rules.
    rules_version: u64,
    jobs: BTreeMap<JobId, Job>,
    /// Jobs that are wanted, and that a limit or a back-off keeps from starting.
    held: BTreeMap<JobId, Held>,
    memos: fallbacks::Memos,
    trials: Trials,
    /// See [`Plan::served`](crate::wire::Plan::served).
    served: BTreeSet<String>,
    /// Jobs that were ended, and that their workers still report.
    ending: BTreeSet<JobId>,
    /// Jobs whose rule has left with the last edge that had it: that edge, and when the scheduler noticed.
    orphans: BTreeMap<JobId, (String, Option<Instant>)>,
    /// The edge of each stream's publisher.
    publishers: BTreeMap<String, String>,
    /// When this origin last said that it leads; `None` if it follows.
    led: Option<Instant>,
}

#[derive(Debug)]
struct Edge {
    report: Report,
    heard: Instant,
    is_silent: bool,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct Job {
    /// Its worker, or why it has none.
    worker: Result<String, String>,
    /// The next worker of an exchange.
    standby: Option<String>,
    /// When the job replaced another one of its rule, or when the roles of an exchange last changed.
    changed: Option<Instant>,
    /// When the offer last moved to a worker because that worker reported the lease.
    followed: Option<Instant>,
    /// Since when the job stays with a worker that does not answer. See [`Scheduler::stranded`].
    stranded: Option<Instant>,
    /// When a pull on demand last had viewers.
    demanded: Instant,
    via: Via,
    /// Whether the last decision had the job, or a worker has it from another leader.
    is_known: bool,
    /// See [`Offer::is_for_viewers`](crate::wire::Offer::is_for_viewers).
    is_for_viewers: bool,
    /// Whether it is a pull on demand under a pattern.
    is_named_by_viewer: bool,
    has_delivered: bool,
    rungs: Vec<String>,
    /// For a [trial](trials): the trials that a worker may have, this one included.
    trial: Option<usize>,
}

/// A job, for operators.
#[derive(Clone, Copy, Debug)]
pub struct Listed<'a> {
    /// The job.
    pub id: &'a JobId,
    /// Its worker, or why it has none.
    pub worker: Result<&'a str, &'a str>,
    /// The worker's last report of it.
    pub status: Option<&'a Status>,
    /// Whether a limit or a back-off keeps the job from starting. `status` then has the reason.
    pub is_held: bool,
}

/// The jobs that an edge has been given.
#[derive(Clone, Copy, Debug, Default)]
struct Load {
    transcodes: usize,
    trials: usize,
    all: usize,
}

/// The report about each job that counts, with its edge.
type Reported<'a> = BTreeMap<&'a JobId, (&'a Edge, &'a Status)>;

impl Scheduler {
    /// An edge has reported.
    pub fn handle_report(&mut self, mut report: Report, now: Instant) {
        if let Some(edge) = self.edges.get_mut(&report.edge)
            && report.has_same_rules
        {
            report.rules = std::mem::take(&mut edge.report.rules);
        }
        report.rules.append(&mut report.fallbacks);
        for (name, stream) in std::mem::take(&mut report.exchanges) {
            let about = About::exchange(&name, &stream);
            report.rules.insert(name, about);
        }
        self.orphans.retain(|_, (edge, _)| *edge != report.edge);
        let (heard, is_silent) = (now, false);
        self.edges.insert(
            report.edge.clone(),
            Edge {
                report,
                heard,
                is_silent,
            },
        );
    }

    /// The link to an edge has ended.
    pub fn handle_gone(&mut self, edge: &str) {
        let Some(Edge { report, .. }) = self.edges.remove(edge) else {
            return;
        };
        let own = self
            .jobs
            .keys()
            .filter(|id| report.rules.contains_key(&id.rule));
        self.orphans
            .extend(own.map(|id| (id.clone(), (report.edge.clone(), None))));
    }

    /// The jobs that have ended within this time because the last edge with their rule has gone, each with that edge.
    pub fn orphans(
        &mut self,
        within: Duration,
        now: Instant,
    ) -> impl Iterator<Item = (&JobId, &str)> {
        self.orphans
            .retain(|_, (_, since)| since.is_none_or(|since| now < since + within));
        self.orphans
            .iter()
            .map(|(id, (edge, _))| (id, edge.as_str()))
    }

    /// Sets the rules from the API.
    pub fn set_stored(&mut self, rules: impl IntoIterator<Item = Rule>) {
        self.stored = rules
            .into_iter()
            .map(|it| (it.about.name.clone(), it))
            .collect();
    }

    /// Sets the rules from the API that are paused.
    pub fn set_paused(&mut self, names: impl IntoIterator<Item = String>) {
        self.paused = names.into_iter().collect();
    }

    /// Sets whether the data is restored and not yet opened.
    pub const fn set_closed(&mut self, is_closed: bool) {
        self.is_closed = is_closed;
    }

    /// Whether a rule is paused. A rule of a configuration never is.
    #[must_use]
    pub fn is_paused(&self, name: &str) -> bool {
        self.paused.contains(name) && !self.is_configured(name)
    }

    /// Whether there is anything to schedule.
    #[must_use]
    pub fn has_rules(&self) -> bool {
        let is_configured = self.edges.values().any(|it| !it.report.rules.is_empty());
        is_configured
            || !self.stored.is_empty()
            || !self.starting_soon.is_empty()
            || !self.conversion_rules().is_empty()
    }

    /// Decides which jobs there are, and their workers. `published` has the paths of all streams with a publisher.
    pub fn schedule(&mut self, published: &BTreeSet<String>, now: Instant) {
        let mut rules: BTreeMap<&str, &About> = BTreeMap::new();
        for edge in self.edges.values_mut() {
            edge.is_silent = now >= edge.heard + SILENT_AFTER;
        }
        let mut replaced = BTreeMap::<&str, u64>::new();
        for Edge { report, .. } in self.edges.values() {
            for name in &report.replaced {
                let at = replaced.entry(name).or_default();
                *at = report.loaded_ms.max(*at);
            }
        }
        // A key may also be changed back, so the edge that has loaded its rules last decides.
        let configured = self.edges.values().flat_map(|Edge { report, .. }| {
            let is_current = |it: &&About| {
                replaced
                    .get(it.name.as_str())
                    .is_none_or(|at| *at < report.loaded_ms)
            };
            report.rules.values().filter(is_current)
        });
        let (stored, built_in) = (self.stored.values(), self.conversion_rules());
        for about in configured.chain(stored.map(|it| &it.about).chain(&built_in)) {
            rules.entry(&about.name).or_insert(about);
        }
        if !self.catalog.rules.iter().eq(rules.values().copied()) {
            self.catalog.rules = rules.values().map(|it| (*it).clone()).collect();
            self.rules_version += 1;
        }
        self.orphans.retain(|id, (_, since)| {
            since.get_or_insert(now);
            !rules.contains_key(id.rule.as_str()) && !replaced.contains_key(id.rule.as_str())
        });
        while self.orphans.len() > JOBS_MAX {
            self.orphans.pop_last();
        }
        self.decide(published, now);
    }

    /// An operator restarts the jobs of a rule. Names that have failed are tried again without their back-off.
    pub fn restart(&mut self, rule: &str) {
        self.trials.forget(rule);
    }

    /// Decides about the jobs of the catalog's rules.
    fn decide(&mut self, published: &BTreeSet<String>, now: Instant) {
        self.catalog.starting_soon = self.starts();
        self.keep_memos(now);
        let mut trials = std::mem::take(&mut self.trials);
        let (reported, viewers) = (self.reported(), self.viewers());
        let mut jobs = self.wanted(published, &reported, now);
        let is_worker = |it: &&Edge| it.report.is_worker && !it.is_silent;
        let facts = Facts {
            reported: &reported,
            viewers: &viewers,
            workers: self.edges.values().filter(is_worker).count(),
            now,
        };
        let mut held = trials.admit(&mut jobs, &facts);
        self.mark_consequences(&mut jobs);
        held::limit(&mut jobs, &mut held);
        let loads = self.assign(&mut jobs, &reported, now);
        self.assign_exchanges(&mut jobs, loads, now);
        let is_crowded_out =
            |_: &JobId, job: &mut Job| job.worker.as_ref().is_err_and(|why| why == WORKERS_BUSY);
        for (id, _) in jobs.extract_if(.., is_crowded_out) {
            held.insert(id.clone(), Held::new(&id, Reason::Trials, WORKERS_BUSY));
        }
        let is_ending = |id: &&JobId| !jobs.contains_key(*id) && reported.contains_key(*id);
        let ending = self
            .jobs
            .keys()
            .chain(&self.ending)
            .filter(is_ending)
            .cloned()
            .collect();
        let has_job: BTreeSet<_> = jobs.keys().map(|id| id.stream.as_str()).collect();
        let served = (viewers.keys())
            .filter(|path| has_job.contains(**path) || published.contains(**path))
            .map(|path| (*path).to_owned())
            .collect();
        (self.ending, self.served) = (ending, served);
        (self.jobs, self.held, self.trials) = (jobs, held, trials);
        (self.catalog.unserved, self.catalog.failing) = (self.unserved(), self.failing());
        (self.catalog.unconverted, self.catalog.converted) = (self.unconverted(), self.converted());
        self.catalog.on_fallback = self.on_fallback();
    }

    /// Changes whenever [`Self::rules`] does.
    #[must_use]
    pub const fn rules_version(&self) -> u64 {
        self.rules_version
    }

    /// All rules.
    #[must_use]
    pub fn rules(&self) -> &[About] {
        &self.catalog.rules
    }

    /// Whether the configuration of an edge has a rule with this name. It hides one from the API.
    #[must_use]
    pub fn is_configured(&self, name: &str) -> bool {
        self.edges
            .values()
            .any(|it| it.report.rules.contains_key(name))
    }

    /// The edges that report a job of this rule, and whether each is silent.
    pub fn runners<'a>(&'a self, rule: &'a str) -> impl Iterator<Item = (&'a str, bool)> {
        let runs = move |it: &&Edge| it.report.jobs.iter().any(|job| job.id.rule == rule);
        self.edges
            .values()
            .filter(runs)
            .map(|it| (it.report.edge.as_str(), it.is_silent))
    }

    /// Why no edge would run a rule from the API because of its hosts.
    #[must_use]
    pub fn refuses_hosts(&self, about: &About) -> Option<String> {
        let workers = self.edges.values().filter(|it| it.report.is_worker);
        let mut reasons = workers.map(|it| unlisted(&it.report, about));
        let first = reasons.next().unwrap_or_else(|| Some(NO_WORKER.to_owned()));
        first.filter(|_| !about.hosts.is_empty() && reasons.all(|it| it.is_some()))
    }

    /// The host that keeps a rule from running, if a worker would run it once an operator has confirmed that host.
    #[must_use]
    pub fn host_to_confirm<'a>(&self, about: &'a About) -> Option<&'a crate::endpoint::Host> {
        self.refuses_hosts(about)?;
        let mut reports = self.edges.values().map(|it| &it.report);
        let worker = reports.find(|it| it.is_worker && it.takes_confirmed)?;
        about.refused_host(&worker.hosts, true)
    }

    /// All jobs, in the order of their rules.
    #[must_use]
    pub fn list(&self) -> Vec<Listed<'_>> {
        let reported = self.reported();
        let listed = self.jobs.iter().map(|(id, job)| {
            let worker = job.worker.as_deref().map_err(String::as_str);
            let own = reported
                .get(id)
                .filter(|(edge, _)| Ok(edge.report.edge.as_str()) == worker);
            Listed {
                id,
                worker,
                status: own.map(|(_, status)| *status),
                is_held: false,
            }
        });
        let held = self.held.iter().map(|(id, Held { status, .. })| Listed {
            id,
            worker: Err(status.error.as_ref().map_or("", |it| &it.message)),
            status: Some(status),
            is_held: true,
        });
        let mut all: Vec<_> = listed.chain(held).collect();
        all.sort_by_key(|it| it.id);
        all
    }

    /// The streams that viewers ask for, each with the addresses that are known.
    fn viewers(&self) -> BTreeMap<&str, Vec<IpAddr>> {
        let mut all = BTreeMap::<&str, Vec<IpAddr>>::new();
        for Edge { report, .. } in self.edges.values().filter(|it| !it.is_silent) {
            for path in report.demand.keys() {
                let own = report.viewers.get(path).into_iter().flatten();
                all.entry(path).or_default().extend(own);
            }
        }
        all
    }

    fn about(&self, name: &str) -> Option<&About> {
        let rules = &self.catalog.rules;
        rules.get(
            rules
                .binary_search_by(|it| it.name.as_str().cmp(name))
                .ok()?,
        )
    }

    fn stored_rule(&self, name: &str) -> Option<&Rule> {
        self.stored.get(name).filter(|_| !self.is_configured(name))
    }

    /// An edge that answers counts before a silent one, then the newest lease, and then a worker before a standby.
    fn reported(&self) -> Reported<'_> {
        let mut best = Reported::new();
        let rank = |(edge, status): (&Edge, &Status)| {
            (!edge.is_silent, status.epoch, status.role == Role::Worker)
        };
        for edge in self.edges.values() {
            for status in &edge.report.jobs {
                let known = best.entry(&status.id).or_insert((edge, status));
                if rank((edge, status)) > rank(*known) {
                    *known = (edge, status);
                }
            }
        }
        best
    }

    /// The jobs that there should be, without workers.
    fn wanted(
        &self,
        published: &BTreeSet<String>,
        reported: &Reported<'_>,
        now: Instant,
    ) -> BTreeMap<JobId, Job> {
        let (mut demand, mut routes) = (BTreeMap::<&str, Via>::new(), BTreeMap::<&str, Via>::new());
        for report in self
            .edges
            .values()
            .filter(|it| !it.is_silent)
            .map(|it| &it.report)
        {
            for (all, own) in [(&mut demand, &report.demand), (&mut routes, &report.routes)] {
                own.iter()
                    .for_each(|(path, via)| all.entry(path).or_default().merge(via));
            }
        }
        let mut jobs = BTreeMap::new();
        let is_known = |id: &JobId| {
            // The viewers of a pull that was ended may be back before its worker has learned of the end.
            let is_adopted = |(_, status): &(&Edge, &Status)| {
                !self.ending.contains(id)
                    || status.state == State::Running && demand.contains_key(id.stream.as_str())
            };
            self.jobs.contains_key(id) || reported.get(id).is_some_and(is_adopted)
        };
        let named = self.catalog.named_streams();
        let conversions: BTreeSet<_> = self.conversions().collect();
        for about in &self.catalog.rules {
            if self.is_closed || self.is_paused(&about.name) || self.is_off(&about.name) {
                continue;
            }
            let id = |path: &str| JobId {
                rule: about.name.clone(),
                stream: path.to_owned(),
            };
            let of_rule = |id: &&JobId| id.rule == about.name;
            let first = id("");
            let earlier = self
                .jobs
                .range(&first..)
                .map(|(id, _)| id)
                .take_while(of_rule);
            let earlier = earlier.chain(
                reported
                    .range::<JobId, _>(&first..)
                    .map(|(id, _)| *id)
                    .take_while(of_rule),
            );
            let mut paths: BTreeSet<&str> = earlier.map(|id| id.stream.as_str()).collect();
            match (about.kind, about.streams.only()) {
                (Kind::Push | Kind::Pull, Some(only)) => drop(paths.insert(only)),
                (Kind::Exchange, only) => paths.extend(only),
                (Kind::Pull, None) => paths.extend(demand.keys()),
                (Kind::Fallback, _) => paths.extend(
                    published
                        .iter()
                        .chain(self.memos.keys())
                        .chain(self.starting_soon.keys())
                        .map(String::as_str),
                ),
                (Kind::Push | Kind::Renditions | Kind::Conversion, _) => {
                    paths.extend(published.iter().map(String::as_str));
                }
            }
            let is_own = |path: &str| {
                let rule = named.get(&(about.kind, path)).copied();
                rule.or_else(|| self.catalog.rule_for(about.kind, path))
                    .is_some_and(|it| it.name == about.name)
            };
            let mut own: Vec<(JobId, Job)> = Vec::new();
            for path in paths {
                let aligned = (about.kind == Kind::Renditions)
                    .then(|| self.catalog.source_of(path))
                    .flatten();
                if aligned.is_none() && !about.streams.has(path) || self.is_withheld(about, path) {
                    continue;
                }
                let id = id(path);
                // A job outlasts its stream while it waits for the publisher, or sends the last frames.
                let is_busy = reported.get(&id).is_some_and(|(edge, status)| {
                    !edge.is_silent && matches!(status.state, State::Connecting | State::Running)
                });
                let is_live = published.contains(path) || is_busy;
                let is_converted = conversions.contains(&id);
                let is_asked = demand.contains_key(path) && about.kind != Kind::Conversion;
                let before = self.jobs.get(&id).filter(|_| !is_asked && !is_converted);
                let demanded = before.map_or(now, |it| it.demanded);
                let is_wanted = match (about.kind, aligned) {
                    (Kind::Push, _) => is_live,
                    (Kind::Exchange, _) => true,
                    // Players stay with their variant, so the job goes on when the next encoder needs no conversion.
                    (Kind::Conversion, _) if about.name == crate::conversion::FOR_BROWSERS => {
                        is_live && (is_converted || is_known(&id)) && self.catalog.may_convert(path)
                    }
                    (Kind::Conversion, _) => {
                        is_live && (is_converted || is_known(&id)) && now < demanded + PULL_LINGER
                    }
                    (Kind::Fallback, _) => self.wants_fallback(&id, is_live),
                    (Kind::Renditions, Some((rule, source, _))) => {
                        rule.name == about.name
                            && is_live
                            && (is_busy || published.contains(source))
                    }
                    (Kind::Renditions, None) => is_live && about.needs_ffmpeg && is_own(path),
                    (Kind::Pull, _) if !about.on_demand => is_own(path),
                    (Kind::Pull, _) if is_known(&id) => {
                        now < demanded + PULL_LINGER && is_own(path)
                    }
                    (Kind::Pull, _) => demand.contains_key(path) && !is_live && is_own(path),
                };
                if is_wanted {
                    let via = if about.kind == Kind::Pull {
                        &demand
                    } else {
                        &routes
                    };
                    // A pull that outlasts its demand keeps its hops. Otherwise it would start the pull that has started it.
                    let lingering = before
                        .filter(|_| about.kind == Kind::Pull)
                        .map(|it| &it.via);
                    let via = via.get(path).or(lingering).cloned().unwrap_or_default();
                    let has_delivered = self.jobs.get(&id).is_some_and(|it| it.has_delivered)
                        || (reported.get(&id))
                            .is_some_and(|(_, it)| it.state == State::Running || it.bytes > 0);
                    own.push((
                        id.clone(),
                        Job {
                            is_known: is_known(&id),
                            is_for_viewers: about.on_demand,
                            is_named_by_viewer: about.is_pulled_by_name(),
                            has_delivered,
                            rungs: self.rungs(&id, reported),
                            trial: None,
                            worker: Err(String::new()),
                            standby: None,
                            changed: None,
                            stranded: None,
                            followed: before.and_then(|it| it.followed),
                            demanded,
                            via,
                        },
                    ));
                }
            }
            if about.is_single {
                let before = self
                    .jobs
                    .range(&first..)
                    .next()
                    .filter(|(id, _)| of_rule(id));
                let settling = before
                    .filter(|(_, it)| it.is_settling(now))
                    .map(|(id, _)| id);
                own.sort_by_key(|(id, _)| {
                    (
                        settling != Some(id),
                        !reported.contains_key(id),
                        !is_known(id),
                    )
                });
                own.truncate(1);
                if let (Some((id, job)), Some((earlier, it))) = (own.first_mut(), before) {
                    job.changed = if id == earlier { it.changed } else { Some(now) };
                }
            }
            jobs.extend(own);
        }
        jobs
    }
}

impl Job {
    /// Whether reports may predate its last change. Adopting them would undo the change, and the reports of the change
    /// would undo that, without end.
    fn is_settling(&self, now: Instant) -> bool {
        self.changed.is_some_and(|at| now < at + SETTLES_WITHIN)
    }

    /// Whether its offer has just followed a lease. The worker that lost the offer may still report the lease, and following
    /// that report, too, would pass the job between the two workers without end.
    fn has_just_followed(&self, now: Instant) -> bool {
        self.followed.is_some_and(|at| now < at + SETTLES_WITHIN)
    }

    /// The role of its worker and of its standby.
    fn role_of(&self, edge: &str) -> Option<Role> {
        if self.worker.as_deref() == Ok(edge) {
            return Some(Role::Worker);
        }
        (self.standby.as_deref() == Some(edge)).then_some(Role::Standby)
    }
}

const NO_WORKER: &str = "no edge with jobs.worker = true answers";

fn unlisted(report: &Report, about: &About) -> Option<String> {
    let host = about.refused_host(&report.hosts, report.takes_confirmed)?;
    Some(format!(
        "{host} is not in jobs.hosts of any worker: add it to that list in the workers' configuration"
    ))
}
