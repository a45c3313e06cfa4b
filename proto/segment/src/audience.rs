//! Counts the HLS viewers of a stream by the segments that they load.
//!
//! A player may take each request to another edge, and many players may have one address. But each player loads each segment once,
//! so the loads of one segment at all edges add up to the audience.

use std::collections::BTreeMap;

use crate::name::Name;
use crate::packager::Packager;

/// Players load a segment until so many later ones are finished. A later load counts for the oldest segment that is still due.
const DUE: u64 = 2;

/// The number of segments whose loads are averaged.
const AVERAGED: u64 = 2;

/// One edge's share of the audience of one variant.
#[derive(Debug, Default)]
pub struct Audience {
    /// By media sequence number.
    loads: BTreeMap<u64, Loads>,
    /// The oldest number that has had a load.
    first: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Loads {
    segments: u32,
    parts: u32,
}

impl Audience {
    /// A player has got this file. Init segments do not count.
    pub fn note(&mut self, packager: &Packager, file: &str) {
        let Some(name) = Name::parse(file) else {
            return;
        };
        let oldest_due = packager
            .finished()
            .next_back()
            .map_or(0, |it| it.cut.number.saturating_sub(DUE));
        let number = name.number.max(oldest_due);
        self.first = Some(self.first.map_or(number, |first| first.min(number)));
        let loads = self.loads.entry(number).or_default();
        let count = if name.part.is_some() {
            &mut loads.parts
        } else {
            &mut loads.segments
        };
        *count = count.saturating_add(1);
        while let Some(oldest) = self
            .loads
            .first_entry()
            .filter(|it| it.key() + AVERAGED < oldest_due)
        {
            oldest.remove();
        }
    }

    /// The share, which may be a fraction; `None` before the first load. It is at least 1 until the first load has been measured.
    #[must_use]
    pub fn viewers(&self, packager: &Packager) -> Option<f64> {
        let first = self.first?;
        let Some(newest) = packager
            .finished()
            .next_back()
            .filter(|_| !packager.has_ended)
        else {
            return Some(f64::from(u8::from(!packager.has_ended)));
        };
        let oldest_due = newest.cut.number.saturating_sub(DUE);
        let measured = oldest_due.saturating_sub(AVERAGED)..oldest_due;
        let share = |(number, loads): (&u64, &Loads)| {
            let segment = packager.finished().find(|it| it.cut.number == *number);
            let parts = u32::try_from(segment.unwrap_or(newest).parts.len()).unwrap_or(u32::MAX);
            f64::from(loads.segments) + f64::from(loads.parts) / f64::from(parts.max(1))
        };
        let least = f64::from(u8::from(first > measured.start));
        #[expect(clippy::cast_precision_loss, reason = "a small constant")]
        let mean = self
            .loads
            .range(measured)
            .map(share)
            .fold(0.0, |sum, it| sum + it)
            / AVERAGED as f64;
        Some(mean.max(least))
    }
}
