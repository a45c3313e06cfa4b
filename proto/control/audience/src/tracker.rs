//! The leader's machine: turns counts into rows, and decides which rows are written and removed.
//!
//! Rows hold totals instead of increments, so a repeated or lost write does no harm.

mod totals;

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use ledger::tables::{Tables, Write};

use self::totals::TotalsTracker;
use crate::broadcast::{Broadcast, Listed, Summary};
use crate::limits::{
    BROADCASTS_MAX, BYTES_MAX, REVIEW_EVERY_MS, SKEW_MAX_MS, STEP_MIN_MS, TRACKED_MAX, WRITES_MAX,
};
use crate::observation::{Observation, Published, Source};
use crate::saving::{Saving, Urgency};
use crate::steady::Steady;

/// Follows the broadcasts of the cluster for one term of a leader.
///
/// After each [observation](Self::observe) the driver proposes the [changes](Self::changes), and reports those that were
/// [stored](Self::handle_stored) before it observes again. A change that was not stored is offered again.
#[derive(Debug)]
pub struct Tracker {
    gap_ms: u64,
    /// By the key of the row. A stream has at most one broadcast that is live.
    tracked: BTreeMap<String, Tracked>,
    /// For each stream, the key of the broadcast that its next count may continue.
    current: BTreeMap<String, String>,
    /// The streams with HLS viewers.
    steady: BTreeMap<String, Steady>,
    totals: TotalsTracker,
    /// The time of the last observation.
    observed_ms: Option<u64>,
    /// When the table was compared with its limits, and whether a broadcast was written since.
    reviewed_ms: u64,
    has_grown: bool,
    /// The keys of the rows that exceed the limits.
    surplus: VecDeque<String>,
    /// The earlier keys of the broadcasts that were [dated again](Self::handle_step), with their present keys.
    moved: BTreeMap<String, String>,
}

#[derive(Debug)]
struct Tracked {
    broadcast: Broadcast,
    /// The ID of the stored broadcast, once this tracker has seen it.
    id: Option<u64>,
    saving: Saving,
}

/// A write for the Raft log.
#[derive(Debug)]
pub struct Change {
    /// What is proposed.
    pub write: Write,
    /// For [`Tracker::handle_stored`].
    pub receipt: Receipt,
}

/// Names the row of a [`Change`].
#[derive(Debug)]
pub struct Receipt(Row);

#[derive(Debug)]
enum Row {
    Broadcast(String),
    Removed(String),
    History,
}

impl Tracked {
    fn end(&mut self, now_ms: u64) {
        if std::mem::take(&mut self.broadcast.summary.is_live) {
            self.saving.note(Urgency::Soon, now_ms);
        }
    }

    fn count(&mut self, published: &Published, now_ms: u64) {
        let before = &self.broadcast.summary;
        let (was_live, peak, had_viewers) = (before.is_live, before.peak, before.viewers > 0);
        let is_new_publish = before.epoch != published.epoch;
        self.broadcast.count(published, now_ms);
        let after = &self.broadcast.summary;
        let is_deserted = had_viewers && after.viewers == 0;
        let urgency = if !was_live || is_new_publish || after.peak > peak || is_deserted {
            Urgency::Soon
        } else if after.viewers > 0 {
            Urgency::Regular(after.seconds() * 1_000)
        } else {
            Urgency::Low
        };
        self.saving.note(urgency, now_ms);
    }
}

impl Tracker {
    /// Continues from the stored rows; `tables` has everything that was committed. A publish that begins within `gap_ms` after the
    /// end of a broadcast continues that broadcast.
    #[must_use]
    pub fn new(tables: &Tables, gap_ms: u64, now_ms: u64) -> Self {
        let mut tracker = Self {
            gap_ms,
            tracked: BTreeMap::new(),
            current: BTreeMap::new(),
            steady: BTreeMap::new(),
            totals: TotalsTracker::new(tables),
            observed_ms: None,
            reviewed_ms: 0,
            has_grown: false,
            surplus: VecDeque::new(),
            moved: BTreeMap::new(),
        };
        let is_open = |it: &Summary| it.is_live || is_recent(it, gap_ms, now_ms);
        let mut open: Vec<_> = Summary::all(tables).filter(is_open).collect();
        open.sort_by_key(|it| (it.is_live, it.seen_ms));
        for summary in open {
            tracker.adopt(tables, &summary.key());
            tracker.make_current(&summary.stream, summary.key(), now_ms);
        }
        tracker
    }

    /// Whether something was on air or watched at the last observation.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        self.totals.is_active()
    }

    /// The wall clock was set forward by `step_ms`, or back. The broadcasts that may go on get their dates by the new clock, and so
    /// keep their lengths. Call this before the first observation by that clock.
    pub fn handle_step(&mut self, tables: &Tables, step_ms: i64, now_ms: u64) {
        if step_ms.unsigned_abs() < STEP_MIN_MS {
            return;
        }
        for key in self.current.values_mut() {
            let before = self.tracked.get(key);
            let after = before.and_then(|it| it.broadcast.shifted(step_ms.div_euclid(1_000)));
            let Some((broadcast, id)) = after.zip(before.map(|it| it.id)) else {
                continue;
            };
            let new_key = broadcast.summary.key();
            let is_taken = tables.get::<Listed>(&new_key).row.is_some();
            if self.moved.remove(&new_key).is_none() && is_taken {
                continue;
            }
            let mut saving = Saving::default();
            saving.note(Urgency::Soon, now_ms);
            self.tracked.remove(key);
            let tracked = Tracked {
                broadcast,
                id,
                saving,
            };
            self.tracked.insert(new_key.clone(), tracked);
            for present in self.moved.values_mut().filter(|it| *it == key) {
                present.clone_from(&new_key);
            }
            self.moved.insert(key.clone(), new_key.clone());
            *key = new_key;
        }
    }

    /// Takes one count of the cluster.
    pub fn observe(&mut self, mut observation: Observation, now_ms: u64) {
        self.steady_hls(&mut observation, now_ms);
        self.totals.observe(&observation, self.observed_ms, now_ms);
        self.observed_ms = Some(now_ms);
        for (stream, key) in &self.current {
            let source = observation.streams.get(stream).map(|it| it.source);
            if let (None | Some(Source::Fallback), Some(it)) = (source, self.tracked.get_mut(key)) {
                it.end(now_ms);
            }
        }
        self.forget(&observation.broadcasts, now_ms);
        for (stream, published) in &observation.streams {
            if published.source == Source::Encoder {
                let id = observation.broadcasts.get(stream).copied();
                self.count(stream, published, id, now_ms);
            }
        }
    }

    /// The writes that are due.
    pub fn changes(&mut self, tables: &Tables, now_ms: u64) -> Vec<Change> {
        if self.has_grown && self.reviewed_ms.abs_diff(now_ms) >= REVIEW_EVERY_MS {
            self.review(tables, now_ms);
        }
        let change = |write, row| Change {
            write,
            receipt: Receipt(row),
        };
        let version = |key: &str| tables.get::<Listed>(key).version;
        let mut changes = Vec::new();
        for (key, tracked) in self.due(now_ms) {
            let write = Write::new(key, version(key), Some(&tracked.broadcast));
            changes.push(change(write, Row::Broadcast(key.clone())));
        }
        // A broadcast may have been continued since the review.
        let tracked = &self.tracked;
        let is_in_use = |it: &Tracked| it.broadcast.summary.is_live || !it.saving.is_saved();
        self.surplus
            .retain(|key| !tracked.get(key).is_some_and(is_in_use));
        let is_stored = |key: &str| tracked.get(key).is_none_or(|it| it.saving.was_saved());
        let replaced = self.moved.iter().filter(|(_, present)| is_stored(present));
        let removed = replaced.map(|(earlier, _)| earlier).chain(&self.surplus);
        for key in removed.take(WRITES_MAX) {
            let write = Write::new::<Broadcast>(key, version(key), None);
            changes.push(change(write, Row::Removed(key.clone())));
        }
        let history = self.totals.write(tables, now_ms);
        changes.extend(history.map(|write| change(write, Row::History)));
        changes
    }

    /// The Raft log has applied a change that was offered at `now_ms`.
    pub fn handle_stored(&mut self, Receipt(row): Receipt, now_ms: u64) {
        match row {
            Row::Broadcast(key) => {
                self.has_grown = true;
                if let Some(tracked) = self.tracked.get_mut(&key) {
                    tracked.saving.handle_saved(now_ms);
                }
            }
            Row::Removed(key) => {
                self.surplus.retain(|it| *it != key);
                self.moved.remove(&key);
            }
            Row::History => self.totals.handle_saved(now_ms),
        }
    }

    fn steady_hls(&mut self, observation: &mut Observation, now_ms: u64) {
        let mut before = std::mem::take(&mut self.steady);
        for (stream, published) in &mut observation.streams {
            let viewers = &mut published.viewers;
            viewers.retain(|it| it.thousandths > 0);
            let hls: Vec<_> = viewers.extract_if(.., |it| it.segment.is_some()).collect();
            if !hls.is_empty() {
                let broadcast = self.on_air(stream);
                // At the first observation, the broadcast is as the previous leader has stored it.
                let stored = broadcast.filter(|_| self.observed_ms.is_none());
                let mut steady = before
                    .remove(stream)
                    .unwrap_or_else(|| Steady::new(&hls, stored, now_ms));
                let counted = steady.filter(&hls, viewers, broadcast, now_ms);
                viewers.extend(counted);
                self.steady.insert(stream.clone(), steady);
            }
        }
    }

    /// The stream's broadcast, unless that has ended.
    fn on_air(&self, stream: &str) -> Option<&Summary> {
        let key = self.current.get(stream);
        let summary = key.and_then(|key| Some(&self.tracked.get(key)?.broadcast.summary));
        summary.filter(|it| it.is_live)
    }

    /// `id` is that of the stored broadcast, if there is one.
    fn count(&mut self, stream: &str, published: &Published, id: Option<u64>, now_ms: u64) {
        let key = self.current.get(stream);
        if let Some(tracked) = key.and_then(|key| self.tracked.get_mut(key)) {
            let summary = &tracked.broadcast.summary;
            // The previous leader's clock was ahead. The extra second gives a following broadcast another key.
            let is_ahead = now_ms <= summary.seen_ms + 1_000;
            if is_ahead && summary.seen_ms <= now_ms + SKEW_MAX_MS {
                return;
            }
            let has_lasted = summary.is_live && summary.epoch == published.epoch;
            let is_near = has_lasted || is_recent(summary, self.gap_ms, now_ms);
            if !is_ahead
                && id
                    .zip(tracked.id)
                    .map_or(is_near, |(now, before)| now == before)
            {
                tracked.id = id;
                return tracked.count(published, now_ms);
            }
        }
        if self.tracked.len() < TRACKED_MAX {
            let mut tracked = Tracked {
                broadcast: Broadcast::new(stream, published.epoch, now_ms),
                id,
                saving: Saving::default(),
            };
            tracked.count(published, now_ms);
            let key = tracked.broadcast.summary.key();
            self.make_current(stream, key.clone(), now_ms);
            self.tracked.insert(key, tracked);
        }
    }

    /// Ends the stream's other broadcast.
    fn make_current(&mut self, stream: &str, key: String, now_ms: u64) {
        let replaced = self.current.insert(stream.to_owned(), key);
        if let Some(tracked) = replaced.and_then(|key| self.tracked.get_mut(&key)) {
            tracked.end(now_ms);
        }
    }

    fn adopt(&mut self, tables: &Tables, key: &str) -> Option<&mut Tracked> {
        let tracked = Tracked {
            broadcast: tables.get(key).row?,
            id: None,
            saving: Saving::default(),
        };
        Some(self.tracked.entry(key.to_owned()).or_insert(tracked))
    }

    /// Drops the broadcasts that are stored and cannot be continued. When room is short, it also drops those that ended unwatched.
    fn forget(&mut self, open: &BTreeMap<String, u64>, now_ms: u64) {
        let (gap_ms, is_crowded) = (self.gap_ms, self.tracked.len() > TRACKED_MAX / 2);
        self.tracked.retain(
            |_,
             Tracked {
                 broadcast,
                 id,
                 saving,
             }| {
                let summary = &broadcast.summary;
                let is_open = id.is_some() && open.get(&summary.stream) == id.as_ref();
                let is_needed = !saving.is_saved() || is_open || is_recent(summary, gap_ms, now_ms);
                summary.is_live || is_needed && (summary.watched_ms > 0 || !is_crowded)
            },
        );
        self.current.retain(|_, key| self.tracked.contains_key(key));
    }

    /// The broadcasts that have waited longest. Watched ones get half of the writes first, so many idle cameras do not delay them.
    fn due(&self, now_ms: u64) -> impl Iterator<Item = (&String, &Tracked)> {
        let all = self.tracked.iter();
        let mut due: Vec<_> = all
            .filter_map(|(key, it)| Some((it.saving.overdue_ms(now_ms)?, key, it)))
            .collect();
        due.sort_by_key(|(overdue_ms, ..)| Reverse(*overdue_ms));
        let watched = due.extract_if(.., |(.., it)| it.broadcast.summary.peak > 0);
        let first: Vec<_> = watched.take(WRITES_MAX / 2).collect();
        let chosen = first.into_iter().chain(due).take(WRITES_MAX);
        chosen.map(|(_, key, it)| (key, it))
    }

    /// Finds the rows that exceed the limits: unwatched broadcasts first, so that invented streams do not displace real ones.
    fn review(&mut self, tables: &Tables, now_ms: u64) {
        (self.reviewed_ms, self.has_grown) = (now_ms, false);
        let mut rows: Vec<_> = tables.rows::<Listed>().collect();
        rows.sort_by_key(|(_, it)| (it.summary.peak > 0, it.summary.began));
        let mut count = rows.len();
        let mut bytes: usize = rows.iter().map(|(_, it)| it.bytes).sum();
        self.surplus.clear();
        for (key, row) in rows {
            if !row.summary.is_live && (count > BROADCASTS_MAX || bytes > BYTES_MAX) {
                (count, bytes) = (count - 1, bytes - row.bytes);
                self.surplus.push_back(key.to_owned());
            } else if row.summary.is_live
                && !self.tracked.contains_key(key)
                && !self.moved.contains_key(key)
                && let Some(orphan) = self.adopt(tables, key)
            {
                // The row is still live because of a late write by the previous leader, or because this tracker dropped the broadcast
                // before its end was stored.
                orphan.end(now_ms);
            }
        }
    }
}

/// Whether a publish at `now_ms` continues a broadcast.
const fn is_recent(summary: &Summary, gap_ms: u64, now_ms: u64) -> bool {
    now_ms <= summary.seen_ms.saturating_add(gap_ms) && summary.seen_ms <= now_ms + SKEW_MAX_MS
}
