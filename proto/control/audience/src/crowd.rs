//! Counts the viewers behind a cache from a sample of [beacons](Beacon), and sets the size of that sample.
//!
//! A beacon that was sent with the probability `p` stands for `1/p` pages until its page's next report is due. So the counts of all
//! edges add up, whichever edge has told a page its probability.
//!
//! Waiting pages send beacons, too, so that the probability is right when a broadcast begins. A page's first beacon has a much lower
//! probability and claims no viewer. So a crowd that arrives at once is measured before it can flood the edge.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::beacon::{Beacon, CHANCE_MIN, INTERVAL};
use crate::playback::Playback;

/// The beacons that all edges together want for one stream in each [`INTERVAL`].
const WANTED: f64 = 400.0;

/// With fewer beacons in an interval, an edge would misjudge the number of its pages.
const WANTED_PER_EDGE_MIN: f64 = 20.0;

/// A page's first beacon is so many times less likely than its others.
pub const FIRST_RARER: f64 = 32.0;

/// A sampled beacon counts for so many intervals, with that part of its weight. Then the count has 1,200 beacons, and a standard
/// error of 3 %.
const AVERAGED: u32 = 3;

/// A beacon stands for at most so many times the viewers that this edge expects. One forged beacon then adds little.
const WEIGHT_EXCESS_MAX: f64 = 8.0;

/// Beacons whose ends are within this many milliseconds share their entry.
const STEP_MS: u128 = 100;

/// The pages of one stream that report to one edge. Times are uptimes.
#[derive(Debug, Default)]
pub struct Crowd {
    /// By the step in which the beacons stop counting.
    ending: BTreeMap<u128, Sums>,
    /// The sum of [`Sums::pages`].
    pages: f64,
}

#[derive(Debug, Default)]
struct Sums {
    /// Pages that send sampled beacons.
    pages: f64,
    count: Count,
}

/// A crowd's estimated viewers and playback at one time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Count {
    /// The viewers by rendition. The published video has the empty name.
    pub viewers: BTreeMap<String, f64>,
    /// What all these viewers add in a minute.
    pub playback: Playback,
}

impl Crowd {
    /// The probability with which pages should send a beacon, if so many edges get beacons.
    pub fn chance(&mut self, edges: u32, now: Duration) -> f64 {
        self.expire(now);
        let wanted = (WANTED / f64::from(edges.max(1))).max(WANTED_PER_EDGE_MIN);
        (wanted / self.pages.max(wanted)).max(CHANCE_MIN * FIRST_RARER)
    }

    /// Counts a beacon.
    pub fn handle(&mut self, beacon: &Beacon, edges: u32, now: Duration) {
        let weight = beacon.chance.recip();
        let most = WEIGHT_EXCESS_MAX / self.chance(edges, now);
        // A page with a longer period reports when it renews its pass, whatever the probability is.
        if beacon.period == INTERVAL {
            let pages = weight.min(most * FIRST_RARER);
            self.until(now + INTERVAL).pages += pages;
            self.pages += pages;
        }
        let periods = if weight > 1.0 { AVERAGED } else { 1 };
        let (weight, lasts) = (weight.min(most), beacon.period * periods);
        if beacon.is_watching {
            let count = &mut self.until(now + lasts).count;
            let viewers = count.viewers.entry(beacon.quality.clone());
            *viewers.or_default() += weight / f64::from(periods);
            count
                .playback
                .add(beacon.playback, weight * 60.0 / lasts.as_secs_f64());
        }
    }

    /// Whether a beacon still counts.
    pub fn is_there(&mut self, now: Duration) -> bool {
        self.expire(now);
        !self.ending.is_empty()
    }

    /// The viewers now.
    pub fn count(&mut self, now: Duration) -> Count {
        self.expire(now);
        let mut all = Count::default();
        for Sums { count, .. } in self.ending.values() {
            for (quality, viewers) in &count.viewers {
                *all.viewers.entry(quality.clone()).or_default() += viewers;
            }
            all.playback.add(count.playback, 1.0);
        }
        all
    }

    fn until(&mut self, end: Duration) -> &mut Sums {
        self.ending.entry(end.as_millis() / STEP_MS).or_default()
    }

    fn expire(&mut self, now: Duration) {
        let step = now.as_millis() / STEP_MS;
        while let Some(ended) = self.ending.first_entry().filter(|it| *it.key() <= step) {
            self.pages -= ended.remove().pages;
        }
    }
}

#[cfg(test)]
mod tests;
