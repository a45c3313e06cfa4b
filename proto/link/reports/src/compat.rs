//! Translates between `Reports` and the calls of 0.4.0: `Operate.Report`, `Apps.Attend` and `Cluster.Status`.
//!
//! Last needed for release 0.4.0.

use std::collections::BTreeMap;

use bytes::Bytes;
use messages::v1::node_question::Kind;
use messages::v1::node_report::Section;
use messages::v1::session_question::Wanted;
use messages::v1::{
    ClientsQuestion, ClusterOverview, ClusterStatus, EdgeAnswer, EdgeQuestion, NodeActivity,
    NodeAnswer, NodeQuestion, NodeReport, NodeStatistics, SessionAnswer, SessionPage,
    SessionQuestion, clients_question, edge_question, from_node, to_node,
};
use problems::{Now, Receipt, Report};

use crate::Roster;
use crate::overview::members;

// ----- problems and events

/// A report for an origin of 0.4.0.
#[must_use]
pub fn encode_report(report: &Report) -> Bytes {
    serde_json::to_vec(report).unwrap_or_default().into()
}

/// Reads the answer of that origin.
#[must_use]
pub fn decode_receipt(json: &[u8]) -> Option<Receipt> {
    serde_json::from_slice(json).ok()
}

/// Takes the report of a node of 0.4.0, and returns the receipt. `None` if the bytes are no report.
pub fn handle_report(
    roster: &mut Roster,
    json: &[u8],
    node: &mut problems::Node,
    now: Now,
) -> Option<Bytes> {
    let receipt = roster.handle_health(serde_json::from_slice(json).ok()?, node, now);
    serde_json::to_vec(&receipt).ok().map(Bytes::from)
}

// ----- an edge of 0.4.0

/// A request, as the edge with this name understands it.
#[must_use]
pub fn encode_request(request: to_node::Body, edge: &str) -> Option<EdgeQuestion> {
    let wanted = match request {
        to_node::Body::Receipt(_) => return None,
        to_node::Body::Report(section) => match Section::try_from(section).ok()? {
            Section::None => return None,
            Section::Activity => Wanted::Summary(true),
            Section::Statistics => {
                return Some(EdgeQuestion {
                    metrics: true,
                    ..EdgeQuestion::default()
                });
            }
        },
        to_node::Body::Question(question) => match question.kind? {
            Kind::Sessions(page) => Wanted::Page(page),
            Kind::CloseSession(number) => Wanted::Close(SessionPage {
                after_edge: edge.to_owned(),
                after: number,
                ..SessionPage::default()
            }),
            Kind::Confirm(entry) => Wanted::Enforced(entry),
            Kind::Clients(question) => return Some(encode_clients(question)),
        },
    };
    let wanted = Some(wanted);
    Some(EdgeQuestion {
        sessions: Some(SessionQuestion { wanted }),
        ..EdgeQuestion::default()
    })
}

fn encode_clients(question: ClientsQuestion) -> EdgeQuestion {
    EdgeQuestion {
        app: question.app,
        instance: question.instance,
        client: question.client,
        act: question.act.map(|act| match act {
            clients_question::Act::List(list) => edge_question::Act::List(list),
            clients_question::Act::Call(call) => edge_question::Act::Call(call),
            clients_question::Act::Close(why) => edge_question::Act::Close(why),
        }),
        ..EdgeQuestion::default()
    }
}

/// Reads the edge's answer. `is_report` says whether the request was for a report.
#[must_use]
pub fn decode_answer(answer: EdgeAnswer, is_report: bool) -> from_node::Body {
    let sessions = answer.sessions.unwrap_or_default();
    if !is_report {
        return from_node::Body::Answer(NodeAnswer {
            sessions: sessions.sessions,
            is_late: sessions.is_late,
            meant: answer.meant,
            clients: answer.clients,
        });
    }
    // The roster keeps the section that it has asked for.
    from_node::Body::Report(NodeReport {
        activity: Some(NodeActivity {
            site: sessions.site,
            publishes: sessions.sessions,
            viewers: sessions.viewers,
            recording_viewers: sessions.recording_viewers,
            carried: Vec::new(),
        }),
        statistics: Some(NodeStatistics {
            metrics: answer.metrics,
            machine: answer.machine,
            instances: answer.instances,
            apps: Vec::new(),
        }),
        ..NodeReport::default()
    })
}

// ----- an origin of 0.4.0

/// Reads a question to the edge with this name. `None` if the question is for another edge.
#[must_use]
pub fn decode_request(question: EdgeQuestion, edge: &str) -> Option<to_node::Body> {
    let report = |section: Section| Some(to_node::Body::Report(section.into()));
    let kind = match (question.sessions, question.act) {
        (Some(sessions), _) => match sessions.wanted? {
            Wanted::Summary(_) => return report(Section::Activity),
            Wanted::Page(page) => Kind::Sessions(page),
            Wanted::Close(client) if client.after_edge == edge => Kind::CloseSession(client.after),
            Wanted::Close(_) => return None,
            Wanted::Enforced(entry) => Kind::Confirm(entry),
        },
        (None, None) => return report(Section::Statistics),
        (None, Some(act)) => Kind::Clients(ClientsQuestion {
            app: question.app,
            instance: question.instance,
            client: question.client,
            act: Some(match act {
                edge_question::Act::List(list) => clients_question::Act::List(list),
                edge_question::Act::Call(call) => clients_question::Act::Call(call),
                edge_question::Act::Close(why) => clients_question::Act::Close(why),
            }),
        }),
    };
    Some(to_node::Body::Question(NodeQuestion { kind: Some(kind) }))
}

/// An answer, as the origin understands it.
#[must_use]
pub fn encode_answer(answer: Option<from_node::Body>) -> EdgeAnswer {
    let (report, answer) = match answer {
        Some(from_node::Body::Report(report)) => (report, NodeAnswer::default()),
        Some(from_node::Body::Answer(answer)) => (NodeReport::default(), answer),
        None => Default::default(),
    };
    let activity = report.activity.unwrap_or_default();
    let statistics = report.statistics.unwrap_or_default();
    EdgeAnswer {
        edge: String::new(),
        meant: answer.meant,
        clients: answer.clients,
        instances: statistics.instances,
        metrics: statistics.metrics,
        machine: statistics.machine,
        sessions: Some(SessionAnswer {
            sessions: activity
                .publishes
                .into_iter()
                .chain(answer.sessions)
                .collect(),
            viewers: activity.viewers,
            site: activity.site,
            is_late: answer.is_late,
            recording_viewers: activity.recording_viewers,
        }),
    }
}

/// Joins the statuses of the origins that answer. Each has all members, its own streams, and the edges that are linked to it.
#[must_use]
pub fn overview(statuses: Vec<ClusterStatus>) -> ClusterOverview {
    let of_members = statuses.iter().filter(|it| !it.blank && !it.removed);
    let newest = of_members.max_by_key(|it| (it.leader != 0, it.term, it.applied));
    let (mut origins, mut edges) = (newest.map(members).unwrap_or_default(), BTreeMap::new());
    for status in statuses {
        edges.extend(status.edges.into_iter().map(|it| (it.name.clone(), it)));
        if let Some(origin) = origins.iter_mut().find(|it| it.name == status.name) {
            (origin.answers, origin.streams) = (true, status.streams);
        }
    }
    let loads = edges.values().flat_map(|it| &it.load);
    let audiences: Vec<_> = loads.flat_map(|it| &it.audience).collect();
    for stream in origins.iter_mut().flat_map(|it| &mut it.streams) {
        let own = audiences.iter().filter(|it| it.key == stream.key);
        stream.viewers = own.map(|it| it.viewers).fold(0, u64::saturating_add);
    }
    ClusterOverview {
        origins,
        edges: edges.into_values().collect(),
    }
}

#[cfg(test)]
mod tests {
    use messages::v1::{Audience, Call, LiveEdge, LiveStream, Load, Member, StreamKey};

    use super::*;

    #[test]
    fn every_request_survives_the_earlier_form() {
        let clients = |act| {
            Kind::Clients(ClientsQuestion {
                app: "chat".into(),
                instance: "room".into(),
                client: "7".into(),
                act: Some(act),
            })
        };
        let questions = [
            Kind::Sessions(SessionPage::default()),
            Kind::CloseSession(3),
            Kind::Confirm(4),
            clients(clients_question::Act::List(true)),
            clients(clients_question::Act::Call(Call::default())),
            clients(clients_question::Act::Close("why".into())),
        ];
        let questions =
            questions.map(|it| to_node::Body::Question(NodeQuestion { kind: Some(it) }));
        let reports = [Section::Activity, Section::Statistics];
        let reports = reports.map(|it| to_node::Body::Report(it.into()));
        for request in questions.iter().chain(&reports) {
            let earlier = encode_request(request.clone(), "edge-0").unwrap();
            assert_eq!(decode_request(earlier, "edge-0").as_ref(), Some(request));
        }
        let close = encode_request(questions[1].clone(), "edge-0").unwrap();
        assert_eq!(decode_request(close, "edge-1"), None);
    }

    #[test]
    fn the_statuses_of_several_origins_make_one_overview() {
        let key = Some(StreamKey::default());
        let member = |node, name: &str| Member {
            node,
            name: name.into(),
            voter: true,
            ..Member::default()
        };
        let status = |name: &str, leader| ClusterStatus {
            name: name.into(),
            leader,
            term: leader,
            members: vec![member(1, "one"), member(2, "two"), member(3, "three")],
            ..ClusterStatus::default()
        };
        let edge = |name: &str| LiveEdge {
            name: name.into(),
            load: Some(Load {
                audience: vec![Audience {
                    key: key.clone(),
                    viewers: 3,
                }],
                ..Load::default()
            }),
        };
        let carries = ClusterStatus {
            streams: vec![LiveStream {
                key: key.clone(),
                ..LiveStream::default()
            }],
            edges: vec![edge("edge-0"), edge("edge-1")],
            ..status("one", 1)
        };
        let leads = ClusterStatus {
            edges: vec![edge("edge-1")],
            ..status("two", 2)
        };
        let overview = overview(vec![carries, leads]);
        let origins = overview.origins.iter();
        let origins: Vec<_> = origins
            .map(|it| (&*it.name, &*it.role, it.answers))
            .collect();
        let expected = [
            ("one", "voter", true),
            ("three", "voter", false),
            ("two", "leader", true),
        ];
        assert_eq!(origins, expected);
        assert_eq!(overview.origins[0].streams[0].viewers, 6);
    }
}
