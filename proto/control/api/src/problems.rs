//! The problems of the cluster. Every other response takes its verdicts from here.

use std::collections::{BTreeMap, BTreeSet};

use ::problems::{Problem, Severity};
use model::StreamKey;
use reports::View;

use crate::Page;
use crate::response::{Health, ProblemPage, Problems, Verdict};

/// What one node knows about the problems and jobs of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Known {
    /// The problems of all nodes that report.
    pub problems: Vec<Problem>,
    /// The nodes that do not report, so that their problems are unknown.
    pub unreported: Vec<String>,
    /// The nodes that are shutting down. A planned stop is no problem, so it does not change the verdict.
    pub draining: BTreeSet<String>,
    /// The origins that have shut down in order, and are expected back.
    pub stopped: BTreeSet<String>,
    /// See [`View::jobs`].
    pub jobs: Vec<reports::Job>,
}

impl From<View> for Known {
    fn from(view: View) -> Self {
        // Only a leader finds the cluster-wide problems, and an outdated log may lack nodes.
        let origins = (!view.is_current).then(|| "origins".to_owned());
        Self {
            unreported: view.unreported().into_iter().chain(origins).collect(),
            draining: view.draining(),
            stopped: view.stopped(),
            problems: view.problems,
            jobs: view.jobs,
        }
    }
}

impl Known {
    /// The verdict, and the number of problems of each severity.
    #[must_use]
    pub fn summary(&self) -> Verdict {
        let count = |severity| {
            self.problems
                .iter()
                .filter(|it| it.severity == severity)
                .count()
        };
        let (critical, warning) = (count(Severity::Critical), count(Severity::Warning));
        let status = match (critical, warning, self.unreported.len()) {
            (1.., ..) => Health::Critical,
            (0, 1.., _) => Health::Warning,
            (0, 0, 1..) => Health::Unknown,
            (0, 0, 0) => Health::Ok,
        };
        Verdict {
            status: status.into(),
            critical,
            warning,
            info: count(Severity::Info),
            unreported: self.unreported.clone(),
            draining: self.draining.clone(),
            stopped: self.stopped.clone(),
        }
    }

    /// A page of the problems, the most severe first, with the [summary](Self::summary) of all of them.
    #[must_use]
    pub fn list(mut self, stream: Option<&StreamKey>, page: &Page) -> ProblemPage {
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
        let (problems, paging) = page.of(named, |_, it| (*it).into());
        ProblemPage {
            verdict: self.summary(),
            problems: Problems(problems),
            paging,
        }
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
