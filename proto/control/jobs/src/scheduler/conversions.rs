//! The built-in rules for [conversions](crate::conversion). A cluster has them only while it has such jobs.

use std::collections::BTreeSet;

use super::Scheduler;
use crate::conversion::{self, FOR_BROWSERS};
use crate::wire::{CHECKING_FFMPEG, JobId, State};
use crate::{About, Kind};

impl Scheduler {
    /// The conversions that viewers and publishes ask for.
    pub(super) fn conversions(&self) -> impl Iterator<Item = &JobId> {
        let edges = self.edges.values().filter(|it| !it.is_silent);
        edges.flat_map(|it| &it.report.conversions)
    }

    /// The rules of the conversions that are wanted, or still run.
    pub(super) fn conversion_rules(&self) -> Vec<About> {
        let reported = self.edges.values().flat_map(|it| &it.report.jobs);
        let all = (self.conversions().chain(self.jobs.keys())).chain(reported.map(|it| &it.id));
        let used: BTreeSet<_> = all.map(|id| id.rule.as_str()).collect();
        let rules = used.into_iter().filter_map(conversion::rule);
        rules.map(|it| it.about).collect()
    }

    /// See [`Plan::converted`](crate::wire::Plan::converted).
    pub(super) fn converted(&self) -> BTreeSet<String> {
        let running = self.reported().into_iter().filter(|(id, (edge, status))| {
            id.rule == FOR_BROWSERS && !edge.is_silent && status.state == State::Running
        });
        running.map(|(id, _)| id.stream.clone()).collect()
    }

    /// See [`Plan::unconverted`](crate::wire::Plan::unconverted).
    pub(super) fn unconverted(&self) -> Vec<(JobId, String)> {
        let mut workers = self.edges.values().filter(|it| it.report.is_worker);
        let is_checking =
            workers.any(|it| it.report.lacks_ffmpeg.as_deref() == Some(CHECKING_FFMPEG));
        let own = self.list().into_iter();
        let own = own.filter(|it| self.is_of(Kind::Conversion, it.id));
        let failing = own.filter_map(|it| {
            let failed = it.status.filter(|status| status.state != State::Running);
            let why = match it.worker {
                Ok(_) => &failed?.error.as_ref()?.message,
                Err(_) if is_checking => return None,
                Err(why) => why,
            };
            Some((it.id.clone(), why.to_owned()))
        });
        failing.collect()
    }
}
