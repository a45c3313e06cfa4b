//! The audience of broadcasts and the history of the totals, as they are stored.

mod csv;

use std::collections::BTreeMap;

use ::audience::{Broadcast, Dimension, History, Playback, Share, Summary};
use ledger::tables::Tables;
use model::{Epoch, StreamKey, VhostName};
use recording::Recording;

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
                let all = Audiences::of(tables, stream.as_ref());
                let indexes = 0..all.summaries.len();
                match page {
                    Some(page) => {
                        let named = indexes.map(|index| (position(&all.summaries[index]), index));
                        let (broadcasts, paging) = page.of(named, |_, &index| {
                            show(all.id(index), &all.summaries[index])
                        });
                        Shown::List(Broadcasts { broadcasts, paging })
                    }
                    None => {
                        let rows = indexes.map(|index| (all.id(index), &all.summaries[index]));
                        let mut rows = Vec::from_iter(rows);
                        rows.sort_by_cached_key(|(_, summary)| position(summary));
                        Shown::Csv(csv::totals(&rows))
                    }
                }
            }
            Self::Broadcast { stream, id, is_csv } => {
                let found = Audiences::of(tables, Some(stream)).find(*id);
                let (id, broadcast) = found.ok_or_else(|| unknown(stream, *id))?;
                match is_csv {
                    true => Shown::Csv(csv::samples(&broadcast)),
                    false => Shown::Broadcast(show_samples(id, &broadcast)),
                }
            }
            Self::History(seconds) => Shown::History(show_history(tables, *seconds, now_ms)),
        })
    }
}

/// The stored audiences of one stream, or of all.
struct Audiences<'a> {
    tables: &'a Tables,
    /// By stream, and the oldest first.
    summaries: Vec<Summary>,
}

impl<'a> Audiences<'a> {
    fn of(tables: &'a Tables, stream: Option<&StreamKey>) -> Self {
        let path = stream.map(StreamKey::path);
        let is_wanted =
            |summary: &Summary| path.as_ref().is_none_or(|path| summary.stream == *path);
        let mut summaries = Vec::from_iter(Summary::all(tables).filter(is_wanted));
        summaries.sort_by(|a, b| (&a.stream, a.began).cmp(&(&b.stream, b.began)));
        Self { tables, summaries }
    }

    /// The ID of an audience's broadcast, or else its beginning. After a change of leader, a broadcast may have several audiences.
    /// The last one gets the broadcast's ID, and the others stay apart, so that each can be opened.
    fn id(&self, index: usize) -> u64 {
        let summary = &self.summaries[index];
        let next = self.summaries.get(index + 1);
        let next = next.filter(|next| next.stream == summary.stream);
        let next_id = next.and_then(|next| self.broadcast_id(next));
        let id = self.broadcast_id(summary).filter(|id| Some(*id) != next_id);
        id.map_or(summary.began, |id| id.0)
    }

    fn broadcast_id(&self, summary: &Summary) -> Option<Epoch> {
        let stream = StreamKey::at_path(VhostName::default_vhost(), &summary.stream).ok()?;
        let last = Epoch(summary.epoch);
        let row = settings::broadcast::of_publish(self.tables, &stream, last, summary.seen_ms);
        row.map(|row| row.public_id()).or_else(|| {
            let listed = self.tables.get::<Recording>(&stream.to_string()).row?;
            listed.id_during(&(summary.began * 1_000..=summary.seen_ms), last)
        })
    }

    /// An audience with its ID. The beginning always names an audience, because it is the ID once the broadcast has expired.
    fn find(&self, id: Option<u64>) -> Option<(u64, Broadcast)> {
        let all = self.summaries.iter().enumerate();
        let (index, summary) = match id {
            Some(id) => all
                .rev()
                .find(|(index, summary)| summary.began == id || self.id(*index) == id),
            None => all.max_by_key(|(_, summary)| (summary.is_live, summary.began)),
        }?;
        let key = Summary::key_of(&summary.stream, summary.began);
        Some((self.id(index), self.tables.get(&key).row?))
    }
}

fn unknown(stream: &StreamKey, id: Option<u64>) -> Error {
    let path = stream.path();
    Error::NotFound(match id {
        Some(id) => format!("{path} has no broadcast {id}; selvage channel audience lists the IDs"),
        None => format!("no broadcast of {path} is known"),
    })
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

fn show(id: u64, summary: &Summary) -> response::Broadcast {
    let totals = |_, it: &Share| AudienceShare {
        peak: it.peak,
        hours_watched: hours(it.watched_ms),
    };
    response::Broadcast {
        id,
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

fn show_samples(id: u64, broadcast: &Broadcast) -> BroadcastSamples {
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
        broadcast: show(id, summary),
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
