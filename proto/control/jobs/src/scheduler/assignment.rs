//! Chooses the worker of each job.

use std::collections::BTreeMap;
use std::time::Instant;

use super::trials::WORKERS_BUSY;
use super::{Edge, Job, Load, NO_WORKER, Reported, Scheduler, unlisted};
use crate::wire::JobId;
use crate::{About, Kind};

impl Scheduler {
    /// Why an edge can run no job of a rule, whatever its load is. A greater number means that the edge comes closer.
    pub(super) fn unfit(
        &self,
        edge: &Edge,
        about: &About,
        needs_ffmpeg: bool,
    ) -> Option<(u8, String)> {
        let (report, name) = (&edge.report, &edge.report.edge);
        let is_stored = self.stored_rule(&about.name).is_some();
        let is_built_in = about.kind == Kind::Conversion;
        if !report.is_worker || edge.is_silent {
            Some((0, NO_WORKER.to_owned()))
        } else if !is_stored && !is_built_in && !report.rules.contains_key(&about.name) {
            Some((1, "no worker has this rule in its configuration".to_owned()))
        } else if let Some(why) = unlisted(report, about).filter(|_| is_stored) {
            Some((2, why))
        } else {
            let why = report.lacks_ffmpeg.as_ref().filter(|_| needs_ffmpeg)?;
            Some((3, format!("{name}: {why}")))
        }
    }

    /// A job stays where it has its lease, also at a draining edge that keeps it, or else where it was offered.
    /// Others go to the worker with the fewest jobs.
    /// The operator's jobs choose first, so they take the transcode slots of viewers' jobs. Returns the load of each edge.
    pub(super) fn assign<'a>(
        &'a self,
        jobs: &mut BTreeMap<JobId, Job>,
        reported: &Reported<'a>,
        now: Instant,
    ) -> BTreeMap<&'a str, Load> {
        let mut loads: BTreeMap<&str, Load> = BTreeMap::new();
        let passes =
            [false, true].map(|is_for_viewers| [(is_for_viewers, true), (is_for_viewers, false)]);
        for (is_for_viewers, is_first_pass) in passes.into_iter().flatten() {
            let is_open = |job: &Job| job.worker.is_err() && job.is_for_viewers == is_for_viewers;
            for (id, job) in jobs.iter_mut().filter(|(_, job)| is_open(job)) {
                let trial = job.trial;
                let Some(about) = self.about(&id.rule).filter(|it| it.kind != Kind::Exchange)
                else {
                    continue;
                };
                if let Some((worker, since)) = self.stranded(id, about.kind, now) {
                    (job.worker, job.stranded) = (Ok(worker.to_owned()), Some(since));
                    continue;
                }
                let needs_ffmpeg = about.needs_ffmpeg
                    && self
                        .catalog
                        .source_of(&id.stream)
                        .is_none_or(|_| about.kind != Kind::Renditions);
                let is_transcode = needs_ffmpeg && about.renditions.is_transcoded();
                let load = |edge: &Edge| {
                    loads
                        .get(edge.report.edge.as_str())
                        .copied()
                        .unwrap_or_default()
                };
                // The reason of the edge that comes closest is the most useful one.
                let refusal = |edge: &Edge| {
                    if let Some(why) = self.unfit(edge, about, needs_ffmpeg) {
                        Some(why)
                    } else if is_transcode && load(edge).transcodes >= edge.report.transcodes {
                        Some((
                            4,
                            "all workers transcode as many streams as jobs.transcodes allows"
                                .to_owned(),
                        ))
                    } else if !is_first_pass && trial.is_some_and(|most| load(edge).trials >= most)
                    {
                        Some((5, WORKERS_BUSY.to_owned()))
                    } else {
                        None
                    }
                };
                let is_able = |edge: &&Edge| refusal(edge).is_none();
                let chosen = if is_first_pass {
                    let running = reported.get(id);
                    let holder = running
                        .filter(|(_, status)| status.epoch > 0)
                        .map(|(edge, _)| *edge);
                    let offered = self
                        .jobs
                        .get(id)
                        .and_then(|it| self.edges.get(it.worker.as_ref().ok()?));
                    let settling = offered.filter(|_| job.has_just_followed(now));
                    let candidates = [settling, holder, offered, running.map(|(edge, _)| *edge)];
                    let kept = running.filter(|(edge, status)| {
                        edge.report.is_draining
                            && !edge.is_silent
                            && status.outlasts_drain(about.kind)
                    });
                    let able = || candidates.into_iter().flatten().find(is_able);
                    let chosen = kept.map(|(edge, _)| *edge).or_else(able);
                    if chosen
                        .zip(offered.filter(is_able))
                        .is_some_and(|(new, old)| new.report.edge != old.report.edge)
                    {
                        job.followed = Some(now);
                    }
                    chosen
                } else {
                    let weight = |edge: &&Edge| {
                        let Load {
                            transcodes, all, ..
                        } = load(edge);
                        let is_worse = about.prefers_ffmpeg && edge.report.misses_ffmpeg;
                        (is_worse, if is_transcode { transcodes } else { 0 }, all)
                    };
                    self.edges.values().filter(is_able).min_by_key(weight)
                };
                if let Some(edge) = chosen {
                    let load = loads.entry(&edge.report.edge).or_default();
                    load.transcodes += usize::from(is_transcode);
                    load.trials += usize::from(trial.is_some());
                    load.all += 1;
                    job.worker = Ok(edge.report.edge.clone());
                } else if !is_first_pass {
                    let closest = self.edges.values().filter_map(refusal).max();
                    job.worker = Err(closest.map_or_else(|| NO_WORKER.to_owned(), |(_, why)| why));
                }
            }
        }
        loads
    }
}
