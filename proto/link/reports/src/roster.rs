//! The latest report of every node, and the requests that wait for an answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use messages::v1::node_report::Section;
use messages::v1::{
    FromNode, NodeActivity, NodeQuestion, NodeStatistics, NodeSummary, ToNode, from_node, to_node,
};
use problems::{Now, UNHEARD};

use crate::health;
use crate::survey::{ANSWER_TIMEOUT, Survey};
use crate::view::{Membership, Role, View};

/// Requests that wait for one node. Further ones fail at once.
pub const REQUESTS_MAX: usize = 256;

/// A frozen edge may still carry streams for this long after its connection has closed: `publish.keep` by default.
const FROZEN_FOR: Duration = Duration::from_secs(30);

/// See the [crate]. All times are uptimes of the origin's [`problems::Node`].
#[derive(Debug)]
pub struct Roster {
    connections: BTreeMap<ConnectionId, Connection>,
    /// The edges whose connection closed while an answer was overdue, and when.
    frozen: BTreeMap<String, Duration>,
    /// Numbers connections and requests.
    last_number: u64,
    /// When any node last reported.
    last_report: Option<Duration>,
    /// When this origin started, or got the first report after a time without any.
    returned: Duration,
}

/// Identifies one call of `Reports.Attend`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(u64);

/// The state of a survey.
#[derive(Debug, Default)]
pub struct Progress {
    /// To be sent.
    pub requests: Vec<(ConnectionId, ToNode)>,
    /// When to poll again unless an answer arrives earlier. `None` if the survey is complete.
    pub deadline: Option<Duration>,
}

#[derive(Debug, Default)]
struct Connection {
    summary: NodeSummary,
    activity: Option<Arc<NodeActivity>>,
    statistics: Option<Arc<NodeStatistics>>,
    /// When the latest answer for each section was requested.
    requested: BTreeMap<Section, Duration>,
    /// The unanswered requests by number: when each was made, and for which section.
    pending: BTreeMap<u64, (Duration, Section)>,
}

impl Roster {
    /// The roster of an origin that begins to accept connections now.
    #[must_use]
    pub const fn new(now: Now) -> Self {
        Self {
            connections: BTreeMap::new(),
            frozen: BTreeMap::new(),
            last_number: 0,
            last_report: None,
            returned: now.uptime,
        }
    }

    // ----- connections

    /// A node has connected. It may have several connections, after a restart or by two addresses of this origin.
    pub fn open(&mut self, summary: NodeSummary) -> ConnectionId {
        self.frozen.remove(&summary.name);
        let id = ConnectionId(self.next_number());
        let connection = Connection {
            summary,
            ..Connection::default()
        };
        self.connections.insert(id, connection);
        id
    }

    /// Takes a message, and returns the receipt if it needs one. The caller delivers the answers to its own questions.
    pub fn handle(
        &mut self,
        id: ConnectionId,
        message: FromNode,
        node: &mut problems::Node,
        now: Now,
    ) -> Option<ToNode> {
        let connection = self.connections.get_mut(&id)?;
        let request = connection.pending.remove(&message.number);
        // Any message shows that the node is not frozen.
        (connection.pending).retain(|_, (at, _)| now.uptime < *at + ANSWER_TIMEOUT);
        let report = match message.body {
            Some(from_node::Body::Report(report)) => report,
            Some(from_node::Body::Answer(_)) | None => Default::default(),
        };
        if let Some((at, section)) = request {
            connection.requested.insert(section, at);
            match section {
                Section::Activity => connection.activity = report.activity.map(Arc::new),
                Section::Statistics => connection.statistics = report.statistics.map(Arc::new),
                Section::None => {}
            }
        }
        connection.summary = (report.summary).filter(|it| it.name == connection.summary.name)?;
        let health = health::decode(&connection.summary, report.health?);
        if self.is_cut_off(now) {
            self.returned = now.uptime;
        }
        self.last_report = Some(now.uptime);
        let receipt = node.handle_report(health, now);
        let crowded = self.connections.values().filter(|it| it.summary.has_crowds);
        let receipt = health::encode_receipt(&receipt, crowded.count());
        let body = Some(to_node::Body::Receipt(receipt));
        Some(ToNode { number: 0, body })
    }

    /// A connection has ended.
    pub fn close(&mut self, id: ConnectionId, node: &mut problems::Node, now: Now) {
        let Some(closed) = self.connections.remove(&id) else {
            return;
        };
        let name = &closed.summary.name;
        if self
            .connections
            .values()
            .any(|other| other.summary.name == *name)
        {
            return;
        }
        node.handle_disconnect(name);
        self.frozen.retain(|_, at| now.uptime < *at + FROZEN_FOR);
        if closed.role() == Role::Edge && closed.is_overdue(now) {
            self.frozen.insert(name.clone(), now.uptime);
        }
    }

    /// Whether no node has reported lately. This origin has then just started, or was paused or cut off, or is alone.
    #[must_use]
    pub fn is_cut_off(&self, now: Now) -> bool {
        (self.last_report).is_none_or(|at| now.uptime >= at + UNHEARD)
    }

    /// Whether this origin has returned so recently that a missing report says nothing about its node.
    #[must_use]
    pub fn is_catching_up(&self, now: Now) -> bool {
        now.uptime < self.returned + UNHEARD
    }

    // ----- requests

    /// Advances a survey that began at `began`. A node has one request for each section in flight, so concurrent surveys share
    /// the next one.
    pub fn poll_survey(&mut self, survey: &Survey, began: Duration, now: Now) -> Progress {
        let mut progress = Progress::default();
        for id in Vec::from_iter(self.newest().into_values()) {
            let connection = &self.connections[&id];
            let deadline = survey.timeout(connection.role()).map(|it| began + it);
            let is_due = deadline.is_some_and(|it| now.uptime < it);
            if !is_due || connection.has(survey, began) || connection.is_overdue(now) {
                continue;
            }
            progress.deadline = progress.deadline.into_iter().chain(deadline).min();
            if connection.pending.values().all(|it| it.1 != survey.section) {
                let body = to_node::Body::Report(survey.section.into());
                let request = self.request(id, survey.section, body, now);
                progress.requests.extend(request.map(|it| (id, it)));
            }
        }
        progress
    }

    /// The edges that have a connection, by name.
    #[must_use]
    pub fn edges(&self) -> Vec<(String, ConnectionId)> {
        let newest = self.newest().into_iter();
        let edges = newest.filter(|(_, id)| self.connections[id].role() == Role::Edge);
        edges.map(|(name, id)| (name.to_owned(), id)).collect()
    }

    /// The message that asks a question. `None` if the node is frozen or has too many requests.
    pub fn ask(&mut self, id: ConnectionId, question: NodeQuestion, now: Now) -> Option<ToNode> {
        self.request(id, Section::None, to_node::Body::Question(question), now)
    }

    fn request(
        &mut self,
        id: ConnectionId,
        section: Section,
        body: to_node::Body,
        now: Now,
    ) -> Option<ToNode> {
        let (number, body) = (self.next_number(), Some(body));
        let connection = self.connections.get_mut(&id)?;
        if connection.is_overdue(now) || connection.pending.len() >= REQUESTS_MAX {
            return None;
        }
        connection.pending.insert(number, (now.uptime, section));
        Some(ToNode { number, body })
    }

    /// The edges that were frozen when their connection closed, and may still serve clients.
    #[must_use]
    pub fn frozen_edges(&self, now: Now) -> BTreeSet<String> {
        let frozen = self.frozen.iter();
        let frozen = frozen.filter(|(_, at)| now.uptime < **at + FROZEN_FOR);
        frozen.map(|(name, _)| name.clone()).collect()
    }

    // ----- reading

    /// The cluster, with the answers to a survey that began at `began`. The caller adds the jobs.
    #[must_use]
    pub fn view(
        &self,
        (survey, began): (&Survey, Duration),
        membership: Membership,
        node: &problems::Node,
        now: Now,
    ) -> View {
        let mut view = View::of_problems(node, now);
        for (name, id) in self.newest() {
            let connection = &self.connections[&id];
            let node = view.node(name.to_owned(), connection.role());
            (node.summary, node.is_connected) = (connection.summary.clone(), true);
            match survey.section {
                _ if !connection.has(survey, began) => {}
                Section::Activity => node.activity.clone_from(&connection.activity),
                Section::Statistics => node.statistics.clone_from(&connection.statistics),
                Section::None => {}
            }
        }
        view.add_membership(membership);
        view
    }

    /// The newest connection of each node.
    fn newest(&self) -> BTreeMap<&str, ConnectionId> {
        let all = self.connections.iter();
        all.map(|(id, it)| (it.summary.name.as_str(), *id))
            .collect()
    }

    const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

impl Connection {
    const fn role(&self) -> Role {
        Role::of(self.summary.is_origin)
    }

    /// Whether the latest answer is fresh enough for a survey.
    fn has(&self, survey: &Survey, began: Duration) -> bool {
        let requested = self.requested.get(&survey.section);
        requested.is_some_and(|at| *at + survey.max_age >= began)
    }

    /// Whether the node has sent nothing since a request timed out.
    fn is_overdue(&self, now: Now) -> bool {
        let oldest = self.pending.values().next();
        oldest.is_some_and(|(at, _)| now.uptime >= *at + ANSWER_TIMEOUT)
    }
}

#[cfg(test)]
mod tests;
