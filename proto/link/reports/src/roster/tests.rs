use messages::v1::{NodeHealth, NodeReport};
use problems::{Identity, Lead, Presence, Settings};

use super::*;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// `origin-0`, whose cluster also has `origin-1`.
struct Origin {
    roster: Roster,
    node: problems::Node,
    now: Now,
}

fn summary(name: &str) -> NodeSummary {
    NodeSummary {
        name: name.to_owned(),
        is_origin: name.starts_with("origin"),
        ..NodeSummary::default()
    }
}

impl Origin {
    fn start() -> Self {
        let identity = Identity {
            name: "origin-0".to_owned(),
            source: 1,
            is_origin: true,
            has_webhook: false,
        };
        Self {
            roster: Roster::new(Now::default()),
            node: problems::Node::new(identity, Settings::default()),
            now: Now::default(),
        }
    }

    fn pass(&mut self, time: Duration) -> Duration {
        self.now.uptime += time;
        self.now.uptime
    }

    fn connect(&mut self, name: &str) -> ConnectionId {
        let id = self.roster.open(summary(name));
        self.report(id, summary(name)).unwrap();
        id
    }

    fn close(&mut self, id: ConnectionId) {
        self.roster.close(id, &mut self.node, self.now);
    }

    fn report(&mut self, id: ConnectionId, summary: NodeSummary) -> Option<ToNode> {
        let report = NodeReport {
            summary: Some(summary),
            health: Some(NodeHealth::default()),
            ..NodeReport::default()
        };
        self.send(id, 0, report)
    }

    /// `mark` tells the answers apart.
    fn answer(&mut self, (id, request): &(ConnectionId, ToNode), mark: u64) {
        let report = NodeReport {
            activity: Some(NodeActivity {
                recording_viewers: mark,
                ..NodeActivity::default()
            }),
            ..NodeReport::default()
        };
        assert_eq!(self.send(*id, request.number, report), None);
    }

    fn send(&mut self, id: ConnectionId, number: u64, report: NodeReport) -> Option<ToNode> {
        let body = Some(from_node::Body::Report(report));
        (self.roster).handle(id, FromNode { number, body }, &mut self.node, self.now)
    }

    fn poll(&mut self, survey: &Survey, began: Duration) -> Progress {
        self.roster.poll_survey(survey, began, self.now)
    }

    fn view(&self, survey: &Survey, began: Duration) -> View {
        let membership = Membership {
            origins: vec!["origin-0".to_owned(), "origin-1".to_owned()],
            is_current: true,
            ..Membership::default()
        };
        (self.roster).view((survey, began), membership, &self.node, self.now)
    }

    fn glance(&self) -> View {
        self.view(&Survey::NONE, self.now.uptime)
    }

    fn mark(&self, survey: &Survey, began: Duration) -> Option<u64> {
        let view = self.view(survey, began);
        Some(view.nodes["edge-0"].activity.as_ref()?.recording_viewers)
    }
}

#[test]
fn surveys_share_the_next_request_and_never_an_answer_that_was_requested_before_them() {
    let mut origin = Origin::start();
    origin.connect("edge-0");
    origin.connect("origin-1");
    let began = origin.pass(MS);
    let [first] = origin
        .poll(&Survey::EDGES, began)
        .requests
        .try_into()
        .unwrap();

    let later = [origin.pass(MS), origin.pass(MS)];
    for began in later {
        let progress = origin.poll(&Survey::EDGES, began);
        assert!(progress.requests.is_empty());
        assert_eq!(progress.deadline, Some(began + ANSWER_TIMEOUT));
    }
    origin.answer(&first, 1);
    assert_eq!(origin.poll(&Survey::EDGES, began).deadline, None);
    assert_eq!(origin.mark(&Survey::EDGES, began), Some(1));
    assert_eq!(origin.mark(&Survey::EDGES, later[0]), None);

    let requests = later.map(|began| origin.poll(&Survey::EDGES, began).requests);
    let [second] = requests.concat().try_into().unwrap();
    origin.answer(&second, 2);
    for began in later {
        assert_eq!(origin.poll(&Survey::EDGES, began).deadline, None);
        assert_eq!(origin.mark(&Survey::EDGES, began), Some(2));
    }
}

#[test]
fn a_survey_reuses_answers_up_to_its_age() {
    let patient = Survey {
        max_age: SECOND,
        ..Survey::EDGES
    };
    let mut origin = Origin::start();
    origin.connect("edge-0");
    let began = origin.pass(MS);
    let [request] = origin
        .poll(&Survey::EDGES, began)
        .requests
        .try_into()
        .unwrap();
    origin.answer(&request, 1);
    let began = origin.pass(SECOND);
    assert_eq!(origin.poll(&patient, began).deadline, None);
    assert_eq!(origin.mark(&patient, began), Some(1));
    let began = origin.pass(MS);
    assert_eq!(origin.poll(&patient, began).requests.len(), 1);
}

#[test]
fn each_role_has_its_own_timeout() {
    let mut origin = Origin::start();
    origin.connect("edge-0");
    origin.connect("origin-1");
    let mut deadline = || {
        let deadline = origin.poll(&Survey::NODES, Duration::ZERO).deadline?;
        origin.now.uptime = deadline;
        Some(deadline.as_millis())
    };
    assert_eq!([(); 3].map(|()| deadline()), [Some(700), Some(3_000), None]);
}

#[test]
fn a_frozen_edge_delays_one_survey_and_is_asked_again_after_its_next_report() {
    let mut origin = Origin::start();
    let edge = origin.connect("edge-0");
    assert_eq!(
        origin.poll(&Survey::EDGES, Duration::ZERO).requests.len(),
        1
    );
    let began = origin.pass(ANSWER_TIMEOUT);
    assert_eq!(origin.poll(&Survey::EDGES, began).deadline, None);
    assert_eq!(
        origin.roster.ask(edge, NodeQuestion::default(), origin.now),
        None
    );
    assert_eq!(origin.view(&Survey::EDGES, began).edges().count(), 1);

    origin.report(edge, summary("edge-0"));
    assert_eq!(origin.poll(&Survey::EDGES, began).requests.len(), 1);
}

#[test]
fn an_edge_counts_as_frozen_for_a_while_if_it_leaves_with_an_overdue_answer() {
    let mut origin = Origin::start();
    let [frozen, returning, ended] = ["edge-0", "edge-1", "edge-2"].map(|it| origin.connect(it));
    origin.poll(&Survey::EDGES, Duration::ZERO);
    origin.close(ended);
    origin.pass(ANSWER_TIMEOUT);
    origin.close(frozen);
    origin.close(returning);
    origin.connect("edge-1");
    assert!(origin.roster.frozen_edges(origin.now).iter().eq(["edge-0"]));
    origin.pass(FROZEN_FOR);
    assert!(origin.roster.frozen_edges(origin.now).is_empty());
}

#[test]
fn the_requests_to_one_node_are_bounded() {
    let mut origin = Origin::start();
    let edge = origin.connect("edge-0");
    let ask = || origin.roster.ask(edge, NodeQuestion::default(), origin.now);
    let asked = std::iter::from_fn(ask).take(2 * REQUESTS_MAX);
    assert_eq!(asked.count(), REQUESTS_MAX);
}

#[test]
fn a_draining_node_has_stopped_when_its_last_connection_closes() {
    let mut origin = Origin::start();
    let connections = ["origin-1", "origin-1", "edge-0"].map(|name| {
        let id = origin.connect(name);
        let draining = NodeSummary {
            is_draining: true,
            ..summary(name)
        };
        (id, draining)
    });
    for (id, draining) in connections.clone() {
        origin.report(id, draining);
    }
    origin.close(connections[1].0);
    assert!(origin.glance().draining().iter().eq(["edge-0", "origin-1"]));
    origin.close(connections[0].0);
    origin.close(connections[2].0);
    let view = origin.glance();
    assert!(view.draining().is_empty() && view.is_complete());
    assert!(view.stopped().iter().eq(["origin-1"]));
    assert_eq!(view.edges().count(), 0);

    origin.connect("origin-1");
    assert_eq!(
        origin.glance().nodes["origin-1"].presence,
        Presence::Running
    );
}

#[test]
fn a_view_is_complete_once_a_missing_node_is_a_problem() {
    let mut origin = Origin::start();
    assert!(origin.glance().unreported().iter().eq(["origin-1"]));
    assert!(!origin.glance().is_complete());
    let lead = Lead {
        origins: vec![("origin-1".to_owned(), false)],
        ..Lead::default()
    };
    for _ in 0..15 {
        origin.pass(SECOND);
        let inspection = origin.node.inspection(origin.now);
        origin.node.observe(inspection, Some(&lead));
    }
    assert!(origin.glance().is_complete());
}

#[test]
fn an_origin_catches_up_after_its_start_and_after_a_time_without_reports() {
    let mut origin = Origin::start();
    assert!(origin.roster.is_catching_up(origin.now) && origin.roster.is_cut_off(origin.now));
    let edge = origin.connect("edge-0");
    for _ in 0..3 {
        assert!(origin.roster.is_catching_up(origin.now));
        origin.pass(SECOND);
        origin.report(edge, summary("edge-0"));
    }
    assert!(!origin.roster.is_catching_up(origin.now) && !origin.roster.is_cut_off(origin.now));
    origin.pass(10 * SECOND);
    assert!(!origin.roster.is_catching_up(origin.now) && origin.roster.is_cut_off(origin.now));
    origin.report(edge, summary("edge-0"));
    assert!(origin.roster.is_catching_up(origin.now));
}

#[test]
fn a_connection_speaks_for_one_node() {
    let mut origin = Origin::start();
    let edge = origin.connect("edge-0");
    assert_eq!(origin.report(edge, summary("edge-1")), None);
    assert!(!origin.glance().nodes.contains_key("edge-1"));
}

#[test]
fn an_edge_with_only_a_media_link_is_listed_and_unreported() {
    let origin = Origin::start();
    let membership = Membership {
        linked_edges: vec!["edge-0".to_owned()],
        registered_edges: vec!["edge-1".to_owned()],
        ..Membership::default()
    };
    let none = (&Survey::NONE, Duration::ZERO);
    let view = (origin.roster).view(none, membership, &origin.node, origin.now);
    assert!(view.edges().map(|it| it.0).eq(["edge-0"]));
    assert!(view.unreported().iter().eq(["edge-0", "edge-1"]));
}
