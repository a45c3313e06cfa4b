//! Keeps repeated downloads of HLS out of the peak.
//!
//! The downloads of one segment of one variant add up to at most the audience. The sum over several variants does not: FFmpeg probes
//! the first segments of every variant, and a player that switches downloads a segment again. Neither does the sum over edges that
//! have counted different segments. Such a sum counts only once it has lasted for some segments.

use std::collections::BTreeMap;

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
    reports: Vec<Viewers>,
}

impl Count {
    fn new(reports: &[Viewers], at_ms: u64) -> Self {
        let segments = reports.iter().filter_map(|it| it.segment);
        Self {
            at_ms,
            number: segments.map(|it| it.number).min().unwrap_or(0),
            reports: reports.to_vec(),
        }
    }
}

impl Steady {
    /// Starts with a stream's first HLS reports, capped by the viewer count and the peak of each quality that the previous leader
    /// has `stored`. `others`, the viewers of other protocols, count against those caps.
    pub(crate) fn new(
        reports: &[Viewers],
        stored: Option<&Summary>,
        others: &[Viewers],
        now_ms: u64,
    ) -> Self {
        let mut count = Count::new(reports, now_ms);
        let (hls_sums, other_sums) = (sum_by_quality(reports), sum_by_quality(others));
        for report in &mut count.reports {
            let [all, taken] = [&hls_sums, &other_sums]
                .map(|sums| sums.get(report.quality.as_str()).copied().unwrap_or(0));
            let peak = stored.map_or(0, |it| it.peak_of(&report.quality));
            scale_down(
                report,
                all,
                peak.saturating_mul(1_000).saturating_sub(taken),
            );
        }
        let all = total(&count.reports);
        let most = stored.map_or(0, |it| it.viewers.saturating_sub(total(others)));
        for report in &mut count.reports {
            scale_down(report, all, most);
        }
        count.reports.retain(|it| it.thousandths > 0);
        Self(vec![count])
    }

    /// Takes the reports about HLS viewers, and returns those that count.
    pub(crate) fn filter(&mut self, reports: Vec<Viewers>, now_ms: u64) -> Vec<Viewers> {
        let segments = reports.iter().filter_map(|it| it.segment);
        let longest_ms = segments.map(|it| it.duration_ms).max().unwrap_or(0);
        let window_ms = SEGMENTS.saturating_mul(longest_ms).max(WINDOW_MIN_MS);
        let now = Count::new(&reports, now_ms);
        // A late transcoder or late players slow the count of a variant, so its segments must have passed, too.
        self.0.retain(|it| {
            let age_ms = it.at_ms.abs_diff(now_ms);
            let has_passed = age_ms > window_ms && now.number.saturating_sub(it.number) >= SEGMENTS;
            !has_passed && age_ms <= WINDOW_MAX_MS
        });
        let number = |it: &Viewers| it.segment.map(|segment| segment.number);
        let is_exact = reports
            .windows(2)
            .all(|it| it[0].quality == it[1].quality && number(&it[0]) == number(&it[1]));
        if is_exact {
            self.0.clear();
        }
        self.0.push(now);
        let newest_first = self.0.iter().rev().map(|it| &it.reports);
        let lowest = newest_first.min_by_key(|it| total(it));
        lowest.cloned().unwrap_or(reports)
    }
}

/// Sums the reports of each quality, in thousandths of a viewer.
fn sum_by_quality(reports: &[Viewers]) -> BTreeMap<&str, u64> {
    let mut sums = BTreeMap::new();
    for report in reports {
        let sum = sums.entry(report.quality.as_str()).or_default();
        *sum = report.thousandths.saturating_add(*sum);
    }
    sums
}

/// Scales one of several reports that add up to `all`, so that they add up to at most `most`.
fn scale_down(report: &mut Viewers, all: u64, most: u64) {
    report.thousandths = report.thousandths.saturating_mul(most.min(all)) / all.max(1);
}
