//! Drives the [`problems::Node`] of an edge or an origin: inspects its parts, and shows the result in the log, the metric and
//! the traces.

mod output;

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use problems::{Code, Happening, Identity, Inspection, Lead, Node, Now, Tracing};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

use crate::config::{Invalid, Validate, format_duration};
use crate::metrics::Metrics;

/// The table `problems` of a configuration. See [`problems::Settings`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// How long an encoder, a job, a disk or a node may make no progress before that is a problem, from `2s` to `1h`. A finding
    /// becomes a problem after another quarter of this time. An origin that has shut down in order has ten times this long to return.
    #[serde(with = "crate::config::duration")]
    pub stall: Duration,
    /// How long a lost publisher or a lost edge is reported as a problem.
    #[serde(with = "crate::config::duration")]
    pub remember: Duration,
    /// A certificate that expires within this time is a problem. The default is 14 days.
    #[serde(with = "crate::config::duration")]
    pub certificate: Duration,
    /// A disk that will be full within this time is a problem.
    #[serde(with = "crate::config::duration")]
    pub disk: Duration,
}

/// The problems and events of this node. Clones are the same.
#[derive(Clone, derive_more::Debug)]
#[debug("Problems")]
pub struct Problems(Arc<Inner>);

struct Inner {
    settings: problems::Settings,
    started: Instant,
    steps: Mutex<crate::clock::Steps>,
    node: Mutex<Node>,
    probes: Mutex<Vec<Probe>>,
    /// What the Raft log last said to this origin as its leader, and when.
    lead: Mutex<Option<(Instant, Arc<Lead>)>>,
    /// Changes when other origins should get a report.
    changed: watch::Sender<()>,
    /// Changes when this node has new events, also of other nodes.
    learned: watch::Sender<()>,
}

type Probe = Box<dyn FnMut(&mut Inspection) + Send>;

/// The error of a part that retries by itself, until it succeeds. Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct LastError(Arc<Mutex<Option<String>>>);

impl Default for Settings {
    fn default() -> Self {
        let problems::Settings {
            stall,
            remember,
            certificate,
            disk,
        } = problems::Settings::default();
        Self {
            stall,
            remember,
            certificate,
            disk,
        }
    }
}

impl Validate for Settings {
    fn validate(&self) -> Result<(), Invalid> {
        let (stall, remember) = (self.stall, self.remember);
        if !(Duration::from_secs(2)..=Duration::from_secs(3600)).contains(&stall) {
            return Err(Invalid::new(
                "stall",
                format_duration(stall),
                "from 2s to 1h",
            ));
        }
        if !(2 * stall..=Duration::from_secs(24 * 3600)).contains(&remember) {
            let expected = "from twice problems.stall to one day";
            return Err(Invalid::new(
                "remember",
                format_duration(remember),
                expected,
            ));
        }
        Ok(())
    }
}

impl Problems {
    /// The problems of an edge. It registers the metric.
    #[must_use]
    pub fn of_edge(name: &str, settings: Settings, metrics: &Metrics) -> Self {
        Self::new(identity(name), settings, metrics)
    }

    /// The same for an origin, to which the other nodes report.
    #[must_use]
    pub fn of_origin(name: &str, has_webhook: bool, settings: Settings, metrics: &Metrics) -> Self {
        let identity = Identity {
            is_origin: true,
            has_webhook,
            ..identity(name)
        };
        Self::new(identity, settings, metrics)
    }

    fn new(identity: Identity, settings: Settings, metrics: &Metrics) -> Self {
        let settings = problems::Settings {
            stall: settings.stall,
            remember: settings.remember,
            certificate: settings.certificate,
            disk: settings.disk,
        };
        let this = Self(Arc::new(Inner {
            settings,
            started: Instant::now(),
            steps: Mutex::default(),
            node: Mutex::new(Node::new(identity, settings)),
            probes: Mutex::default(),
            lead: Mutex::default(),
            changed: watch::Sender::default(),
            learned: watch::Sender::default(),
        }));
        output::export(&this, metrics);
        this.watch(crate::telemetry::outcome::probe());
        this.watch(Inspection::check_clock);
        this
    }

    /// The timeouts.
    #[must_use]
    pub fn settings(&self) -> problems::Settings {
        self.0.settings
    }

    /// Calls `probe` in every inspection. It must not block.
    pub fn watch(&self, probe: impl FnMut(&mut Inspection) + Send + 'static) {
        self.0.probes.lock().push(Box::new(probe));
    }

    /// Reports an error as a problem of this node while it lasts. `part` names the file or the setting.
    pub fn watch_error(&self, code: Code, part: String, error: LastError) {
        self.watch(move |inspection| {
            if let Some(cause) = error.get() {
                inspection.find_here(code, &part, &cause);
            }
        });
    }

    /// Sets what this origin knows as the Raft leader, or that it does not lead.
    pub fn set_lead(&self, lead: Option<Lead>) {
        *self.0.lead.lock() = lead.map(|lead| (Instant::now(), Arc::new(lead)));
    }

    /// Inspects the parts until the future is dropped.
    pub async fn run(self) {
        // Probes hold clones of this handle.
        let _probes = ClearProbes(self.clone());
        let mut due = tokio::time::interval(self.0.settings.inspect_every());
        due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            due.tick().await;
            self.inspect();
        }
    }

    fn inspect(&self) {
        let mut inspection = self.with(|node, now| node.inspection(now));
        for probe in self.0.probes.lock().iter_mut() {
            probe(&mut inspection);
        }
        // A leader whose log hangs must not judge by what it knew before.
        let lead = self.0.lead.lock().clone();
        let lead = lead.filter(|(at, _)| at.elapsed() < self.0.settings.stall);
        let (changes, has_events) = self.with(|node, _| {
            let before = node.head().clone();
            let changes = node.observe(inspection, lead.as_ref().map(|(_, lead)| &**lead));
            (changes, *node.head() != before)
        });
        changes.iter().for_each(output::announce);
        if has_events {
            self.notify();
        }
    }

    /// Records an event. `tracing` is the trace of its stream.
    pub fn record(&self, happening: &Happening, tracing: Tracing) {
        self.record_late(happening, tracing, 0);
    }

    /// The same for something that was noticed so many milliseconds after it happened.
    pub fn record_late(&self, happening: &Happening, tracing: Tracing, late_ms: u64) {
        self.with(|node, now| {
            let wall_ms = now.wall_ms.saturating_sub(late_ms);
            node.record(happening, tracing, Now { wall_ms, ..now });
        });
        self.notify();
    }

    /// The node is shutting down, so its silence will be no problem.
    pub fn leave(&self) {
        self.with(|node, _| node.leave());
        self.notify();
    }

    /// Changes when this node has new events.
    #[must_use]
    pub fn learned(&self) -> watch::Receiver<()> {
        self.0.learned.subscribe()
    }

    /// Changes when the origins should get a report at once.
    #[must_use]
    pub fn changed(&self) -> watch::Receiver<()> {
        self.0.changed.subscribe()
    }

    /// Reads or changes the machine.
    pub fn with<T>(&self, act: impl FnOnce(&mut Node, Now) -> T) -> T {
        let mut node = self.0.node.lock();
        // An event that is dated after a step must not be shifted.
        node.handle_step(self.0.steps.lock().take_ms());
        act(&mut node, self.now())
    }

    /// Like [`Self::with`], to pass the report of another node to the machine.
    pub fn receive<T>(&self, act: impl FnOnce(&mut Node, Now) -> T) -> T {
        let (result, has_events) = self.with(|node, now| {
            let before = node.head().clone();
            (act(node, now), *node.head() != before)
        });
        if has_events {
            self.0.learned.send_replace(());
        }
        result
    }

    /// The time of the machine.
    #[must_use]
    pub fn now(&self) -> Now {
        Now {
            uptime: self.0.started.elapsed(),
            wall_ms: crate::clock::now_ms(),
        }
    }

    fn notify(&self) {
        self.0.changed.send_replace(());
        self.0.learned.send_replace(());
    }
}

struct ClearProbes(Problems);

impl Drop for ClearProbes {
    fn drop(&mut self) {
        let probes = std::mem::take(&mut *self.0.0.probes.lock());
        drop(probes);
    }
}

impl LastError {
    /// Sets the cause of the problem, or ends it.
    pub fn set(&self, cause: Option<String>) {
        *self.0.lock() = cause;
    }

    /// The cause, while the part fails.
    #[must_use]
    pub fn get(&self) -> Option<String> {
        self.0.lock().clone()
    }
}

fn identity(name: &str) -> Identity {
    let [a, b, c, d, ..] = RandomState::new().hash_one(name).to_le_bytes();
    Identity {
        name: name.to_owned(),
        source: u32::from_le_bytes([a, b, c, d]),
        is_origin: false,
        has_webhook: false,
    }
}
