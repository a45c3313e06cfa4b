//! The audience of broadcasts and the history of the totals, as they are stored.

mod csv;

use std::collections::BTreeMap;

use ::audience::{Broadcast, Dimension, History, Playback, Share, Summary};
use ledger::tables::Tables;
use model::{Epoch, StreamKey, VhostName};

use crate::response::{
    self, AudienceShare, AudienceShares, BroadcastSample, BroadcastSamples, Broadcasts,
    HistorySample,
};
use crate::{Error, Page};

/// A request below `/audience`, or for `/history`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AudienceRequest {
    /// The totals of broadcasts, the newest first.
    List {
        /// Only those of this stream.
        stream: Option<StreamKey>,
        /// `None` asks for all of them as CSV.
        page: Option<Page>,
    },
    /// One broadcast with its samples.
    Broadcast {
        /// Its stream.
        stream: StreamKey,
        /// `None` for the latest one.
        id: Option<u64>,
        /// Whether the response is CSV.
        is_csv: bool,
    },
    /// The totals of the cluster over this many of the most recent seconds.
    History(u64),
}

/// The body of a response.
#[derive(Debug)]
pub enum Shown {
    /// A page of broadcasts.
    List(Broadcasts),
    /// One broadcast.
    Broadcast(BroadcastSamples),
    /// The totals of the cluster.
    History(response::History),
    /// A table for spreadsheets.
    Csv(String),
}

impl AudienceRequest {
    /// # Errors
    /// There is no such broadcast.
    pub fn answer(&self, tables: &Tables, now_ms: u64) -> Result<Shown, Error> {
        Ok(match self {
            Self::List { stream, page } => {
                let all = summaries(tables, stream.as_ref());
                match page {
                    Some(page) => {
                        let named = all.map(|it| (position(&it), it));
                        let (broadcasts, paging) = page.of(named, |_, it| show(tables, it));
                        Shown::List(Broadcasts { broadcasts, paging })
                    }
                    None => {
                        let mut all: Vec<_> = all.collect();
                        all.sort_by_cached_key(position);
                        Shown::Csv(csv::totals(&all))
                    }
                }
            }
            Self::Broadcast { stream, id, is_csv } => {
                let broadcast = find(tables, stream, *id)?;
                match is_csv {
                    true => Shown::Csv(csv::samples(&broadcast)),
                    false => Shown::Broadcast(show_samples(tables, &broadcast)),
                }
            }
            Self::History(seconds) => Shown::History(show_history(tables, *seconds, now_ms)),
        })
    }
}

fn summaries(tables: &Tables, stream: Option<&StreamKey>) -> impl Iterator<Item = Summary> {
    let path = stream.map(StreamKey::path);
    Summary::all(tables).filter(move |it| path.as_ref().is_none_or(|path| it.stream == *path))
}

fn find(tables: &Tables, stream: &StreamKey, id: Option<u64>) -> Result<Broadcast, Error> {
    let latest = || {
        let latest = summaries(tables, Some(stream)).max_by_key(|it| (it.is_live, it.began));
        latest.map(|it| it.began)
    };
    let path = stream.path();
    let key = id.or_else(latest).map(|id| Summary::key_of(&path, id));
    let by_stored_id = || {
        let all = summaries(tables, Some(stream));
        let own = all
            .filter(|it| stored_id(tables, it) == id)
            .max_by_key(|it| it.began)?;
        tables.get(&Summary::key_of(&path, own.began)).row
    };
    let found = key.and_then(|key| tables.get(&key).row);
    found.or_else(by_stored_id).ok_or_else(|| {
        Error::NotFound(match id {
            Some(id) => format!("{path} has no broadcast {id}; selvage audience lists the IDs"),
            None => format!("no broadcast of {path} is known"),
        })
    })
}

fn stored_id(tables: &Tables, summary: &Summary) -> Option<u64> {
    let stream = StreamKey::at_path(VhostName::default_vhost(), &summary.stream).ok()?;
    let id = settings::broadcast::id_at(tables, &stream, Epoch(summary.epoch), summary.seen_ms);
    id.map(|it| it.0)
}

/// A text that sorts newer broadcasts first.
fn position(summary: &Summary) -> String {
    format!("{:016x}-{}", u64::MAX - summary.began, summary.stream)
}

/// Rounds to `digits` places after the point.
fn rounded(value: f64, digits: i32) -> f64 {
    let factor = 10_f64.powi(digits);
    (value * factor).round() / factor
}

/// Rounds to four decimal places, which resolve a single second.
fn hours(ms: u64) -> f64 {
    rounded(ms as f64 / 3_600_000.0, 4)
}

/// A value for each share of one dimension. `show` gets the share's index.
fn by<T>(
    summary: &Summary,
    dimension: Dimension,
    show: impl Fn(usize, &Share) -> T,
) -> BTreeMap<String, T> {
    let shares = summary.shares.iter().enumerate();
    let shares = shares.filter(|(_, it)| it.dimension == dimension);
    let fields = shares.map(|(index, it)| (it.name.clone(), show(index, it)));
    fields.collect()
}

fn show(tables: &Tables, summary: &Summary) -> response::Broadcast {
    let totals = |_, it: &Share| AudienceShare {
        peak: it.peak,
        hours_watched: hours(it.watched_ms),
    };
    response::Broadcast {
        id: summary.began,
        broadcast: stored_id(tables, summary),
        stream: summary.stream.clone(),
        began: summary.began,
        ended: (!summary.is_live).then_some(summary.seen_ms / 1_000),
        live: summary.is_live,
        seconds: summary.seconds(),
        peak: summary.peak,
        peak_at: (summary.peak > 0).then_some(summary.peak_at),
        average: rounded(summary.average(), 2),
        hours_watched: hours(summary.watched_ms),
        by_protocol: AudienceShares(by(summary, Dimension::Protocol, totals)),
        by_quality: AudienceShares(by(summary, Dimension::Quality, totals)),
    }
}

fn show_samples(tables: &Tables, broadcast: &Broadcast) -> BroadcastSamples {
    let summary = &broadcast.summary;
    let samples = broadcast.samples().map(|sample| {
        let viewers = |index: usize, _: &Share| rounded(sample.shares[index], 2);
        BroadcastSample {
            at: sample.at,
            viewers: rounded(sample.viewers, 2),
            peak: sample.peak,
            by_protocol: by(summary, Dimension::Protocol, viewers),
            by_quality: by(summary, Dimension::Quality, viewers),
        }
    });
    BroadcastSamples {
        broadcast: show(tables, summary),
        step: broadcast.step(),
        samples: samples.collect(),
        playback: show_playback(broadcast.playback),
    }
}

fn show_playback(playback: Playback) -> Option<response::Playback> {
    Some(response::Playback {
        stalls_per_hour: rounded(playback.stalls_per_hour()?, 2),
        stalled_percent: rounded(100.0 * playback.stalled_share()?, 2),
        startup_seconds: playback.startup_seconds().map(|it| rounded(it, 2)),
    })
}

fn show_history(tables: &Tables, seconds: u64, now_ms: u64) -> response::History {
    let window = History::of(tables).window(seconds, now_ms);
    let samples = window.samples.iter().map(|it| HistorySample {
        at: it.at,
        viewers: rounded(it.viewers, 2),
        peak: it.peak,
        streams: rounded(it.streams, 2),
        bitrate_in: it.bitrate_in.round(),
        bitrate_out: it.bitrate_out.round(),
    });
    response::History {
        from: window.from,
        to: window.to,
        step: window.step,
        samples: samples.collect(),
    }
}
