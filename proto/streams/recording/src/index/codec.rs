//! The files of an index. They are derived data: a release that cannot read them scans the folder.
//!
//! ```text
//!   head = CRC | format | manifest | scanned | folders | (day | CRC of the page | digest | damaged | outline)*
//!   page = names | (length | stamp | stored)* | manifest
//! ```

use model::leb128::{put, put_signed, take, take_signed};

use super::{Head, Mark, Page, Summary};
use crate::manifest::{File, Manifest};
use crate::outline::{Day, Outline};
use crate::packed::{put_list, take_bytes, take_list};
use crate::repair::Digest;
use crate::seal::checksum;
use crate::segment_name::Segment;

const FORMAT: u64 = 1;

impl Mark {
    /// `head` is the checksum of the head that the mark belongs to. The length is fixed, so a write replaces the file in place.
    pub(super) fn encode(self, head: u32) -> Vec<u8> {
        [self.folder, self.manifest, head.into()]
            .map(u64::to_be_bytes)
            .concat()
    }
}

impl Head {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let folders = self.folders.join("/");
        for number in [FORMAT, self.manifest, self.scanned_ms, folders.len() as u64] {
            put(&mut out, number);
        }
        out.extend(folders.as_bytes());
        for (day, summary) in &self.days {
            if let Some(checksum) = summary.checksum {
                put(&mut out, day.0);
                put(&mut out, checksum.into());
                summary.encode(&mut out);
            }
        }
        [&checksum([&*out]).to_be_bytes()[..], &out].concat()
    }

    pub(super) fn checksum_in(data: &[u8]) -> u32 {
        data.first_chunk().map_or(0, |it| u32::from_be_bytes(*it))
    }

    pub(super) fn decode(data: &[u8]) -> Option<Self> {
        let bytes = data.get(4..)?;
        Self::decode_checked(bytes).filter(|_| checksum([bytes]) == Self::checksum_in(data))
    }

    fn decode_checked(mut bytes: &[u8]) -> Option<Self> {
        let bytes = &mut bytes;
        take(bytes).filter(|it| *it == FORMAT)?;
        let (manifest, scanned_ms) = (take(bytes)?, take(bytes)?);
        let folders = std::str::from_utf8(take_bytes(bytes)?).ok()?.split('/');
        let mut head = Self {
            manifest,
            scanned_ms,
            folders: folders
                .filter(|it| !it.is_empty())
                .map(Into::into)
                .collect(),
            ..Self::default()
        };
        while !bytes.is_empty() {
            let (day, checksum) = (Day(take(bytes)?), take(bytes)?.try_into().ok()?);
            head.days.insert(day, Summary::decode(bytes, checksum)?);
        }
        Some(head)
    }
}

impl Summary {
    fn encode(&self, out: &mut Vec<u8>) {
        let it = &self.digest;
        let flags = u64::from(it.needs_care) | u64::from(it.has_overlap) << 1;
        for number in [
            it.hash,
            it.count,
            it.bytes,
            it.oldest_ms,
            it.unverified,
            flags,
        ] {
            put(out, number);
        }
        put_list(out, self.damaged.as_slice());
        put_list(out, &self.outline.segments);
        for segment in &self.outline.segments {
            put(out, self.outline.folds.get(segment).copied().unwrap_or(0));
        }
    }

    fn decode(bytes: &mut &[u8], checksum: u32) -> Option<Self> {
        let mut digest = Digest {
            hash: take(bytes)?,
            count: take(bytes)?,
            bytes: take(bytes)?,
            oldest_ms: take(bytes)?,
            unverified: take(bytes)?,
            ..Digest::default()
        };
        let flags = take(bytes)?;
        (digest.needs_care, digest.has_overlap) = (flags & 1 != 0, flags & 2 != 0);
        let damaged = take_list(bytes)?.pop();
        let mut outline = Outline::from(take_list(bytes)?);
        for segment in &outline.segments {
            if let count @ 1.. = take(bytes)? {
                outline.folds.insert(*segment, count);
            }
        }
        Some(Self {
            outline,
            digest,
            damaged,
            checksum: Some(checksum),
        })
    }
}

impl Page {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_list(&mut out, &Vec::from_iter(self.files.keys().copied()));
        let mut stamp = 0_u64;
        for file in self.files.values() {
            let expected = [file.segment.bytes, stamp, file.segment.wall_ms];
            for (number, expected) in [file.bytes, file.stamp, file.stored_ms]
                .iter()
                .zip(expected)
            {
                put_signed(&mut out, number.wrapping_sub(expected).cast_signed());
            }
            stamp = file.stamp;
        }
        self.manifest.encode(&mut out);
        out
    }

    pub(super) fn decode_names(mut bytes: &[u8]) -> Option<Vec<Segment>> {
        take_list(&mut bytes)
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let (bytes, mut stamp) = (&mut bytes, 0_u64);
        let files = take_list(bytes)?.into_iter().map(|segment| {
            let mut near = |expected: u64| Some(expected.wrapping_add_signed(take_signed(bytes)?));
            let file = File {
                segment,
                bytes: near(segment.bytes)?,
                stamp: near(stamp)?,
                stored_ms: near(segment.wall_ms)?,
            };
            stamp = file.stamp;
            Some((segment, file))
        });
        Some(Self {
            files: files.collect::<Option<_>>()?,
            manifest: Manifest::decode(bytes)?,
        })
    }
}

/// What is read of any bytes must survive being written.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz(data: &[u8]) {
    if let Some(page) = Page::decode(data) {
        assert_eq!(Page::decode(&page.encode()), Some(page));
    }
    if let Some(head) = Head::decode_checked(data) {
        assert_eq!(Head::decode(&head.encode()), Some(head));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::manifest::Change;

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(84),
            ..ProptestConfig::default()
        })]

        #[test]
        fn files_are_read_as_they_were_written_and_changed_ones_do_no_harm(
            numbers in proptest::collection::vec(any::<(u64, u32, u8)>(), 0..12),
            (at, byte) in any::<(usize, u8)>(),
        ) {
            let mut page = Page::default();
            for (index, (stamp, checksum, kind)) in numbers.into_iter().enumerate() {
                let name = format!("18000000{index:05}-7-{index}-{}-0-6000-0-9a.flv", index + 1);
                let segment: Segment = name.parse().unwrap();
                page.files.insert(segment, File { segment, bytes: 9, stamp, stored_ms: !stamp });
                let changes = [Change::Claimed, Change::Verified { checksum, stamp }, Change::Damaged { stamp }];
                changes[..usize::from(kind % 4)].iter().for_each(|it| page.manifest.apply(&segment, *it));
            }
            prop_assert_eq!(Page::decode(&page.encode()).unwrap().held(), page.held());
            let summary = Summary { checksum: Some(1), ..Summary::of(&page.held()) };
            let head = Head { days: [(Day(3), summary)].into(), folders: vec!["b".into()], ..Head::default() };
            prop_assert_eq!(Head::decode(&head.encode()), Some(head.clone()));
            for mut data in [page.encode(), head.encode().split_off(4)] {
                let at = at % data.len();
                data[at] = byte;
                fuzz(&data);
            }
        }
    }
}
