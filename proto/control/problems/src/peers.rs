//! What an origin knows of the other nodes, and what the leader concludes from it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::code::Code;
use crate::event::{End, Happening, Tracing};
use crate::inspection::{Inspection, Now, Settings};
use crate::journal::{Journal, Opened};
use crate::problem::{Problem, Subject};
use crate::wire::Report;

/// What the Raft leader knows from the log.
#[derive(Clone, Debug, Default)]
pub struct Lead {
    /// The other origins, and whether each has answered the leader lately.
    pub origins: Vec<(String, bool)>,
    /// The published streams, by path.
    pub published: BTreeMap<String, Published>,
    /// The jobs that no worker can run, with the reason.
    pub unserved: Vec<(Subject, String)>,
    /// The jobs that a limit or a back-off keeps from starting, and the rules that are not ready for a broadcast.
    pub held: Vec<HeldBack>,
}

/// Jobs that the scheduler offers to no worker, or a broadcast that a restart has interrupted.
#[derive(Clone, Debug)]
pub struct HeldBack {
    /// The kind of the problem.
    pub code: Code,
    /// A job, a rule with its pattern, or a stream.
    pub subject: Subject,
    /// The reason, for operators.
    pub cause: String,
}

/// A claim in the Raft log.
#[derive(Clone, Debug, Default)]
pub struct Published {
    /// The epoch of the publish.
    pub epoch: u64,
    /// The publisher's edge.
    pub edge: String,
}

/// What the reports of a node say about its process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    /// The node reports.
    Running,
    /// The node reports that it is shutting down.
    Draining,
    /// The node has ended after draining. An origin is expected back within [`Settings::long_stall`].
    Stopped,
    /// The node has not reported for [`Settings::stall`], so its problems are unknown.
    #[default]
    Silent,
}

#[derive(Debug, Default)]
pub(crate) struct Peers {
    pub(crate) all: BTreeMap<String, Peer>,
    /// When each origin last answered the leader, or became known to it.
    answered: BTreeMap<String, Duration>,
    /// The streams with `stream.began` and without a claim in the Raft log, each with the uptime at which that was first seen.
    unclaimed: BTreeMap<(String, u64), Duration>,
}

/// The last report of a node.
#[derive(Debug, Default)]
pub(crate) struct Peer {
    source: u32,
    heard: Duration,
    pub(crate) is_origin: bool,
    pub(crate) has_webhook: bool,
    pub(crate) is_leaving: bool,
    /// The node's connection has closed since the last report.
    pub(crate) is_disconnected: bool,
    /// Its clock minus ours.
    offset_ms: i64,
    revision: Option<u64>,
    pub(crate) problems: Vec<Problem>,
}

/// Clocks that differ by more shift tokens, retention and the dates in playlists noticeably.
const SKEW_MS: u64 = 5_000;

/// A node without a report for this long does not speak for its streams. The Raft log frees their names later than that.
pub const UNHEARD: Duration = Duration::from_secs(3);

/// An edge has been silent for about this long when the leader records the ends of its streams.
const EDGE_LEASE: Duration = Duration::from_secs(7);

impl Peer {
    pub(crate) fn presence(&self, now: Now, settings: &Settings) -> Presence {
        match (self.is_leaving, self.is_heard(now, settings)) {
            (false, true) => Presence::Running,
            (false, false) => Presence::Silent,
            (true, true) if !self.is_disconnected => Presence::Draining,
            (true, _) => Presence::Stopped,
        }
    }

    /// Whether the node's last report still applies.
    pub(crate) fn reports(&self, now: Now, settings: &Settings) -> bool {
        let presence = self.presence(now, settings);
        matches!(presence, Presence::Running | Presence::Draining)
    }

    pub(crate) fn is_heard(&self, now: Now, settings: &Settings) -> bool {
        let timeout = if self.is_leaving {
            UNHEARD
        } else {
            settings.stall
        };
        now.uptime < self.heard + timeout
    }
}

impl Peers {
    /// Returns the revision of the node's problems that is known now.
    pub(crate) fn handle(&mut self, report: &mut Report, now: Now) -> Option<u64> {
        let peer = self.all.entry(report.node.clone()).or_default();
        if peer.source != report.source {
            *peer = Peer::default();
        }
        if let Some(problems) = report.problems.take() {
            (peer.problems, peer.revision) = (problems, Some(report.revision));
        }
        (peer.source, peer.heard) = (report.source, now.uptime);
        (peer.is_origin, peer.has_webhook) = (report.is_origin, report.has_webhook);
        (peer.is_leaving, peer.is_disconnected) = (report.is_leaving, false);
        peer.offset_ms = report.wall_ms.wrapping_sub(now.wall_ms).cast_signed();
        peer.revision
    }

    /// Forgets edges that have left, and nodes that have been silent for too long. Their replacements have other names.
    pub(crate) fn expire(&mut self, inspection: &Inspection) {
        let settings = inspection.settings;
        self.all.retain(|_, peer| {
            let kept = match (peer.is_origin, peer.is_leaving) {
                (false, true) => settings.stall,
                (true, true) => settings.long_stall(),
                (_, false) => settings.stall + settings.remember,
            };
            inspection.since(peer.heard) < kept
        });
    }

    /// Adds the cluster-wide findings.
    pub(crate) fn inspect(
        &mut self,
        lead: &Lead,
        journal: &mut Journal,
        inspection: &mut Inspection,
    ) {
        let first = inspection.findings.len();
        self.find_silent(lead, inspection);
        self.keep_silent(lead, journal, inspection);
        self.find_skew(inspection);
        for (subject, why) in &lead.unserved {
            let (cause, stall) = (
                format!("No worker runs the job: {why}."),
                inspection.settings.stall,
            );
            inspection
                .find(Code::NoWorker, subject.clone(), &cause)
                .confirm = stall;
        }
        for it in &lead.held {
            // A worker that restarts must not raise a problem.
            let confirm =
                inspection.settings.stall / if it.code == Code::RuleUnready { 1 } else { 2 };
            inspection
                .find(it.code, it.subject.clone(), &it.cause)
                .confirm = confirm;
        }
        find_lost(lead, journal, inspection);
        for finding in &mut inspection.findings[first..] {
            finding.is_cluster_wide = true;
        }
    }

    fn find_silent(&mut self, lead: &Lead, inspection: &mut Inspection) {
        let (now, stall) = (inspection.now.uptime, inspection.settings.stall);
        let is_member = |name: &String| lead.origins.iter().any(|it| it.0 == *name);
        self.answered.retain(|name, _| is_member(name));
        for (name, is_active) in &lead.origins {
            let peer = self.all.get(name);
            let answered = self.answered.entry(name.clone()).or_default();
            if *is_active {
                *answered = now;
            }
            let silent = inspection.since(peer.map_or(*answered, |it| it.heard.max(*answered)));
            // An origin that has shut down in order may be restarting, until `expire` forgets it.
            if silent >= stall && !peer.is_some_and(|it| it.is_leaving) {
                let cause = format!("The origin {name} does not answer.");
                inspection
                    .find(Code::NodeSilent, Subject::node(name), &cause)
                    .lasted = silent;
            }
        }
        for (name, peer) in &self.all {
            let silent = inspection.since(peer.heard);
            if !peer.is_origin && !peer.is_leaving && silent >= stall {
                let cause = silent_edge(name);
                inspection
                    .find(Code::NodeSilent, Subject::node(name), &cause)
                    .lasted = silent;
            }
        }
    }

    /// Continues the problems about lost edges that this origin has never heard, because it has started later.
    fn keep_silent(&self, lead: &Lead, journal: &Journal, inspection: &mut Inspection) {
        for (problem, _) in journal.problems.values() {
            let name = &problem.subject.name;
            let is_known =
                self.all.contains_key(name) || lead.origins.iter().any(|it| it.0 == *name);
            let lasted = (inspection.now.wall_ms / 1_000).saturating_sub(problem.since);
            if problem.code == Code::NodeSilent.name()
                && !is_known
                && problem.cause == silent_edge(name)
                && lasted < inspection.settings.remember.as_secs()
            {
                inspection.find(Code::NodeSilent, problem.subject.clone(), &problem.cause);
            }
        }
    }

    /// The reference is the median of the origins' clocks, so a leader with a wrong clock blames itself.
    fn find_skew(&self, inspection: &mut Inspection) {
        let (now, settings, own) = (inspection.now, inspection.settings, inspection.node.clone());
        let heard = || {
            self.all
                .iter()
                .filter(|(_, it)| it.is_heard(now, &settings))
        };
        let origins = heard().filter(|(_, it)| it.is_origin);
        let mut offsets: Vec<i64> = origins.map(|(_, it)| it.offset_ms).chain([0]).collect();
        offsets.sort_unstable();
        let reference = offsets[offsets.len() / 2];
        let offsets = heard().map(|(name, it)| (name, it.offset_ms));
        for (name, offset) in offsets.chain([(&own, 0)]) {
            let skew = offset.abs_diff(reference);
            if skew >= SKEW_MS {
                let side = if offset > reference {
                    "ahead of"
                } else {
                    "behind"
                };
                let seconds = (skew / 100 + 5) / 10;
                let cause =
                    format!("The clock of {name} is {seconds} s {side} the origins' clocks.");
                // A report that has waited in a queue looks like one from a clock that is behind.
                inspection
                    .find(Code::ClockSkew, Subject::node(name), &cause)
                    .confirm = settings.stall;
            }
        }
    }

    /// The events that other nodes can no longer record themselves: the ends of what a lost node had begun, and the streams of
    /// edges that do not report. `own` is the source of this origin.
    pub(crate) fn missing_events(
        &mut self,
        lead: &Lead,
        journal: &mut Journal,
        own: u32,
        inspection: &Inspection,
    ) -> Vec<(Happening, Tracing)> {
        let (now, settings, mut missing) = (inspection.now, inspection.settings, Vec::new());
        // The other nodes have yet to report to an origin that has just started.
        if now.uptime < UNHEARD {
            return missing;
        }
        for (name, Published { epoch, edge }) in &lead.published {
            let (name, epoch) = (name.clone(), *epoch);
            let key = (name.clone(), epoch);
            if !self.all.contains_key(edge) && !journal.streams.contains_key(&key) {
                missing.push((
                    Happening::StreamBegan {
                        name,
                        epoch,
                        source: None,
                    },
                    Tracing::default(),
                ));
            }
        }

        let reporter = |opened: &Opened| {
            self.all
                .get(&opened.node)
                .filter(|it| it.source == opened.source)
        };
        let mut unclaimed = BTreeMap::new();
        for (key @ (name, epoch), opened) in &journal.streams {
            if lead
                .published
                .get(name)
                .is_some_and(|it| it.epoch == *epoch)
            {
                continue;
            }
            let since = self.unclaimed.get(key).copied().unwrap_or(now.uptime);
            let reason = match reporter(opened) {
                // An edge that reports records the end itself. Only if its journal has overflowed does that never arrive.
                Some(peer) if inspection.since(peer.heard) < UNHEARD && !peer.is_origin => {
                    (inspection.since(since) >= settings.long_stall()).then_some(End::Closed)
                }
                // A leader has recorded the beginning, for an edge that does not report.
                Some(peer) if peer.is_origin => Some(End::Closed),
                None if opened.source == own => Some(End::Closed),
                Some(_) | None => Some(End::EdgeLost),
            };
            // `lead` may have been read before the stream was claimed, so the claim must be missing for two report intervals.
            match reason.filter(|_| inspection.since(since) >= 2 * settings.report_every()) {
                Some(reason) => {
                    let (name, epoch) = key.clone();
                    let ended = Happening::StreamEnded {
                        name,
                        epoch,
                        reason,
                    };
                    missing.push((ended, opened.tracing.clone()));
                }
                None => drop(unclaimed.insert(key.clone(), since)),
            }
        }

        for (problem, opened) in journal.problems.values() {
            let is_alive = reporter(opened).is_some_and(|it| it.is_heard(now, &settings));
            if !is_alive && !problem.is_cluster_wide && opened.source != own {
                missing.push((
                    Happening::ProblemEnded(problem.clone()),
                    opened.tracing.clone(),
                ));
            }
        }
        for ((name, stream, _), (kind, opened)) in &journal.jobs {
            if !reporter(opened).is_some_and(|it| it.is_heard(now, &settings)) {
                let (name, kind, stream) = (name.clone(), kind.clone(), stream.clone());
                missing.push((
                    Happening::JobEnded { name, kind, stream },
                    Tracing::default(),
                ));
            }
        }
        self.unclaimed = unclaimed;
        missing
    }
}

fn silent_edge(name: &str) -> String {
    format!("The edge {name} has stopped reporting, without having shut down.")
}

fn find_lost(lead: &Lead, journal: &mut Journal, inspection: &mut Inspection) {
    // The event of a publisher's return may be late or lost.
    let names = journal.lost.keys();
    let returned = names.filter_map(|name| Some((name.clone(), lead.published.get(name)?.epoch)));
    for (name, epoch) in returned.collect::<Vec<_>>() {
        journal.forget_loss(&name, epoch.saturating_sub(1));
    }
    for (name, lost) in &journal.lost {
        let mut away = Duration::from_millis(inspection.now.wall_ms.saturating_sub(lost.at_ms));
        let what = match lost.reason {
            End::Drained => "The publisher's edge has shut down",
            End::NoOrigin => "No origin has carried the stream",
            End::Expired => "The time of the fallback is over",
            End::EdgeLost => {
                away += EDGE_LEASE;
                "The publisher's edge is lost"
            }
            End::Lost | End::Unpublished | End::Closed => "The publisher's connection has broken",
        };
        if away >= inspection.settings.stall || lost.was_off_air {
            let cause = format!("{what}, and the encoder has not connected again.");
            inspection
                .find(Code::PublisherLost, Subject::stream(name), &cause)
                .lasted = away;
        }
    }
    for (name, _) in journal.unsteady.iter().filter(|(_, it)| it.losses >= 3) {
        let cause = "The publisher stalls or loses its connection again and again, within seconds.";
        inspection.find(Code::PublisherLost, Subject::stream(name), cause);
    }
}
