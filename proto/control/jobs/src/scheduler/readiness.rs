//! Compares each rule with the workers' reports, to find the rules that would fail when their stream goes on air.

use std::collections::BTreeSet;

use super::{Edge, NO_WORKER, Scheduler};
use crate::fallback::DEFAULT_RULE;
use crate::wire::CHECKING_FFMPEG;
use crate::{About, Kind};

/// What keeps a rule from working.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The rule is a push from a backup, and no operator has started it.
    Paused,
    /// No worker could run a job of the rule.
    NoWorker,
    /// A worker that may get the fallback cannot read its image or its file.
    Media,
}

/// A rule that is not ready for a broadcast.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unready<'a> {
    /// The rule.
    pub rule: &'a About,
    /// What keeps the rule from working.
    pub obstacle: Obstacle,
    /// The reason, for operators.
    pub cause: String,
}

impl Scheduler {
    /// The rules without a job that are not ready. A job reports its own failures.
    #[must_use]
    pub fn unready(&self) -> Vec<Unready<'_>> {
        let jobs = self.jobs.keys().chain(self.held.keys());
        let busy: BTreeSet<_> = jobs.map(|id| id.rule.as_str()).collect();
        // No operator has asked for conversions or for the default fallback.
        let is_judged = |it: &&About| {
            it.kind != Kind::Conversion
                && it.name != DEFAULT_RULE
                && !self.is_off(&it.name)
                && !busy.contains(it.name.as_str())
        };
        let rules = self.catalog.rules.iter().filter(is_judged);
        let unready = rules.filter_map(|rule| {
            let (obstacle, cause) = self.obstacle(rule)?;
            Some(Unready {
                rule,
                obstacle,
                cause,
            })
        });
        unready.collect()
    }

    fn obstacle(&self, rule: &About) -> Option<(Obstacle, String)> {
        if self.is_paused(&rule.name) {
            let cause = "The push is from a backup, and sends nothing until it is started.";
            return Some((Obstacle::Paused, cause.to_owned()));
        }
        let edges = || self.edges.values();
        let mut able = edges()
            .filter(|it| self.refusal(it, rule).is_none())
            .peekable();
        if able.peek().is_none() {
            let closest = edges().filter_map(|it| self.refusal(it, rule)).max();
            let why = closest.map_or_else(|| NO_WORKER.to_owned(), |(_, why)| why);
            return Some((
                Obstacle::NoWorker,
                format!("No worker could run a job of this rule: {why}."),
            ));
        }
        able.find_map(|Edge { report, .. }| {
            let why = report.unusable_fallbacks.get(&rule.name)?;
            Some((Obstacle::Media, format!("At {}, {why}.", report.edge)))
        })
    }

    fn refusal(&self, edge: &Edge, rule: &About) -> Option<(u8, String)> {
        let is_checked = edge.report.lacks_ffmpeg.as_deref() != Some(CHECKING_FFMPEG);
        self.unfit(edge, rule, rule.needs_ffmpeg && is_checked)
            .or_else(|| {
                let lacks_slots = rule.renditions.is_transcoded() && edge.report.transcodes == 0;
                lacks_slots.then(|| (4, "jobs.transcodes is 0 at all workers".to_owned()))
            })
    }
}
