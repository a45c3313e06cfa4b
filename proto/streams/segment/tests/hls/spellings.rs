//! A file is served only under the name that playlists have.

use bytes::Bytes;
use model::{Class, Frame, Position};
use selvage_segment::{Cutter, File, Latency, Packager};

use crate::packing::{publish, reader};

fn content(packager: &Packager, name: &str) -> Option<Vec<u8>> {
    match packager.file(name) {
        File::Here(data) => Some(data.concat()),
        File::Soon | File::Unknown => None,
    }
}

fn last_segment(packager: &Packager) -> String {
    let list = packager.playlist(Latency::Usual, "").unwrap();
    list.lines()
        .rfind(|it| !it.starts_with('#'))
        .unwrap()
        .into()
}

#[test]
fn a_pause_changes_no_name() {
    let sent = publish(&mut Cutter::default(), 1, 210, 50);
    // Parts are divided in a pause.
    let is_kept =
        |frame: &Frame| frame.class != Class::Delta || !(6_500..7_500).contains(&frame.time.0);
    let kept = sent.iter().map(|(_, frame)| frame).filter(|it| is_kept(it));
    let paused: Vec<_> = sent.iter().map(|(at, _)| *at).zip(kept.cloned()).collect();
    for sent in [&sent, &paused] {
        let packager = reader(sent, 0);
        assert_eq!(last_segment(&packager), "1-1766000003.m4s");
        for plain in ["1-1766000003.m4s", "1-1766000003.2.m4s"] {
            assert!(content(&packager, plain).is_some());
        }
        assert_eq!(content(&packager, "v1-1766000003.ts"), None);
    }
}

#[test]
fn the_name_of_a_truncated_segment_counts_no_frame_that_added_nothing() {
    let sent = publish(&mut Cutter::default(), 1, 130, 50);
    let mut packager = reader(&sent, 0);
    let (at, _) = sent[sent.len() - 1];
    let (_, video) = sent
        .iter()
        .rfind(|(_, it)| it.class == Class::Delta)
        .unwrap();
    let end_of_sequence = Frame {
        payload: Bytes::from_static(&[0x17, 2, 0, 0, 0]),
        ..video.clone()
    };
    let seq = at.seq + 1;
    packager.push(Position { seq, ..at }, &end_of_sequence);
    packager.end();
    let name = |last: u64| format!("1-1766000002-{last}.m4s");
    assert_eq!(last_segment(&packager), name(seq - 1));
    let served = [seq - 2, seq - 1, seq].map(|last| content(&packager, &name(last)).is_some());
    assert_eq!(served, [false, true, false]);
}
