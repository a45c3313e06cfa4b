//! Which jobs there are, and which worker each is offered to.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use crate::limits::{JOBS_MAX, PULL_LINGER, SILENT_AFTER};
use crate::via::Via;
use crate::wire::{JobId, Offer, Plan, Report, State, Status};
use crate::{About, Catalog, Kind, Rule};

/// Every origin has one, and edges obey that of the leader.
///
/// 1. Pass on the reports of the edges, and the rules from the API.
/// 2. Call [`Self::schedule`] after that, and a few times a second while it [has rules](Self::has_rules).
/// 3. Send each edge its [`Self::plan`] when that has changed.
#[derive(Debug, Default)]
pub struct Scheduler {
    edges: BTreeMap<String, Edge>,
    stored: BTreeMap<String, Rule>,
    catalog: Catalog,
    jobs: BTreeMap<JobId, Job>,
    /// Jobs that were ended, and that their workers still report.
    ending: BTreeSet<JobId>,
}

#[derive(Debug)]
struct Edge {
    report: Report,
    heard: Instant,
    is_silent: bool,
}

#[derive(Debug)]
struct Job {
    /// Its worker, or why it has none.
    worker: Result<String, String>,
    /// When a pull on demand last had viewers.
    demanded: Instant,
    via: Via,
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
}

/// The report about each job that counts, with its edge.
type Reported<'a> = BTreeMap<&'a JobId, (&'a Edge, &'a Status)>;

impl Scheduler {
    /// An edge has reported.
    pub fn handle_report(&mut self, report: Report, now: Instant) {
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
        self.edges.remove(edge);
    }

    /// Sets the rules from the API.
    pub fn set_stored(&mut self, rules: impl IntoIterator<Item = Rule>) {
        self.stored = rules
            .into_iter()
            .map(|it| (it.about.name.clone(), it))
            .collect();
    }

    /// Whether there is anything to schedule.
    #[must_use]
    pub fn has_rules(&self) -> bool {
        !self.stored.is_empty() || self.edges.values().any(|it| !it.report.rules.is_empty())
    }

    /// Decides which jobs there are, and their workers. `published` has the paths of all streams with a publisher.
    pub fn schedule(&mut self, published: &BTreeSet<String>, now: Instant) {
        let mut rules: BTreeMap<&str, &About> = BTreeMap::new();
        for edge in self.edges.values_mut() {
            edge.is_silent = now >= edge.heard + SILENT_AFTER;
        }
        let configured = self.edges.values().flat_map(|it| it.report.rules.values());
        for about in configured.chain(self.stored.values().map(|it| &it.about)) {
            rules.entry(&about.name).or_insert(about);
        }
        if !self.catalog.rules.iter().eq(rules.values().copied()) {
            self.catalog.rules = rules.values().map(|it| (*it).clone()).collect();
        }
        let reported = self.reported();
        let mut jobs = self.wanted(published, &reported, now);
        self.assign(&mut jobs, &reported);
        let is_ending = |id: &&JobId| !jobs.contains_key(*id) && reported.contains_key(*id);
        let ending = self
            .jobs
            .keys()
            .chain(&self.ending)
            .filter(is_ending)
            .cloned()
            .collect();
        let is_unserved = |(id, job): &(&JobId, &Job)| {
            job.worker.is_err()
                && self
                    .about(&id.rule)
                    .is_some_and(|it| it.kind == Kind::Renditions)
        };
        self.catalog.unserved = jobs
            .iter()
            .filter(is_unserved)
            .map(|(id, _)| id.stream.clone())
            .collect();
        self.ending = ending;
        self.jobs = jobs;
    }

    /// What an edge is told. A silent edge keeps what it has: it may only be this origin that was paused.
    #[must_use]
    pub fn plan(&self, edge: &str, cluster: u64) -> Plan {
        let silent = self.edges.get(edge).filter(|it| it.is_silent);
        let kept: BTreeSet<_> = silent
            .iter()
            .flat_map(|it| &it.report.jobs)
            .map(|it| &it.id)
            .collect();
        let is_own =
            |(id, job): &(&JobId, &Job)| job.worker.as_deref() == Ok(edge) || kept.contains(id);
        let offers = self.jobs.iter().filter(is_own).map(|(id, job)| Offer {
            id: id.clone(),
            stored: self.stored_rule(&id.rule).map(|it| it.definition.clone()),
            via: job.via.clone(),
        });
        Plan {
            cluster,
            rules: self.catalog.rules.clone(),
            unserved: self.catalog.unserved.clone(),
            offers: offers.collect(),
        }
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

    /// Why no edge would run a rule from the API because of its hosts.
    #[must_use]
    pub fn refuses_hosts(&self, about: &About) -> Option<String> {
        let workers = self.edges.values().filter(|it| it.report.is_worker);
        let mut reasons = workers.map(|it| unlisted(&it.report, about));
        let first = reasons.next().unwrap_or_else(|| Some(NO_WORKER.to_owned()));
        first.filter(|_| !about.hosts.is_empty() && reasons.all(|it| it.is_some()))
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
            }
        });
        listed.collect()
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

    /// An edge that answers counts before a silent one, and then the newest lease.
    fn reported(&self) -> Reported<'_> {
        let mut best = Reported::new();
        let rank = |(edge, status): (&Edge, &Status)| (!edge.is_silent, status.epoch);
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
            self.jobs.contains_key(id) || (reported.contains_key(id) && !self.ending.contains(id))
        };
        for about in &self.catalog.rules {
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
                (Kind::Pull, None) => paths.extend(demand.keys()),
                (Kind::Push | Kind::Renditions, _) => {
                    paths.extend(published.iter().map(String::as_str));
                }
            }
            let is_own = |path: &str| {
                self.catalog
                    .rule_for(about.kind, path)
                    .is_some_and(|it| it.name == about.name)
            };
            let mut own: Vec<(JobId, Job)> = Vec::new();
            for path in paths {
                let aligned = (about.kind == Kind::Renditions)
                    .then(|| self.catalog.source_of(path))
                    .flatten();
                if aligned.is_none() && !about.streams.has(path) {
                    continue;
                }
                let id = id(path);
                // A job outlasts its stream while it waits for the publisher, or sends the last frames.
                let is_busy = reported.get(&id).is_some_and(|(edge, status)| {
                    !edge.is_silent && matches!(status.state, State::Connecting | State::Running)
                });
                let is_live = published.contains(path) || is_busy;
                let before = self.jobs.get(&id).filter(|_| !demand.contains_key(path));
                let demanded = before.map_or(now, |it| it.demanded);
                let is_wanted = match (about.kind, aligned) {
                    (Kind::Push, _) => is_live,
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
                    own.push((
                        id,
                        Job {
                            worker: Err(String::new()),
                            demanded,
                            via,
                        },
                    ));
                }
            }
            if about.is_single {
                own.sort_by_key(|(id, _)| (!reported.contains_key(id), !is_known(id)));
                own.truncate(1);
            }
            jobs.extend(own);
        }
        // Beyond the limit, running jobs stay.
        let mut room = JOBS_MAX.saturating_sub(jobs.keys().filter(|id| is_known(id)).count());
        jobs.retain(|id, _| {
            is_known(id) || room.checked_sub(1).inspect(|less| room = *less).is_some()
        });
        jobs
    }

    /// A job stays where it has its lease, or else where it was offered. Others go to the worker with the fewest jobs.
    fn assign(&self, jobs: &mut BTreeMap<JobId, Job>, reported: &Reported<'_>) {
        // Transcodes and all jobs of each edge.
        let mut loads: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for is_first_pass in [true, false] {
            for (id, job) in jobs.iter_mut().filter(|(_, job)| job.worker.is_err()) {
                let Some(about) = self.about(&id.rule) else {
                    continue;
                };
                let needs_ffmpeg = about.needs_ffmpeg
                    && self
                        .catalog
                        .source_of(&id.stream)
                        .is_none_or(|_| about.kind != Kind::Renditions);
                let is_transcode = needs_ffmpeg && about.renditions.is_transcoded();
                let is_stored = self.stored_rule(&id.rule).is_some();
                let load = |edge: &Edge| {
                    loads
                        .get(edge.report.edge.as_str())
                        .copied()
                        .unwrap_or_default()
                };
                // The reason of the edge that comes closest is the most useful one.
                let refusal = |edge: &Edge| {
                    let (report, name) = (&edge.report, &edge.report.edge);
                    if !report.is_worker || edge.is_silent {
                        Some((0, NO_WORKER.to_owned()))
                    } else if !is_stored && !report.rules.contains_key(&id.rule) {
                        Some((1, "no worker has this rule in its configuration".to_owned()))
                    } else if let Some(why) = unlisted(report, about).filter(|_| is_stored) {
                        Some((2, why))
                    } else if let Some(why) = report.lacks_ffmpeg.as_ref().filter(|_| needs_ffmpeg)
                    {
                        Some((3, format!("{name}: {why}")))
                    } else if is_transcode && load(edge).0 >= report.transcodes {
                        Some((
                            4,
                            "all workers transcode as many streams as jobs.transcodes allows"
                                .to_owned(),
                        ))
                    } else {
                        None
                    }
                };
                let is_able = |edge: &&Edge| refusal(edge).is_none();
                let chosen = if is_first_pass {
                    let running = reported.get(id);
                    let holder = running
                        .filter(|(_, status)| status.epoch > 0)
                        .map(|(edge, _)| *edge);
                    let offered = self
                        .jobs
                        .get(id)
                        .and_then(|it| self.edges.get(it.worker.as_ref().ok()?));
                    [holder, offered, running.map(|(edge, _)| *edge)]
                        .into_iter()
                        .flatten()
                        .find(is_able)
                } else {
                    let weight =
                        |edge: &&Edge| (if is_transcode { load(edge).0 } else { 0 }, load(edge).1);
                    self.edges.values().filter(is_able).min_by_key(weight)
                };
                if let Some(edge) = chosen {
                    let load = loads.entry(&edge.report.edge).or_default();
                    *load = (load.0 + usize::from(is_transcode), load.1 + 1);
                    job.worker = Ok(edge.report.edge.clone());
                } else if !is_first_pass {
                    let closest = self.edges.values().filter_map(refusal).max();
                    job.worker = Err(closest.map_or_else(|| NO_WORKER.to_owned(), |(_, why)| why));
                }
            }
        }
    }
}

const NO_WORKER: &str = "no edge with jobs.worker = true answers";

fn unlisted(report: &Report, about: &About) -> Option<String> {
    let host = about.hosts.iter().find(|it| !it.is_in(&report.hosts))?;
    Some(format!("{host} is not in jobs.hosts of any worker"))
}
