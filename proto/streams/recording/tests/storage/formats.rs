//! Recordings of every released format can be played.

use std::fs;
use std::path::Path;

use bytes::BytesMut;
use flv::file::Reader;
use model::{Class, Kind};
use selvage_recording::{Content, Importer, Segment, Timeline};

/// Two seconds with five pictures each, with B-frames and sound, published by FFmpeg, which marks the end as another one.
fn stored() -> (Segment, Vec<u8>) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format-1");
    let file = fs::read_dir(folder).unwrap().next().unwrap().unwrap();
    let segment: Segment = file.file_name().to_str().unwrap().parse().unwrap();
    (segment, fs::read(file.path()).unwrap())
}

fn pictures(content: &Content) -> usize {
    let pictures = content.frames.iter().filter(|it| {
        it.frame.kind == Kind::Video && matches!(it.frame.class, Class::Key | Class::Delta)
    });
    pictures.count()
}

#[test]
fn a_recording_of_format_1_has_all_its_frames() {
    let (segment, data) = stored();
    let content = Content::read(&segment, BytesMut::from(&data[..])).unwrap();
    assert_eq!(content.frames.len() as u64, segment.next - segment.first);
    assert_eq!(pictures(&content), 11);
    assert_eq!(Timeline::new(vec![segment]).duration_ms(), 2_120);
}

#[test]
fn a_file_becomes_a_recording() {
    let (_, data) = stored();
    let (mut reader, mut input) = (Reader::new(), BytesMut::from(&data[..]));
    let mut importer = Importer::new(1_766_000_000_000);
    let mut made = Vec::new();
    while let Some(tag) = reader.handle_bytes(&mut input).unwrap() {
        made.extend(importer.push(tag));
    }
    made.extend(importer.end());
    let contents = made.iter().map(|finished| {
        let file = BytesMut::from(&finished.data.concat()[..]);
        Content::read(&finished.segment, file).unwrap()
    });
    assert_eq!(
        contents.map(|content| pictures(&content)).sum::<usize>(),
        11
    );
    let timeline = Timeline::new(made.iter().map(|finished| finished.segment));
    assert_eq!(timeline.duration_ms(), 2_120);
}
