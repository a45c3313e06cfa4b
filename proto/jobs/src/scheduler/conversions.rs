//! The built-in rules for [conversions](crate::conversion). A cluster has them only while it has such jobs.

use super::Scheduler;
use crate::conversion::Conversion;
use crate::wire::{CHECKING_FFMPEG, JobId, State};
use crate::{About, Kind};

impl Scheduler {
    /// The conversions that viewers ask for.
    pub(super) fn conversions(&self) -> impl Iterator<Item = &JobId> {
        let edges = self.edges.values().filter(|it| !it.is_silent);
        edges.flat_map(|it| &it.report.conversions)
    }

    /// The rules of the conversions that are wanted, or still run.
    pub(super) fn conversion_rules(&self) -> Vec<About> {
        let reported = self.edges.values().flat_map(|it| &it.report.jobs);
        let all = (self.conversions().chain(self.jobs.keys())).chain(reported.map(|it| &it.id));
        let used: std::collections::BTreeSet<_> =
            all.filter_map(|id| Conversion::named(&id.rule)).collect();
        used.into_iter().map(|it| it.rule().about).collect()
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
