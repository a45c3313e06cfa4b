//! MP4 files of recordings: with an index of every frame ([`Indexer`]), or with fragments ([`Survey`]).
//!
//! A file has at most one video track and one audio track. A recording becomes several files if a track changes in a way
//! that players do not follow: see `codecs::fit`.

mod boxes;
mod clock;
mod codecs;
mod fragments;
mod limits;
mod router;
mod sources;
mod table;

use bytes::Bytes;
use model::Frame;

pub use self::fragments::{Fragment, Fragmented, Survey};
use self::limits::SILENCE_BYTES_MAX;
use self::router::{Outline, Routed, Router, Taken};
use self::sources::{AUDIO, VIDEO};
pub use self::sources::{Omission, Omitted};
use self::table::{Added, Table};
pub use crate::recorded::whole;
use crate::track;

/// Frames of a recording in a row.
#[derive(Clone, Debug)]
pub struct Excerpt<'a> {
    /// The configurations in force before the first frame, with `onMetaData`.
    pub in_force: Vec<Frame>,
    /// The frames, each with its decoding time: milliseconds since the beginning of the recording.
    pub frames: Vec<(&'a Frame, i64)>,
    /// The time at which the next excerpt begins.
    pub end_ms: i64,
}

/// Makes the indexes of the MP4 files of a recording. The media of a file follows its index, frame by frame.
#[derive(Clone, Debug, Default)]
pub struct Indexer {
    router: Router,
    drafts: Vec<Draft>,
    excerpts: usize,
    /// Bytes of silence in all files.
    silence: u64,
}

/// A file while it is made.
#[derive(Clone, Debug, Default)]
struct Draft {
    tables: [Option<Table>; 2],
    /// The track of the newest frame.
    newest: Option<usize>,
    /// Bytes of media, without repeated parameter sets.
    len: u64,
    spans: Vec<Span>,
    insertions: Vec<Insertion>,
    /// Video frames at which a decoder may begin, or has to change.
    starts: Vec<Start>,
    end_ms: i64,
}

#[derive(Clone, Copy, Debug)]
struct Start {
    number: u64,
    at: u64,
    sample: usize,
    entry: usize,
}

/// Bytes that a file has before a frame of the recording: silence, or parameter sets.
#[derive(Clone, Debug)]
struct Insertion {
    number: u64,
    bytes: Bytes,
    count: usize,
}

/// The media of one [`Excerpt`] in a file.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// The index of the excerpt.
    pub excerpt: usize,
    /// The number of the excerpt's first frame. Frames of all excerpts are counted.
    pub first: u64,
    /// Where the media begins, counted from the end of the head.
    pub at: u64,
    /// Its length.
    pub len: u64,
}

/// A finished file.
#[derive(Clone, Debug)]
pub struct Indexed {
    /// Everything before the media.
    pub head: Bytes,
    /// The media, in order.
    pub spans: Vec<Span>,
    /// Makes the bytes of a span.
    pub samples: Samples,
}

/// Which frames a file has, and what it adds to them.
#[derive(Clone, Debug)]
pub struct Samples {
    taken: Taken,
    /// In the order of their numbers.
    insertions: Vec<Insertion>,
}

impl Indexer {
    /// Bytes that the indexes take in memory.
    #[must_use]
    pub fn memory(&self) -> usize {
        let drafts = self.drafts.iter().map(|draft| {
            let tables = draft.tables.iter().flatten().map(Table::memory);
            tables.sum::<usize>()
                + size_of_val(&draft.spans[..])
                + size_of_val(&draft.insertions[..])
                + size_of_val(&draft.starts[..])
        });
        drafts.sum::<usize>() + self.router.memory()
    }

    /// Adds the next frames.
    pub fn push(&mut self, excerpt: &Excerpt<'_>) {
        let (first, routed) = self.router.route(excerpt);
        self.drafts
            .resize_with(self.router.files().len(), Draft::default);
        for frame in &routed {
            let draft = &mut self.drafts[frame.file];
            if draft.spans.last().is_none_or(|it| it.first != first) {
                draft.spans.push(Span {
                    excerpt: self.excerpts,
                    first,
                    at: draft.len,
                    len: 0,
                });
            }
            draft.end_ms = excerpt.end_ms;
            draft.push(first + frame.sample.index as u64, frame, &mut self.silence);
        }
        self.excerpts += 1;
    }

    /// The files, and the tracks that they lack. There is no file if MP4 can carry none of the frames.
    #[must_use]
    pub fn finish(self) -> (Vec<Indexed>, Vec<Omitted>) {
        let (outlines, omitted) = self.router.finish();
        let files = self.drafts.into_iter().zip(outlines);
        let files = files.map(|(draft, outline)| draft.finish(outline));
        // Never some of the files without the others.
        (files.collect::<Option<_>>().unwrap_or_default(), omitted)
    }
}

impl Draft {
    fn push(&mut self, number: u64, Routed { sample, entry, .. }: &Routed, silence: &mut u64) {
        let (lane, track) = (sample.lane, &sample.source.track);
        let table = self.tables[lane].get_or_insert_with(|| Table::new(track.timescale));
        let begins = clock::units(sample.ms, track.timescale);
        let mut added = Added {
            at: self.len,
            len: 0,
            begins,
            length: None,
            composition: 0,
            entry: *entry,
            is_key: sample.is_key,
            is_next: self.newest.replace(lane) == Some(lane),
        };
        let mut data = &sample.content.data[..];
        if lane == AUDIO
            && table.clock().has_gap_before(begins)
            && let Some(bytes) = crate::track::silent::frame(track, data)
        {
            let length = track.length(&bytes);
            // The index needs memory even for the shortest frames.
            let cost = bytes.len().max(8) as u64;
            let count = table.clock().missing_before(begins, length);
            if *silence + count * cost <= SILENCE_BYTES_MAX && count > 0 {
                *silence += count * cost;
                for _ in 0..count {
                    table.push(Added {
                        len: bytes.len(),
                        begins: table.clock().end(),
                        length: Some(length),
                        ..added
                    });
                    added.at += bytes.len() as u64;
                    added.is_next = true;
                }
                self.insertions.push(Insertion {
                    number,
                    bytes,
                    count: usize::try_from(count).unwrap_or_default(),
                });
            }
        }
        while let Some((frame, rest)) = track.split_frame(data) {
            let length = track.length(frame);
            table.push(Added {
                len: frame.len(),
                length: Some(length),
                ..added
            });
            added.at += frame.len() as u64;
            added.begins += i64::from(length);
            (added.is_next, data) = (true, rest);
        }
        if lane == AUDIO {
            added.length = Some(track.length(data));
        } else {
            added.composition = sample.content.composition_ms;
            if sample.is_key || self.starts.last().is_none_or(|it| it.entry != *entry) {
                self.starts.push(Start {
                    number,
                    at: added.at,
                    sample: table.len(),
                    entry: *entry,
                });
            }
        }
        added.len = data.len();
        table.push(added);
        self.len = added.at + data.len() as u64;
    }

    fn finish(mut self, outline: Outline) -> Option<Indexed> {
        // Offsets at which parameter sets are inserted, each with the sum of their bytes so far.
        let mut growth: Vec<(u64, u64)> = Vec::new();
        if let Some(table) = &mut self.tables[VIDEO] {
            let sets = outline.repeated_sets();
            for start in &self.starts {
                let Some(Some(bytes)) = sets.get(start.entry) else {
                    continue;
                };
                table.lengthen(start.sample, bytes.len());
                let before = growth.last().map_or(0, |(_, sum)| *sum);
                growth.push((start.at, before + bytes.len() as u64));
                self.insertions.push(Insertion {
                    number: start.number,
                    bytes: bytes.clone(),
                    count: 1,
                });
            }
        }
        self.insertions.sort_by_key(|it| it.number);
        let moved = |at: u64| {
            let before = growth.partition_point(|(start, _)| *start < at);
            at + before.checked_sub(1).map_or(0, |last| growth[last].1)
        };
        let len = moved(self.len);
        let mut end = len;
        for span in self.spans.iter_mut().rev() {
            span.at = moved(span.at);
            span.len = end - span.at;
            end = span.at;
        }
        let begin_ms = self.tables.iter().flatten().map(Table::begin_ms).min()?;
        let mut tracks = Vec::new();
        for (table, sources) in self.tables.into_iter().zip(&outline.tracks) {
            let Some(table) = table else { continue };
            let times = (begin_ms, self.end_ms);
            let (samples, timing) = table.finish(sources, times, moved, len > LARGE)?;
            tracks.push(boxes::track(tracks.len() + 1, sources, samples, timing)?);
        }
        Some(Indexed {
            head: boxes::head(tracks, len)?,
            spans: self.spans,
            samples: Samples {
                taken: outline.taken,
                insertions: self.insertions,
            },
        })
    }
}

impl Samples {
    /// The bytes of a [`Span`], from its `first` and the frames of its excerpt.
    #[must_use]
    pub fn bytes<'a>(&self, first: u64, frames: impl Iterator<Item = &'a Frame>) -> Vec<Bytes> {
        let earlier = self.insertions.partition_point(|it| it.number < first);
        let mut insertions = self.insertions[earlier..].iter().peekable();
        let mut parts = Vec::new();
        for (frame, number) in frames.zip(first..) {
            let sample = self.taken.has(number).then(|| track::sample(frame));
            let Some(flv::Content { mut data, .. }) = sample.flatten() else {
                continue;
            };
            if let Some(insertion) = insertions.next_if(|it| it.number == number) {
                parts.push(data.split_to(codecs::delimiter_len(frame.codec, &data)));
                parts.push(insertion.bytes.repeat(insertion.count).into());
            }
            parts.push(data);
        }
        parts
    }

    /// Bytes that it takes in memory.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.taken.memory() + size_of_val(&self.insertions[..])
    }
}

/// Files with more media need offsets of 64 bits, since the index comes before it.
const LARGE: u64 = 3 << 30;
