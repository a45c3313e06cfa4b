//! Files that people have, as recordings.

use std::io;

use bytes::{Bytes, BytesMut};
use model::{Class, Frame};
use proptest::prelude::*;
use recording::vod::{Unplayable, VodFile, flv, mp4};
use recording::{Content, Exporter, File, Format, Importer, Plan, Segment, Timeline};
use selvage_recording as recording;

const CHANGED: u64 = 1_798_081_300_000;

/// A recording of an earlier release, as a file of this format.
fn file(format: Format) -> Vec<u8> {
    let name = "1798081233550-14-3-32-0-2120-0-6026a.flv";
    let stored = std::fs::read(format!("tests/format-1/{name}")).unwrap();
    let segment: Segment = name.parse().unwrap();
    let content = Content::read(&segment, BytesMut::from(&stored[..])).unwrap();
    let timeline = Timeline::new([segment]);
    let mut exporter = Exporter::new(format);
    exporter.push(&timeline.entries()[0], &content);
    let file = exporter.finish().files.remove(0);
    let body = file.body(&file.reels[0], &content).unwrap().parts;
    [&file.head[..], &body.concat()].concat()
}

fn scan(file: &[u8]) -> Result<VodFile, Unplayable> {
    let mut scan = flv::Scan::default();
    for part in file.chunks(1_000) {
        scan.handle_bytes(part)?;
    }
    scan.handle_bytes(&[])?;
    scan.finish(CHANGED)
}

/// The content of `moov`.
fn index(file: &[u8]) -> &[u8] {
    let mut at = 0;
    loop {
        let header = mp4::Header::read(&file[at..]).unwrap();
        let end = at + usize::try_from(header.len.unwrap()).unwrap();
        if &header.name == b"moov" {
            return &file[at + usize::try_from(header.own).unwrap()..end];
        }
        at = end;
    }
}

/// A file with one index.
fn whole(file: &[u8]) -> Result<VodFile, Unplayable> {
    mp4::Reader::new(index(file), file.len() as u64)?.finish(CHANGED)
}

fn read(vod: &VodFile, file: &[u8], segment: &Segment) -> io::Result<Content> {
    let part = |at: u64, len: usize| {
        let at = usize::try_from(at).unwrap();
        let part = file.get(at..at + len);
        part.map(BytesMut::from)
            .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    };
    let data = vod.file(segment, part)?.unwrap().concat();
    Ok(Content::read(segment, BytesMut::from(&data[..])).unwrap())
}

/// Codec data and times of the media.
fn media(contents: &[Content]) -> Vec<(Class, u64, Bytes)> {
    let frames = contents.iter().flat_map(|content| &content.frames);
    let frames = frames.map(|item| &item.frame);
    // MP4 has no message for the end of a sequence.
    let is_media = |it: &&Frame| {
        matches!(it.class, Class::Key | Class::Delta | Class::Audio)
            && ::flv::content(it.kind, &it.payload).is_some()
    };
    let frames = frames.filter(is_media);
    let mut media: Vec<_> = frames
        .map(|it| (it.class, it.time.0, it.payload.clone()))
        .collect();
    // Sound and pictures of nearly the same time may be in any order.
    media.sort_by_key(|(class, ..)| *class == Class::Audio);
    media
}

#[test]
fn the_frames_of_mp4_and_flv_files_are_played_where_they_are() {
    let name = "1798081233550-14-3-32-0-2120-0-6026a.flv";
    let segment: Segment = name.parse().unwrap();
    let stored = std::fs::read(format!("tests/format-1/{name}")).unwrap();
    let stored = Content::read(&segment, BytesMut::from(&stored[..])).unwrap();
    let vod_files = [Format::Mp4, Format::Flv].map(|format| {
        let file = file(format);
        let vod = match format {
            Format::Mp4 => whole(&file),
            Format::Flv => scan(&file),
        };
        (vod.unwrap(), file)
    });
    for (vod, file) in vod_files {
        let segments: Vec<_> = vod.segments().collect();
        let contents = segments.iter().map(|it| read(&vod, &file, it).unwrap());
        let contents: Vec<_> = contents.collect();
        let (played, expected) = (media(&contents), media(std::slice::from_ref(&stored)));
        assert_eq!(played.len(), expected.len());
        let first = expected[0].1;
        for ((class, time, payload), (expected_class, expected_time, expected)) in
            played.iter().zip(&expected)
        {
            assert_eq!((class, payload), (expected_class, expected));
            let apart = (time + first).abs_diff(*expected_time);
            assert!(apart <= 1, "{time} instead of {expected_time}");
        }
        // The VOD file ended when its file was written.
        let last = segments.last().unwrap();
        assert_eq!(last.wall_ms + last.duration_ms, CHANGED);
        assert_eq!(Timeline::new(segments.clone()).duration_ms() / 100, 21);
        assert!(!contents[0].in_force.is_empty() || !contents[0].frames.is_empty());
        // A file that is shorter now is no longer this VOD file.
        let cut = &file[..file.len() / 2];
        assert!(read(&vod, cut, last).is_err());
    }
}

/// A recording with 30 pictures and 43 sounds a second, and its segments.
fn recorded(seconds: u64) -> (Timeline, Vec<Content>) {
    let tag = |type_id, time: u64, payload: &[u8]| ::flv::file::Tag {
        type_id,
        time: u32::try_from(time).unwrap(),
        payload: Bytes::copy_from_slice(payload),
    };
    const AVC: &[u8] = b"\x17\x00\x00\x00\x00\x01\x42\xc0\x1e\xff\xe1\x00\x19\x67\x42\xc0\x1e\xd9\
        \x00\xa0\x2f\xf9\x70\x11\x00\x00\x03\x00\x01\x00\x00\x03\x00\x3c\x0f\x16\
        \x2e\x48\x01\x00\x05\x68\xcb\x83\xcb\x20";
    let mut importer = Importer::new(CHANGED - seconds * 1_000);
    let mut made = Vec::new();
    for config in [tag(9, 0, AVC), tag(8, 0, b"\xaf\0\x12\x10")] {
        made.extend(importer.push(config));
    }
    let (mut pictures, mut sounds) = (0_u32, 0_u32);
    loop {
        let picture = u64::from(pictures) * 1_000 / 30;
        let sound = u64::from(sounds) * 1_024_000 / 44_100;
        if picture.min(sound) >= seconds * 1_000 {
            break;
        }
        if picture <= sound {
            let first = if pictures.is_multiple_of(60) {
                0x17
            } else {
                0x27
            };
            let head = [first, 1, 0, 0, 0, 0, 0, 0, 5, 0x41];
            let payload = [&head[..], &pictures.to_be_bytes()].concat();
            made.extend(importer.push(tag(9, picture, &payload)));
            pictures += 1;
        } else {
            let payload = [&b"\xaf\x01"[..], &sounds.to_be_bytes()].concat();
            made.extend(importer.push(tag(8, sound, &payload)));
            sounds += 1;
        }
    }
    made.extend(importer.end());
    let contents = made.iter().map(|it| {
        let file = BytesMut::from(&it.data.concat()[..]);
        Content::read(&it.segment, file).unwrap()
    });
    let contents = contents.collect();
    (Timeline::new(made.iter().map(|it| it.segment)), contents)
}

/// All bytes of a file.
fn written(file: &File, contents: &[Content]) -> Vec<u8> {
    let mut all = file.head.to_vec();
    for (reel, content) in file.reels.iter().zip(contents) {
        assert_eq!((all.len() - file.head.len()) as u64, reel.at);
        all.extend(file.body(reel, content).unwrap().parts.concat());
    }
    assert_eq!(all.len() as u64, file.len());
    all
}

/// The media of a file, read as any other.
fn seen(format: Format, file: &[u8]) -> Vec<(Class, u64, Bytes)> {
    let vod = match format {
        Format::Mp4 => fragmented(file),
        Format::Flv => scan(file),
    };
    let vod = vod.unwrap();
    let contents = vod
        .segments()
        .map(|segment| read(&vod, file, &segment).unwrap());
    media(&contents.collect::<Vec<_>>())
}

/// A file with or without fragments.
fn fragmented(file: &[u8]) -> Result<VodFile, Unplayable> {
    let mut reader = mp4::Reader::new(index(file), file.len() as u64)?;
    let mut at = 0;
    while let Some(header) = mp4::Header::read(&file[at..]) {
        let end = at + usize::try_from(header.len.unwrap()).unwrap();
        if &header.name == b"moof" {
            let own = usize::try_from(header.own).unwrap();
            reader.handle_fragment(at as u64, &file[at + own..end])?;
        }
        at = end;
    }
    assert_eq!(at, file.len(), "there are only whole boxes");
    reader.finish(CHANGED)
}

#[track_caller]
fn same(seen: &[(Class, u64, Bytes)], expected: &[(Class, u64, Bytes)]) {
    assert_eq!(seen.len(), expected.len());
    for (seen, expected) in seen.iter().zip(expected) {
        assert_eq!((seen.0, &seen.2), (expected.0, &expected.2));
        assert!(seen.1.abs_diff(expected.1) <= 1, "{seen:?} {expected:?}");
    }
}

#[test]
fn an_hour_is_exported_whole() {
    let (timeline, contents) = recorded(3_600);
    let mut exporter = Exporter::new(Format::Mp4);
    for (entry, content) in timeline.entries().iter().zip(&contents) {
        exporter.push(entry, content);
    }
    let file = exporter.finish().files.remove(0);
    assert!(file.head.len() < 4_000_000, "{}", file.head.len());
    let file = written(&file, &contents);
    same(&seen(Format::Mp4, &file), &media(&contents));
}

#[test]
fn files_of_long_recordings_need_only_the_names_of_their_segments() {
    let (timeline, contents) = recorded(60);
    assert!(timeline.entries().len() > 8);
    for format in [Format::Mp4, Format::Flv] {
        let last = timeline.entries().len() - 1;
        let planned = |count| {
            let (mut plan, entries) = (Plan::new(format), &timeline.entries()[..count]);
            for (index, entry) in entries.iter().enumerate() {
                assert_eq!(plan.needs(entries, index), index == 0 || index == count - 1);
                match plan.needs(entries, index) {
                    true => plan.push(entry, &contents[index]),
                    false => plan.skip(entry),
                }
            }
            let file = plan.finish().files.remove(0);
            (written(&file, &contents), file.head.len())
        };
        let (file, head) = planned(last + 1);
        same(&seen(format, &file), &media(&contents));
        let (before, head_before) = planned(last);
        assert!(file[head..].starts_with(&before[head_before..]));
        let needed: u64 = contents.iter().map(|it| it.bytes).sum();
        // These frames are tiny.
        assert!((file.len() as u64) < 2 * needed);
    }
}

#[test]
fn what_cannot_be_played_is_named() {
    let refused = |file: &[u8]| scan(file).unwrap_err().to_string();
    assert!(refused(&[7; 70_000]).contains("neither MP4 nor FLV"));
    assert!(refused(b"FLV\x01\x05\0\0\0\x09\0\0\0\0").contains("neither pictures nor sound"));
    let mut file = file(Format::Mp4);
    let place = |file: &[u8], name: &[u8]| file.windows(4).position(|it| it == name);
    while let Some(at) = place(&file, b"avc1").or(place(&file, b"mp4a")) {
        file[at..at + 4].copy_from_slice(b"mp4v");
    }
    let refused = whole(&file);
    assert!(refused.unwrap_err().to_string().contains("mp4v"));
}

proptest! {
    #[test]
    fn damaged_files_do_no_harm(places in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..9)) {
        for format in [Format::Mp4, Format::Flv] {
            let mut file = file(format);
            let from = match format {
                // The boxes before the index do not matter.
                Format::Mp4 => file.windows(4).position(|it| it == b"moov").unwrap() + 4,
                Format::Flv => 13,
            };
            for (at, value) in &places {
                let at = from + at.index(file.len() - from);
                file[at] = *value;
            }
            let vod = match format {
                Format::Mp4 => whole(&file),
                Format::Flv => scan(&file),
            };
            for segment in vod.iter().flat_map(VodFile::segments) {
                let _ = vod.as_ref().unwrap().file(&segment, |at, len| {
                    let at = usize::try_from(at).unwrap();
                    Ok(file.get(at..at + len).unwrap_or_default().into())
                });
            }
        }
    }
}
