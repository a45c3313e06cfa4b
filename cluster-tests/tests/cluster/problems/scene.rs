//! A cluster, and checks that a problem appears and ends in the API, the metric, the log and the traces.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::jaeger::Jaeger;
use selvage_cluster_tests::lab::{Api, Cluster, PLAYER, Plan, SOON, http, tier, until_ok};
use serde_json::Value;

/// The setting that makes tests quick.
pub(super) const QUICK: &str = "problems.stall = '2s'\n";

/// Which timeouts a scene has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Timeouts {
    /// See [`QUICK`]. The scene also checks the traces.
    Quick,
    /// The scene checks that each problem begins within 15 s.
    Default,
}

pub(super) struct Scene {
    pub site: Cluster,
    /// The API that is asked. It is that of the last edge, unless a test replaces it.
    pub api: Api,
    /// The lines of the configuration that all nodes of the scene have.
    pub keys: String,
    jaeger: Option<Jaeger>,
    timeouts: Timeouts,
    failed_at: Instant,
    /// The problems that the API has listed since then, each with the time at which it first did.
    seen: RefCell<Vec<(Value, Duration)>>,
    /// The problems that have begun, and that [`Self::all_end`] has not checked.
    begun: RefCell<Vec<Value>>,
}

/// The share of traces in the chart's example for webcasts.
fn sampling() -> String {
    let values = include_str!("../../../../helm/examples/webcast.yaml");
    let sample = values
        .lines()
        .find_map(|it| it.trim().strip_prefix("sample: "));
    format!("trace.sample = {}\n", sample.unwrap())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn is_same(one: &Value, other: &Value) -> bool {
    one["code"] == other["code"] && one["subject"] == other["subject"]
}

impl Scene {
    /// `plan.tables` follow the table `admin` of the edges, which has `require_tls`, so that a healthy scene has no problem.
    pub(super) fn start(timeouts: Timeouts, plan: Plan) -> Self {
        let jaeger = (timeouts == Timeouts::Quick).then(Jaeger::start);
        Self::with_jaeger(timeouts, plan, jaeger)
    }

    /// Starts a scene whose nodes export spans to `jaeger`. With `None`, `plan` may set `trace.endpoint` itself.
    pub(super) fn with_jaeger(timeouts: Timeouts, mut plan: Plan, jaeger: Option<Jaeger>) -> Self {
        let mut keys = String::new();
        keys.extend((timeouts == Timeouts::Quick).then_some(QUICK));
        keys.extend(jaeger.as_ref().map(|it| it.setting() + &sampling()));
        plan = plan.origin_keys(&keys);
        plan = plan.edge_keys(&keys);
        plan.tables.insert_str(0, "require_tls = true\n");
        let site = plan.start();
        Self {
            api: site.edges.last().unwrap().api(),
            site,
            keys,
            jaeger,
            timeouts,
            failed_at: Instant::now(),
            seen: RefCell::default(),
            begun: RefCell::default(),
        }
    }

    /// The failures begin now.
    pub(super) fn fail(&mut self) {
        self.failed_at = Instant::now();
        self.seen.take();
    }

    /// The problems that have begun need not end.
    pub(super) fn forget(&self) {
        self.begun.take();
    }

    pub(super) fn jaeger(&self) -> Option<&Jaeger> {
        self.jaeger.as_ref()
    }

    fn problems(&self) -> Vec<Value> {
        let (_, answer) = self.api.ask("GET /problems?limit=1000");
        let all = answer["problems"].as_array().cloned().unwrap_or_default();
        let mut seen = self.seen.borrow_mut();
        for problem in &all {
            if !seen.iter().any(|(it, _)| it == problem) {
                seen.push((problem.clone(), self.failed_at.elapsed()));
            }
        }
        all
    }

    fn node(&self, problem: &Value) -> &Node {
        let cluster = &self.site;
        let mut nodes = cluster.origins.iter().chain(&cluster.edges);
        nodes.find(|it| problem["node"] == it.id).unwrap()
    }

    /// Whether the node that reports a problem has it in its metric.
    fn is_in_metric(&self, problem: &Value) -> bool {
        let (_, page) = http::get(self.node(problem).http, "/metrics").unwrap();
        let subject = &problem["subject"];
        let labels = [
            ("code", &problem["code"]),
            ("severity", &problem["severity"]),
            ("kind", &subject["kind"]),
            ("name", &subject["name"]),
            ("stream", &subject["stream"]),
        ];
        let labels = labels.map(|(label, value)| format!("{label}=\"{}\"", text(value)));
        let mut series = page
            .lines()
            .filter(|it| it.starts_with("selvage_problems{"));
        series.any(|it| labels.iter().all(|label| it.contains(label)) && !it.ends_with(" 0"))
    }

    /// Whether a node has logged such a line. Another origin may have become the leader since a problem began.
    fn is_logged(&self, problem: &Value, message: &str) -> bool {
        let (cluster, subject) = (&self.site, &problem["subject"]);
        let parts = [
            message.to_owned(),
            format!("code=\"{}\"", text(&problem["code"])),
            format!(
                "subject=\"{} {}",
                text(&subject["kind"]),
                text(&subject["name"])
            ),
        ];
        cluster.origins.iter().chain(&cluster.edges).any(|node| {
            let log = node.process.stderr();
            log.lines()
                .any(|line| parts.iter().all(|it| line.contains(it)))
        })
    }

    /// Waits for a problem such as `no_media stream live/a`, whose cause contains `cause`. Without the code, any will do.
    #[track_caller]
    pub(super) fn begins(&self, wanted: &str, cause: &str) -> Value {
        let problem = until_ok(PLAYER, || {
            let all = self.problems();
            let is_wanted = |it: &&Value| {
                let words = [&it["code"], &it["subject"]["kind"], &it["subject"]["name"]].map(text);
                words.join(" ").ends_with(wanted) && text(&it["cause"]).contains(cause)
            };
            let found = all.iter().find(is_wanted);
            let found = found.ok_or_else(|| format!("no {wanted} with {cause:?}: {all:#?}"))?;
            match self.is_in_metric(found) && self.is_logged(found, "problem begins") {
                true => Ok(found.clone()),
                false => Err(format!("the metric or the log lacks {found}")),
            }
        });
        if self.timeouts == Timeouts::Default {
            let seen = self.seen.borrow();
            let (_, took) = seen.iter().find(|(it, _)| *it == problem).unwrap();
            tier::within(wanted, Duration::from_secs(15), *took);
        }
        self.begun.borrow_mut().push(problem.clone());
        problem
    }

    /// Waits until all problems that have begun have ended, and until Jaeger finds those of streams by the stream's name.
    #[track_caller]
    pub(super) fn all_end(&self) {
        for problem in self.begun.take() {
            until_ok(PLAYER, || {
                let stays = self.problems().iter().any(|it| is_same(it, &problem))
                    || self.is_in_metric(&problem)
                    || !self.is_logged(&problem, "problem ends");
                (!stays)
                    .then_some(())
                    .ok_or(format!("this has not ended: {problem}"))
            });
            if let Some((jaeger, stream)) = self.jaeger().zip(problem["subject"]["stream"].as_str())
            {
                let role = text(&problem["node"]).split('-').next().unwrap();
                let (service, tags) = (
                    format!("selvage-{role}"),
                    format!("selvage.stream.path={stream} error=true"),
                );
                until_ok(SOON, || {
                    let spans = jaeger.search(&service, &tags);
                    let is_found = spans
                        .iter()
                        .any(|it| problem["code"] == it.says("error.type"));
                    is_found
                        .then_some(())
                        .ok_or(format!("{tags} finds no {problem}: {spans:#?}"))
                });
            }
        }
    }
}
