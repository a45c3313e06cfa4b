//! Recordings as files, for download.
//!
//! Such a file begins with its index, which is only known when everything was read once, or when it was [`Plan`]ned. Then
//! every part of the file can be made on its own: a player that seeks, or a download that goes on, costs no more than what it
//! gets.
//!
//! The bytes of a file depend only on the recording. A change of these bytes needs a new `version::REVISION`.

mod planned;
mod sent;
mod tags;
mod version;

use bytes::Bytes;
use segment::mp4_file::{Excerpt, Fragmented, Indexer, Omitted, Samples};

pub use self::planned::Plan;
pub use self::sent::Sent;
use self::tags::{Context, Index};
pub use self::version::{EntityTag, Version};
use crate::content::Content;
use crate::timeline::Entry;

/// No track is further than this behind the beginning of its segment. Earlier releases have recorded frames from after a
/// restart of the encoder's clock in the segment before it.
const LAG_MS_MAX: i64 = 60_000;

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    /// FLV, which has every codec.
    Flv,
    /// MP4, which more programs read.
    Mp4,
}

/// Reads a recording once, segment by segment, and makes the indexes of its files. If it has grown, a copy can go on.
#[derive(Clone, Debug)]
pub struct Exporter {
    format: Format,
    indexer: Indexer,
    flv: Index,
    /// All segments. Their places are those in the FLV file.
    reels: Vec<Reel>,
}

/// A recording as files.
#[derive(Clone, Debug)]
pub struct Export {
    /// The files, in the order of their times. FLV needs one. MP4 needs another after each change of a codec or a sample rate,
    /// and there is none if it can carry no track.
    pub files: Vec<File>,
    /// What the files lack.
    pub omitted: Vec<Omitted>,
}

/// A segment of a recording in a file.
#[derive(Clone, Debug)]
pub struct Reel {
    /// The segment.
    pub entry: Entry,
    /// Where it begins, counted from the end of the file's head.
    pub at: u64,
    /// Its length there.
    pub len: u64,
    /// For MP4: the number of its first frame, if it was read for the index.
    first: Option<u64>,
    /// For FLV.
    context: Context,
}

/// A file.
#[derive(Clone, Debug)]
pub struct File {
    /// Its beginning, with the index.
    pub head: Bytes,
    /// What follows.
    pub reels: Vec<Reel>,
    layout: Layout,
}

#[derive(Clone, Debug)]
enum Layout {
    /// FLV, which begins at this time of the recording.
    Tags(i64),
    /// The same, planned.
    PaddedTags(i64),
    /// MP4.
    Samples(Samples),
    /// MP4, planned.
    Fragments(Box<Fragmented>),
}

/// The bytes of a segment in a file.
#[derive(Clone, Debug)]
pub struct Body {
    /// They have the length of the [`Reel`] together.
    pub parts: Vec<Bytes>,
    /// Frames that a planned MP4 file lacks, because the names of the segments have not revealed their track.
    pub unforeseen: usize,
}

impl From<Vec<Bytes>> for Body {
    fn from(parts: Vec<Bytes>) -> Self {
        let unforeseen = 0;
        Self { parts, unforeseen }
    }
}

impl Exporter {
    /// Begins an export.
    #[must_use]
    pub fn new(format: Format) -> Self {
        Self {
            format,
            indexer: Indexer::default(),
            flv: Index::default(),
            reels: Vec::new(),
        }
    }

    /// The segments that it has had.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &Entry> + DoubleEndedIterator {
        self.reels.iter().map(|reel| &reel.entry)
    }

    /// Bytes that it takes in memory.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.indexer.memory() + size_of_val(&self.reels[..]) + size_of_val(&self.flv.keys[..])
    }

    /// Adds the next segment.
    pub fn push(&mut self, entry: &Entry, content: &Content) {
        let (excerpt, at) = (excerpt(entry, content), self.flv.len);
        let mut context = Context::default();
        match self.format {
            Format::Flv => context = self.flv.push(&excerpt),
            Format::Mp4 => self.indexer.push(&excerpt),
        }
        self.reels.push(Reel {
            entry: *entry,
            at,
            len: self.flv.len - at,
            first: None,
            context,
        });
    }

    /// The files.
    #[must_use]
    pub fn finish(self) -> Export {
        let (files, omitted) = self.indexer.finish();
        let files = match self.format {
            Format::Flv => {
                let layout = Layout::Tags(self.flv.begin_ms);
                let head = self.flv.head().filter(|_| !self.reels.is_empty());
                Vec::from_iter(head.map(|head| File::new(head, self.reels, layout)))
            }
            Format::Mp4 => Vec::from_iter(files.into_iter().map(|file| {
                let reels = file.spans.iter().map(|span| Reel {
                    at: span.at,
                    len: span.len,
                    first: Some(span.first),
                    ..self.reels[span.excerpt].clone()
                });
                File::new(file.head, reels.collect(), Layout::Samples(file.samples))
            })),
        };
        Export { files, omitted }
    }
}

impl Export {
    /// What the files lack, such as `audio (G.711 A-law), video track 1 (H.264)`.
    #[must_use]
    pub fn omissions(&self) -> Option<String> {
        let names: Vec<String> = self.omitted.iter().map(Omitted::to_string).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Why there is no file.
    #[must_use]
    pub fn refusal(&self) -> String {
        match self.omissions() {
            Some(names) => format!("MP4 can carry no track of this recording, which has {names}"),
            None => "this recording has neither audio nor video".to_owned(),
        }
    }
}

impl File {
    const fn new(head: Bytes, reels: Vec<Reel>, layout: Layout) -> Self {
        Self {
            head,
            reels,
            layout,
        }
    }

    /// The length of the file.
    #[must_use]
    pub fn len(&self) -> u64 {
        let media = self.reels.last().map_or(0, |last| last.at + last.len);
        self.head.len() as u64 + media
    }

    /// Whether there is nothing in it.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.reels.is_empty()
    }

    /// Bytes that it takes in memory.
    #[must_use]
    pub fn memory(&self) -> usize {
        let layout = match &self.layout {
            Layout::Samples(samples) => samples.memory(),
            Layout::Tags(_) | Layout::PaddedTags(_) | Layout::Fragments(_) => 0,
        };
        self.head.len() + size_of_val(&self.reels[..]) + layout
    }

    /// The bytes of one of its segments. `None` if `content` does not fit the place that the index has for it.
    #[must_use]
    pub fn body(&self, reel: &Reel, content: &Content) -> Option<Body> {
        let excerpt = excerpt(&reel.entry, content);
        let index = self.reels.partition_point(|other| other.at < reel.at);
        let body = match &self.layout {
            Layout::Tags(begin_ms) => reel.context.tags(&excerpt, *begin_ms).into(),
            Layout::PaddedTags(begin_ms) => {
                let before = self.reels[..index].last();
                planned::padded_tags((before, reel), &excerpt, *begin_ms)?
            }
            Layout::Samples(samples) => {
                let frames = excerpt.frames.iter().map(|(frame, _)| *frame);
                samples.bytes(reel.first?, frames).into()
            }
            Layout::Fragments(file) => planned::padded_fragment(file, (index, reel), &excerpt)?,
        };
        let len: u64 = body.parts.iter().map(|part| part.len() as u64).sum();
        (len == reel.len).then_some(body)
    }
}

/// The frames of a segment that count, at their times in the recording.
fn excerpt<'a>(entry: &Entry, content: &'a Content) -> Excerpt<'a> {
    let first = content.frames.partition_point(|it| it.at.seq < entry.from);
    let begin = signed(entry.position_ms);
    let frames = content.frames[first..].iter();
    let frames = frames.filter(|item| entry.until.is_none_or(|until| item.frame.time < until));
    let frames = frames.map(|item| {
        let ms = begin + (signed(item.frame.time.0) - signed(entry.time.0));
        (
            &item.frame,
            if ms < begin - LAG_MS_MAX { begin } else { ms },
        )
    });
    Excerpt {
        in_force: content.in_force_at(first),
        frames: frames.collect(),
        end_ms: end_ms(entry),
    }
}

/// Where a segment ends in the recording.
fn end_ms(
    Entry {
        segment,
        position_ms,
        time,
        until,
        ..
    }: &Entry,
) -> i64 {
    let whole = signed(segment.time.0) + signed(segment.duration_ms);
    signed(*position_ms) + until.map_or(whole, |until| signed(until.0)) - signed(time.0)
}

/// Leaves room for sums, whatever the name of a stored segment claims.
fn signed(ms: u64) -> i64 {
    ms.min(1 << 48).cast_signed()
}
