//! Adds the counts of the whole cluster to its [`History`].

use std::collections::BTreeMap;

use ledger::tables::{Tables, Write};

use crate::history::{History, Levels};
use crate::limits::MEASURED_MAX_MS;
use crate::observation::{Observation, Traffic, total};
use crate::saving::{Saving, Urgency};

/// An edge's counters give a bit rate if they are at most this old. An idle cluster asks for them less often.
const COUNTERS_MAX_AGE_MS: u64 = 30_000;

#[derive(Debug)]
pub(super) struct TotalsTracker {
    history: History,
    saving: Saving,
    /// When the present activity was first seen.
    active_since_ms: Option<u64>,
    /// The newest counters of each edge, with their time.
    counters: BTreeMap<String, (u64, Traffic)>,
}

impl TotalsTracker {
    pub(super) fn new(tables: &Tables) -> Self {
        Self {
            history: History::of(tables),
            saving: Saving::default(),
            active_since_ms: None,
            counters: BTreeMap::new(),
        }
    }

    pub(super) const fn is_active(&self) -> bool {
        self.history.is_active
    }

    /// `before_ms` is the time of the previous observation.
    pub(super) fn observe(
        &mut self,
        observation: &Observation,
        before_ms: Option<u64>,
        now_ms: u64,
    ) {
        let viewers = observation.streams.values().map(|it| total(&it.viewers));
        let levels = Levels {
            viewers: viewers.fold(0, u64::saturating_add),
            streams: observation.streams.len() as u64,
            ..self.bitrates(&observation.traffic, now_ms)
        };
        let is_active = levels.streams > 0 || observation.recording_viewers > 0;
        if is_active != std::mem::replace(&mut self.history.is_active, is_active) {
            self.saving.note(Urgency::Soon, now_ms);
        }
        if !is_active {
            self.active_since_ms = None;
            return;
        }
        let age_ms = self.active_since_ms.get_or_insert(now_ms).abs_diff(now_ms);
        let is_recent = |ms: &u64| {
            now_ms
                .checked_sub(*ms)
                .is_some_and(|it| it <= MEASURED_MAX_MS)
        };
        let from_ms = before_ms.filter(is_recent).unwrap_or(now_ms);
        self.history.add(levels, from_ms, now_ms);
        self.saving.note(Urgency::Regular(age_ms), now_ms);
    }

    /// Compares each edge with itself, so an edge that joins, leaves or restarts makes no spike.
    fn bitrates(&mut self, traffic: &BTreeMap<String, Traffic>, now_ms: u64) -> Levels {
        let is_usable = |at_ms: u64| at_ms < now_ms && now_ms - at_ms <= COUNTERS_MAX_AGE_MS;
        self.counters.retain(|_, (at_ms, _)| is_usable(*at_ms));
        let mut levels = Levels::default();
        for (edge, now) in traffic {
            if let Some((at_ms, before)) = self.counters.insert(edge.clone(), (now_ms, *now)) {
                let add = |sum: u64, now: u64, before: u64| {
                    let bits = now.saturating_sub(before).saturating_mul(8_000);
                    sum.saturating_add(bits / (now_ms - at_ms))
                };
                levels.bitrate_in = add(levels.bitrate_in, now.received, before.received);
                levels.bitrate_out = add(levels.bitrate_out, now.sent, before.sent);
            }
        }
        levels
    }

    /// The write of the history, if it is due.
    pub(super) fn write(&self, tables: &Tables, now_ms: u64) -> Option<Write> {
        self.saving.overdue_ms(now_ms)?;
        let version = tables.get::<History>(History::KEY).version;
        Some(Write::new(History::KEY, version, Some(&self.history)))
    }

    pub(super) const fn handle_saved(&mut self, now_ms: u64) {
        self.saving.handle_saved(now_ms);
    }
}
