//! Damaged FLV files are read past the damage.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use selvage_flv::Error;
use selvage_flv::file::{Damage, Gap, Piece, Repairer, Tag, Writer};
use selvage_flv::limits::{IN_FRONT_MAX, TAG_MAX};

/// Returns the tags and the gaps of a file that is read in blocks.
fn read(file: &[u8]) -> Result<(Vec<Tag>, Vec<Gap>), Error> {
    let (mut reader, mut input) = (Repairer::new(), BytesMut::new());
    let (mut tags, mut gaps) = (Vec::new(), Vec::new());
    let mut chunks = file.chunks(64 * 1024).peekable();
    loop {
        input.extend_from_slice(chunks.next().unwrap_or_default());
        let end = chunks.peek().is_none();
        while let Some(piece) = reader.handle_bytes(&mut input, end)? {
            match piece {
                Piece::Tag(tag) => tags.push(tag),
                Piece::Gap(gap) => gaps.push(gap),
            }
        }
        if end {
            return Ok((tags, gaps));
        }
    }
}

/// Creates a file with this many tags. Returns it with the position of each tag.
fn film(tags: usize) -> (Vec<u8>, Vec<(Range<usize>, Tag)>) {
    let mut file = Writer::header(true, true).to_vec();
    let mut places = Vec::new();
    let mut noise = 1_u32;
    for index in 0..tags {
        let (type_id, len) = if index % 3 == 0 { (9, 900) } else { (8, 200) };
        let payload: Bytes = (0..len + index % 50)
            .map(|_| {
                noise = noise.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                noise.to_be_bytes()[0]
            })
            .collect();
        let time = u32::try_from(index).unwrap() * 20;
        let from = file.len();
        file.extend_from_slice(&Writer::tag(type_id, time, &payload).unwrap());
        let tag = Tag {
            type_id,
            time,
            payload,
        };
        places.push((from..file.len(), tag));
    }
    (file, places)
}

fn tags(places: &[(Range<usize>, Tag)]) -> Vec<Tag> {
    places.iter().map(|(_, tag)| tag.clone()).collect()
}

#[test]
fn missing_bytes_cost_only_the_tags_that_they_belonged_to() {
    let (mut file, places) = film(60);
    let cut = places[30].0.start + 100..places[33].0.start + 50;
    file.drain(cut);
    let (got, gaps) = read(&file).unwrap();
    let mut left = tags(&places);
    left.drain(30..=33);
    assert_eq!(got, left);
    let [gap] = gaps[..] else { panic!("{gaps:?}") };
    assert_eq!(gap.at, places[30].0.start as u64);
    assert_eq!(gap.why, Damage::NoTag);
}

#[test]
fn text_after_the_end_is_skipped() {
    let (mut file, places) = film(10);
    let (at, page) = (file.len() as u64, b"<html>504 Gateway Time-out</html>\r\n");
    file.extend_from_slice(page);
    let gap = Gap {
        at,
        len: page.len() as u64,
        why: Damage::NoTag,
    };
    assert_eq!(read(&file), Ok((tags(&places), vec![gap])));
}

#[test]
fn a_truncated_file_is_read_up_to_its_last_complete_tag() {
    let (file, places) = film(10);
    let last = &places[9].0;
    let gap = |len| Gap {
        at: last.start as u64,
        len,
        why: Damage::CutShort,
    };
    let before = || tags(&places[..9]);
    for len in [1, 11, 50] {
        let cut = read(&file[..last.start + len]);
        assert_eq!(cut, Ok((before(), vec![gap(len as u64)])));
    }
    // Only the last back-pointer is missing, because the writer was killed.
    assert_eq!(read(&file[..last.end - 4]), Ok((tags(&places), vec![])));
    assert_eq!(read(&file[..last.start]), Ok((before(), vec![])));
}

#[test]
fn leading_bytes_are_skipped_and_other_file_types_are_refused() {
    let (file, places) = film(3);
    let front = b"HTTP/1.1 200 OK\r\n\r\n";
    let gap = Gap {
        at: 0,
        len: front.len() as u64,
        why: Damage::InFront,
    };
    let whole = [front, &file[..]].concat();
    assert_eq!(read(&whole), Ok((tags(&places), vec![gap])));
    let other = Err(Error::NotFlv);
    assert_eq!(read(&vec![0; IN_FRONT_MAX * 3]), other);
    assert_eq!(read(b"GIF89a..."), other);
    assert_eq!(read(b""), Ok((vec![], vec![])));
}

#[test]
fn a_file_whose_lengths_behind_the_tags_are_all_wrong_is_read_and_repaired() {
    let (mut file, places) = film(60);
    for (place, _) in &places {
        file[place.end - 4..place.end].fill(0);
    }
    assert_eq!(read(&file), Ok((tags(&places), vec![])));
    file.drain(places[30].0.start + 100..places[31].0.start + 50);
    let (got, gaps) = read(&file).unwrap();
    let mut left = tags(&places);
    left.drain(30..=31);
    assert_eq!((got, gaps.len()), (left, 1));
}

#[test]
fn only_encrypted_files_are_reported_as_encrypted() {
    let header = Writer::header(true, true);
    let encrypted = [&header[..], b"\x29\0\0\x01\0\0\0\0\0\0\0x\0\0\0\x0c"].concat();
    assert_eq!(read(&encrypted), Err(Error::FilteredTag));
    let damaged = [&header[..], b"\x29\0\0\x01\0\0\0\0\0\0\0x\0\0\0\x0d"].concat();
    assert_eq!(read(&damaged).unwrap().1[0].why, Damage::NoTag);
}

#[test]
fn a_tag_that_is_too_large_is_skipped_and_reported() {
    let (mut file, places) = film(2);
    let large = vec![0xaa; TAG_MAX + 1];
    let at = file.len() as u64;
    file.extend_from_slice(&Writer::tag(9, 100, &large).unwrap());
    file.extend_from_slice(&Writer::tag(8, 120, b"\xaf\x01").unwrap());
    let (got, gaps) = read(&file).unwrap();
    assert_eq!((got.len(), &got[..2]), (3, &tags(&places)[..]));
    let gap = Gap {
        at,
        len: (TAG_MAX + 16) as u64,
        why: Damage::TooLarge(TAG_MAX + 1),
    };
    assert_eq!(gaps, [gap]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(11), failure_persistence: None, ..ProptestConfig::default() })]

    /// Bytes are lost, overwritten or inserted. All other tags must be read in order, except
    /// for the one before the damage, whose end is uncertain.
    #[test]
    fn damage_costs_only_the_affected_tags(
        count in 3..40_usize,
        place in any::<prop::sample::Index>(),
        lost in 0..3000_usize,
        put in prop::collection::vec(any::<u8>(), 0..3000),
    ) {
        let (mut file, places) = film(count);
        let from = 13 + place.index(file.len() - 13);
        let to = (from + lost).min(file.len());
        file.splice(from..to, put);
        let (got, _) = read(&file).unwrap();
        // The tag right before the damage may be lost, too.
        let near = places.iter().rposition(|(place, _)| place.end <= from);
        let (mut certain, mut possible) = (Vec::new(), Vec::new());
        for (index, (place, tag)) in places.iter().enumerate() {
            let untouched = place.end <= from || place.start >= to;
            if untouched && Some(index) != near {
                certain.push(tag.clone());
            }
            possible.push(tag.clone());
        }
        let mut rest = got.iter();
        for tag in &certain {
            prop_assert!(rest.any(|got| got == tag), "a tag at {} is lost", tag.time);
        }
        let strange = got.iter().filter(|tag| !possible.contains(tag)).count();
        // The damaged tag may be read.
        prop_assert!(strange <= 1, "{} tags that were never written", strange);
    }
}
