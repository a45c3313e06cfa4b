//! What a late viewer gets of streams whose key frames are rare, old or missing.

use bytes::Bytes;
use model::{Class, Epoch, FourCc, Frame, Kind, MediaTime, Slot};
use selvage_media::{Backlog, Cursor, Read, View};

const EPOCH: Epoch = Epoch(1);

fn push(backlog: &mut Backlog, class: Class, time: u64) {
    let kind = match class {
        Class::Audio => Kind::Audio,
        Class::Data | Class::Clear | Class::Cut => Kind::Data,
        Class::Config | Class::Key | Class::Delta => Kind::Video,
    };
    let frame = Frame {
        kind,
        class,
        slot: Slot(0),
        codec: FourCc::NONE,
        time: MediaTime(time),
        payload: Bytes::from(vec![7; 100]),
    };
    backlog.append(EPOCH, frame);
}

/// Pictures, ten in a second, with sound, from one time to another.
fn film(backlog: &mut Backlog, from: u64, to: u64) {
    for time in (from..to).step_by(100) {
        push(backlog, Class::Delta, time);
        push(backlog, Class::Audio, time);
    }
}

/// All that a view gets now: the class and the time of each.
fn got(view: &mut View, backlog: &Backlog) -> Vec<(Class, u64)> {
    let mut got = Vec::new();
    loop {
        match view.read(backlog) {
            Read::InForce { frame, time, .. } => got.push((frame.class, time.0)),
            Read::Frame(item) => got.push((item.frame.class, item.frame.time.0)),
            Read::Skipped { .. } => {}
            Read::Pending => return got,
        }
    }
}

#[test]
fn pictures_wait_for_a_key_frame_and_sound_does_not() {
    let mut backlog = Backlog::default();
    push(&mut backlog, Class::Config, 0);
    film(&mut backlog, 0, 2_000);
    let mut view = View::default();
    assert_eq!(got(&mut view, &backlog), [(Class::Config, 1_900)]);
    film(&mut backlog, 2_000, 2_100);
    assert_eq!(got(&mut view, &backlog), [(Class::Audio, 2_000)]);
    push(&mut backlog, Class::Key, 2_100);
    film(&mut backlog, 2_200, 2_300);
    let shown = [
        (Class::Key, 2_100),
        (Class::Delta, 2_200),
        (Class::Audio, 2_200),
    ];
    assert_eq!(got(&mut view, &backlog), shown);
}

#[test]
fn a_reader_joins_ten_seconds_behind_at_most_or_as_much_as_it_accepts() {
    let mut backlog = Backlog::default();
    push(&mut backlog, Class::Config, 0);
    push(&mut backlog, Class::Key, 0);
    film(&mut backlog, 100, 9_900);
    let begins = |mut view: View, backlog: &Backlog| got(&mut view, backlog).get(1).copied();
    let key = Some((Class::Key, 0));
    assert_eq!(begins(View::default(), &backlog), key);
    assert_eq!(begins(View::join_within(9_800), &backlog), key);
    assert_eq!(begins(View::join_within(9_700), &backlog), None);
    film(&mut backlog, 9_900, 10_200);
    assert_eq!(begins(View::default(), &backlog), None);
}

#[test]
fn a_stream_that_has_no_key_frames_is_shown_without() {
    let mut backlog = Backlog::default();
    push(&mut backlog, Class::Config, 0);
    push(&mut backlog, Class::Key, 0);
    film(&mut backlog, 100, 9_000);
    let mut view = View::join_within(5_000);
    got(&mut view, &backlog);
    film(&mut backlog, 9_000, 10_100);
    assert!(
        got(&mut view, &backlog)
            .iter()
            .all(|(class, _)| *class == Class::Audio)
    );
    film(&mut backlog, 10_100, 10_200);
    let shown = [(Class::Delta, 10_100), (Class::Audio, 10_100)];
    assert_eq!(got(&mut view, &backlog), shown);
    assert_eq!(backlog.key_frames_apart(), Some(10_100));
    // Who comes now is shown pictures at once.
    let mut late = View::default();
    assert_eq!(got(&mut late, &backlog), [(Class::Config, 10_100)]);
    film(&mut backlog, 10_200, 10_300);
    assert_eq!(got(&mut late, &backlog).len(), 2);
}

#[test]
fn an_edge_that_begins_to_receive_such_a_stream_waits_half_as_long() {
    let mut origin = Backlog::default();
    push(&mut origin, Class::Config, 0);
    push(&mut origin, Class::Key, 0);
    film(&mut origin, 100, 7_000);
    let mut link = Cursor::join_within(5_000);
    let mut edge = Backlog::default();
    let mut view = View::default();
    got(&mut view, &edge);
    let mut shown = Vec::new();
    for time in (7_000..13_000).step_by(100) {
        loop {
            match origin.read(&mut link) {
                Read::InForce { frame, at, .. } => edge.prime_at(at, frame.clone()),
                Read::Frame(item) => {
                    edge.push(item.at, item.frame.clone()).unwrap();
                }
                Read::Skipped { .. } => {}
                Read::Pending => break,
            }
        }
        shown.extend(got(&mut view, &edge));
        film(&mut origin, time, time + 100);
    }
    assert_eq!(shown[..2], [(Class::Config, 7_000), (Class::Audio, 7_000)]);
    let picture = shown.iter().find(|(class, _)| *class == Class::Delta);
    assert_eq!(picture, Some(&(Class::Delta, 12_100)));
}

#[test]
fn rare_key_frames_are_waited_for_once_their_distance_is_known() {
    let mut backlog = Backlog::default();
    push(&mut backlog, Class::Config, 0);
    for group in 0..3 {
        push(&mut backlog, Class::Key, group * 12_000);
        film(&mut backlog, group * 12_000 + 100, group * 12_000 + 12_000);
    }
    assert_eq!(backlog.key_frames_apart(), Some(12_000));
    let mut view = View::default();
    got(&mut view, &backlog);
    film(&mut backlog, 36_000, 36_100);
    assert_eq!(got(&mut view, &backlog), [(Class::Audio, 36_000)]);
}

#[test]
fn a_backlog_keeps_eight_seconds_and_what_its_payloads_were_read_into_is_free() {
    let mut backlog = Backlog::default();
    let read = Bytes::from(vec![7; 65_536]);
    for time in (0..60_000).step_by(20) {
        let frame = Frame {
            kind: Kind::Audio,
            class: Class::Audio,
            slot: Slot(0),
            codec: FourCc::NONE,
            time: MediaTime(time),
            payload: read.slice(..300),
        };
        backlog.append(EPOCH, frame);
    }
    assert!(read.is_unique(), "the backlog holds the read buffer");
    assert_eq!(backlog.len(), 401);
    let shared = backlog.share();
    let payload = |backlog: &Backlog| backlog.newest().unwrap().frame.payload.as_ptr();
    assert_eq!(payload(&shared), payload(&backlog));
}

#[test]
fn a_publish_that_ends_between_two_reads_is_for_those_who_waited() {
    let mut backlog = Backlog::default();
    let (mut early, mut late) = (View::default(), View::default());
    assert_eq!(got(&mut early, &backlog), []);
    let published = [(Class::Key, 0), (Class::Delta, 100), (Class::Key, 200)];
    for (class, time) in published {
        push(&mut backlog, class, time);
    }
    backlog.conclude();
    assert_eq!(got(&mut early, &backlog), published);
    assert_eq!(got(&mut late, &backlog), []);
    assert_eq!(got(&mut late, &backlog), [], "it waits for the next one");
}
