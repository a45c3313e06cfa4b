//! Remembers that an operator has hidden, trimmed or deleted a broadcast while live outputs may still have its frames. Grants pass
//! that on to the outputs.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{Epoch, StreamKey, Withdrawn};

use super::{Gate, Now};
use crate::Pattern;

/// How long an edge or an origin may keep frames for players that join, also while it waits for a lost publisher.
const PAST_KEPT: Duration = Duration::from_secs(60);

/// How many fallback rules are remembered after their removal. Live HLS may still have what such a rule has played.
const FORMER_RULES_MAX: usize = 256;

/// Where live outputs may have the frames of a stream's broadcast that was closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Withdrawal {
    /// In the stream's publishes up to this epoch. The broadcast's encoder has left.
    Publishes(String, Epoch),
    /// In the publishes up to this epoch of each fallback that [replays](Replay) the stream.
    Replays(String, Epoch),
}

/// A fallback rule that takes its frames from a recording or from another stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replay {
    /// The streams that have this fallback.
    pub shown_on: Pattern,
    /// The recording or the stream that the fallback plays.
    pub source: StreamKey,
}

#[derive(Debug, Default)]
pub(super) struct Withdrawals {
    by_stream: BTreeMap<String, Recent>,
    rules: Vec<Replay>,
    /// The oldest comes first.
    former_rules: Vec<Replay>,
    /// The streams whose fallback was withdrawn, each with the last epoch and the uptime until which that matters.
    replays: Vec<(Pattern, Epoch, Duration)>,
}

/// The withdrawals of one stream. Times are uptimes.
#[derive(Debug, Default)]
struct Recent {
    kept_until: Duration,
    publishes: Epoch,
}

impl Withdrawals {
    fn of(&mut self, stream: String, now: Now) -> &mut Recent {
        (self.by_stream).retain(|_, recent| now.uptime < recent.kept_until);
        let recent = self.by_stream.entry(stream).or_default();
        recent.kept_until = now.uptime + PAST_KEPT;
        recent
    }

    /// The streams whose fallback plays `stream`, also by way of other fallbacks.
    fn replaying(&self, stream: &str) -> Vec<Pattern> {
        let rules = self.rules.iter().chain(&self.former_rules);
        let (mut found, mut others): (Vec<_>, Vec<_>) =
            rules.partition(|rule| rule.source.to_string() == stream);
        let mut next = 0;
        while let Some(Replay { shown_on, .. }) = found.get(next).copied() {
            found.extend(others.extract_if(.., |rule| shown_on.has(&rule.source.path())));
            next += 1;
        }
        Vec::from_iter(found.into_iter().map(|rule| rule.shown_on.clone()))
    }
}

impl Gate {
    /// The cluster has reported its fallback rules.
    pub fn learn_replays(&mut self, rules: Vec<Replay>) {
        let all = &mut self.withdrawals;
        if all.rules == rules {
            return;
        }
        let before = std::mem::replace(&mut all.rules, rules);
        let removed = before.into_iter().filter(|rule| !all.rules.contains(rule));
        all.former_rules.extend(removed);
        let excess = all.former_rules.len().saturating_sub(FORMER_RULES_MAX);
        all.former_rules.drain(..excess);
    }

    /// Takes a withdrawal. Grants must be reviewed.
    pub fn withdraw(&mut self, withdrawal: Withdrawal, now: Now) {
        let all = &mut self.withdrawals;
        match withdrawal {
            Withdrawal::Publishes(stream, last) => {
                let recent = all.of(stream, now);
                recent.publishes = recent.publishes.max(last);
            }
            Withdrawal::Replays(stream, last) => {
                let shown = all.replaying(&stream);
                (all.replays).retain(|(on, _, until)| now.uptime < *until && !shown.contains(on));
                let until = now.uptime + PAST_KEPT;
                (all.replays).extend(shown.into_iter().map(|on| (on, last, until)));
            }
        }
    }

    /// The stream's publishes that were withdrawn in the last minute. An output that is in use learns of that within this time, and a
    /// new output gets no older frames.
    #[must_use]
    pub fn withdrawn(&self, stream: &StreamKey, now: Now) -> Withdrawn {
        let own = self.withdrawals_of(stream);
        let own = own.filter(|recent| now.uptime < recent.kept_until);
        let replays = (self.withdrawals.replays.iter())
            .filter(|(shown_on, _, until)| now.uptime < *until && shown_on.has(&stream.path()));
        Withdrawn {
            publishes: own.map(|recent| recent.publishes).unwrap_or_default(),
            replays: replays.map(|(_, last, _)| *last).max().unwrap_or_default(),
        }
    }

    /// A published rendition has the withdrawals of its channel.
    fn withdrawals_of(&self, stream: &StreamKey) -> Option<&Recent> {
        let all = Some(&self.withdrawals.by_stream).filter(|all| !all.is_empty())?;
        let source = self.owner_of(stream).map(|channel| channel.stream());
        all.get(&source.as_ref().unwrap_or(stream).to_string())
    }
}
