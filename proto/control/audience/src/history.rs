//! The totals of the cluster over time: the only row of the table `audience-history`.

use bytes::Bytes;
use ledger::tables::{Schema, Tables};

use crate::codec::{Reader, Writer};
use crate::limits::{HISTORY_SECONDS, SKEW_MAX_MS};
use crate::series::{Reading, Series, mean};

/// The resolution of the history up to some age, in seconds.
struct Tier {
    reach: u64,
    step: u64,
}

/// Each step is a multiple of the one before.
const TIERS: [Tier; 3] = [
    Tier {
        reach: 3_600,
        step: 10,
    },
    Tier {
        reach: 86_400,
        step: 600,
    },
    Tier {
        reach: HISTORY_SECONDS,
        step: 14_400,
    },
];

/// Viewers, streams and traffic. Times in which nothing was on air or watched have no points.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The end of the newest measurement.
    pub(crate) until_ms: u64,
    /// Whether something was still on air or watched at the time of the write.
    pub(crate) is_active: bool,
    /// Its columns are in the order of [`Levels`].
    series: Series,
}

/// The totals of one count.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Levels {
    /// In thousandths.
    pub(crate) viewers: u64,
    pub(crate) streams: u64,
    pub(crate) bitrate_in: u64,
    pub(crate) bitrate_out: u64,
}

/// The newest part of the history. Times are seconds since 1970.
#[derive(Clone, Debug, PartialEq)]
pub struct Window {
    /// Its beginning.
    pub from: u64,
    /// Its end: the present, or the newest stored count while something is on air.
    pub to: u64,
    /// Seconds of each sample.
    pub step: u64,
    /// The steps in which something was on air or watched.
    pub samples: Vec<Totals>,
}

/// The averages of one step.
#[derive(Clone, Debug, PartialEq)]
pub struct Totals {
    /// The beginning of the step.
    pub at: u64,
    /// Viewers of live streams.
    pub viewers: f64,
    /// Their highest number.
    pub peak: u64,
    /// Published streams.
    pub streams: f64,
    /// Bits per second from clients.
    pub bitrate_in: f64,
    /// Bits per second to clients.
    pub bitrate_out: f64,
}

impl History {
    pub(crate) const KEY: &str = "cluster";

    /// The stored history, which may be empty.
    #[must_use]
    pub fn of(tables: &Tables) -> Self {
        tables.get(Self::KEY).row.unwrap_or_default()
    }

    /// These totals have held from `from_ms` until `now_ms`.
    pub(crate) fn add(&mut self, levels: Levels, from_ms: u64, now_ms: u64) {
        let now = now_ms / 1_000;
        if self.until_ms > now_ms + SKEW_MAX_MS {
            // A clock that was ahead has made these points.
            self.series.0.retain(|it| it.at < from_ms / 1_000);
            self.until_ms = from_ms;
        }
        let reading = Reading {
            span: from_ms.max(self.until_ms)..now_ms,
            peak: crate::observation::rounded(levels.viewers),
            values: vec![
                levels.viewers,
                levels.streams.saturating_mul(1_000),
                levels.bitrate_in,
                levels.bitrate_out,
            ],
        };
        self.series.add(&reading, 0, TIERS[0].step);
        self.until_ms = self.until_ms.max(now_ms);
        let oldest = now.saturating_sub(HISTORY_SECONDS + TIERS[2].step);
        self.series.0.retain(|it| it.at >= oldest);
        // A longer step is formed once all of it has left the reach of the shorter steps.
        self.series.regroup(|at| {
            let formed = TIERS.windows(2).rev().find_map(|pair| {
                let start = at - at % pair[1].step;
                (start + pair[1].step + pair[0].reach <= now).then_some(start)
            });
            formed.unwrap_or(at)
        });
    }

    /// The last `seconds`, in the shortest steps that reach so far.
    #[must_use]
    pub fn window(&self, seconds: u64, now_ms: u64) -> Window {
        let tier = TIERS.iter().find(|it| seconds <= it.reach);
        let step = tier.unwrap_or(&TIERS[2]).step;
        let start_of = |at: u64| at - at % step;
        let from = start_of((now_ms / 1_000).saturating_sub(seconds));
        let to_ms = match self.is_active {
            true => self.until_ms.max(from * 1_000),
            false => self.until_ms.max(now_ms),
        };
        let recent = self.series.0.iter().filter(|it| it.at >= from);
        let mut series = Series(recent.cloned().collect());
        series.regroup(start_of);
        let samples = series.0.iter().map(|point| {
            let ms = to_ms.saturating_sub(point.at * 1_000).min(step * 1_000);
            let of = |column| mean(point.sum(column), ms);
            Totals {
                at: point.at,
                viewers: of(0),
                peak: point.peak,
                streams: of(1),
                bitrate_in: of(2) * 1_000.0,
                bitrate_out: of(3) * 1_000.0,
            }
        });
        Window {
            from,
            to: to_ms / 1_000,
            step,
            samples: samples.collect(),
        }
    }
}

impl Schema for History {
    const TABLE: &'static str = "audience-history";

    fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        out.number(self.until_ms);
        out.number(self.is_active.into());
        self.series.write(&mut out);
        out.0.into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut from = Reader(bytes);
        Some(Self {
            until_ms: from.time()?,
            is_active: from.number()? != 0,
            series: Series::read(&mut from)?,
        })
    }
}
