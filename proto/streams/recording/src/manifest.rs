//! The manifest of a stream in one folder: the segments that a Raft log has claimed there, and which of them are verified.
//!
//! A claim is the proof that a file belongs to the log although its [seal](crate::seal) does not say so. A manifest is text
//! that grows by one line for each change. A line that fails its own checksum is ignored, so the worst result of a crash or of
//! damage is that a segment is claimed or verified again.
//!
//! ```text
//!   c NAME CRC                  claimed
//!   v NAME CHECKSUM STAMP CRC   verified
//!   d NAME STAMP CRC            damaged
//!   - NAME CRC                  removed
//! ```

mod codec;

use std::collections::BTreeMap;

use crate::seal::checksum;
use crate::segment_name::Segment;

/// Lines that a manifest may have beyond two for each segment.
const SPARE_LINES: usize = 64;

/// A file with a wrong length may still be written by `cp` for so many milliseconds after its last change.
const COPYING_MS: u64 = 10_000;

/// One line of a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The segment is part of the recording.
    Claimed,
    /// The file was whole.
    Verified {
        /// See [`verify`](crate::seal::verify).
        checksum: u32,
        /// See [`File::stamp`].
        stamp: u64,
    },
    /// The file was damaged, or could not be read.
    Damaged {
        /// See [`File::stamp`].
        stamp: u64,
    },
    /// The server has removed the file.
    Removed,
}

/// What the file system says about the file of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct File {
    /// Its name.
    pub segment: Segment,
    /// Its length.
    pub bytes: u64,
    /// Differs after each write to the file.
    pub stamp: u64,
    /// When an origin first stored the segment, by that origin's clock: milliseconds since 1970.
    pub stored_ms: u64,
}

/// How a segment in a folder is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The file is not in the manifest.
    Unclaimed,
    /// The file was not read yet, or has changed since.
    Unverified,
    /// The file was whole, and has not changed since.
    Verified,
    /// The file is damaged.
    Damaged,
    /// The file is gone, although the server has not removed it.
    Vanished,
}

/// A segment that a folder has, or should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The segment.
    pub segment: Segment,
    /// How its file is.
    pub condition: Condition,
    /// See [`File::stored_ms`]; 0 if the file is gone.
    pub stored_ms: u64,
}

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    entries: BTreeMap<Segment, Entry>,
    lines: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Entry {
    /// The checksum and the stamp of the file when it was last whole.
    verified: Option<(u32, u64)>,
    /// The stamp of the file, if it was found damaged after that.
    damaged: Option<u64>,
}

impl Held {
    /// Whether other origins may count on this copy. An unverified copy counts here, but keeps the cluster from being ready.
    #[must_use]
    pub const fn is_offered(&self) -> bool {
        !matches!(self.condition, Condition::Damaged | Condition::Vanished)
    }

    /// The time from which the age of the segment counts. The name has the clock of an edge and the file has the clock of an
    /// origin. Either may be behind, so the later one counts.
    #[must_use]
    pub fn dated_ms(&self) -> u64 {
        let ended_ms = self
            .segment
            .wall_ms
            .saturating_add(self.segment.duration_ms);
        ended_ms.max(self.stored_ms)
    }
}

impl Change {
    /// The text to append to a manifest. It begins with a line break, which ends a line that a crash has cut off.
    #[must_use]
    pub fn line(self, segment: &Segment) -> String {
        let fields = match self {
            Self::Claimed => format!("c {segment}"),
            Self::Verified { checksum, stamp } => format!("v {segment} {checksum:x} {stamp:x}"),
            Self::Damaged { stamp } => format!("d {segment} {stamp:x}"),
            Self::Removed => format!("- {segment}"),
        };
        format!("\n{fields} {:08x}", checksum([fields.as_bytes()]))
    }

    pub(crate) fn read(line: &[u8]) -> Option<(Segment, Self)> {
        let (fields, sum) = std::str::from_utf8(line).ok()?.rsplit_once(' ')?;
        if u32::from_str_radix(sum, 16) != Ok(checksum([fields.as_bytes()])) {
            return None;
        }
        let mut fields = fields.split(' ');
        let (kind, segment) = (fields.next()?, fields.next()?.parse().ok()?);
        let mut number = || u64::from_str_radix(fields.next()?, 16).ok();
        let change = match kind {
            "c" => Self::Claimed,
            "v" => Self::Verified {
                checksum: number()?.try_into().ok()?,
                stamp: number()?,
            },
            "d" => Self::Damaged { stamp: number()? },
            "-" => Self::Removed,
            _ => return None,
        };
        Some((segment, change))
    }
}

impl Manifest {
    /// Reads the text of a manifest.
    #[must_use]
    pub fn read(text: &[u8]) -> Self {
        let mut manifest = Self::default();
        let lines = text.split(|byte| *byte == b'\n');
        for (segment, change) in lines.filter_map(Change::read) {
            manifest.apply(&segment, change);
        }
        manifest
    }

    /// Applies a change as if its line were appended to the manifest.
    pub fn apply(&mut self, segment: &Segment, change: Change) {
        self.lines += 1;
        let entry = self.entries.entry(*segment).or_default();
        match change {
            Change::Claimed => {}
            Change::Verified { checksum, stamp } => {
                (entry.verified, entry.damaged) = (Some((checksum, stamp)), None);
            }
            Change::Damaged { stamp } => entry.damaged = Some(stamp),
            Change::Removed => drop(self.entries.remove(segment)),
        }
    }

    /// Whether a result of a verification is about a claimed segment, and says something new.
    #[must_use]
    pub fn is_changed_by(&self, segment: &Segment, result: Change) -> bool {
        self.entries.get(segment).is_some_and(|entry| match result {
            Change::Verified { checksum, stamp } => {
                (entry.verified, entry.damaged) != (Some((checksum, stamp)), None)
            }
            Change::Damaged { stamp } => entry.damaged != Some(stamp),
            Change::Claimed | Change::Removed => false,
        })
    }

    /// Whether the log has claimed a segment.
    #[must_use]
    pub fn has(&self, segment: &Segment) -> bool {
        self.entries.contains_key(segment)
    }

    /// The checksum that the file of a segment had when it was last whole.
    #[must_use]
    pub fn checksum(&self, segment: &Segment) -> Option<u32> {
        Some(self.entries.get(segment)?.verified?.0)
    }

    /// The number of claimed segments.
    #[must_use]
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Whether [`Self::text`] is much shorter than the text that was read.
    #[must_use]
    pub fn is_bloated(&self) -> bool {
        Self::has_too_many(self.lines, self.entries.len())
    }

    pub(crate) const fn has_too_many(lines: usize, segments: usize) -> bool {
        lines > 2 * segments + SPARE_LINES
    }

    /// The wall time of the segment that a line is about. The line is not checked.
    pub(crate) fn wall_in(line: &[u8]) -> Option<u64> {
        let digits = line.get(2..)?.split(|it| *it == b'-').next()?;
        std::str::from_utf8(digits).ok()?.parse().ok()
    }

    /// Adds the claims of other segments.
    pub fn add(&mut self, mut other: Self) {
        self.entries.append(&mut other.entries);
    }

    /// The shortest text with the same meaning.
    #[must_use]
    pub fn text(&self) -> String {
        let lines = self.entries.iter().flat_map(|(segment, entry)| {
            let verified = |(checksum, stamp)| Change::Verified { checksum, stamp };
            let first = entry.verified.map_or(Change::Claimed, verified);
            let damaged = entry.damaged.map(|stamp| Change::Damaged { stamp });
            [first]
                .into_iter()
                .chain(damaged)
                .map(|it| it.line(segment))
        });
        lines.collect()
    }

    /// Compares the files of a folder with the manifest, which must have been read before they were listed. The result is
    /// in order.
    #[must_use]
    pub fn survey(&self, mut files: Vec<File>, now_ms: u64) -> Vec<Held> {
        files.sort_by_key(|file| file.segment);
        let is_there =
            |segment: &Segment| files.binary_search_by_key(segment, |it| it.segment).is_ok();
        // Removing a damaged file is how an operator accepts the loss.
        let entries = self.entries.iter();
        let vanished = entries.filter(|(segment, it)| it.damaged.is_none() && !is_there(segment));
        let vanished = vanished.map(|(segment, _)| Held {
            segment: *segment,
            condition: Condition::Vanished,
            stored_ms: 0,
        });
        let present = files.iter().filter_map(|file| {
            Some(Held {
                segment: file.segment,
                condition: self.condition(file, now_ms)?,
                stored_ms: file.stored_ms,
            })
        });
        let mut all: Vec<Held> = present.chain(vanished).collect();
        all.sort_by_key(|held| held.segment);
        all
    }

    /// `None` for a file that is still being copied into the folder.
    fn condition(&self, file: &File, now_ms: u64) -> Option<Condition> {
        let has_length = file.bytes == file.segment.bytes;
        let Some(entry) = self.entries.get(&file.segment) else {
            let is_growing = !has_length && now_ms.abs_diff(file.stored_ms) < COPYING_MS;
            return (!is_growing).then_some(Condition::Unclaimed);
        };
        Some(if !has_length || entry.damaged == Some(file.stamp) {
            Condition::Damaged
        } else if entry.verified.is_some_and(|(_, stamp)| stamp == file.stamp) {
            Condition::Verified
        } else {
            Condition::Unverified
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn segment(first: u64) -> Segment {
        let (wall_ms, next) = (1_766_000_000_000 + first, first + 1);
        let name = format!("{wall_ms}-7-{first}-{next}-{first}-1-0-100a.flv");
        name.parse().unwrap()
    }

    const fn verified(stamp: u64) -> Change {
        Change::Verified { checksum: 5, stamp }
    }

    #[test]
    fn the_format_is_fixed() {
        let text = Change::Damaged { stamp: 0xab }.line(&segment(0));
        let fields = "d 1766000000000-7-0-1-0-1-0-100a.flv ab";
        let sum = checksum([fields.as_bytes()]);
        assert_eq!(text, format!("\n{fields} {sum:08x}"));
    }

    #[test]
    fn a_copy_is_verified_only_until_its_file_changes() {
        use Condition::{Damaged, Unclaimed, Unverified, Vanished, Verified};
        let mut manifest = Manifest::default();
        for number in [1, 2, 3, 4, 5, 6] {
            manifest.apply(&segment(number), verified(1));
        }
        for number in [4, 6] {
            manifest.apply(&segment(number), Change::Damaged { stamp: 1 });
        }
        let file = |(number, bytes, stamp)| File {
            segment: segment(number),
            bytes,
            stamp,
            stored_ms: 0,
        };
        let files = [
            (0, 100, 1),
            (1, 100, 1),
            (2, 100, 2),
            (3, 99, 1),
            (4, 100, 1),
            (7, 50, 1),
        ];
        let held = manifest.survey(files.map(file).into(), 0);
        let conditions: Vec<_> = held.iter().map(|it| it.condition).collect();
        let expected = [Unclaimed, Verified, Unverified, Damaged, Damaged, Vanished];
        assert_eq!(conditions, expected);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(50),
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_line_that_was_cut_off_changes_nothing_and_rewriting_keeps_the_meaning(
            lines in prop::collection::vec((0..6_u64, 0..4_usize, any::<u64>(), 0..120_usize), 0..40),
        ) {
            let (mut text, mut expected) = (String::new(), Manifest::default());
            for (number, kind, stamp, cut) in lines {
                let kinds = [Change::Claimed, verified(stamp), Change::Damaged { stamp }, Change::Removed];
                let line = kinds[kind].line(&segment(number));
                text += line.get(..cut).unwrap_or(&line);
                if cut >= line.len() {
                    expected.apply(&segment(number), kinds[kind]);
                }
            }
            let read = Manifest::read(text.as_bytes());
            prop_assert_eq!(&read, &expected);
            prop_assert_eq!(Manifest::read(read.text().as_bytes()).entries, expected.entries);
        }
    }
}
