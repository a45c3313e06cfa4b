//! Files whose index is made of the names of the segments, of which only a few are read: for long recordings.
//!
//! Every segment has a place in the file that is a little longer than what it needs there, and the rest is filled up. So an
//! MP4 file has fragments, and a `sidx` box that says where each segment is (ISO/IEC 14496-12, 8.16.3).

use bytes::{BufMut as _, Bytes, BytesMut};
use flv::file::Writer;
use flv::limits::TAG_FORMAT_MAX;
use segment::mp4_file::{Excerpt, Fragmented, Survey};

use super::tags::{Context, Index, TAG_MIN};
use super::{Body, Export, File, Format, Layout, Reel, excerpt, signed};
use crate::content::Content;
use crate::timeline::Entry;

/// Plans the files of a recording: [`push`](Self::push) the segments that [`needs`](Self::needs) names, and
/// [`skip`](Self::skip) the others. If the recording has grown, a copy can go on.
#[derive(Clone, Debug)]
pub struct Plan {
    format: Format,
    flv: Index,
    survey: Survey,
    /// The segments of each file.
    files: Vec<Vec<Reel>>,
}

/// Segments with the same value have the same tracks, except at the end of the last one.
const fn tracks(entry: &Entry) -> (u64, u64) {
    (entry.segment.epoch.0, entry.segment.discontinuity)
}

impl Plan {
    /// Begins a plan.
    #[must_use]
    pub fn new(format: Format) -> Self {
        Self {
            format,
            flv: Index::default(),
            survey: Survey::default(),
            files: Vec::new(),
        }
    }

    /// Whether the segment with this index has to be read: the first, the last, and for MP4 those around a change.
    #[must_use]
    pub fn needs(&self, entries: &[Entry], index: usize) -> bool {
        let before = index.checked_sub(1).and_then(|before| entries.get(before));
        let own = entries.get(index).map(tracks);
        [before, entries.get(index + 1)].into_iter().any(|other| {
            other.is_none_or(|other| self.format == Format::Mp4 && Some(tracks(other)) != own)
        })
    }

    /// Bytes that it takes in memory.
    #[must_use]
    pub fn memory(&self) -> usize {
        let reels = self.files.iter().map(|reels| size_of_val(&reels[..]));
        reels.sum::<usize>() + self.survey.memory()
    }

    /// Adds the next segment with its content.
    pub fn push(&mut self, entry: &Entry, content: &Content) {
        let excerpt = excerpt(entry, content);
        if self.format == Format::Flv {
            self.flv.push(&excerpt);
            return self.add(0, entry, None);
        }
        let (first, files) = self.survey.push(&excerpt);
        for file in files {
            self.add(file, entry, Some(first));
        }
    }

    /// Adds the next segment by its name.
    pub fn skip(&mut self, entry: &Entry) {
        self.add(self.survey.newest(), entry, None);
    }

    fn add(&mut self, file: usize, entry: &Entry, first: Option<u64>) {
        let segment = &entry.segment;
        let len = match self.format {
            // Less is written than there is in the segment.
            Format::Flv => segment.bytes + TAG_MIN as u64,
            // A frame has a shorter header in MP4. But there is one for all, and up to four times in a second one of 20 bytes.
            // A start code of three bytes becomes a length of four.
            Format::Mp4 => segment.bytes + segment.bytes / 128 + 1_024 + segment.duration_ms / 5,
        };
        if self.files.len() <= file {
            self.files.resize(file + 1, Vec::new());
        }
        let reels = &mut self.files[file];
        reels.push(Reel {
            entry: *entry,
            at: reels.last().map_or(0, |last| last.at + last.len),
            len,
            first,
            context: Context::default(),
        });
    }

    /// The files.
    #[must_use]
    pub fn finish(mut self) -> Export {
        let (files, omitted) = self.survey.finish();
        let files = match self.format {
            Format::Flv => self.files.pop().and_then(|reels| {
                let last = reels.last()?;
                let key = |reel: &Reel| (signed(reel.entry.position_ms), reel.at);
                self.flv.keys = reels.iter().map(key).collect();
                self.flv.len = last.at + last.len;
                self.flv.end_ms = end_ms(last);
                let layout = Layout::PaddedTags(self.flv.begin_ms);
                Some(vec![File::new(self.flv.head()?, reels, layout)])
            }),
            Format::Mp4 => {
                let files = files.into_iter().zip(self.files).map(|(mut file, reels)| {
                    if let Some(unread) = reels.first().filter(|it| it.first.is_none()) {
                        file.begin_ms = file.begin_ms.min(signed(unread.entry.position_ms));
                    }
                    let head = [&file.init[..], &index(&reels, file.begin_ms)?].concat();
                    let layout = Layout::Fragments(Box::new(file));
                    Some(File::new(head.into(), reels, layout))
                });
                files.collect()
            }
        };
        let files = files.unwrap_or_default();
        Export { files, omitted }
    }
}

fn end_ms(reel: &Reel) -> i64 {
    super::end_ms(&reel.entry)
}

fn len(parts: &[Bytes]) -> usize {
    parts.iter().map(Bytes::len).sum()
}

/// The tags of a segment, filled up to its length in the file. `before` is the segment before it.
pub(super) fn padded_tags(
    (before, reel): (Option<&Reel>, &Reel),
    excerpt: &Excerpt<'_>,
    begin_ms: i64,
) -> Option<Body> {
    let mut context = Context::default();
    if before.is_none_or(|before| tracks(&before.entry) != tracks(&reel.entry)) {
        context.configs.clone_from(&excerpt.in_force);
    }
    let mut parts = context.tags(excerpt, begin_ms);
    let rest = usize::try_from(reel.len).ok()?.checked_sub(len(&parts))?;
    fill(rest, &mut parts);
    Some(parts.into())
}

/// The fragment of the segment with this index, filled up to its length in the file.
pub(super) fn padded_fragment(
    file: &Fragmented,
    (index, reel): (usize, &Reel),
    excerpt: &Excerpt<'_>,
) -> Option<Body> {
    const BOX_MIN: usize = 8;
    let (number, room) = (
        u32::try_from(index + 1).ok()?,
        usize::try_from(reel.len).ok()?,
    );
    let fragment = file.fragment((number, excerpt), reel.first, room - BOX_MIN)?;
    let mut parts = fragment.parts;
    let rest = room - len(&parts);
    let mut free = BytesMut::with_capacity(rest);
    free.put_u32(u32::try_from(rest).ok()?);
    free.put_slice(b"free");
    free.resize(rest, 0);
    parts.push(free.freeze());
    Some(Body {
        parts,
        unforeseen: fragment.unforeseen,
    })
}

/// The box that says where the segments are, in a file that begins at `begin_ms`.
fn index(reels: &[Reel], mut begin_ms: i64) -> Option<Vec<u8>> {
    // It has place for so many.
    let together = reels.len().div_ceil(u16::MAX.into()).max(1);
    let count = reels.len().div_ceil(together);
    let len = 40 + 12 * count;
    let mut index = Vec::with_capacity(len);
    index.put_u32(u32::try_from(len).ok()?);
    index.put_slice(b"sidx\x01\0\0\0");
    // Of the first track, in milliseconds, from 0 on, right after this box.
    index.put_slice(&[0, 0, 0, 1, 0, 0, 3, 0xe8]);
    index.put_bytes(0, 16 + 2);
    index.put_u16(u16::try_from(count).ok()?);
    let begins = reels.iter().map(|reel| signed(reel.entry.position_ms));
    let ends = begins.skip(together).step_by(together);
    for (reels, end) in reels
        .chunks(together)
        .zip(ends.chain(reels.last().map(end_ms)))
    {
        let len: u64 = reels.iter().map(|reel| reel.len).sum();
        // The highest bit says that there is another index.
        index.put_u32(u32::try_from(len).ok().filter(|len| len >> 31 == 0)?);
        let duration = u32::try_from(end.saturating_sub(begin_ms).max(0)).unwrap_or(u32::MAX);
        index.put_u32(duration);
        begin_ms += i64::from(duration);
        // It begins with a key frame.
        index.put_u32(0x9000_0000);
    }
    Some(index)
}

/// Adds so many bytes that players leave out: tags of a type that does not exist.
fn fill(mut rest: usize, body: &mut Vec<Bytes>) {
    while rest >= TAG_MIN {
        let mut len = (rest - TAG_MIN).min(TAG_FORMAT_MAX);
        if (1..TAG_MIN).contains(&(rest - TAG_MIN - len)) {
            len -= TAG_MIN;
        }
        body.extend(Writer::tag(0, 0, &vec![0; len]).ok());
        rest -= len + TAG_MIN;
    }
}
