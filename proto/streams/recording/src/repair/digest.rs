//! Origins compare digests of their folders first, and list the segments only of the recordings whose digests do not settle
//! the matter.

use model::StreamKey;

use super::preference;
use crate::catalog::Recording;
use crate::manifest::{Condition, Held};
use crate::retention::takes_space;

/// The segments of one stream in one folder, in a few numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest {
    /// Of the names of the [offered](Held::is_offered) segments; 0 if there is none.
    pub hash: u64,
    /// The number of those segments.
    pub count: u64,
    /// Bytes of the segments that [take space](takes_space).
    pub bytes: u64,
    /// The [date](Held::dated_ms) of the oldest of those.
    pub oldest_ms: u64,
    /// Segments that wait for their verification.
    pub unverified: u64,
    /// A segment is unclaimed, damaged or gone.
    pub needs_care: bool,
    /// Two segments have the same frames, so [`Self::bytes`] may be more than is played.
    pub has_overlap: bool,
}

/// What another origin says about a stream.
#[derive(Clone, Copy, Debug)]
pub struct Offer<'a> {
    /// The name of the origin.
    pub name: &'a str,
    /// Its [`Digest::hash`]; `None` if it does not answer.
    pub hash: Option<u64>,
}

impl Digest {
    /// The digest of a [survey](crate::manifest::Manifest::survey).
    #[must_use]
    pub fn of(all: &[Held]) -> Self {
        let overlaps = |[one, next]: &[Held; 2]| {
            one.segment.epoch == next.segment.epoch && next.segment.first < one.segment.next
        };
        let mut digest = Self {
            oldest_ms: u64::MAX,
            has_overlap: all.array_windows().any(overlaps),
            ..Self::default()
        };
        for held in all {
            let segment = &held.segment;
            if held.is_offered() {
                let numbers = [
                    segment.wall_ms,
                    segment.epoch.0,
                    segment.first,
                    segment.next,
                ];
                let hash = numbers.into_iter().fold(digest.hash, Self::mix);
                digest.hash = Self::mix(hash, segment.bytes).max(1);
                digest.count += 1;
            }
            if takes_space(held) {
                digest.bytes = digest.bytes.saturating_add(segment.bytes);
                digest.oldest_ms = digest.oldest_ms.min(held.dated_ms());
            }
            digest.unverified += u64::from(held.condition == Condition::Unverified);
            digest.needs_care |= !takes_space(held) || !held.is_offered();
        }
        digest
    }

    /// The digest of a long recording is made of those of its days. Its hash equals only another one that was made so.
    #[must_use]
    pub fn followed_by(self, day: Self) -> Self {
        Self {
            hash: match day.hash {
                0 => self.hash,
                hash => Self::mix(self.hash, hash).max(1),
            },
            count: self.count + day.count,
            bytes: self.bytes.saturating_add(day.bytes),
            oldest_ms: self.oldest_ms.min(day.oldest_ms),
            unverified: self.unverified + day.unverified,
            needs_care: self.needs_care || day.needs_care,
            has_overlap: self.has_overlap || day.has_overlap,
        }
    }

    /// Mixes a number into a hash. Origins compare these hashes, so the formula must not change between releases.
    #[must_use]
    pub const fn mix(hash: u64, number: u64) -> u64 {
        let mixed = (hash ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed ^ mixed >> 29
    }

    /// The copies that the origin `name` with this digest has to make, if every origin that answers has either all that the
    /// row lists, or nothing. `None` if the segments must be listed.
    #[must_use]
    pub fn missing(
        &self,
        key: &StreamKey,
        name: &str,
        recording: &Recording,
        others: &[Offer<'_>],
        copies: usize,
    ) -> Option<u64> {
        let is_whole = |it: &Offer<'_>| it.hash.is_none_or(|it| it == 0 || it == self.hash);
        let is_listed = recording.summary().is_some_and(|it| it.bytes == self.bytes);
        if self.needs_care || self.has_overlap || !is_listed || !others.iter().all(is_whole) {
            return None;
        }
        let mut holders = others.iter().filter(|it| it.hash == Some(self.hash));
        let wanted = copies.min(1 + others.len());
        let short = wanted.saturating_sub(1 + holders.clone().count()) as u64;
        let rank = |name| (preference(key, name), name);
        if short == 0 || holders.any(|it| rank(it.name) < rank(name)) {
            return Some(0);
        }
        Some(short * self.count)
    }
}
