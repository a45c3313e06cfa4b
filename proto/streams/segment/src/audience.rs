//! Counts the HLS viewers of a stream by the segments that they load.
//!
//! A player may take each request to another edge, and many players may have one address. But each player loads each segment once,
//! so the loads of one segment at all edges add up to the audience.
//!
//! A download counts only for its own segment, however late it is, because a player that joins or catches up downloads several old segments
//! at once. The count waits for late players instead.

use std::collections::BTreeMap;

use crate::name::Name;
use crate::packager::Packager;

/// A segment is counted once so many later ones are finished, or more if players are late.
const DUE: u64 = 2;

/// The number of segments whose loads are averaged.
const AVERAGED: u64 = 2;

/// The count waits for a late player until so many segments have been finished without another late download.
const AWAITED: u64 = 2;

/// One edge's share of the audience of one variant.
#[derive(Debug, Default)]
pub struct Audience {
    /// By media sequence number.
    loads: BTreeMap<u64, Loads>,
    /// The oldest number that has had a load.
    first: Option<u64>,
    /// The segments before this number were counted at the last download. The count never returns to older ones.
    settled: u64,
    /// By the number of the newest finished segment: how many segments the latest download of that time was behind.
    delays: BTreeMap<u64, u64>,
}

/// One edge's share of the viewers of one variant.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Count {
    /// It may be a fraction.
    pub viewers: f64,
    /// The number after the counted segments. Shares with the same number add up exactly.
    pub number: u64,
    /// The length of the longest segment.
    pub segment_ms: u64,
    /// Whether the first player is too new to be counted in full. The stream then has at least one viewer.
    pub is_early: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Loads {
    segments: u32,
    parts: u32,
}

impl Audience {
    /// A player has got this file. Init segments do not count.
    pub fn note(&mut self, packager: &Packager, file: &str) {
        let Some(Name { number, part, .. }) = Name::parse(file) else {
            return;
        };
        let newest = packager.finished().next_back();
        let newest = newest.map_or(0, |it| it.cut.number);
        self.settled = self.settled(newest);
        let delay = self.delays.entry(newest).or_default();
        *delay = newest.saturating_sub(number).max(*delay);
        self.first = Some(self.first.map_or(number, |first| first.min(number)));
        let loads = self.loads.entry(number).or_default();
        let count = match part {
            Some(_) => &mut loads.parts,
            None => &mut loads.segments,
        };
        *count = count.saturating_add(1);
        drop_before(&mut self.loads, self.settled.saturating_sub(AVERAGED));
        drop_before(&mut self.delays, newest.saturating_sub(AWAITED));
    }

    /// `None` before the first download.
    #[must_use]
    pub fn count(&self, packager: &Packager) -> Option<Count> {
        let first = self.first?;
        let nobody = Count {
            viewers: 0.0,
            number: 0,
            segment_ms: packager.longest_ms(),
            is_early: !packager.has_ended,
        };
        let newest = packager.finished().next_back();
        let Some(newest) = newest.filter(|_| !packager.has_ended) else {
            return Some(nobody);
        };
        let settled = self.settled(newest.cut.number);
        let counted = settled.saturating_sub(AVERAGED)..settled;
        let share = |(number, loads): (&u64, &Loads)| {
            let segment = packager.finished().find(|it| it.cut.number == *number);
            let parts = u32::try_from(segment.unwrap_or(newest).parts.len()).unwrap_or(u32::MAX);
            f64::from(loads.segments) + f64::from(loads.parts) / f64::from(parts.max(1))
        };
        let is_early = first > counted.start;
        let shares = self.loads.range(counted).map(share);
        #[expect(clippy::cast_precision_loss, reason = "a small constant")]
        let viewers = shares.fold(0.0, |sum, it| sum + it) / AVERAGED as f64;
        Some(Count {
            viewers,
            number: settled,
            is_early,
            ..nobody
        })
    }

    /// The number of the oldest segment that players still download.
    fn settled(&self, newest: u64) -> u64 {
        let recent = self.delays.range(newest.saturating_sub(AWAITED)..);
        let delay = recent.map(|(_, delay)| *delay).fold(DUE, u64::max);
        let due = newest.saturating_sub(DUE);
        self.settled.clamp(newest.saturating_sub(delay), due)
    }
}

fn drop_before<T>(by_number: &mut BTreeMap<u64, T>, number: u64) {
    while let Some(oldest) = by_number.first_entry().filter(|it| *it.key() < number) {
        oldest.remove();
    }
}
