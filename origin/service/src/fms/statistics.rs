//! The statistics of the whole cluster, from the reports of all nodes.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fabric::v1::apps_client::AppsClient;
use fabric::v1::clients_question::Act;
use fabric::v1::node_question::Kind;
use fabric::v1::{
    AppLine, AppsQuery, ClientsQuestion, InstanceFigures, InstanceState, Machine, NodeAnswer,
    NodeStatistics, ScriptFigures,
};
use model::AppInstance;
use node::origins::{Call, Origin, ask_all};
use node::task::boxed;
use parking_lot::Mutex;
use reports::{ANSWER_TIMEOUT, Survey, View};
use tonic::Status;

use crate::reports::Reports;
use origin_apps::Apps;
use origin_raft::RaftHandle;

/// Knows whom to ask. Clones are the same.
#[derive(Clone)]
pub struct Cluster(Arc<Inner>);

struct Inner {
    raft: RaftHandle,
    apps: Apps,
    reports: Reports,
    /// What was transferred before, to tell how fast it is. The newest is the last.
    before: Mutex<VecDeque<Sample>>,
}

/// The statistics of the nodes at one moment, in the order of their names.
pub(super) struct Statistics {
    pub(crate) edges: Vec<Arc<NodeStatistics>>,
    pub(crate) origins: Vec<Arc<NodeStatistics>>,
    /// The nodes that have not answered.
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
    pub fn new(raft: RaftHandle, apps: Apps, reports: Reports) -> Self {
        Self(Arc::new(Inner {
            raft,
            apps,
            reports,
            before: Mutex::default(),
        }))
    }

    pub(super) fn raft(&self) -> &RaftHandle {
        &self.0.raft
    }

    pub(super) fn apps(&self) -> &Apps {
        &self.0.apps
    }

    /// Asks all edges about their clients. Names those that do not answer, too.
    pub(super) async fn edges(
        &self,
        question: &ClientsQuestion,
    ) -> (BTreeMap<String, NodeAnswer>, Vec<String>) {
        let question = Kind::Clients(question.clone());
        let answers = self.0.reports.ask_edges(question).await;
        (answers.by_edge, answers.silent)
    }

    /// Everything that edges and origins count.
    pub(super) async fn statistics(&self) -> Statistics {
        Statistics::of(&self.0.reports.view(Survey::STATISTICS).await)
    }

    /// The same, with what has changed since an earlier moment. The first question takes some time.
    pub(super) async fn measured(&self) -> (Statistics, Since) {
        let mut statistics = self.statistics().await;
        let mut now = Sample::of(&statistics);
        let before = match self.before(&now) {
            Some(before) => before,
            None => {
                tokio::time::sleep(FIRST).await;
                statistics = self.statistics().await;
                std::mem::replace(&mut now, Sample::of(&statistics))
            }
        };
        (statistics, Since { before, now })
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
        let answers = ask_all(self.0.raft.others().await, ANSWER_TIMEOUT, move |origin| {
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
            let query = AppsQuery { after: after(name) };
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
}

/// A question that lists clients.
pub(super) fn listing(at: &AppInstance, client: &str) -> ClientsQuestion {
    ClientsQuestion {
        app: at.app.to_string(),
        instance: at.instance.to_string(),
        client: client.to_owned(),
        act: Some(Act::List(true)),
    }
}

impl Statistics {
    fn of(view: &View) -> Self {
        let all = view.edges().chain(view.origins());
        let silent = all.filter(|(_, it)| it.statistics.is_none());
        let edges = view.edges().filter_map(|(_, it)| it.statistics.clone());
        let origins = view
            .nodes
            .values()
            .filter(|it| it.role == reports::Role::Origin);
        Self {
            edges: edges.collect(),
            origins: origins.filter_map(|it| it.statistics.clone()).collect(),
            silent: silent.map(|(name, _)| name.to_owned()).collect(),
            at: Instant::now(),
        }
    }

    /// What the edges count of each instance, with its path.
    pub(super) fn instances(&self) -> impl Iterator<Item = (String, &InstanceFigures)> {
        let figures = self.edges.iter().flat_map(|edge| &edge.instances);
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
        self.edges
            .iter()
            .chain(&self.origins)
            .map(|it| &*it.metrics)
    }

    /// The sum of a metric over all processes, of the series whose labels have this text.
    pub(super) fn sum(&self, name: &str, label: &str) -> f64 {
        let lines = self.metrics().flat_map(str::lines);
        let values = lines.filter_map(|line| value(line, name, label));
        values.sum()
    }

    /// The machines, each once.
    pub(super) fn machines(&self) -> BTreeMap<&str, &Machine> {
        let all = self.edges.iter().chain(&self.origins);
        let machines = all.filter_map(|it| it.machine.as_ref());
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
    fn of(statistics: &Statistics) -> Self {
        let mut bytes = HashMap::<String, (u64, u64)>::new();
        for (path, figures) in statistics.instances() {
            let traffic = figures.traffic.unwrap_or_default();
            let sum = bytes.entry(path).or_default();
            *sum = (sum.0 + traffic.bytes_in, sum.1 + traffic.bytes_out);
        }
        Self {
            at: statistics.at,
            bytes,
            cpu_seconds: statistics.sum("process_cpu_seconds_total", ""),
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
