//! Keeps repeated downloads of HLS out of the peak.
//!
//! The downloads of one segment of one variant add up to at most the audience. The sum over several variants does not: FFmpeg probes
//! the first segments of every variant, and a player that switches downloads a segment again. Neither does the sum over edges that
//! have counted different segments. Such a sum counts only once it has lasted for some segments.

use std::collections::VecDeque;

use crate::observation::{Viewers, total};

/// Probing takes three segments of each variant, and edges average two. Players that join together may begin one segment apart.
const SEGMENTS: u64 = 6;

const WINDOW_MIN_MS: u64 = SEGMENTS * 2_000;
const WINDOW_MAX_MS: u64 = SEGMENTS * 10_000;

/// The recent counts of one stream's HLS viewers, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Steady(VecDeque<(u64, Vec<Viewers>)>);

impl Steady {
    /// For a stream that had no HLS viewers at this time.
    pub(crate) fn without_viewers(at_ms: u64) -> Self {
        Self([(at_ms, Vec::new())].into())
    }

    /// Takes the reports about HLS viewers, and returns those that count.
    pub(crate) fn filter(&mut self, reports: Vec<Viewers>, now_ms: u64) -> Vec<Viewers> {
        let segments = reports.iter().filter_map(|it| it.segment);
        let longest_ms = segments.map(|it| it.duration_ms).max().unwrap_or(0);
        let window_ms = SEGMENTS
            .saturating_mul(longest_ms)
            .clamp(WINDOW_MIN_MS, WINDOW_MAX_MS);
        self.0
            .retain(|(at_ms, _)| at_ms.abs_diff(now_ms) <= window_ms);
        self.0.push_back((now_ms, reports.clone()));
        let number = |it: &Viewers| it.segment.map(|segment| segment.number);
        let is_exact = reports
            .windows(2)
            .all(|it| it[0].quality == it[1].quality && number(&it[0]) == number(&it[1]));
        if is_exact {
            return reports;
        }
        let newest_first = self.0.iter().rev().map(|(_, it)| it);
        let lowest = newest_first.min_by_key(|it| total(it));
        lowest.cloned().unwrap_or(reports)
    }
}
