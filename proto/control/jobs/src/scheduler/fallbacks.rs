//! Keeps the job of a fallback while its stream has no publisher, also from one worker or one rule to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::Scheduler;
use crate::Kind;
use crate::fallback::Memo;
use crate::wire::{JobId, State};

/// How long a memo outlasts its last report. Nobody knows after that whether the broadcast has ended meanwhile.
const KEPT: Duration = Duration::from_secs(30);

/// The newest memo of each stream, and when it was last reported.
pub(super) type Memos = BTreeMap<String, (Memo, Instant)>;

impl Scheduler {
    /// A stream has been without its encoder since a wall time before a restart, which has lost the stream's memo.
    /// Returns false until the stream has a rule for a fallback, and the claim from before the restart has ended with its job:
    /// a job gets a memo only when it starts.
    pub fn recall_outage(&mut self, stream: &str, since_ms: u64, now: Instant) -> bool {
        let has_job =
            (self.reported().into_keys()).any(|id| id.stream == stream && self.is_fallback(id));
        let is_ready = self.catalog.fallback_of(stream).is_some()
            && !has_job
            && !self.publishers.contains_key(stream);
        if is_ready {
            let memo = Memo {
                covering_since_ms: Some(since_ms),
                ..Memo::default()
            };
            self.memos.entry(stream.to_owned()).or_insert((memo, now));
        }
        is_ready
    }

    pub(super) fn keep_memos(&mut self, now: Instant) {
        let mut memos = std::mem::take(&mut self.memos);
        memos.retain(|stream, (_, at)| {
            now < *at + KEPT && self.catalog.fallback_of(stream).is_some()
        });
        for (id, (edge, status)) in self.reported() {
            if !edge.is_silent && self.is_fallback(id) {
                match status.memo {
                    Some(memo) => memos.insert(id.stream.clone(), (memo, now)),
                    None => memos.remove(&id.stream),
                };
            }
        }
        self.memos = memos;
    }

    pub(super) fn wants_fallback(&self, id: &JobId, is_live: bool) -> bool {
        (is_live
            || self.memos.contains_key(&id.stream)
            || self.starting_soon.contains_key(&id.stream))
            && self.is_fallback(id)
    }

    pub(super) fn memo(&self, id: &JobId) -> Option<Memo> {
        let (memo, _) = self.memos.get(&id.stream)?;
        self.is_fallback(id).then_some(*memo)
    }

    /// See [`Plan::on_fallback`](crate::wire::Plan::on_fallback). A silent worker's report is left out: an encoder may have returned since.
    pub(super) fn on_fallback(&self) -> BTreeSet<String> {
        let running = self.reported().into_iter().filter(|(id, (edge, status))| {
            !edge.is_silent && status.state == State::Running && self.is_of(Kind::Fallback, id)
        });
        running.map(|(id, _)| id.stream.clone()).collect()
    }

    /// Whether the job's rule is the one that applies to its stream.
    fn is_fallback(&self, id: &JobId) -> bool {
        self.about(&id.rule)
            .is_some_and(|it| it.kind == Kind::Fallback)
            && self
                .catalog
                .fallback_of(&id.stream)
                .is_some_and(|it| it.name == id.rule)
    }
}
