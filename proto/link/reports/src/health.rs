//! Converts the problems and events of a node to and from their wire form.

use messages::v1::reported_problem::Severity as WireSeverity;
use messages::v1::{
    EventPosition, NodeHealth, NodeSummary, ProblemList, ReportReceipt, ReportedEvent,
    ReportedProblem,
};
use problems::{Cursor, Event, Problem, Receipt, Report, Severity, Subject, Tracing};

/// The part of a report that a [`NodeSummary`] lacks.
#[must_use]
pub fn encode(report: Report) -> NodeHealth {
    NodeHealth {
        source: report.source,
        wall_ms: report.wall_ms,
        revision: report.revision,
        problems: report.problems.map(|all| ProblemList {
            all: all.into_iter().map(encode_problem).collect(),
        }),
        events: report.events.into_iter().map(encode_event).collect(),
        has_webhook: report.has_webhook,
        delivered: encode_cursor(&report.delivered),
    }
}

/// The reverse of [`encode`].
pub(crate) fn decode(summary: &NodeSummary, health: NodeHealth) -> Report {
    let problem = |it| decode_problem(it, &summary.name);
    Report {
        node: summary.name.clone(),
        source: health.source,
        is_origin: summary.is_origin,
        has_webhook: health.has_webhook,
        is_leaving: summary.is_draining,
        wall_ms: health.wall_ms,
        revision: health.revision,
        problems: (health.problems).map(|it| it.all.into_iter().map(problem).collect()),
        events: health.events.into_iter().map(decode_event).collect(),
        delivered: decode_cursor(&health.delivered),
    }
}

pub(crate) fn encode_receipt(receipt: &Receipt, edges_with_crowds: usize) -> ReportReceipt {
    ReportReceipt {
        edges_with_crowds: edges_with_crowds.try_into().unwrap_or(u32::MAX),
        revision: receipt.revision,
        events: encode_cursor(&receipt.events),
        delivered: encode_cursor(&receipt.delivered),
    }
}

/// Reads an origin's answer to a report.
#[must_use]
pub fn decode_receipt(receipt: &ReportReceipt) -> Receipt {
    Receipt {
        revision: receipt.revision,
        events: decode_cursor(&receipt.events),
        delivered: decode_cursor(&receipt.delivered),
    }
}

fn encode_problem(problem: Problem) -> ReportedProblem {
    let severity = match problem.severity {
        Severity::Info => WireSeverity::Info,
        Severity::Warning => WireSeverity::Warning,
        Severity::Critical => WireSeverity::Critical,
    };
    ReportedProblem {
        code: problem.code,
        severity: severity.into(),
        kind: problem.subject.kind,
        name: problem.subject.name,
        stream: problem.subject.stream,
        part: problem.subject.part,
        since: problem.since,
        cause: problem.cause,
        remedy: problem.remedy,
        is_cluster_wide: problem.is_cluster_wide,
    }
}

fn decode_problem(problem: ReportedProblem, node: &str) -> Problem {
    Problem {
        severity: match problem.severity() {
            WireSeverity::Info => Severity::Info,
            WireSeverity::Warning => Severity::Warning,
            WireSeverity::Critical => Severity::Critical,
        },
        code: problem.code,
        subject: Subject {
            kind: problem.kind,
            name: problem.name,
            stream: problem.stream,
            part: problem.part,
        },
        since: problem.since,
        cause: problem.cause,
        remedy: problem.remedy,
        node: node.to_owned(),
        is_cluster_wide: problem.is_cluster_wide,
    }
}

fn encode_event(event: Event) -> ReportedEvent {
    ReportedEvent {
        source: event.source,
        number: event.number,
        node: event.node,
        at_ms: event.at_ms,
        what: event.what.to_string().into(),
        traceparent: event.tracing.parent,
        is_concealed: event.tracing.is_concealed,
    }
}

/// An unreadable event keeps its number, or the node would send it again for ever.
fn decode_event(event: ReportedEvent) -> Event {
    Event {
        source: event.source,
        number: event.number,
        node: event.node,
        at_ms: event.at_ms,
        what: serde_json::from_slice(&event.what).unwrap_or_default(),
        tracing: Tracing {
            parent: event.traceparent,
            is_concealed: event.is_concealed,
        },
    }
}

fn encode_cursor(cursor: &Cursor) -> Vec<EventPosition> {
    let positions = cursor.positions();
    positions
        .map(|(source, number)| EventPosition { source, number })
        .collect()
}

fn decode_cursor(positions: &[EventPosition]) -> Cursor {
    positions.iter().map(|it| (it.source, it.number)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_survives_the_wire() {
        let problem = |severity| Problem {
            code: "disk_full".into(),
            severity,
            subject: Subject::job("rule", "live/a").with_part("/data"),
            since: 3,
            cause: "cause".into(),
            remedy: "remedy".into(),
            node: "origin-0".into(),
            is_cluster_wide: true,
        };
        let event = Event {
            source: 4,
            number: 5,
            node: "edge-0".into(),
            at_ms: 6,
            what: serde_json::json!({"type": "of.a.later.release", "list": [1]}),
            tracing: Tracing {
                parent: "00-1-2-01".into(),
                is_concealed: true,
            },
        };
        let severities = [Severity::Info, Severity::Warning, Severity::Critical];
        let summary = NodeSummary {
            name: "origin-0".into(),
            is_origin: true,
            is_draining: true,
            ..NodeSummary::default()
        };
        for problems in [None, Some(Vec::new()), Some(severities.map(problem).into())] {
            let report = Report {
                node: "origin-0".into(),
                source: 7,
                is_origin: true,
                has_webhook: true,
                is_leaving: true,
                wall_ms: 8,
                revision: 9,
                problems,
                events: vec![event.clone()],
                delivered: Cursor::from_iter([(4, 2), (7, 1)]),
            };
            assert_eq!(decode(&summary, encode(report.clone())), report);
        }
        for revision in [None, Some(0)] {
            let receipt = Receipt {
                revision,
                events: Cursor::from_iter([(4, 5)]),
                delivered: Cursor::from_iter([(4, 2)]),
            };
            assert_eq!(decode_receipt(&encode_receipt(&receipt, 0)), receipt);
        }
    }
}
