//! Decides when findings begin and end the problems of one node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::event::Tracing;
use crate::inspection::Inspection;
use crate::problem::{Problem, Subject};

/// The beginning or the end of a problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The problem, with its last cause.
    pub problem: Problem,
    /// Whether it has begun.
    pub has_begun: bool,
    /// The trace of its stream.
    pub tracing: Tracing,
}

#[derive(Debug, Default)]
pub(crate) struct Monitor {
    entries: BTreeMap<(String, Subject), Entry>,
    /// Counts the changes of the list of problems. A report omits the list if the origin has this revision.
    pub(crate) revision: u64,
}

#[derive(Debug)]
struct Entry {
    problem: Problem,
    tracing: Tracing,
    /// The uptime at which the finding becomes a problem; `None` once it has.
    begins_at: Option<Duration>,
    last_found: Duration,
}

impl Monitor {
    /// `tracing_of` returns the trace of a stream, for findings that do not bring one.
    pub(crate) fn observe(
        &mut self,
        inspection: Inspection,
        tracing_of: impl Fn(&str) -> Tracing,
    ) -> Vec<Change> {
        let (now, mut changes) = (inspection.now, Vec::new());
        for finding in inspection.findings {
            let key = (finding.code.name().to_owned(), finding.subject.clone());
            let entry = self.entries.entry(key).or_insert_with(|| {
                let of_stream = || finding.subject.stream.as_deref().map(&tracing_of);
                Entry {
                    tracing: finding.tracing.or_else(of_stream).unwrap_or_default(),
                    problem: Problem {
                        code: finding.code.name().to_owned(),
                        severity: finding.code.severity(),
                        subject: finding.subject,
                        since: (now.wall_ms / 1_000).saturating_sub(finding.lasted.as_secs()),
                        cause: String::new(),
                        remedy: finding.code.remedy().to_owned(),
                        node: inspection.node.clone(),
                        is_cluster_wide: finding.is_cluster_wide,
                    },
                    begins_at: Some(now.uptime + finding.confirm),
                    last_found: now.uptime,
                }
            });
            entry.last_found = now.uptime;
            if entry.problem.cause != finding.cause {
                entry.problem.cause = finding.cause;
                self.revision += u64::from(entry.begins_at.is_none());
            }
            if entry.begins_at.take_if(|at| *at <= now.uptime).is_some() {
                changes.push(entry.change(true));
            }
        }
        // A problem stays while its successor is being confirmed, so that the status is not healthy in between.
        let pending = self
            .entries
            .values()
            .filter(|it| it.begins_at.is_some() && it.last_found == now.uptime);
        let pending: BTreeSet<_> = pending.map(|it| it.problem.subject.clone()).collect();
        self.entries.retain(|_, entry| {
            if entry.begins_at.is_some() {
                return entry.last_found == now.uptime;
            }
            let stays = now.uptime < entry.last_found + inspection.settings.confirm()
                || pending.contains(&entry.problem.subject);
            changes.extend((!stays).then(|| entry.change(false)));
            stays
        });
        self.revision += changes.len() as u64;
        changes
    }

    /// See [`Node::handle_step`](crate::Node::handle_step).
    pub(crate) fn shift(&mut self, seconds: i64) {
        for entry in self.entries.values_mut() {
            entry.problem.since = entry.problem.since.saturating_add_signed(seconds);
        }
        self.revision += u64::from(seconds != 0);
    }

    /// The problems that have begun, with the traces of their streams.
    pub(crate) fn problems(&self) -> impl Iterator<Item = (&Problem, &Tracing)> {
        let begun = self.entries.values().filter(|it| it.begins_at.is_none());
        begun.map(|it| (&it.problem, &it.tracing))
    }

    /// Continues a problem of an earlier leader, without beginning it again.
    pub(crate) fn adopt(&mut self, problem: Problem, tracing: Tracing, uptime: Duration) {
        let key = (problem.code.clone(), problem.subject.clone());
        let entry = Entry {
            problem,
            tracing,
            begins_at: None,
            last_found: uptime,
        };
        self.entries.insert(key, entry);
        self.revision += 1;
    }

    /// Leaves the cluster-wide problems to the next leader, without ending them.
    pub(crate) fn release(&mut self) {
        self.entries.retain(|_, it| !it.problem.is_cluster_wide);
        self.revision += 1;
    }
}

impl Entry {
    fn change(&self, has_begun: bool) -> Change {
        Change {
            problem: self.problem.clone(),
            has_begun,
            tracing: self.tracing.clone(),
        }
    }
}
