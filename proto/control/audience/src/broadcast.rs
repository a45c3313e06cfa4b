//! The audience of one broadcast: one row of the table `audience`.

use std::time::Duration;

use bytes::Bytes;
use ledger::tables::Schema;

use crate::codec::{Reader, Writer};
use crate::limits::{
    BRIDGED_MAX_MS, MEASURED_MAX_MS, NAME_MAX, PROTOCOLS_MAX, QUALITIES_MAX, SAMPLES_MAX,
};
use crate::observation::{Published, Viewers, rounded, total};
use crate::playback::Playback;
use crate::series::{Reading, Series, integral, mean};

/// The protocol or quality of viewers for whose own name a broadcast has no room.
const OTHER: &str = "other";

/// Seconds of a sample. Each step is a multiple of the one before; after the last one they double.
const STEPS: [u64; 8] = [5, 10, 30, 60, 120, 600, 1_800, 3_600];

/// A stream's time on air, with its viewers over time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broadcast {
    /// Its totals.
    pub summary: Summary,
    /// Seconds of each sample.
    step: u64,
    /// The first column has all viewers, and the others are those of [`Summary::shares`].
    series: Series,
    /// How playback went for the viewers who send beacons.
    pub playback: Playback,
}

/// The totals of a broadcast. They begin its row, so a list reads no samples.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The path of the stream.
    pub stream: String,
    /// Seconds since 1970. It identifies the broadcast among those of its stream.
    pub began: u64,
    /// When it was last seen on air.
    pub seen_ms: u64,
    /// Whether it has not ended.
    pub is_live: bool,
    /// The highest number of viewers.
    pub peak: u64,
    /// The second in which the peak was first counted.
    pub peak_at: u64,
    /// The time that all viewers together have watched.
    pub watched_ms: u64,
    /// The totals by protocol and by quality, in the order of their first viewers.
    pub shares: Vec<Share>,
    /// The time on air for which there is a count.
    measured_ms: u64,
    /// The newest publish.
    pub epoch: u64,
    /// The newest count, in thousandths.
    pub(crate) viewers: u64,
}

/// The viewers with one protocol, or those with one quality.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    /// What the name is.
    pub dimension: Dimension,
    /// Such as `hls` or `720p`.
    pub name: String,
    /// Their highest number.
    pub peak: u64,
    /// The time that they have watched.
    pub watched_ms: u64,
}

/// A way to divide the audience. The shares of each dimension add up to the whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dimension {
    /// By protocol.
    Protocol,
    /// By quality.
    Quality,
}

/// The viewers in one step of a broadcast.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// Its beginning, in seconds since 1970.
    pub at: u64,
    /// The average number.
    pub viewers: f64,
    /// The highest number.
    pub peak: u64,
    /// The average number for each of [`Summary::shares`].
    pub shares: Vec<f64>,
}

/// A [`Summary`] with the bytes of its whole row.
pub(crate) struct Listed {
    pub(crate) summary: Summary,
    pub(crate) bytes: usize,
}

impl Summary {
    /// The most viewers that a quality can have had.
    pub(crate) fn peak_of(&self, quality: &str) -> u64 {
        let find = |name: &str| {
            let mut all = self.shares.iter();
            all.find(|it| it.dimension == Dimension::Quality && it.name == name)
        };
        find(quality)
            .or_else(|| find(OTHER))
            .map_or(0, |it| it.peak)
    }

    /// The key of the row of a stream's broadcast.
    #[must_use]
    pub fn key_of(stream: &str, began: u64) -> String {
        format!("{stream}/{began}")
    }

    pub(crate) fn key(&self) -> String {
        Self::key_of(&self.stream, self.began)
    }

    /// From its beginning until it was last seen, with pauses.
    #[must_use]
    pub const fn seconds(&self) -> u64 {
        (self.seen_ms / 1_000).saturating_sub(self.began)
    }

    /// The average number of viewers while it was on air.
    #[must_use]
    pub fn average(&self) -> f64 {
        mean(self.watched_ms, self.measured_ms)
    }

    /// The index of a share, which is added if it is new.
    fn share(&mut self, dimension: Dimension, name: &str) -> usize {
        let find = |shares: &[Share], name: &str| {
            let mut all = shares.iter();
            all.position(|it| it.dimension == dimension && it.name == name)
        };
        if let Some(index) = find(&self.shares, name) {
            return index;
        }
        let most = match dimension {
            Dimension::Protocol => PROTOCOLS_MAX,
            Dimension::Quality => QUALITIES_MAX,
        };
        let known = self.shares.iter().filter(|it| it.dimension == dimension);
        let has_room = known.count() + 1 < most && name.len() <= NAME_MAX;
        let name = if has_room { name } else { OTHER };
        find(&self.shares, name).unwrap_or_else(|| {
            self.shares.push(Share {
                dimension,
                name: name.to_owned(),
                peak: 0,
                watched_ms: 0,
            });
            self.shares.len() - 1
        })
    }

    /// The thousandths of all viewers, and then those of each share.
    fn columns(&mut self, viewers: &[Viewers]) -> Vec<u64> {
        let mut values = vec![total(viewers)];
        for it in viewers {
            for (dimension, name) in [
                (Dimension::Protocol, &it.protocol),
                (Dimension::Quality, &it.quality),
            ] {
                let column = 1 + self.share(dimension, name);
                values.resize(1 + self.shares.len(), 0);
                values[column] = values[column].saturating_add(it.thousandths);
            }
        }
        values
    }

    fn write(&self, out: &mut Writer) {
        out.text(&self.stream);
        for number in [
            self.began,
            self.seen_ms,
            self.is_live.into(),
            self.peak,
            self.peak_at,
            self.watched_ms,
            self.measured_ms,
            self.epoch,
            self.viewers,
        ] {
            out.number(number);
        }
        out.list(&self.shares, |out, share| {
            out.number((share.dimension == Dimension::Quality).into());
            out.text(&share.name);
            out.number(share.peak);
            out.number(share.watched_ms);
        });
    }

    fn read(from: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            stream: from.text()?,
            began: from.time()?,
            seen_ms: from.time()?,
            is_live: from.number()? != 0,
            peak: from.number()?,
            peak_at: from.time()?,
            watched_ms: from.number()?,
            measured_ms: from.number()?,
            epoch: from.number()?,
            viewers: from.number()?,
            shares: from.list(|from| {
                Some(Share {
                    dimension: match from.number()? {
                        0 => Dimension::Protocol,
                        1 => Dimension::Quality,
                        _ => return None,
                    },
                    name: from.text()?,
                    peak: from.number()?,
                    watched_ms: from.number()?,
                })
            })?,
        })
    }

    /// All stored broadcasts, in no useful order.
    pub fn all(tables: &ledger::tables::Tables) -> impl Iterator<Item = Self> {
        tables.rows::<Listed>().map(|(_, it)| it.summary)
    }
}

impl Broadcast {
    /// A broadcast that gets its first [count](Self::count) at `now_ms`.
    pub(crate) fn new(stream: &str, epoch: u64, now_ms: u64) -> Self {
        let began = now_ms.saturating_sub(1) / 1_000;
        Self {
            summary: Summary {
                stream: stream.to_owned(),
                began,
                seen_ms: began * 1_000,
                is_live: true,
                peak: 0,
                peak_at: 0,
                watched_ms: 0,
                shares: Vec::new(),
                measured_ms: 0,
                epoch,
                viewers: 0,
            },
            step: STEPS[0],
            series: Series::default(),
            playback: Playback::default(),
        }
    }

    /// The same broadcast, so many seconds later; `None` if it would begin before 1970.
    pub(crate) fn shifted(&self, seconds: i64) -> Option<Self> {
        let mut shifted = self.clone();
        let summary = &mut shifted.summary;
        summary.began = summary.began.checked_add_signed(seconds)?;
        summary.seen_ms = summary.seen_ms.checked_add_signed(seconds * 1_000)?;
        if summary.peak > 0 {
            summary.peak_at = summary.peak_at.checked_add_signed(seconds)?;
        }
        for point in &mut shifted.series.0 {
            point.at = point.at.checked_add_signed(seconds)?;
        }
        Some(shifted)
    }

    /// Seconds of each sample.
    #[must_use]
    pub const fn step(&self) -> u64 {
        self.step
    }

    /// The viewers over time. Steps without a count have no sample.
    pub fn samples(&self) -> impl Iterator<Item = Sample> {
        self.series.0.iter().map(|point| {
            let of = |column| mean(point.sum(column), point.measured_ms);
            Sample {
                at: point.at,
                viewers: of(0),
                peak: point.peak,
                shares: (1..=self.summary.shares.len()).map(of).collect(),
            }
        })
    }

    /// The stream is on air at `now_ms`, which is after [`Summary::seen_ms`].
    pub(crate) fn count(&mut self, published: &Published, now_ms: u64) {
        self.make_room(now_ms);
        let summary = &mut self.summary;
        let values = summary.columns(&published.viewers);
        let viewers = values[0];
        let pause_ms = now_ms.saturating_sub(summary.seen_ms);
        let is_measured = summary.is_live && pause_ms <= MEASURED_MAX_MS;
        // A point needs some time for its average, so a count after a pause stands for one millisecond.
        let from_ms = match is_measured {
            true => summary.seen_ms,
            false => now_ms.saturating_sub(1),
        };
        let minutes = Duration::from_millis(now_ms - from_ms).as_secs_f64() / 60.0;
        self.playback.add(published.playback, minutes);
        let has_lasted = summary.is_live && summary.epoch == published.epoch;
        if !is_measured && has_lasted && pause_ms <= BRIDGED_MAX_MS {
            let lower = viewers.min(summary.viewers);
            let scaled = |value: &u64| value.saturating_mul(lower) / viewers.max(1);
            let bridge = Reading {
                span: summary.seen_ms..from_ms,
                peak: rounded(lower),
                values: values.iter().map(scaled).collect(),
            };
            self.add(&bridge);
        }
        self.add(&Reading {
            span: from_ms..now_ms,
            peak: rounded(viewers),
            values,
        });
        let summary = &mut self.summary;
        (summary.seen_ms, summary.is_live) = (now_ms, true);
        (summary.epoch, summary.viewers) = (published.epoch, viewers);
    }

    fn add(&mut self, reading: &Reading) {
        let (summary, ms) = (&mut self.summary, reading.span.end - reading.span.start);
        if reading.peak > summary.peak {
            (summary.peak, summary.peak_at) = (reading.peak, reading.span.end / 1_000);
        }
        summary.measured_ms = summary.measured_ms.saturating_add(ms);
        let watched = |before: u64, value: u64| before.saturating_add(integral(value, ms));
        summary.watched_ms = watched(summary.watched_ms, reading.values[0]);
        for (share, value) in summary.shares.iter_mut().zip(&reading.values[1..]) {
            share.peak = share.peak.max(rounded(*value));
            share.watched_ms = watched(share.watched_ms, *value);
        }
        self.series.add(reading, summary.began, self.step);
    }

    /// Lengthens the steps until [`SAMPLES_MAX`] of them reach beyond `now_ms`.
    fn make_room(&mut self, now_ms: u64) {
        let (began, before) = (self.summary.began, self.step);
        while (now_ms / 1_000).saturating_sub(began) / self.step >= SAMPLES_MAX {
            let next = STEPS.into_iter().find(|it| *it > self.step);
            self.step = next.unwrap_or(2 * self.step);
        }
        let step = self.step;
        if step != before {
            self.series
                .regroup(|at| at - at.saturating_sub(began) % step);
        }
    }
}

impl Schema for Broadcast {
    const TABLE: &'static str = "audience";

    fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        self.summary.write(&mut out);
        out.number(self.step);
        self.series.write(&mut out);
        self.playback.write(&mut out);
        out.0.into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut from = Reader(bytes);
        Some(Self {
            summary: Summary::read(&mut from)?,
            step: from.time().filter(|it| *it > 0)?,
            series: Series::read(&mut from)?,
            playback: Playback::read(&mut from),
        })
    }
}

/// The rows of [`Broadcast`], for reading only.
impl Schema for Listed {
    const TABLE: &'static str = Broadcast::TABLE;

    fn encode(&self) -> Bytes {
        unreachable!("a row is written as a whole broadcast")
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            summary: Summary::read(&mut Reader(bytes))?,
            bytes: bytes.len(),
        })
    }
}
