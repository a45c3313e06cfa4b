//! Keeps repeated downloads of HLS out of the peak.
//!
//! The downloads of one segment of one variant add up to at most the audience. The sum over several variants does not: FFmpeg probes
//! the first segments of every variant, and a player that switches downloads a segment again. Neither does the sum over edges that
//! have counted different segments. Such a sum counts only once it has lasted for some segments.
//!
//! The same holds for the peak of a rendition, even while the sum is right: the edges count each variant at its own pace, so the
//! probes of a rendition may be counted at a moment when their players are missing from the count of the source.

use std::collections::BTreeMap;

use crate::SOURCE;
use crate::broadcast::Summary;
use crate::observation::{Viewers, total};

/// Probing takes three segments of each variant, and edges average two. Players that join together may begin one segment apart.
const SEGMENTS: u64 = 6;

const WINDOW_MIN_MS: u64 = SEGMENTS * 2_000;

/// Longer than an edge reports the last count of a variant that has stalled.
const WINDOW_MAX_MS: u64 = SEGMENTS * 10_000;

/// The recent counts of one stream's HLS viewers, the oldest first.
#[derive(Debug)]
pub(crate) struct Steady(Vec<Count>);

#[derive(Debug)]
struct Count {
    at_ms: u64,
    /// The segment of the report that lags most.
    number: u64,
    /// Thousandths of HLS viewers.
    by_quality: BTreeMap<String, u64>,
    /// Only in a new leader's first entry: the previous leader's count of all protocols, in thousandths.
    inherited: u64,
}

impl Count {
    fn new(reports: &[Viewers], at_ms: u64) -> Self {
        let segments = reports.iter().filter_map(|it| it.segment);
        Self {
            at_ms,
            number: segments.map(|it| it.number).min().unwrap_or(0),
            by_quality: sum_by_quality(reports),
            inherited: 0,
        }
    }

    /// Thousandths of HLS viewers. `others` are those of other protocols now: an edge may have missed a new leader's first count.
    fn total(&self, others: u64) -> u64 {
        let each = self.by_quality.values().copied();
        each.fold(self.inherited.saturating_sub(others), u64::saturating_add)
    }
}

impl Steady {
    /// Starts before a stream's first HLS reports, with the viewer count that the previous leader has `stored`, or with nobody.
    pub(crate) fn new(reports: &[Viewers], stored: Option<&Summary>, now_ms: u64) -> Self {
        Self(vec![Count {
            by_quality: BTreeMap::new(),
            inherited: stored.map_or(0, |it| it.viewers),
            ..Count::new(reports, now_ms)
        }])
    }

    /// Takes the reports about HLS viewers, and returns the viewers that count, with one entry for each quality.
    ///
    /// Their sum is at most the lowest recent sum. Viewers who have not lasted at their quality count only as far as they and the
    /// `others`, the viewers of other protocols, stay within that quality's peak in the `broadcast`.
    pub(crate) fn filter(
        &mut self,
        reports: &[Viewers],
        others: &[Viewers],
        broadcast: Option<&Summary>,
        now_ms: u64,
    ) -> Vec<Viewers> {
        let now = self.note(reports, now_ms);
        let (other_sums, other_total) = (sum_by_quality(others), total(others));
        // For each quality, the viewers who have lasted, and how many more may count.
        let bounds = |(quality, reported): (&String, &u64)| {
            let of = |sums: &BTreeMap<String, u64>| sums.get(quality).copied().unwrap_or(0);
            let recent = self.0.iter().map(|it| of(&it.by_quality));
            let lasted = recent.fold(*reported, u64::min);
            let peak = broadcast.map_or(0, |it| it.peak_of(quality));
            let most = peak.saturating_mul(1_000).saturating_sub(of(&other_sums));
            (lasted, most.min(*reported).saturating_sub(lasted))
        };
        let bounds: Vec<_> = now.iter().map(bounds).collect();
        let lowest = self.0.iter().map(|it| it.total(other_total)).min();
        let (mut unplaced, mut all_room) = (lowest.unwrap_or(0), 0_u64);
        for (lasted, room) in &bounds {
            unplaced = unplaced.saturating_sub(*lasted);
            all_room = all_room.saturating_add(*room);
        }
        let counted = now
            .keys()
            .zip(bounds)
            .filter_map(|(quality, (lasted, room))| {
                let placed = room.saturating_mul(unplaced.min(all_room)) / all_room.max(1);
                Some(Viewers {
                    thousandths: lasted + placed,
                    ..reports.iter().find(|it| it.quality == *quality)?.clone()
                })
            });
        counted.filter(|it| it.thousandths > 0).collect()
    }

    /// Adds a count, drops those that have passed, and returns the new count's sums by quality.
    fn note(&mut self, reports: &[Viewers], now_ms: u64) -> BTreeMap<String, u64> {
        let segments = reports.iter().filter_map(|it| it.segment);
        let longest_ms = segments.map(|it| it.duration_ms).max().unwrap_or(0);
        let window_ms = SEGMENTS.saturating_mul(longest_ms).max(WINDOW_MIN_MS);
        let now = Count::new(reports, now_ms);
        // A late transcoder or late players slow the count of a variant, so its segments must have passed, too.
        self.0.retain(|it| {
            let age_ms = it.at_ms.abs_diff(now_ms);
            let has_passed = age_ms > window_ms && now.number.saturating_sub(it.number) >= SEGMENTS;
            !has_passed && age_ms <= WINDOW_MAX_MS
        });
        let number = |it: &Viewers| it.segment.map(|segment| segment.number);
        let is_exact = reports
            .iter()
            .all(|it| it.quality == SOURCE && number(it) == Some(now.number));
        if is_exact {
            self.0.clear();
        }
        let sums = now.by_quality.clone();
        self.0.push(now);
        sums
    }
}

/// Sums the reports of each quality, in thousandths of a viewer.
fn sum_by_quality(reports: &[Viewers]) -> BTreeMap<String, u64> {
    let mut sums = BTreeMap::new();
    for report in reports {
        let sum = sums.entry(report.quality.clone()).or_default();
        *sum = report.thousandths.saturating_add(*sum);
    }
    sums
}
