use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use model::{Class, FourCc, Kind, MediaTime, Slot};

use super::*;
use crate::limits::SOUND_WAIT;

mod demand;
mod displaced;
mod lead;
mod local;

/// When a publisher without frames counts as stalled.
const FIRST_CHECK: Duration = Duration::from_millis(2_300);

const SETTINGS: Settings = Settings {
    return_after: Duration::from_secs(10),
    wait: Duration::from_secs(5),
    keep: Duration::from_secs(30),
    timeout: Duration::from_secs(2),
    coalesce: None,
};

/// A link that notes what it is given: `C` and a number for a configuration in force, the class and
/// number of a frame, and how the publish was ended.
#[derive(Clone)]
struct Link(u64, Rc<RefCell<Vec<String>>>);

impl Uplink for Link {
    type Sample = &'static str;

    fn link(&self) -> LinkId {
        LinkId(self.0)
    }

    fn send(&mut self, item: Outgoing<'_>, sample: Option<&&'static str>, _: u64) {
        let line = match item {
            Outgoing::InForce(at, _) => format!("in force {}", at.seq),
            Outgoing::Frame(frame) => format!("{:?} {}", frame.frame.class, frame.at.seq),
        };
        let sample = sample.map_or_else(String::new, |sample| format!(" {sample}"));
        self.1.borrow_mut().push(line + &sample);
    }

    fn flush(&mut self) {}

    fn unpublish(self, how: Parting) {
        self.1.borrow_mut().push(format!("{how:?}"));
    }
}

impl Link {
    fn new(id: u64) -> Self {
        Self(id, Rc::default())
    }

    /// What it was given since the last call.
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.1.borrow_mut())
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "a test needs one instant to begin with"
)]
fn requested() -> (Publisher<Link>, Instant) {
    let now = Instant::now();
    (Publisher::new(SETTINGS, now), now)
}

/// A publish that link 1 carries.
fn accepted() -> (Publisher<Link>, Link, Instant) {
    let (mut publisher, now) = requested();
    let link = Link::new(1);
    publisher.handle_grant(link.clone(), grant(1, 0, 1000), now);
    assert_eq!(actions(&mut publisher), [Action::Accept]);
    (publisher, link, now)
}

const fn grant(epoch: u64, next: u64, credit: u64) -> Grant {
    let epoch = Epoch(epoch);
    Grant {
        epoch,
        completes: None,
        next,
        credit,
    }
}

fn frame(class: Class, time: u64) -> Frame {
    Frame {
        kind: Kind::Video,
        class,
        codec: FourCc(*b"avc1"),
        slot: Slot(0),
        time: MediaTime(time),
        payload: Bytes::from_static(&[0x17, 1, 0, 0, 0, 9]),
    }
}

fn push(publisher: &mut Publisher<Link>, classes: &[Class]) {
    for class in classes {
        let time = publisher.position().seq * 40;
        publisher.push(frame(*class, time), 0);
    }
    publisher.pump();
}

fn actions(publisher: &mut Publisher<Link>) -> Vec<Action> {
    std::iter::from_fn(|| publisher.poll_output()).collect()
}

/// Lets time pass, and returns what happened and when it did.
fn pass(publisher: &mut Publisher<Link>, input: Input, from: Instant) -> Vec<(u128, Action)> {
    let mut all = Vec::new();
    while let Some(at) = publisher.deadline() {
        publisher.handle_timeout(input, at);
        let at = (at - from).as_millis();
        // The simulator checks the reports of health.
        let is_health =
            |action: &Action| matches!(action, Action::ToPlacement(ToPlacement::Health(_)));
        all.extend(
            actions(publisher)
                .into_iter()
                .filter(|it| !is_health(it))
                .map(|action| (at, action)),
        );
        if all.len() > 1 {
            break;
        }
    }
    all
}

#[test]
fn a_takeover_begins_with_what_is_in_force_and_the_newest_key_frame() {
    let (mut publisher, now) = requested();
    publisher.handle_placement(ToPublisher::Standby, now);
    for (class, time) in [
        (Class::Config, 0),
        (Class::Key, 0),
        (Class::Delta, 40),
        (Class::Key, 80),
        (Class::Delta, 120),
    ] {
        assert_eq!(publisher.push(frame(class, time), 0), None, "it stands by");
    }
    let epoch = Epoch(7);
    publisher.handle_placement(ToPublisher::Restart { epoch }, now);
    let position = Action::ToPlacement(ToPlacement::Position {
        completes: None,
        epoch,
        next: 3,
    });
    assert_eq!(actions(&mut publisher), [Action::Accept, position]);
    let link = Link::new(1);
    publisher.handle_grant(link.clone(), grant(7, 0, 1000), now);
    assert_eq!(link.take(), ["Config 0", "Key 1", "Delta 2"]);
    let at = publisher.push(frame(Class::Delta, 160), 0);
    assert_eq!(at, Some(Position { epoch, seq: 3 }));
}

/// A publish with four frames in epoch 1, to which the log has granted epoch 7.
fn regranted() -> (Publisher<Link>, Instant) {
    let (mut publisher, link, now) = accepted();
    push(
        &mut publisher,
        &[Class::Config, Class::Cut, Class::Key, Class::Delta],
    );
    link.take();
    let epoch = Epoch(7);
    publisher.handle_placement(ToPublisher::Restart { epoch }, now);
    assert_eq!(link.take(), ["Moved"]);
    let position = ToPlacement::Position {
        epoch,
        completes: Some(Epoch(1)),
        next: 4,
    };
    assert_eq!(actions(&mut publisher), [Action::ToPlacement(position)]);
    (publisher, now)
}

#[test]
fn a_new_epoch_begins_at_the_first_segment_boundary_after_the_earlier_one_is_sent() {
    let (mut publisher, now) = regranted();
    let link = Link::new(2);
    let completes = Some(Epoch(1));
    publisher.handle_grant(
        link.clone(),
        Grant {
            completes,
            ..grant(7, 0, 12)
        },
        now,
    );
    push(&mut publisher, &[Class::Cut, Class::Key]);
    assert_eq!(
        publisher.position().epoch,
        Epoch(1),
        "frames wait for credit"
    );
    publisher.handle_credit(link.link(), 1000);
    actions(&mut publisher);
    push(&mut publisher, &[Class::Delta, Class::Cut, Class::Key]);
    let earlier = [
        "Config 0", "Cut 1", "Key 2", "Delta 3", "Cut 4", "Key 5", "Delta 6",
    ];
    assert_eq!(link.take(), earlier);
    let completed = ToPlacement::Completed {
        epoch: Epoch(7),
        next: 2,
    };
    assert_eq!(actions(&mut publisher), [Action::ToPlacement(completed)]);
    publisher.handle_grant(link.clone(), grant(7, 0, 1000), now);
    assert_eq!(link.take(), ["Moved", "Config 0", "Cut 1", "Key 2"]);
}

#[test]
fn without_key_frames_a_new_epoch_begins_with_a_segment_or_after_24_s() {
    let minor = |time| Frame {
        slot: Slot::MINOR_CUT,
        ..frame(Class::Cut, time)
    };
    for first in [minor(20_000), frame(Class::Delta, 25_000)] {
        let (mut publisher, now) = regranted();
        let completing = Grant {
            completes: Some(Epoch(1)),
            ..grant(7, 0, 1000)
        };
        publisher.handle_grant(Link::new(2), completing, now);
        let frames = [minor(10_000), frame(Class::Delta, 19_000), first];
        let epochs = frames.map(|it| publisher.push(it, 0).unwrap().epoch.0);
        assert_eq!(epochs, [1, 1, 7]);
    }
}

#[test]
fn an_epoch_is_completed_again_if_the_link_breaks_before_the_new_one_is_granted() {
    let (mut publisher, now) = regranted();
    let completing = Grant {
        completes: Some(Epoch(1)),
        ..grant(7, 0, 1000)
    };
    let (broken, next) = (Link::new(2), Link::new(3));
    publisher.handle_grant(broken.clone(), completing, now);
    push(&mut publisher, &[Class::Cut, Class::Key]);
    assert_eq!(publisher.position().epoch, Epoch(7));
    publisher.handle_placement(
        ToPublisher::Detached {
            link: broken.link(),
        },
        now,
    );
    publisher.handle_grant(next.clone(), completing, now);
    let all = ["Config 0", "Cut 1", "Key 2", "Delta 3", "Cut 4", "Key 5"];
    assert_eq!(next.take(), all);
}

#[test]
fn an_origin_that_expects_the_new_epoch_too_early_gets_it_from_the_newest_key_frame() {
    let (mut publisher, now) = regranted();
    let link = Link::new(2);
    publisher.handle_grant(link.clone(), grant(7, 0, 1000), now);
    assert_eq!(link.take(), ["Config 0", "Key 1", "Delta 2"]);
    assert_eq!(publisher.position().epoch, Epoch(7));
}

#[test]
fn a_publisher_whose_standby_has_taken_over_stands_by_without_a_deadline() {
    let (mut publisher, link, now) = accepted();
    push(&mut publisher, &[Class::Config, Class::Key]);
    publisher.handle_placement(ToPublisher::Fenced { link: link.link() }, now);
    publisher.handle_timeout(Input::Read, now + FIRST_CHECK);
    publisher.handle_timeout(Input::Read, now + 4 * FIRST_CHECK);
    assert_eq!(publisher.deadline(), Some(now + SETTINGS.keep));
    publisher.handle_placement(ToPublisher::Standby, now);
    assert_eq!(publisher.push(frame(Class::Key, 80), 0), None);
    assert_eq!(publisher.deadline(), None);
}

#[test]
fn the_credit_of_the_origin_bounds_what_is_sent() {
    let (mut publisher, now) = requested();
    let link = Link::new(1);
    publisher.handle_grant(link.clone(), grant(1, 0, 7), now);
    push(&mut publisher, &[Class::Key, Class::Delta, Class::Delta]);
    assert_eq!(link.take(), ["Key 0", "Delta 1"]);
    publisher.handle_credit(LinkId(2), 100);
    assert!(link.take().is_empty(), "another link has no say");
    publisher.handle_credit(LinkId(1), 12);
    assert_eq!(link.take(), ["Delta 2"]);
}

#[test]
fn frames_that_wait_for_credit_are_sent_before_the_end() {
    for how in [Parting::Ended, Parting::Lost] {
        let (mut publisher, now) = requested();
        let link = Link::new(1);
        publisher.handle_grant(link.clone(), grant(1, 0, 1), now);
        push(&mut publisher, &[Class::Key, Class::Delta, Class::Delta]);
        assert_eq!(link.take(), ["Key 0"]);
        publisher.end(how);
        assert_eq!(link.take()[..2], ["Delta 1", "Delta 2"]);
    }
}

#[test]
fn sound_leaves_with_the_next_picture_but_waits_no_longer_than_it_should() {
    let (mut publisher, link, begin) = accepted();
    let at = |ms| begin + Duration::from_millis(ms);
    let sound = |ms| Frame {
        kind: Kind::Audio,
        ..frame(Class::Audio, ms)
    };
    // Nothing says that a picture follows.
    publisher.push(sound(0), 0);
    publisher.send(at(0));
    assert_eq!(link.take(), ["Audio 0"]);
    publisher.push(frame(Class::Key, 10), 0);
    publisher.send(at(10));
    assert_eq!(link.take(), ["Key 1"]);
    publisher.push(sound(23), 0);
    publisher.send(at(23));
    assert!(link.take().is_empty());
    publisher.push(frame(Class::Delta, 43), 0);
    publisher.send(at(43));
    assert_eq!(link.take(), ["Audio 2", "Delta 3"]);
    assert_eq!(publisher.deadline(), Some(begin + FIRST_CHECK));
    // The next picture is late.
    publisher.push(sound(46), 0);
    publisher.send(at(46));
    publisher.push(sound(69), 0);
    publisher.send(at(69));
    assert_eq!(publisher.deadline(), Some(at(86)));
    publisher.handle_timeout(Input::Read, at(86));
    assert_eq!(link.take(), ["Audio 4", "Audio 5"]);
    // There are no pictures any more.
    publisher.push(sound(250), 0);
    publisher.send(at(250));
    assert_eq!(link.take(), ["Audio 6"]);
}

#[test]
fn with_a_coalescing_time_all_frames_wait_unless_they_are_many() {
    let (_, begin) = requested();
    let at = |ms| begin + Duration::from_millis(ms);
    let settings = Settings {
        coalesce: Some(Duration::from_millis(100)),
        ..SETTINGS
    };
    let (mut publisher, link) = (Publisher::new(settings, begin), Link::new(1));
    publisher.handle_grant(link.clone(), grant(1, 0, 1 << 30), begin);
    for (frame, ms) in [
        (frame(Class::Key, 5), 5),
        (sound(23), 23),
        (frame(Class::Delta, 99), 99),
    ] {
        publisher.push(frame, 0);
        publisher.send(at(ms));
    }
    assert!(link.take().is_empty());
    assert_eq!(publisher.deadline(), Some(at(105)));
    publisher.handle_timeout(Input::Read, at(105));
    assert_eq!(link.take(), ["Key 0", "Audio 1", "Delta 2"]);
    let large = Frame {
        payload: vec![0; 600_000].into(),
        ..frame(Class::Delta, 132)
    };
    for sent in [&[][..], &["Delta 3", "Delta 4"]] {
        publisher.push(large.clone(), 0);
        publisher.send(at(132));
        assert_eq!(link.take(), sent);
    }
    assert_eq!(publisher.deadline(), Some(begin + FIRST_CHECK));
}

#[test]
fn a_client_is_not_read_while_its_origin_takes_nothing() {
    let (mut publisher, link, now) = accepted();
    let large = Frame {
        payload: vec![0; 1 << 20].into(),
        ..frame(Class::Delta, 0)
    };
    for _ in 0..6 {
        publisher.push(large.clone(), 0);
        publisher.pump();
    }
    assert!(!publisher.wants_frames());
    // Without an origin the newest frames are kept.
    let link = link.link();
    publisher.handle_placement(ToPublisher::Detached { link }, now);
    assert!(publisher.wants_frames());
}

#[test]
fn another_origin_gets_exactly_the_frames_that_it_lacks() {
    let (mut publisher, first, now) = accepted();
    push(&mut publisher, &[Class::Config, Class::Key, Class::Delta]);
    first.take();
    let link = first.link();
    publisher.handle_placement(ToPublisher::Detached { link }, now);
    publisher.handle_placement(ToPublisher::ReportPosition, now);
    let epoch = Epoch(1);
    let position = Action::ToPlacement(ToPlacement::Position {
        completes: None,
        epoch,
        next: 3,
    });
    assert_eq!(actions(&mut publisher), [position]);
    push(&mut publisher, &[Class::Delta]);
    // One origin knows nothing of the stream, the next had the first three frames.
    let unknowing = Link::new(2);
    let later = now + Duration::from_secs(3);
    publisher.handle_grant(unknowing.clone(), grant(1, 0, 1000), later);
    assert_eq!(
        unknowing.take(),
        ["Config 0", "Key 1", "Delta 2", "Delta 3"]
    );
    let pause = Duration::from_secs(3);
    let resumed = Action::Notice(Notice::Resumed { pause });
    assert_eq!(actions(&mut publisher), [resumed]);
    let knowing = Link::new(3);
    publisher.handle_grant(knowing.clone(), grant(1, 3, 1000), later);
    assert_eq!(knowing.take(), ["Delta 3"]);
    assert_eq!(unknowing.take(), ["Moved"]);
    // A grant for another epoch is returned.
    let stale = Link::new(4);
    publisher.handle_grant(stale.clone(), grant(9, 0, 1000), later);
    assert_eq!(stale.take(), ["Moved"]);
    publisher.end(Parting::Ended);
    assert_eq!(knowing.take(), ["Ended"]);
    assert_eq!(
        actions(&mut publisher),
        [Action::ToPlacement(ToPlacement::Unpublish)]
    );
}

#[test]
fn a_traced_frame_carries_its_trace_whenever_it_is_sent() {
    let (mut publisher, first, now) = accepted();
    let at = publisher.push(frame(Class::Key, 0), 0).unwrap();
    publisher.trace(at, "traced");
    publisher.pump();
    assert_eq!(first.take(), ["Key 0 traced"]);
    let second = Link::new(2);
    publisher.handle_grant(second.clone(), grant(1, 0, 1000), now);
    assert_eq!(second.take(), ["Key 0 traced"]);
}

#[test]
fn a_request_that_is_not_decided_in_time_is_refused() {
    let (mut publisher, now) = requested();
    assert_eq!(
        pass(&mut publisher, Input::Read, now),
        [
            (5_000, Action::ToPlacement(ToPlacement::Unpublish)),
            (5_000, Action::Refuse(Cause::NoOrigin)),
        ]
    );
    let late = Link::new(1);
    publisher.handle_grant(late.clone(), grant(1, 0, 1000), now);
    assert_eq!(late.take(), ["Lost"]);
}

#[test]
fn a_publish_that_no_origin_carries_ends_after_a_while() {
    let (mut publisher, first, now) = accepted();
    let link = first.link();
    publisher.handle_placement(ToPublisher::Detached { link }, now);
    assert_eq!(
        pass(&mut publisher, Input::Read, now),
        [
            (30_000, Action::ToPlacement(ToPlacement::Unpublish)),
            (30_000, Action::End(Cause::NoOrigin)),
        ]
    );
}

#[test]
fn the_end_of_a_publish_reaches_an_origin_that_does_not_know_of_it() {
    let (mut publisher, link, now) = accepted();
    let reason = Reason::Superseded;
    publisher.handle_placement(ToPublisher::Ended { reason }, now);
    assert_eq!(link.take(), ["Lost"]);
    let end = Action::End(Cause::Decided(reason));
    assert_eq!(actions(&mut publisher), [end]);
}

// ----- another client wants the name

const AFFIRM: Action = Action::ToPlacement(ToPlacement::Affirm);

#[test]
fn a_silent_publisher_loses_its_name_sooner_to_a_client_with_its_address() {
    for (by, until) in [(Challenger::Other, 2_100), (Challenger::SameAddress, 600)] {
        let (mut publisher, _, now) = accepted();
        push(&mut publisher, &[Class::Key]);
        publisher.handle_placement(ToPublisher::Challenged { by }, now);
        assert_eq!(
            pass(&mut publisher, Input::Read, now),
            [
                (100, Action::Ping),
                (until, Action::ToPlacement(ToPlacement::Unpublish)),
                (until, Action::End(Cause::Silent)),
            ]
        );
    }
}

#[test]
fn only_what_arrives_after_the_question_is_a_sign_of_life() {
    let (mut publisher, _, now) = accepted();
    push(&mut publisher, &[Class::Key]);
    let by = Challenger::Other;
    publisher.handle_placement(ToPublisher::Challenged { by }, now);
    publisher.handle_traffic(now + Duration::from_millis(50));
    assert!(actions(&mut publisher).is_empty(), "it was in transit");
    let asked = now + Duration::from_millis(100);
    publisher.handle_timeout(Input::Read, asked);
    publisher.handle_traffic(asked);
    publisher.handle_traffic(asked);
    assert_eq!(actions(&mut publisher), [Action::Ping, AFFIRM]);
    assert_eq!(publisher.deadline(), Some(now + FIRST_CHECK));
}

#[test]
fn an_encoder_with_few_pictures_has_time_for_three() {
    let (mut publisher, _, now) = accepted();
    push(&mut publisher, &[Class::Key]);
    let now = now + Duration::from_millis(400);
    publisher.handle_traffic(now);
    let by = Challenger::SameAddress;
    publisher.handle_placement(ToPublisher::Challenged { by }, now);
    let all = pass(&mut publisher, Input::Read, now);
    assert_eq!(all[1].0, 1_300);
}

#[test]
fn a_client_that_is_not_read_and_one_that_has_just_begun_count_as_alive() {
    let by = Challenger::Other;
    let (mut publisher, _, now) = accepted();
    publisher.handle_placement(ToPublisher::Challenged { by }, now);
    let at = publisher.deadline().unwrap();
    publisher.handle_timeout(Input::Read, at);
    assert_eq!(actions(&mut publisher), [AFFIRM]);
    push(&mut publisher, &[Class::Key]);
    publisher.handle_placement(ToPublisher::Challenged { by }, now);
    assert_eq!(
        pass(&mut publisher, Input::Paused, now),
        [(100, Action::Ping), (2_100, AFFIRM)]
    );
}

fn sound(time: u64) -> Frame {
    Frame {
        kind: Kind::Audio,
        ..frame(Class::Audio, time)
    }
}

/// Reads 20 s of 30 pictures and 43 frames of sound a second as a busy shell does. `arrives` maps the microseconds
/// of a frame to those of its arrival. Returns the number of reads, and how long each picture lay in the socket.
fn read_with_pauses(arrives: impl Fn(u64) -> u64) -> (usize, Vec<Duration>) {
    let (mut publisher, _, start) = accepted();
    let pictures = (0..600)
        .map(|n| n * 33_333)
        .map(|at| (at, frame(Class::Delta, at / 1000)));
    let sounds = (0..861)
        .map(|n| n * 23_220)
        .map(|at| (at, sound(at / 1000)));
    let mut all: Vec<_> = pictures.chain(sounds).collect();
    all.sort_by_key(|(at, _)| *at);
    let all = all
        .into_iter()
        .map(|(at, frame)| (start + Duration::from_micros(arrives(at)), frame));
    let mut socket: VecDeque<_> = all.collect();
    let (mut reads, mut delays, mut pause) = (0, Vec::new(), None);
    while let Some((next, _)) = socket.front() {
        // Timers are late.
        let now = pause.map_or(*next, |until| until + Duration::from_millis(1));
        reads += 1;
        while let Some((at, frame)) = socket.pop_front_if(|(at, _)| *at <= now) {
            delays.extend((frame.kind == Kind::Video).then(|| now - at));
            publisher.push(frame, 0);
        }
        pause = publisher.pause_reading(true, now);
    }
    (reads, delays)
}

#[test]
fn a_live_encoder_is_read_about_once_for_each_picture() {
    let (reads, delays) = read_with_pauses(|at| at);
    assert!(reads < 720, "{reads} reads");
    assert!(delays.iter().all(|it| it.as_millis() <= 3), "{delays:?}");
}

#[test]
fn reads_follow_an_encoder_whose_delay_changes() {
    for stall in [10_000, 25_000, 400_000] {
        let stalled = 5_000_000..5_033_333 + stall;
        let (_, delays) = read_with_pauses(|at| {
            if stalled.contains(&at) {
                stalled.end
            } else {
                at
            }
        });
        assert!(
            delays[200..].iter().all(|it| it.as_millis() <= 3),
            "{delays:?}"
        );
    }
}

#[test]
fn a_file_that_is_sent_fast_is_not_slowed_down() {
    let (_, delays) = read_with_pauses(|at| at / 10);
    assert!(delays.iter().all(|it| *it <= SOUND_WAIT), "{delays:?}");
}

#[test]
fn the_time_in_the_socket_counts_for_sound_that_waits() {
    let (mut publisher, _, now) = accepted();
    publisher.push(sound(20), 0);
    publisher.push(frame(Class::Key, 33), 0);
    publisher.send(now);
    assert_eq!(publisher.pause_reading(false, now), None);
    let until = publisher.pause_reading(true, now).unwrap();
    publisher.push(sound(43), 0);
    publisher.send(until);
    let retry = publisher.pause_reading(true, until).unwrap();
    assert_eq!(retry - until, Duration::from_millis(1));
    assert_eq!(publisher.pause_reading(true, retry), None);
    assert_eq!(publisher.deadline(), Some(now + SOUND_WAIT));
}
