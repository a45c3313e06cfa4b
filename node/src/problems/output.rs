//! Shows the problems of this node in its log, its traces and its metric.

use std::collections::BTreeMap;
use std::sync::Arc;

use problems::{Change, Problem, Severity, Subject, Tracing};
use tracing::{info, warn};

use super::Problems;
use crate::metrics::Metrics;
use crate::telemetry::{Kind, Phase, SpanPlace};

/// Series with a subject for each code. Clients choose the names of streams, so further problems share one series.
const SUBJECTS_MAX: usize = 100;

/// Writes the log line and the span of a problem that has begun or ended.
pub(super) fn announce(change: &Change) {
    let Problem {
        code,
        severity,
        cause,
        remedy,
        since,
        ..
    } = &change.problem;
    let shown = shown(&change.problem.subject, &change.tracing);
    let (subject, level) = (shown.to_string(), severity.name());
    match (change.has_begun, severity) {
        (true, Severity::Info) => info!(
            code,
            severity = level,
            subject,
            cause,
            remedy,
            "problem begins"
        ),
        (true, Severity::Warning | Severity::Critical) => {
            warn!(
                code,
                severity = level,
                subject,
                cause,
                remedy,
                "problem begins"
            );
        }
        (false, _) => {
            let seconds = crate::clock::since_1970().as_secs().saturating_sub(*since);
            info!(code, subject, seconds, "problem ends");
        }
    }

    let name = if change.has_begun {
        "problem"
    } else {
        "problem.end"
    };
    let parent = SpanPlace::parse(change.tracing.parent.as_bytes());
    let mut span = Phase::always(
        name,
        Kind::Internal,
        parent.and_then(SpanPlace::sampled),
        None,
    );
    span.show("selvage.problem.code", code);
    span.set("selvage.problem.severity", level);
    span.set("selvage.problem.subject", subject);
    if let Some(stream) = shown.stream {
        span.set("selvage.stream.path", stream);
    }
    if change.has_begun && *severity > Severity::Info {
        span.show("error.type", code);
        span.fail(cause.clone());
    }
}

/// Registers the metric.
pub(super) fn export(problems: &Problems, metrics: &Metrics) {
    let gauges = metrics.gauges(
        "selvage_problems",
        "Current problems that this node has found. Beyond 100 problems with one code, the \
         others share a series without `name`. Each severity also has a series without `code`, \
         which is always 0.",
        &["severity", "code", "kind", "name", "stream"],
    );
    let problems = Arc::downgrade(&problems.0);
    metrics.on_scrape(move || {
        let mut series = BTreeMap::<[String; 5], i64>::new();
        for severity in [Severity::Info, Severity::Warning, Severity::Critical] {
            series.insert([severity.name(), "", "", "", ""].map(str::to_owned), 0);
        }
        if let Some(inner) = problems.upgrade() {
            Problems(inner).with(|node, _| count(node.own_problems(), &mut series));
        }
        gauges.reset();
        for (labels, count) in series {
            gauges.with_label_values(&labels).set(count);
        }
        std::future::ready(())
    });
}

fn count<'a>(
    problems: impl Iterator<Item = (&'a Problem, &'a Tracing)>,
    series: &mut BTreeMap<[String; 5], i64>,
) {
    let mut named = BTreeMap::<&str, usize>::new();
    for (problem, tracing) in problems {
        let before = named.entry(&problem.code).or_default();
        *before += 1;
        let Subject {
            kind, name, stream, ..
        } = shown(&problem.subject, tracing);
        let (name, stream) = match *before <= SUBJECTS_MAX {
            true => (name, stream.unwrap_or_default()),
            false => Default::default(),
        };
        let severity = problem.severity.name().to_owned();
        *series
            .entry([severity, problem.code.clone(), kind, name, stream])
            .or_default() += 1;
    }
}

/// A subject without the name of a stream that contains a key.
fn shown(subject: &Subject, tracing: &Tracing) -> Subject {
    let mut shown = subject.clone();
    if let Some(stream) = shown.stream.as_mut().filter(|_| tracing.is_concealed) {
        let app = stream.split('/').next().unwrap_or_default();
        let concealed = format!("{app}/{}", crate::config::REDACTED);
        if shown.name == *stream {
            shown.name.clone_from(&concealed);
        }
        *stream = concealed;
    }
    shown
}
