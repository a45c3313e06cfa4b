//! The problems of the cluster. Every other response takes its verdicts from here.

use std::collections::{BTreeMap, BTreeSet};

use ::problems::{Problem, Severity};
use model::StreamKey;
use serde_json::{Value, json};

use crate::Page;

/// What one node knows about the problems of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Known {
    /// The problems of all nodes that report.
    pub problems: Vec<Problem>,
    /// The nodes that do not report, so that their problems are unknown.
    pub unreported: Vec<String>,
    /// The nodes that are shutting down. A planned stop is no problem, so it does not change the verdict.
    pub draining: BTreeSet<String>,
}

impl Known {
    /// The verdict, and the number of problems of each severity.
    #[must_use]
    pub fn summary(&self) -> Value {
        let count = |severity| {
            self.problems
                .iter()
                .filter(|it| it.severity == severity)
                .count()
        };
        let (critical, warning) = (count(Severity::Critical), count(Severity::Warning));
        let status = match (critical, warning, self.unreported.len()) {
            (1.., ..) => "critical",
            (0, 1.., _) => "warning",
            (0, 0, 1..) => "unknown",
            (0, 0, 0) => "ok",
        };
        json!({
            "status": status,
            "critical": critical,
            "warning": warning,
            "info": count(Severity::Info),
            "unreported": self.unreported,
            "draining": self.draining,
        })
    }

    /// A page of the problems, the most severe first, with the [summary](Self::summary) of all of them.
    #[must_use]
    pub fn list(mut self, stream: Option<&StreamKey>, page: &Page) -> Value {
        if let Some(path) = stream.map(StreamKey::path) {
            self.problems
                .retain(|it| it.subject.stream.as_ref() == Some(&path));
        }
        let named = self.problems.iter().map(|it| {
            let rank = Severity::Critical as u8 - it.severity as u8;
            let part = it.subject.part.as_deref().unwrap_or_default();
            (
                format!("{rank} {} {} {part} {}", it.subject, it.code, it.node),
                it,
            )
        });
        let mut answer = page.of("problems", named, |_, it| it.show());
        for (name, value) in self.summary().as_object().into_iter().flatten() {
            answer[name] = value.clone();
        }
        answer
    }

    /// The problems that affect each stream: those of its publish, its recording and its jobs.
    pub(crate) fn by_stream(&self) -> BTreeMap<&str, Vec<&Problem>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for problem in &self.problems {
            if let Some(stream) = &problem.subject.stream {
                all.entry(stream.as_str()).or_default().push(problem);
            }
        }
        all
    }
}
