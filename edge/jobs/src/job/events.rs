//! Turns the events of a job into log lines, spans, metrics, events of the cluster and reports to the origins.

use jobs::runner::Event;
use jobs::wire::{Failure, State};
use node::telemetry::{self, Phase, SpanPlace};
use problems::{Happening, Tracing};
use tracing::{debug, info, warn};

use super::Job;

#[derive(Default)]
pub(super) struct Spans {
    /// Lasts from the beginning of a connection to its first media.
    start: Option<Phase>,
    /// The span of the stream's publish.
    pub(super) publish: Option<SpanPlace>,
}

impl Job {
    /// `stream` is the path in the job's offer.
    pub(super) fn announce(&self, stream: &str, event: Event) {
        let (about, spans) = (&self.rule.about, &mut *self.spans.lock());
        let (name, kind, target) = (&about.name, about.kind.name(), &about.target);
        let names = || (name.clone(), kind.to_owned(), stream.to_owned());
        let record = |happening| self.context.problems.record(&happening, Tracing::default());
        let span = |name| self.span(name, stream, spans.publish);
        match event {
            Event::Entered(state) => {
                spans.start = (state == State::Connecting).then(|| span("job.start"));
                self.context.streams.jobs().notify();
            }
            Event::Changed => self.context.streams.jobs().notify(),
            Event::Began { is_repeated } => {
                if !is_repeated {
                    info!(name, stream, target, kind, "a job runs");
                }
                let (name, kind, stream) = names();
                record(Happening::JobBegan { name, kind, stream });
            }
            Event::Ended => {
                let (name, kind, stream) = names();
                record(Happening::JobEnded { name, kind, stream });
            }
            Event::Failed {
                failure,
                is_repeated,
            } => {
                let begun = spans.start.take();
                end_with(begun.unwrap_or_else(|| span("job.error")), &failure);
                self.context.failures.count(about, &failure.code);
                let error = &failure.message;
                if is_repeated {
                    debug!(name, stream, error, "a job has failed again");
                    return;
                }
                warn!(
                    name,
                    stream, target, error, kind, "a job has failed, and is tried again"
                );
                let (name, kind, stream) = names();
                record(Happening::JobFailed {
                    name,
                    kind,
                    stream,
                    code: failure.code,
                    message: failure.message,
                });
            }
            Event::Fault {
                failure,
                is_repeated,
            } => {
                end_with(span("job.error"), &failure);
                if !is_repeated {
                    let error = &failure.message;
                    warn!(name, stream, target, error, "a job goes on after a fault");
                }
            }
        }
    }

    fn span(&self, name: &'static str, path: &str, publish: Option<SpanPlace>) -> Phase {
        let (about, is_concealed) = (&self.rule.about, self.context.gate.has_key_in(&self.stream));
        let mut span = Phase::always(name, telemetry::Kind::Client, publish, None);
        span.set("selvage.job.name", about.name.clone());
        span.set("selvage.job.kind", about.kind.name());
        span.set("selvage.job.target", about.target.clone());
        if !is_concealed {
            span.show("selvage.stream.key", &self.stream);
            span.show("selvage.stream.path", path);
        }
        span
    }
}

fn end_with(mut span: Phase, failure: &Failure) {
    span.set("error.type", failure.code.clone());
    span.fail(failure.message.clone());
}
