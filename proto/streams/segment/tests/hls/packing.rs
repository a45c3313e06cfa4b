//! Edges that begin to read at different times have the same files.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Class, Epoch, FourCc, Frame, Kind, MediaTime, Position, Slot, Withdrawn};
use proptest::prelude::*;
use selvage_segment::{Cut, Cutter, File, Latency, Packager, Refusal, Request};

const NOW: u64 = 1_766_000_000_000;

/// The configuration of x264 for 320x180.
const AVC: &[u8] = b"\x17\x00\x00\x00\x00\x01\x42\xc0\x0c\xff\xe1\x00\x17\x67\x42\xc0\x0c\xda\x05\x06\x7e\x7c\x04\x40\x00\x00\x03\x00\x40\x00\x00\x0c\x83\xc5\x0a\xa8\x01\x00\x04\x68\xce\x0f\xc8";

const AAC: &[u8] = b"\xaf\x00\x12\x10";

fn frame(kind: Kind, class: Class, time: u64, payload: Bytes) -> Frame {
    let codec = match kind {
        Kind::Video => FourCc(*b"avc1"),
        Kind::Audio => FourCc(*b"mp4a"),
        Kind::Data => FourCc::NONE,
    };
    let (slot, time) = (Slot(0), MediaTime(time));
    Frame {
        kind,
        class,
        slot,
        codec,
        time,
        payload,
    }
}

/// A publish as its edge sends it: 25 pictures a second, a key frame every `gop` of them, and sound.
pub(crate) fn publish(
    cutter: &mut Cutter,
    epoch: u64,
    pictures: u64,
    gop: u64,
) -> Vec<(Position, Frame)> {
    // The cutter itself remembers the publish before.
    cutter.begin(Epoch(epoch), None);
    let mut frames = vec![
        frame(Kind::Video, Class::Config, 0, Bytes::from_static(AVC)),
        frame(Kind::Audio, Class::Config, 0, Bytes::from_static(AAC)),
    ];
    let mut sound = 0;
    for picture in 0..pictures {
        let time = picture * 40;
        let is_key = picture % gop == 0;
        let (class, head) = if is_key {
            (Class::Key, 0x17)
        } else {
            (Class::Delta, 0x27)
        };
        let body = [
            head,
            1,
            0,
            0,
            0,
            0,
            0,
            0,
            2,
            0x41,
            u8::try_from(picture % 251).unwrap(),
        ];
        frames.push(frame(
            Kind::Video,
            class,
            time,
            Bytes::copy_from_slice(&body),
        ));
        while sound * 1024 * 1000 / 44_100 < time + 40 {
            let at = sound * 1024 * 1000 / 44_100;
            let body = [0xaf, 1, u8::try_from(sound % 251).unwrap()];
            frames.push(frame(
                Kind::Audio,
                Class::Audio,
                at,
                Bytes::copy_from_slice(&body),
            ));
            sound += 1;
        }
    }
    let mut sent = Vec::new();
    for frame in frames {
        let now = NOW + (epoch - 1) * 1_000_000 + frame.time.0;
        sent.extend(cutter.note(&frame, now));
        sent.push(frame);
    }
    let at = |seq| Position {
        epoch: Epoch(epoch),
        seq,
    };
    sent.into_iter()
        .zip(0..)
        .map(|(frame, seq)| (at(seq), frame))
        .collect()
}

/// All files that a playlist names.
pub(crate) fn files(packager: &Packager, playlist: &str) -> BTreeMap<String, Vec<u8>> {
    let quoted = playlist
        .lines()
        .filter_map(|line| line.split_once("URI=\"")?.1.split_once('"'));
    let names = quoted.map(|(name, _)| name);
    let names = names.chain(playlist.lines().filter(|line| !line.starts_with('#')));
    let mut files = BTreeMap::new();
    for name in names {
        match packager.file(name) {
            File::Here(data) => drop(files.insert(name.to_owned(), data.concat())),
            File::Soon => {
                assert!(playlist.contains(&format!("PRELOAD-HINT:TYPE=PART,URI=\"{name}")));
            }
            File::Unknown => panic!("{name} is listed and unknown"),
        }
    }
    files
}

/// A reader that begins at this frame, with what is in force there.
pub(crate) fn reader(sent: &[(Position, Frame)], from: usize) -> Packager {
    let mut packager = Packager::default();
    for (_, frame) in &sent[..from] {
        packager.prime(frame);
    }
    for (at, frame) in &sent[from..] {
        packager.push(*at, frame);
    }
    packager
}

#[test]
fn a_playlist_has_what_players_need() {
    let sent = publish(&mut Cutter::default(), 7, 500, 50);
    let packager = reader(&sent, 0);
    let multivariant = packager
        .multivariant(&selvage_segment::suffix("key=k&_HLS_msn=3"))
        .unwrap();
    assert!(multivariant.contains("CODECS=\"avc1.42c00c,mp4a.40.2\",RESOLUTION=320x180"));
    assert!(multivariant.ends_with("low.m3u8?key=k\n"), "{multivariant}");
    let low = packager.playlist(Latency::Low, "").unwrap();
    // Six segments of two seconds are finished, and three parts of the next one.
    assert_eq!(low.matches("#EXTINF:2.000,").count(), 6, "{low}");
    assert!(low.contains("#EXT-X-TARGETDURATION:2\n"));
    assert!(low.contains("#EXT-X-MEDIA-SEQUENCE:1766006003\n"), "{low}");
    assert!(low.ends_with("URI=\"7-1766006009.3.m4s\"\n"), "{low}");
    assert!(packager.has(1_766_006_009, Some(2)) && !packager.has(1_766_006_009, Some(3)));
    let files = files(&packager, &low);
    let init = &files
        .iter()
        .find(|(name, _)| name.starts_with("init-"))
        .unwrap()
        .1;
    assert_eq!(&init[4..8], b"ftyp");
    let whole = &files["7-1766006008.m4s"];
    let parts: Vec<&[u8]> = (0..4)
        .map(|part| &files[&format!("7-1766006008.{part}.m4s")][..])
        .collect();
    assert_eq!(*whole, parts.concat());
    let usual = packager.playlist(Latency::Usual, "").unwrap();
    assert!(
        !usual.contains("PART") && usual.ends_with(".m4s\n"),
        "{usual}"
    );
}

#[test]
fn an_edge_that_begins_to_read_has_no_old_playlists() {
    let sent = publish(&mut Cutter::default(), 7, 500, 50);
    let all = reader(&sent, 0);
    let newest = all.playlist(Latency::Low, "").unwrap();
    let mut late = Packager::default();
    let next = Position {
        epoch: Epoch(7),
        seq: sent.len() as u64,
    };
    late.wait_for(next);
    for (at, frame) in &sent {
        assert_eq!(
            (late.newest(), late.playlist(Latency::Low, "")),
            (None, None)
        );
        late.push(*at, frame);
    }
    assert_eq!(late.playlist(Latency::Low, ""), Some(newest));
    // Edges that are slightly ahead may have announced these.
    for (name, is_next) in [
        ("7-1766006009.5.m4s", true),
        ("7-1766006010.0.m4s", true),
        ("7-1766006011.m4s", true),
        ("7-1766006012.m4s", false),
        ("7-1766006008.4.m4s", false),
    ] {
        assert_eq!(matches!(late.file(name), File::Soon), is_next, "{name}");
    }
}

#[test]
fn the_last_segment_is_finished_when_the_next_publish_begins() {
    let mut cutter = Cutter::default();
    let sent = publish(&mut cutter, 1, 260, 50);
    let mut packager = reader(&sent, 0);
    packager.end();
    let away = packager.playlist(Latency::Low, "").unwrap();
    let last = sent.len() - 1;
    let part = format!("\n1-1766000005-{last}.m4s\n");
    assert!(
        away.contains(&part) && away.ends_with("#EXT-X-ENDLIST\n"),
        "{away}"
    );
    for (at, frame) in publish(&mut cutter, 2, 2, 50) {
        packager.push(at, &frame);
    }
    let back = packager.playlist(Latency::Low, "").unwrap();
    let next = format!("1-1766000005-{last}.m4s\n#EXT-X-PROGRAM-DATE-TIME:");
    assert!(back.contains(&next), "{back}");
}

#[test]
fn numbers_and_old_segments_survive_the_next_publish() {
    let mut cutter = Cutter::default();
    let mut sent = publish(&mut cutter, 1, 250, 50);
    sent.extend(publish(&mut cutter, 2, 251, 50));
    let packager = reader(&sent, 0);
    let list = packager.playlist(Latency::Usual, "").unwrap();
    // One cutter has one timeline. `continuity.rs` has the publishes that begin with a discontinuity.
    assert!(!list.contains("#EXT-X-DISCONTINUITY\n"), "{list}");
    assert!(list.contains("#EXT-X-DISCONTINUITY-SEQUENCE:0\n"));
    let names: Vec<&str> = list.lines().filter(|line| !line.starts_with('#')).collect();
    let numbers: Vec<u64> = names
        .iter()
        .map(|name| name.split(['-', '.']).nth(1).unwrap().parse().unwrap())
        .collect();
    assert!(
        numbers.windows(2).all(|pair| pair[0] + 1 == pair[1]),
        "{names:?}"
    );
    assert_eq!(
        names.iter().filter(|name| name.starts_with("1-")).count(),
        1
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn late_readers_have_the_same_files(gop in 5_u64..150, pictures in 900_u64..1_200, late in 0_usize..600) {
        let sent = publish(&mut Cutter::default(), 7, pictures, gop);
        let (first, second) = (reader(&sent, 0), reader(&sent, late));
        for latency in [Latency::Usual, Latency::Low] {
            let list = first.playlist(latency, "").unwrap();
            prop_assert_eq!(&list, &second.playlist(latency, "").unwrap());
            prop_assert_eq!(files(&first, &list), files(&second, &list));
        }
        let lengths: Vec<f64> = first
            .playlist(Latency::Low, "")
            .unwrap()
            .lines()
            .filter_map(|line| line.strip_prefix("#EXTINF:")?.strip_suffix(',')?.parse().ok())
            .collect();
        let target = lengths.iter().copied().fold(2.0_f64, f64::max).ceil();
        prop_assert!(lengths.len() >= 3 && lengths.iter().all(|length| length.round() <= target));
    }

    #[test]
    fn damaged_frames_do_no_harm(payloads in proptest::collection::vec(any::<Vec<u8>>(), 1..40)) {
        let mut packager = Packager::default();
        let cut = Cut { number: 5, discontinuity: 0, wall_ms: NOW, longest_ms: 2_000, ..Cut::of_file(Some(0), None, false) };
        packager.push(Position { epoch: Epoch(1), seq: 0 }, &frame(Kind::Video, Class::Config, 0, AVC.into()));
        for (payload, seq) in payloads.into_iter().zip(1_u64..) {
            let class = [Class::Cut, Class::Key, Class::Delta, Class::Config][payload.len() % 4];
            let kind = if class == Class::Cut { Kind::Data } else { Kind::Video };
            let payload = if seq % 7 == 1 { cut.frame(MediaTime(0)).payload } else { payload.into() };
            packager.push(Position { epoch: Epoch(1), seq }, &frame(kind, class, seq * 40, payload));
            if let Some(list) = packager.playlist(Latency::Low, "") {
                files(&packager, &list);
            }
        }
    }
}

#[test]
fn a_segment_is_nearly_done_when_only_its_last_part_is_missing() {
    let mut packager = Packager::default();
    let mut waits = Vec::new();
    for (at, frame) in publish(&mut Cutter::default(), 1, 200, 50) {
        packager.push(at, &frame);
        if frame.kind == Kind::Video && frame.class != Class::Config {
            waits.extend(packager.nearly_done().map(|number| (number, frame.time.0)));
        }
    }
    let first = waits[0].0;
    for (number, time) in waits {
        // The first segment has none to compare it with.
        let end = (number - first + 2) * 2_000;
        assert!((end - 550..end).contains(&time), "{number} at {time} ms");
    }
}

/// The epochs of the segments that the low-latency playlist names.
fn listed_epochs(packager: &Packager) -> Vec<String> {
    let playlist = packager.playlist(Latency::Low, "").unwrap_or_default();
    let names = files(packager, &playlist).into_keys();
    let epochs = names.filter_map(|name| Some(name.split_once('-')?.0.to_owned()));
    let mut epochs = Vec::from_iter(epochs.filter(|epoch| epoch != "init"));
    epochs.dedup();
    epochs
}

#[test]
fn a_withdrawn_publish_leaves_the_playlist_and_the_next_one_stays() {
    let mut cutter = Cutter::default();
    let first = publish(&mut cutter, 7, 150, 50);
    cutter.pause();
    let mut packager = reader(&[first, publish(&mut cutter, 8, 150, 50)].concat(), 0);
    assert_eq!(listed_epochs(&packager), ["7", "8"]);
    let withdrawn = Withdrawn {
        publishes: Epoch(7),
        replays: Epoch(9),
    };
    assert!(packager.withdraw(withdrawn));
    assert!(!packager.withdraw(withdrawn));
    packager.end();
    assert_eq!(listed_epochs(&packager), ["8"]);
    assert!(!packager.has_file("7-1766006000.m4s"));
}

#[test]
fn a_withdrawn_replay_loses_its_past_at_once_and_its_rest_when_it_ends() {
    let sent = publish(&mut Cutter::of_replay(), 7, 500, 50);
    let (past, rest) = sent.split_at(sent.len() / 2);
    let withdrawn = Withdrawn {
        publishes: Epoch(0),
        replays: Epoch(9),
    };
    let mut packager = reader(past, 0);
    assert!(packager.has_file("7-1766006000.m4s"));
    packager.withdraw(withdrawn);
    assert!(!packager.has_playlist() && !packager.has_file("7-1766006000.m4s"));
    let answer = |name| packager.respond(Request::Media(name), &Vec::new);
    assert!(matches!(
        answer("7-1766006000.m4s"),
        Some(Err(Refusal::NoSuchFile))
    ));
    assert!(
        answer("7-1766006009.m4s").is_none(),
        "a later segment may still come"
    );

    // A fallback of another recording goes on.
    rest.iter()
        .for_each(|(at, frame)| packager.push(*at, frame));
    packager.withdraw(withdrawn);
    assert_eq!(listed_epochs(&packager), ["7"]);
    packager.end();
    assert!(!packager.has_playlist());

    let mut late = Packager::default();
    late.withdraw(withdrawn);
    late.wait_for(rest[0].0);
    past.iter().for_each(|(at, frame)| late.push(*at, frame));
    assert!(!late.has_playlist(), "the origin has sent the past");
}
