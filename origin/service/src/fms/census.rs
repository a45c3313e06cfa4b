//! Figures of the whole cluster: all edges and all origins are asked at the same time.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fabric::v1::apps_client::AppsClient;
use fabric::v1::edge_question::Act;
use fabric::v1::{
    AppLine, AppsQuery, AppsReport, EdgeAnswer, EdgeQuestion, InstanceFigures, InstanceState,
    Machine, ScriptFigures,
};
use model::AppInstance;
use node::metrics::Metrics;
use node::origins::{Call, Origin, ask_all};
use node::task::boxed;
use parking_lot::Mutex;
use tonic::Status;

use super::witnesses::Witnesses;
use hub::Hub;
use origin_apps::Apps;
use origin_raft::RaftHandle;

/// How long origins may take.
const PATIENCE: Duration = Duration::from_secs(3);

/// Knows whom to ask. Clones are the same.
#[derive(Clone)]
pub struct Cluster(Arc<Inner>);

struct Inner {
    raft: RaftHandle,
    hub: Arc<Hub>,
    apps: Apps,
    metrics: Metrics,
    witnesses: Witnesses,
    /// What was transferred before, to tell how fast it is. The newest is the last.
    before: Mutex<VecDeque<Sample>>,
}

/// The answers of a moment.
pub(super) struct Census {
    pub(crate) edges: BTreeMap<String, EdgeAnswer>,
    pub(crate) origins: Vec<AppsReport>,
    /// Servers that run and have not answered, such as those of an earlier release.
    pub(crate) silent: Vec<String>,
    pub(crate) at: Instant,
}

/// What was transferred until a moment.
#[derive(Clone)]
struct Sample {
    at: Instant,
    /// Bytes in and out of each instance.
    bytes: HashMap<String, (u64, u64)>,
    cpu_seconds: f64,
}

/// What has happened since an earlier moment.
pub(super) struct Since {
    before: Sample,
    now: Sample,
}

/// Moments that are kept.
const SAMPLES_MAX: usize = 4;

/// Speeds are measured over at least this time, and at most [`LONGEST`].
const SHORTEST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(120);

/// How long the first question waits to measure speeds.
const FIRST: Duration = Duration::from_millis(500);

impl Cluster {
    pub fn new(
        (raft, hub): (RaftHandle, Arc<Hub>),
        (apps, witnesses): (Apps, Witnesses),
        metrics: Metrics,
    ) -> Self {
        Self(Arc::new(Inner {
            raft,
            hub,
            apps,
            metrics,
            witnesses,
            before: Mutex::default(),
        }))
    }

    pub(super) fn raft(&self) -> &RaftHandle {
        &self.0.raft
    }

    pub(super) fn apps(&self) -> &Apps {
        &self.0.apps
    }

    /// Asks all edges. Names those that do not answer, too.
    pub(super) async fn edges(
        &self,
        question: &EdgeQuestion,
    ) -> (BTreeMap<String, EdgeAnswer>, Vec<String>) {
        let answers = self.0.witnesses.ask(question).await;
        let linked = self.0.hub.links().edges();
        let linked = linked.keys().map(|edge| edge.as_str().to_owned());
        let silent = linked.filter(|edge| !answers.contains_key(edge)).collect();
        (answers, silent)
    }

    /// Everything that edges and origins count.
    pub(super) async fn census(&self, question: EdgeQuestion) -> Census {
        let ((edges, mut silent), (mut origins, missing)) =
            tokio::join!(self.edges(&question), self.reports());
        silent.extend(missing);
        origins.push(AppsReport {
            metrics: self.0.metrics.brief().await,
            machine: Some(machine()),
            lines: Vec::new(),
            ..self.0.apps.report(u64::MAX)
        });
        Census {
            edges,
            origins,
            silent,
            at: Instant::now(),
        }
    }

    /// The same, with what has changed since an earlier moment. The first question takes some time.
    pub(super) async fn measured(&self) -> (Census, Since) {
        let question = EdgeQuestion {
            metrics: true,
            ..EdgeQuestion::default()
        };
        let mut census = self.census(question.clone()).await;
        let mut now = Sample::of(&census);
        let before = match self.before(&now) {
            Some(before) => before,
            None => {
                tokio::time::sleep(FIRST).await;
                census = self.census(question).await;
                std::mem::replace(&mut now, Sample::of(&census))
            }
        };
        (census, Since { before, now })
    }

    /// The newest earlier moment that is long enough ago. This one is kept for later.
    fn before(&self, now: &Sample) -> Option<Sample> {
        let mut samples = self.0.before.lock();
        let age = |sample: &Sample| now.at.saturating_duration_since(sample.at);
        samples.retain(|sample| age(sample) <= LONGEST);
        let before = samples.iter().rev().find(|sample| age(sample) >= SHORTEST);
        let before = before.cloned();
        if samples.back().is_none_or(|last| age(last) >= SHORTEST) {
            samples.push_back(now.clone());
        }
        if samples.len() > SAMPLES_MAX {
            samples.pop_front();
        }
        before
    }

    /// Calls all other origins. `ask` gets each one's name.
    pub(super) async fn ask_others<T: Send + 'static>(
        &self,
        ask: impl Fn(&str, AppsClient<Origin>) -> Call<'static, T>,
    ) -> Vec<(String, Result<T, Status>)> {
        let answers = ask_all(self.0.raft.others().await, PATIENCE, move |origin| {
            let client = AppsClient::new(origin.clone());
            ask(
                origin.name(),
                client.max_decoding_message_size(fabric::GRPC_MESSAGE_MAX),
            )
        });
        answers.await
    }

    /// What scripts have said since the last question; `last` has the newest line of each origin.
    pub(super) async fn lines(&self, last: &mut BTreeMap<String, u64>) -> Vec<AppLine> {
        let after = |origin: &str| last.get(origin).copied().unwrap_or_default();
        let own = self.0.apps.report(after(self.0.apps.origin()));
        let others = self.ask_others(|name, mut client| {
            let query = AppsQuery {
                after: after(name),
                metrics: false,
            };
            boxed(async move { client.report(query).await })
        });
        // An origin that does not answer keeps its position, so its lines follow later.
        let others = others.await.into_iter().flat_map(|(_, it)| it);
        let reports = std::iter::once(own).chain(others.map(tonic::Response::into_inner));
        let mut lines = Vec::new();
        for report in reports {
            last.insert(report.origin, report.last);
            lines.extend(report.lines);
        }
        lines
    }

    /// The reports of the other origins, and the names of those without one.
    async fn reports(&self) -> (Vec<AppsReport>, Vec<String>) {
        let query = AppsQuery {
            after: u64::MAX,
            metrics: true,
        };
        let answers =
            self.ask_others(|_, mut client| boxed(async move { client.report(query).await }));
        let (mut reports, mut silent) = (Vec::new(), Vec::new());
        for (name, answer) in answers.await {
            match answer {
                Ok(report) => reports.push(report.into_inner()),
                Err(_) => silent.push(name),
            }
        }
        (reports, silent)
    }
}

/// The machine that this process runs on.
pub fn machine() -> Machine {
    let node::process::Machine { id, cpus, memory } = node::process::machine();
    Machine {
        id,
        cpus,
        memory,
        pid: std::process::id(),
    }
}

/// A question that lists clients.
pub(super) fn listing(at: &AppInstance, client: &str) -> EdgeQuestion {
    EdgeQuestion {
        app: at.app.to_string(),
        instance: at.instance.to_string(),
        client: client.to_owned(),
        metrics: false,
        act: Some(Act::List(true)),
        sessions: None,
    }
}

impl Census {
    /// What the edges count of each instance, with its path.
    pub(super) fn instances(&self) -> impl Iterator<Item = (String, &InstanceFigures)> {
        let figures = self.edges.values().flat_map(|edge| &edge.instances);
        figures.filter_map(|figures| {
            let at = figures.at.as_ref()?;
            Some((format!("{}/{}", at.app, at.instance), figures))
        })
    }

    /// The instances whose scripts run.
    pub(super) fn scripts(&self) -> impl Iterator<Item = String> {
        let apps = self.origins.iter().flat_map(|origin| &origin.apps);
        apps.flat_map(|app| {
            let instances = app.instances.iter();
            instances.map(move |instance| format!("{}/{}", app.name, instance.name))
        })
    }

    /// How busy the script of an instance is. It runs at one origin.
    pub(super) fn script(&self, at: &AppInstance) -> Option<&ScriptFigures> {
        let mut apps = self.origins.iter().flat_map(|origin| &origin.apps);
        apps.find_map(|app| {
            let is_it = |it: &&InstanceState| it.name == at.instance.as_str();
            let instance = app.instances.iter().find(is_it);
            instance
                .filter(|_| app.name == at.app.as_str())?
                .script
                .as_ref()
        })
    }

    /// The metrics of each process.
    fn metrics(&self) -> impl Iterator<Item = &str> {
        let edges = self.edges.values().map(|edge| &*edge.metrics);
        edges.chain(self.origins.iter().map(|origin| &*origin.metrics))
    }

    /// The sum of a metric over all processes, of the series whose labels have this text.
    pub(super) fn sum(&self, name: &str, label: &str) -> f64 {
        let lines = self.metrics().flat_map(str::lines);
        let values = lines.filter_map(|line| value(line, name, label));
        values.sum()
    }

    /// The machines, each once.
    pub(super) fn machines(&self) -> BTreeMap<&str, &Machine> {
        let edges = self.edges.values().filter_map(|edge| edge.machine.as_ref());
        let origins = self.origins.iter().filter_map(|it| it.machine.as_ref());
        let machines = edges.chain(origins);
        machines.map(|machine| (&*machine.id, machine)).collect()
    }

    /// When the first of the processes began that run now, in seconds since 1970.
    pub(super) fn began(&self) -> Option<f64> {
        let name = "process_start_time_seconds";
        let lines = self.metrics().flat_map(str::lines);
        let times = lines.filter_map(|line| value(line, name, ""));
        times.min_by(f64::total_cmp)
    }
}

/// Whether an instance is meant by `live/room1`, by `live/` for all of an application, or by nothing for all.
pub(super) fn covers(scope: &str, path: &str) -> bool {
    scope.is_empty() || path == scope || scope.ends_with('/') && path.starts_with(scope)
}

/// The value in a line of the text format, if it is of this metric and its labels have this text.
fn value(line: &str, name: &str, label: &str) -> Option<f64> {
    let rest = line.strip_prefix(name)?;
    let (labels, value) = rest.rsplit_once(' ')?;
    let is_it = labels.is_empty() || labels.starts_with('{');
    (is_it && labels.contains(label)).then(|| value.parse().ok())?
}

impl Sample {
    fn of(census: &Census) -> Self {
        let mut bytes = HashMap::<String, (u64, u64)>::new();
        for (path, figures) in census.instances() {
            let traffic = figures.traffic.unwrap_or_default();
            let sum = bytes.entry(path).or_default();
            *sum = (sum.0 + traffic.bytes_in, sum.1 + traffic.bytes_out);
        }
        Self {
            at: census.at,
            bytes,
            cpu_seconds: census.sum("process_cpu_seconds_total", ""),
        }
    }
}

impl Since {
    /// Bytes per second in and out of these instances.
    #[allow(clippy::cast_precision_loss, reason = "a speed is no exact number")]
    pub(super) fn speed(&self, scope: &str) -> (f64, f64) {
        let mut sum = (0, 0);
        for (instance, now) in &self.now.bytes {
            if let Some(before) = self.before.bytes.get(instance)
                && covers(scope, instance)
            {
                // Counts begin again with the process of an edge.
                sum.0 += now.0.saturating_sub(before.0);
                sum.1 += now.1.saturating_sub(before.1);
            }
        }
        let seconds = self.seconds();
        (
            (sum.0 as f64 / seconds).round(),
            (sum.1 as f64 / seconds).round(),
        )
    }

    /// Processors in use by all processes.
    pub(super) fn cpus(&self) -> f64 {
        (self.now.cpu_seconds - self.before.cpu_seconds).max(0.0) / self.seconds()
    }

    fn seconds(&self) -> f64 {
        (self.now.at - self.before.at).as_secs_f64().max(0.001)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_found_by_name_and_label() {
        let line = "selvage_connections_total{protocol=\"rtmp\"} 12";
        assert_eq!(value(line, "selvage_connections_total", ""), Some(12.0));
        assert_eq!(
            value(line, "selvage_connections_total", "\"rtmp\""),
            Some(12.0)
        );
        assert_eq!(value(line, "selvage_connections_total", "\"rtmps\""), None);
        assert_eq!(value(line, "selvage_connections", ""), None);
        assert_eq!(
            value(
                "process_cpu_seconds_total 1.5",
                "process_cpu_seconds_total",
                ""
            ),
            Some(1.5)
        );
    }
}
