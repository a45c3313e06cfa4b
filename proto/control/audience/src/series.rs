//! Values over time, in intervals that can be merged without changing any sum or peak.

use std::ops::Range;

use crate::codec::{Reader, Writer};

/// Points in the order of their times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Series(pub(crate) Vec<Point>);

/// One interval.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Point {
    /// Its beginning, in seconds since 1970.
    pub(crate) at: u64,
    /// How much of the interval was measured.
    pub(crate) measured_ms: u64,
    /// The highest number of viewers.
    pub(crate) peak: u64,
    /// For each column, the [integral] of its value. Columns that began later are missing.
    pub(crate) sums: Vec<u64>,
}

/// Values that have held for some time.
pub(crate) struct Reading {
    /// Milliseconds since 1970.
    pub(crate) span: Range<u64>,
    pub(crate) peak: u64,
    pub(crate) values: Vec<u64>,
}

/// A value times seconds: thousandths of viewers become milliseconds watched, and bits per second become bits.
pub(crate) const fn integral(value: u64, ms: u64) -> u64 {
    value.saturating_mul(ms) / 1_000
}

/// `sum / ms`, or 0 without any time.
pub(crate) fn mean(sum: u64, ms: u64) -> f64 {
    if ms == 0 { 0.0 } else { sum as f64 / ms as f64 }
}

impl Point {
    pub(crate) fn sum(&self, column: usize) -> u64 {
        self.sums.get(column).copied().unwrap_or(0)
    }

    fn merge(&mut self, other: &Self) {
        self.measured_ms = self.measured_ms.saturating_add(other.measured_ms);
        self.peak = self.peak.max(other.peak);
        self.sums.resize(self.sums.len().max(other.sums.len()), 0);
        for (sum, added) in self.sums.iter_mut().zip(&other.sums) {
            *sum = sum.saturating_add(*added);
        }
    }
}

impl Series {
    /// Spreads a reading over the intervals of `step` seconds that begin at `origin`. The reading does not begin before `origin`.
    pub(crate) fn add(&mut self, reading: &Reading, origin: u64, step: u64) {
        let mut from_ms = reading.span.start;
        while from_ms < reading.span.end {
            let second = from_ms / 1_000;
            let at = second - second.saturating_sub(origin) % step;
            let to_ms = reading.span.end.min((at + step) * 1_000);
            let measured_ms = to_ms - from_ms;
            let values = reading.values.iter();
            self.push(Point {
                at,
                measured_ms,
                peak: reading.peak,
                sums: values.map(|it| integral(*it, measured_ms)).collect(),
            });
            from_ms = to_ms;
        }
    }

    /// Merges the points for which `start_of` gives the same time.
    pub(crate) fn regroup(&mut self, start_of: impl Fn(u64) -> u64) {
        for point in std::mem::take(&mut self.0) {
            let at = start_of(point.at);
            self.push(Point { at, ..point });
        }
    }

    fn push(&mut self, point: Point) {
        match self.0.last_mut() {
            Some(last) if last.at >= point.at => last.merge(&point),
            Some(_) | None => self.0.push(point),
        }
    }

    pub(crate) fn write(&self, out: &mut Writer) {
        let mut before = 0;
        out.list(&self.0, |out, point| {
            out.number(point.at - std::mem::replace(&mut before, point.at));
            out.number(point.measured_ms);
            out.number(point.peak);
            out.list(&point.sums, |out, sum| out.number(*sum));
        });
    }

    pub(crate) fn read(from: &mut Reader<'_>) -> Option<Self> {
        let mut at = 0;
        let points = from.list(|from| {
            at = Some(at + from.time()?).filter(|it| *it < 1 << 50)?;
            Some(Point {
                at,
                measured_ms: from.number()?,
                peak: from.number()?,
                sums: from.list(Reader::number)?,
            })
        });
        points.map(Self)
    }
}
