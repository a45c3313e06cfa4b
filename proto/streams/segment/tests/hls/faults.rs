//! A name has one content, whichever frames an edge has missed.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Class, Frame, Position};
use selvage_segment::{Cutter, File, Latency, Packager};

use crate::packing::{files, publish, reader};

/// The files that edges have served.
#[derive(Default)]
struct Served(BTreeMap<String, Vec<u8>>);

impl Served {
    fn add(&mut self, packager: &Packager) {
        for latency in [Latency::Usual, Latency::Low] {
            let list = packager.playlist(latency, "").unwrap_or_default();
            for (name, content) in files(packager, &list) {
                let known = self.0.entry(name.clone()).or_insert(content.clone());
                assert!(*known == content, "{name} has two contents");
            }
        }
    }
}

fn push(packager: &mut Packager, frames: &[(Position, Frame)]) {
    for (at, frame) in frames {
        packager.push(*at, frame);
    }
}

#[test]
fn edges_that_lose_a_publish_at_different_frames_share_no_name_for_different_bytes() {
    let mut cutter = Cutter::default();
    let sent = publish(&mut cutter, 1, 210, 50);
    let next = publish(&mut cutter, 2, 60, 50);
    let mut served = Served::default();
    served.add(&reader(&sent, 0));
    for lost_at in (330..sent.len()).step_by(3) {
        let mut ended = reader(&sent[..lost_at], 0);
        ended.end();
        served.add(&ended);
        let mut replaced = reader(&sent[..lost_at], 0);
        push(&mut replaced, &next[..1]);
        served.add(&replaced);
        push(&mut replaced, &next[1..]);
        served.add(&replaced);
    }
}

#[test]
fn a_segment_that_is_cut_short_has_a_name_of_its_own() {
    let sent = publish(&mut Cutter::default(), 1, 130, 50);
    let (mut ended, waiting) = (reader(&sent, 0), reader(&sent, 0));
    ended.end();
    let list = ended.playlist(Latency::Usual, "").unwrap();
    let last = sent.len() - 1;
    let name = format!("1-1766000002-{last}.m4s");
    assert!(
        list.ends_with(&format!("#EXTINF:1.200,\n{name}\n#EXT-X-ENDLIST\n")),
        "{list}"
    );
    assert!(matches!(waiting.file(&name), File::Soon));
    for unknown in [
        "1-1766000002.m4s",
        "1-1766000002.2.m4s",
        "1-1766000002-9.m4s",
    ] {
        assert!(matches!(ended.file(unknown), File::Unknown), "{unknown}");
    }
    assert!(matches!(ended.file("1-1766000002.1.m4s"), File::Here(_)));
}

#[test]
fn a_packager_that_reads_the_backlog_again_keeps_its_playlist() {
    let sent = publish(&mut Cutter::default(), 1, 310, 50);
    let mut packager = reader(&sent, 0);
    let before = packager.playlist(Latency::Low, "");
    push(&mut packager, &sent[400..600]);
    assert_eq!(packager.playlist(Latency::Low, ""), before);
}

#[test]
fn an_edge_that_misses_the_beginning_of_the_next_publish_uses_its_configurations() {
    let mut cutter = Cutter::default();
    let mut packager = reader(&publish(&mut cutter, 1, 110, 50), 0);
    let next = publish(&mut cutter, 2, 310, 50);
    for (_, config) in &next[..2] {
        packager.prime_at(next[200].0, config);
    }
    push(&mut packager, &next[200..]);
    let expected = reader(&next, 200).playlist(Latency::Low, "");
    assert_eq!(packager.playlist(Latency::Low, ""), expected);
}

#[test]
fn configurations_for_frames_that_an_edge_has_already_change_nothing() {
    let sent = publish(&mut Cutter::default(), 1, 310, 50);
    let mut packager = reader(&sent[..300], 0);
    // A subscription begins again in the past, when the audio had another rate.
    let old = Frame {
        payload: Bytes::from_static(b"\xaf\x00\x11\x90"),
        ..sent[1].1.clone()
    };
    assert_eq!(old.class, Class::Config);
    packager.prime_at(sent[100].0, &old);
    push(&mut packager, &sent[300..]);
    let mut served = Served::default();
    served.add(&reader(&sent, 0));
    served.add(&packager);
}

/// The newest finished segment in `low.m3u8`.
fn newest_finished(packager: &Packager) -> String {
    let list = packager.playlist(Latency::Low, "").unwrap();
    list.lines()
        .rfind(|it| !it.starts_with('#'))
        .unwrap()
        .into()
}

#[test]
fn missing_frames_leave_the_playlist_as_it_is_until_the_next_segment_begins() {
    let sent = publish(&mut Cutter::default(), 1, 510, 50);
    let mut packager = reader(&sent[..500], 0);
    let before = packager.playlist(Latency::Low, "");
    for (_, config) in &sent[..2] {
        packager.prime_at(sent[520].0, config);
    }
    push(&mut packager, &sent[520..540]);
    assert_eq!(packager.playlist(Latency::Low, ""), before);
    push(&mut packager, &sent[540..]);
    let expected = reader(&sent, 520).playlist(Latency::Low, "");
    assert_eq!(packager.playlist(Latency::Low, ""), expected);
}

#[test]
fn a_segment_with_missing_frames_ends_before_them_if_the_publish_ends() {
    let sent = publish(&mut Cutter::default(), 1, 510, 50);
    let [mut skipped, mut cut_off] = [0; 2].map(|from| reader(&sent[..500], from));
    push(&mut skipped, &sent[520..540]);
    let [skipped, cut_off] = [&mut skipped, &mut cut_off].map(|packager| {
        packager.end();
        files(packager, &packager.playlist(Latency::Low, "").unwrap())
    });
    assert_eq!(skipped, cut_off);
}

#[test]
fn the_last_segment_of_an_ended_playlist_stays_finished_when_a_publish_follows() {
    let mut cutter = Cutter::default();
    let mut packager = reader(&publish(&mut cutter, 1, 230, 50), 0);
    packager.end();
    let last = newest_finished(&packager);
    for frame in publish(&mut cutter, 2, 5, 50).chunks(1) {
        push(&mut packager, frame);
        assert_eq!(newest_finished(&packager), last);
    }
}
