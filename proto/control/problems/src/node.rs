//! The problems and events of one edge or origin.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Duration;

use crate::delivery::{Answer, Attempt, Attempts, Fate};
use crate::event::{Cursor, Event, Happening, Tracing};
use crate::inspection::{Inspection, Now, Settings};
use crate::journal::{Batch, EVENTS_MAX, Journal, SHORT_MS};
use crate::monitor::{Change, Monitor};
use crate::peers::{Lead, Peers, Presence};
use crate::problem::Problem;
use crate::wire::{Receipt, Report};

/// Who a node is.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Its name in the cluster.
    pub name: String,
    /// A random number that differs after each start.
    pub source: u32,
    /// Whether other nodes report to it.
    pub is_origin: bool,
    /// Whether it can send events to the webhook.
    pub has_webhook: bool,
}

/// See the [crate].
#[derive(Debug)]
pub struct Node {
    identity: Identity,
    settings: Settings,
    monitor: Monitor,
    journal: Journal,
    peers: Peers,
    /// Events that this node has recorded.
    recorded: u64,
    delivered: Cursor,
    attempts: Attempts,
    /// See [`Self::restore`]. These events stay out of the journal, which would take their streams and problems for present ones.
    restored: VecDeque<Event>,
    is_leader: bool,
    is_leaving: bool,
}

/// Problems and events in one report, which must fit into a gRPC message. The most severe problems are reported.
const REPORTED_PROBLEMS_MAX: usize = 1_500;
const REPORTED_EVENTS_MAX: usize = 500;

/// An origin that starts waits this long before it sends to the webhook, so that it first learns what was delivered.
const WEBHOOK_DELAY: Duration = Duration::from_secs(3);

impl Node {
    /// A node without problems and events.
    #[must_use]
    pub fn new(identity: Identity, settings: Settings) -> Self {
        Self {
            identity,
            settings,
            monitor: Monitor::default(),
            journal: Journal::default(),
            peers: Peers::default(),
            recorded: 0,
            delivered: Cursor::default(),
            attempts: Attempts::default(),
            restored: VecDeque::new(),
            is_leader: false,
            is_leaving: false,
        }
    }

    /// Who this node is.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }

    /// An empty inspection, for the parts to fill.
    #[must_use]
    pub fn inspection(&self, now: Now) -> Inspection {
        Inspection {
            node: self.identity.name.clone(),
            settings: self.settings,
            now,
            findings: Vec::new(),
        }
    }

    /// The wall clock was set forward, or back. Problems and lost publishers get their dates by the new clock, and so keep their ages.
    pub fn handle_step(&mut self, step_ms: i64) {
        if step_ms == 0 {
            return;
        }
        self.journal.shift(step_ms);
        self.monitor.shift((step_ms + 500).div_euclid(1_000));
    }

    /// Begins and ends problems. `lead` is given at the Raft leader, which also judges the cluster.
    pub fn observe(&mut self, mut inspection: Inspection, lead: Option<&Lead>) -> Vec<Change> {
        let now = inspection.now;
        self.peers.expire(&inspection);
        let oldest = now
            .wall_ms
            .saturating_sub(self.settings.remember.as_secs() * 1_000);
        self.journal.lost.retain(|_, it| it.at_ms >= oldest);
        self.journal
            .unsteady
            .retain(|_, it| now.wall_ms.saturating_sub(it.at_ms) < 2 * SHORT_MS);
        match (std::mem::replace(&mut self.is_leader, lead.is_some()), lead) {
            (false, Some(_)) => self.adopt(now),
            (true, None) => self.monitor.release(),
            (true, Some(_)) | (false, None) => {}
        }
        if let Some(lead) = lead {
            let (peers, journal, own) = (&mut self.peers, &mut self.journal, self.identity.source);
            for (happening, tracing) in peers.missing_events(lead, journal, own, &inspection) {
                self.record(&happening, tracing, now);
            }
            self.peers.inspect(lead, &mut self.journal, &mut inspection);
        }

        let journal = &self.journal;
        let changes = self
            .monitor
            .observe(inspection, |name| journal.tracing_of(name));
        for change in &changes {
            let happening = match change.has_begun {
                true => Happening::ProblemBegan(change.problem.clone()),
                false => Happening::ProblemEnded(change.problem.clone()),
            };
            self.record(&happening, change.tracing.clone(), now);
        }
        changes
    }

    fn adopt(&mut self, now: Now) {
        let open = self.journal.problems.values();
        for (problem, opened) in open.filter(|(it, _)| it.is_cluster_wide) {
            let problem = Problem {
                node: self.identity.name.clone(),
                ..problem.clone()
            };
            self.monitor
                .adopt(problem, opened.tracing.clone(), now.uptime);
        }
    }

    /// Records an event of this node.
    pub fn record(&mut self, happening: &Happening, tracing: Tracing, now: Now) {
        self.recorded += 1;
        self.journal.merge(Event {
            source: self.identity.source,
            number: self.recorded,
            node: self.identity.name.clone(),
            at_ms: now.wall_ms,
            what: serde_json::to_value(happening).unwrap_or_default(),
            tracing,
        });
    }

    /// Takes events that every origin reads from the Raft log, which keeps the newest `kept` of them. The webhook has the events of
    /// `source` up to the number `delivered`.
    pub fn handle_stored(
        &mut self,
        (source, kept): (u32, u64),
        events: Vec<Event>,
        delivered: u64,
    ) {
        self.journal.stored = Some((source, kept));
        self.note_delivered(&Cursor::from_iter([(source, delivered)]));
        for event in events {
            self.journal.merge(event);
        }
    }

    /// The number of the newest event of a source, and of the newest one that the webhook has.
    #[must_use]
    pub fn progress_of(&self, source: u32) -> (u64, u64) {
        (self.journal.head.of(source), self.delivered.of(source))
    }

    /// Whether this origin, or one that has reported to it, has a webhook.
    #[must_use]
    pub fn knows_webhook(&self) -> bool {
        self.identity.has_webhook || self.peers.all.values().any(|peer| peer.has_webhook)
    }

    /// The node is shutting down.
    pub const fn leave(&mut self) {
        self.is_leaving = true;
    }

    /// Whether this node is shutting down.
    #[must_use]
    pub const fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    // ----- between nodes

    /// The next report to an origin. `receipt` is that origin's last answer; without one, the report has no events.
    #[must_use]
    pub fn report(&self, receipt: Option<&Receipt>, now: Now) -> Report {
        let revision = self.monitor.revision;
        let problems = (receipt.and_then(|it| it.revision) != Some(revision)).then(|| {
            let mut all: Vec<_> = self.own_problems().map(|(it, _)| it).collect();
            all.sort_by_key(|it| Reverse(it.severity));
            all.into_iter()
                .take(REPORTED_PROBLEMS_MAX)
                .cloned()
                .collect()
        });
        let lacking = receipt.map(|it| self.journal.after(&it.events, REPORTED_EVENTS_MAX));
        Report {
            node: self.identity.name.clone(),
            source: self.identity.source,
            is_origin: self.identity.is_origin,
            has_webhook: self.identity.has_webhook,
            is_leaving: self.is_leaving,
            wall_ms: now.wall_ms,
            revision,
            problems,
            events: lacking.unwrap_or_default().events,
            delivered: self.delivered.clone(),
        }
    }

    /// Takes the report of another node.
    pub fn handle_report(&mut self, mut report: Report, now: Now) -> Receipt {
        let revision = self.peers.handle(&mut report, now);
        for event in report.events {
            self.journal.merge(event);
        }
        self.note_delivered(&report.delivered);
        // An edge has only its own events.
        let share = |all: &Cursor| match report.is_origin {
            true => all.clone(),
            false => all.only(report.source),
        };
        Receipt {
            revision,
            events: share(&self.journal.head),
            delivered: share(&self.delivered),
        }
    }

    /// The last connection on which a node has reported is closed. A node that was draining has then ended.
    pub fn handle_disconnect(&mut self, node: &str) {
        if let Some(peer) = self.peers.all.get_mut(node) {
            peer.is_disconnected = true;
        }
    }

    /// Takes an origin's answer to a report. Returns whether that origin lacks something, so that the next report is due.
    pub fn handle_receipt(&mut self, receipt: &Receipt) -> bool {
        self.note_delivered(&receipt.delivered);
        let lacks_events = self.journal.count_after(&receipt.events) > 0;
        lacks_events || receipt.revision != Some(self.monitor.revision)
    }

    // ----- for operators

    /// The problems that this node has found, with the traces of their streams.
    pub fn own_problems(&self) -> impl Iterator<Item = (&Problem, &Tracing)> {
        self.monitor.problems()
    }

    /// The problems of this node and of all that report to it. A silent node is one problem, and its own ones are unknown.
    #[must_use]
    pub fn problems(&self, now: Now) -> Vec<Problem> {
        let heard = self
            .peers
            .all
            .values()
            .filter(|it| it.reports(now, &self.settings));
        let own = self.own_problems().map(|(it, _)| it);
        let mut all: Vec<_> = own
            .chain(heard.flat_map(|it| &it.problems))
            .cloned()
            .collect();
        // For a moment, the old and the new leader both report the cluster-wide problems.
        all.sort_by(|a, b| (&a.code, &a.subject).cmp(&(&b.code, &b.subject)));
        all.dedup_by(|a, b| a.is_cluster_wide && (&a.code, &a.subject) == (&b.code, &b.subject));
        all
    }

    /// This node and those that have reported to it lately: name, whether it is an origin, and presence.
    pub fn nodes(&self, now: Now) -> impl Iterator<Item = (&str, bool, Presence)> {
        let own = match self.is_leaving {
            true => Presence::Draining,
            false => Presence::Running,
        };
        let peers = self.peers.all.iter();
        peers
            .map(move |(name, it)| (&**name, it.is_origin, it.presence(now, &self.settings)))
            .chain([(&*self.identity.name, self.identity.is_origin, own)])
    }

    /// The position after the newest event.
    #[must_use]
    pub const fn head(&self) -> &Cursor {
        &self.journal.head
    }

    /// At most `limit` events after a cursor.
    #[must_use]
    pub fn events(&self, after: &Cursor, limit: usize) -> Batch {
        self.journal.after(after, limit)
    }

    /// Removes the processes from a client's cursor that this node has never heard of, as after its restart. Returns whether
    /// there were any: their last events may be lost.
    pub fn drop_unknown(&self, cursor: &mut Cursor) -> bool {
        self.journal.drop_unknown(cursor)
    }

    // ----- the webhook

    /// Takes the events that were [stranded](Self::stranded) when this origin last ran. No other origin may know them, so this one
    /// sends them, before any newer events.
    pub fn restore(&mut self, events: Vec<Event>) {
        self.restored = events.into();
        self.forget_delivered();
    }

    /// The next request to the webhook. Pass its result to [`Self::handle_answer`] before asking again.
    pub fn next_attempt(&mut self, now: Now) -> Option<Attempt> {
        if now.uptime < WEBHOOK_DELAY && !self.is_leaving {
            return None;
        }
        let Some(event) = self.lacking(&self.delivered, 1, now).next() else {
            self.attempts = Attempts::default();
            return None;
        };
        let after = self.attempts.wait_of(&event, now.uptime);
        let cursor = self.attempts.overtaking_after(&self.delivered);
        let cursor = cursor.filter(|_| !after.is_zero());
        let overtaking = cursor.and_then(|it| self.lacking(&it, 1, now).next());
        let is_overtaking = overtaking.is_some();
        let (event, after) = overtaking.map_or((event, after), |it| (it, Duration::ZERO));
        Some(Attempt {
            event,
            after,
            is_overtaking,
        })
    }

    /// The newest [`EVENTS_MAX`] events that the webhook lacks and that no other origin would send. The driver stores them.
    #[must_use]
    pub fn stranded(&self, now: Now) -> Vec<Event> {
        let mut events: Vec<_> = self.lacking(&self.delivered, EVENTS_MAX, now).collect();
        events.split_off(events.len().saturating_sub(EVENTS_MAX))
    }

    /// The events after a cursor that this origin must send to the webhook. The restored events come first. If this origin is the
    /// [sender](Self::is_sender), up to `limit` events of the journal follow.
    fn lacking(&self, after: &Cursor, limit: usize, now: Now) -> impl Iterator<Item = Event> {
        // A node that is still running reports the restored events again.
        let mut cursor = after.clone();
        self.restored.iter().for_each(|it| cursor.pass(it));
        let newer = self
            .is_sender(now)
            .then(|| self.journal.after(&cursor, limit));
        let restored = self.restored.iter();
        let restored = restored.filter(|it| it.number > after.of(it.source));
        restored.cloned().chain(newer.unwrap_or_default().events)
    }

    /// Whether this origin sends the journal to the webhook: it is the first by name among those that have a webhook.
    /// The choice needs no majority, so the webhook also learns that the majority is lost.
    fn is_sender(&self, now: Now) -> bool {
        let own = (self.is_leaving, &self.identity.name);
        let mut senders = self.peers.all.iter().filter(|(_, it)| it.has_webhook);
        let is_another = senders
            .any(|(name, it)| it.reports(now, &self.settings) && (it.is_leaving, name) < own);
        self.identity.has_webhook && !is_another
    }

    /// Takes the result of an [attempt](Self::next_attempt).
    pub fn handle_answer(&mut self, event: &Event, answer: Answer, now: Now) -> Fate {
        let fate = self.attempts.handle_answer(event, answer, now.uptime);
        if fate == Fate::Pending {
            return fate;
        }
        self.delivered.pass(event);
        if let ahead @ 1.. = self.attempts.ahead() {
            let following = self.lacking(&self.delivered, ahead, now);
            let taken = Vec::from_iter(following.take_while(|it| self.attempts.is_accepted(it)));
            for event in &taken {
                self.delivered.pass(event);
            }
            self.attempts.forget_delivered(&self.delivered);
        }
        self.forget_delivered();
        fate
    }

    /// Removes the restored events that the webhook has.
    fn forget_delivered(&mut self) {
        let delivered = &self.delivered;
        (self.restored).retain(|it| it.number > delivered.of(it.source));
    }

    fn note_delivered(&mut self, delivered: &Cursor) {
        for (source, number) in &delivered.0 {
            self.delivered.raise(*source, *number);
        }
        self.forget_delivered();
        if self.delivered.0.len() > 2 * crate::event::SOURCES_MAX {
            self.journal.drop_unknown(&mut self.delivered);
        }
    }
}
