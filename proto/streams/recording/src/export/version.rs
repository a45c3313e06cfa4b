//! Versions of a recording that grows, and the entity tags of their files.
//!
//! A tag names its version, so that every edge can make the same file again when a download is resumed.

use std::fmt;

use super::{File, Format};
use crate::segment_name::Segment;
use crate::timeline::Entry;

/// Counts the releases that make other bytes of the same recording.
pub(super) const REVISION: u32 = 3;

/// The state of a recording at some moment, and the layout of its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Version {
    /// Its files are [planned](super::Plan).
    pub is_planned: bool,
    /// The number of segments.
    count: usize,
    /// `next`, `duration_ms` and `bytes` of the last segment, which may have been unfinished.
    last: [u64; 3],
    /// A hash of the names and positions of all segments.
    names: u64,
}

/// The strong validator of a file. As text it has the quotes of an `ETag`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntityTag {
    /// The version that the file was made of.
    pub version: Version,
    /// A hash of the file's head, and of the segments that could be read.
    content: u64,
}

/// A hash that is equal on all machines and in all releases. It resists accidents, not attacks.
struct Hash(u64);

impl Hash {
    const fn add(&mut self, word: u64) {
        let mixed = (self.0 ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = (mixed ^ mixed >> 29).wrapping_add(1);
    }

    fn add_entry(&mut self, entry: &Entry) {
        let Entry { segment, .. } = entry;
        let name = [
            segment.wall_ms,
            segment.epoch.0,
            segment.first,
            segment.next,
        ];
        let more = [segment.time.0, segment.duration_ms, segment.bytes];
        let place = [entry.position_ms, entry.from, entry.time.0];
        let until = entry.until.map(|until| until.0);
        for word in name.into_iter().chain(more).chain(place).chain(until) {
            self.add(word);
        }
    }
}

impl Version {
    /// The version with these segments.
    #[must_use]
    pub fn of(entries: &[Entry], is_planned: bool) -> Self {
        let mut names = Hash(0);
        entries.iter().for_each(|entry| names.add_entry(entry));
        let last = entries.last().map(|last| last.segment);
        Self {
            is_planned,
            count: entries.len(),
            last: last.map_or([0; 3], |it| [it.next, it.duration_ms, it.bytes]),
            names: names.0,
        }
    }

    /// The segments of this version, if the recording has only grown since, and has the segments `now`.
    #[must_use]
    pub fn entries(&self, now: &[Entry]) -> Option<Vec<Entry>> {
        let mut entries = now.get(..self.count)?.to_vec();
        let last = &mut entries.last_mut()?.segment;
        let [next, duration_ms, bytes] = self.last;
        // These numbers come from a client. The duration of an unfinished segment includes a guess for its last frame.
        let is_shorter = (last.first + 1..=last.next).contains(&next)
            && bytes <= last.bytes
            && duration_ms
                <= last
                    .duration_ms
                    .saturating_add(crate::limits::SEGMENT_MS_MAX);
        *last = Segment {
            next,
            duration_ms,
            bytes,
            ..*last
        };
        (is_shorter && Self::of(&entries, self.is_planned) == *self).then_some(entries)
    }

    /// The tag of a file that was made of this version.
    #[must_use]
    pub fn tag(self, format: Format, file: &File) -> EntityTag {
        let mut content = Hash(format as u64);
        let (words, rest) = file.head.as_chunks();
        let words = words.iter().map(|word| u64::from_be_bytes(*word));
        for word in words.chain(rest.iter().map(|byte| u64::from(*byte))) {
            content.add(word);
        }
        for reel in &file.reels {
            content.add_entry(&reel.entry);
            content.add(reel.len);
        }
        EntityTag {
            version: self,
            content: content.0,
        }
    }
}

impl EntityTag {
    /// Reads a strong tag of this revision.
    #[must_use]
    pub fn read(text: &str) -> Option<Self> {
        let fields = text.trim_matches('"').split('-');
        let mut fields = fields.map(|field| u64::from_str_radix(field, 16).ok());
        let mut next = || fields.next().flatten();
        let _revision = next()?;
        let tag = Self {
            version: Version {
                is_planned: next()? == 1,
                count: usize::try_from(next()?).ok()?,
                last: [next()?, next()?, next()?],
                names: next()?,
            },
            content: next()?,
        };
        (tag.to_string() == text).then_some(tag)
    }
}

impl fmt::Display for EntityTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Version { count, names, .. } = self.version;
        let [next, duration_ms, bytes] = self.version.last;
        let (layout, content) = (u8::from(self.version.is_planned), self.content);
        write!(
            f,
            "\"{REVISION:x}-{layout}-{count:x}-{next:x}-{duration_ms:x}-{bytes:x}-{names:x}-{content:x}\""
        )
    }
}
