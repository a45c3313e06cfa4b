//! The cluster at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jobs::Listed;
use jobs::conversion;
use jobs::wire::{JobId, Status};
use messages::v1::{NodeActivity, NodeReport, NodeStatistics, NodeSummary};
use problems::{Code, Now, Presence, Problem, Subject};

/// Everything that one node knows about what runs.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// Edges and origins, by name.
    pub nodes: BTreeMap<String, NodeView>,
    /// The problems of all nodes that report.
    pub problems: Vec<Problem>,
    /// The jobs, in the order of their IDs.
    pub jobs: Vec<Job>,
    /// See [`Membership::is_current`].
    pub is_current: bool,
}

/// One node in a [`View`].
#[derive(Clone, Debug, Default)]
pub struct NodeView {
    /// Edge or origin.
    pub role: Role,
    /// Running, draining, stopped or silent.
    pub presence: Presence,
    /// The node belongs to the cluster by its [`Membership`], so it must report.
    pub is_expected: bool,
    /// The node has a connection for reports or for media. It may still be frozen.
    pub is_connected: bool,
    /// From the newest report on that connection.
    pub summary: NodeSummary,
    /// Set if the survey has asked for this section, and the node has answered in time.
    pub activity: Option<Arc<NodeActivity>>,
    /// Likewise.
    pub statistics: Option<Arc<NodeStatistics>>,
}

/// The two kinds of nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Serves clients.
    #[default]
    Edge,
    /// Carries streams, and keeps the Raft log.
    Origin,
}

/// The nodes that an origin knows without their reports.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    /// The members of the Raft cluster.
    pub origins: Vec<String>,
    /// The edges in the Raft log. After a restart, only the log has those that have not connected again.
    pub registered_edges: Vec<String>,
    /// The edges with a media link.
    pub linked_edges: Vec<String>,
    /// This origin has a leader and the newest entries. Otherwise nodes and cluster-wide problems may be missing.
    pub is_current: bool,
}

/// A job, as the scheduler and its worker's last message describe it. See [`Listed`] for the fields.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "Listed describes the fields")]
pub struct Job {
    pub id: JobId,
    pub worker: Result<String, String>,
    pub status: Option<Status>,
    pub is_held: bool,
}

impl View {
    /// What a node knows from its problems alone. That is all that an edge knows.
    #[must_use]
    pub fn of_problems(node: &problems::Node, now: Now) -> Self {
        let nodes = node.nodes(now).map(|(name, is_origin, presence)| {
            let node = NodeView {
                role: Role::of(is_origin),
                presence,
                ..NodeView::default()
            };
            (name.to_owned(), node)
        });
        Self {
            nodes: nodes.collect(),
            problems: node.problems(now),
            ..Self::default()
        }
    }

    pub(crate) fn add_membership(&mut self, membership: Membership) {
        self.is_current = membership.is_current;
        for name in membership.registered_edges {
            self.node(name, Role::Edge).is_expected = true;
        }
        for name in membership.linked_edges {
            let edge = self.node(name, Role::Edge);
            (edge.is_expected, edge.is_connected) = (true, true);
        }
        for name in membership.origins {
            self.node(name, Role::Origin).is_expected = true;
        }
    }

    /// Adds the report of this origin, which has no connection in its own roster.
    pub fn add_origin(&mut self, report: NodeReport) {
        let summary = report.summary.unwrap_or_default();
        let origin = self.node(summary.name.clone(), Role::Origin);
        (origin.summary, origin.is_connected) = (summary, true);
        origin.activity = report.activity.map(Arc::new);
        origin.statistics = report.statistics.map(Arc::new);
    }

    pub(crate) fn node(&mut self, name: String, role: Role) -> &mut NodeView {
        let node = self.nodes.entry(name).or_default();
        node.role = role;
        node
    }

    /// The edges that are connected. An edge that has ended is not, and its successor may have another name.
    pub fn edges(&self) -> impl Iterator<Item = (&str, &NodeView)> {
        self.those(|it| it.role == Role::Edge && it.is_connected)
    }

    /// The members of the Raft cluster.
    pub fn origins(&self) -> impl Iterator<Item = (&str, &NodeView)> {
        self.those(|it| it.role == Role::Origin && it.is_expected)
    }

    /// The nodes that are shutting down.
    #[must_use]
    pub fn draining(&self) -> BTreeSet<String> {
        names(self.those(|it| it.presence == Presence::Draining))
    }

    /// The origins that have shut down in order, and are expected back.
    #[must_use]
    pub fn stopped(&self) -> BTreeSet<String> {
        let origins = self.origins();
        names(origins.filter(|(_, it)| it.presence == Presence::Stopped))
    }

    /// The nodes whose problems are unknown.
    #[must_use]
    pub fn unreported(&self) -> BTreeSet<String> {
        names(self.those(|it| it.is_expected && it.presence == Presence::Silent))
    }

    /// Whether the view lacks nothing but the nodes whose silence is a problem already.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let is_problem = |name: &String| {
            let mut all = self.problems.iter();
            all.any(|it| it.code == Code::NodeSilent.name() && it.subject.name == *name)
        };
        self.is_current && self.unreported().iter().all(is_problem)
    }

    /// The jobs that no worker can run, with the reason.
    #[must_use]
    pub fn jobs_without_worker(&self) -> Vec<(Subject, String)> {
        let unserved = self.jobs.iter().filter_map(|it| {
            let why = it.lacks_worker()?.to_owned();
            Some((Subject::job(&it.id.rule, &it.id.stream), why))
        });
        unserved.collect()
    }

    fn those(&self, is_meant: fn(&NodeView) -> bool) -> impl Iterator<Item = (&str, &NodeView)> {
        let nodes = self.nodes.iter().map(|(name, it)| (name.as_str(), it));
        nodes.filter(move |(_, it)| is_meant(it))
    }
}

impl Role {
    pub(crate) const fn of(is_origin: bool) -> Self {
        if is_origin { Self::Origin } else { Self::Edge }
    }
}

impl Job {
    /// Why no worker can run the job. `None` if one can, or if a limit holds the job back.
    #[must_use]
    pub fn lacks_worker(&self) -> Option<&str> {
        // The edge that needs the conversion reports a missing conversion, together with the setting of the encoder.
        let counts = !self.is_held && !conversion::is_built_in(&self.id.rule);
        Some(self.worker.as_ref().err().filter(|_| counts)?)
    }
}

impl From<Listed<'_>> for Job {
    fn from(listed: Listed<'_>) -> Self {
        Self {
            id: listed.id.clone(),
            worker: listed.worker.map(str::to_owned).map_err(str::to_owned),
            status: listed.status.cloned(),
            is_held: listed.is_held,
        }
    }
}

fn names<'a>(nodes: impl Iterator<Item = (&'a str, &'a NodeView)>) -> BTreeSet<String> {
    nodes.map(|(name, _)| name.to_owned()).collect()
}
