//! Messages from several servers, with and without their positions.

use bytes::Bytes;
use model::object::ObjectEvent;
use proptest::prelude::*;
use session::object::Position;

use super::super::{Notice, Settled};
use super::lab::{Lab, update};
use crate::multi::limits::{SENDS_KEPT_MAX, SETTLE_PATIENCE};

fn at(index: u64) -> Position {
    Position {
        log: 7,
        index,
        ordinal: 1,
    }
}

impl Lab {
    fn receive(&mut self, server: usize, event: ObjectEvent, position: Option<Position>) {
        let update = update(1, vec![event]);
        self.machine
            .update(server, &update, position.as_slice(), self.now);
        self.drain();
    }

    /// A server delivers one message for each letter. The position of a message is that of its letter in the alphabet.
    fn deliver_letters(&mut self, server: usize, letters: &str) {
        for letter in letters.bytes() {
            self.receive(server, message(letter), Some(at(letter.into())));
        }
    }

    fn deliver_without_positions(&mut self, server: usize, letters: &str) {
        for letter in letters.bytes() {
            self.receive(server, message(letter), None);
        }
    }

    fn letters(&self) -> String {
        let payloads = self.reported.iter().filter_map(|notice| {
            let Notice::Send { payload, .. } = notice else {
                return None;
            };
            str::from_utf8(payload).ok()
        });
        payloads.collect()
    }
}

fn message(letter: u8) -> ObjectEvent {
    ObjectEvent::Send(Bytes::from(vec![letter]))
}

#[test]
fn a_gap_at_the_next_primary_doubles_no_message() {
    let mut lab = Lab::running(2);
    lab.deliver_letters(0, "abcde");
    lab.deliver_letters(1, "abef");
    lab.lose(0);
    assert_eq!(lab.letters(), "abcdef");
}

#[test]
fn a_gap_at_the_primary_is_filled_from_another_server() {
    let mut lab = Lab::running(2);
    lab.deliver_letters(1, "abcde");
    lab.deliver_letters(0, "ad");
    assert_eq!(lab.letters(), "abcd");
    lab.lose(0);
    assert_eq!(lab.letters(), "abcde");
}

#[test]
fn equal_messages_are_told_apart() {
    let mut lab = Lab::running(2);
    for (server, count) in [(0, 2), (1, 5)] {
        (0..count).for_each(|index| lab.receive(server, message(b'a'), Some(at(index))));
    }
    lab.lose(0);
    assert_eq!(lab.letters(), "aaaaa");
}

#[test]
fn a_silent_primary_loses_no_message_however_many_wait() {
    let mut lab = Lab::running(2);
    let count = 3 * SENDS_KEPT_MAX;
    (0..count as u64).for_each(|index| lab.receive(1, message(b'a'), Some(at(index))));
    assert_eq!(lab.letters().len(), count - SENDS_KEPT_MAX);
    lab.receive(0, message(b'a'), Some(at(0)));
    lab.lose(0);
    assert_eq!(lab.letters().len(), count);
}

#[test]
fn our_message_that_the_primary_has_skipped_is_reported_once() {
    for is_standby_first in [true, false] {
        let mut lab = Lab::running(2);
        let ticket = lab.send("b");
        lab.deliver_letters(1, if is_standby_first { "ab" } else { "a" });
        lab.receive(0, ObjectEvent::Sent { seq: 1 }, Some(at(b'c'.into())));
        assert!(matches!(lab.settled[&ticket], Settled::Success(_)));
        lab.deliver_letters(1, if is_standby_first { "d" } else { "bd" });
        lab.lose(0);
        assert_eq!(lab.letters(), "abd");
    }
}

#[test]
fn our_message_that_arrives_after_its_timeout_is_reported_once() {
    let mut lab = Lab::running(1);
    let ticket = lab.send("a");
    lab.pass(SETTLE_PATIENCE);
    assert_eq!(lab.settled[&ticket], Settled::Undecided);
    lab.deliver_letters(0, "a");
    lab.receive(0, ObjectEvent::Sent { seq: 1 }, Some(at(b'a'.into())));
    assert_eq!(lab.letters(), "a");
}

#[test]
fn positions_begin_again_in_a_new_log() {
    let mut lab = Lab::running(2);
    lab.deliver_letters(0, "xy");
    lab.receive(0, message(b'a'), Some(Position { log: 3, ..at(1) }));
    lab.lose(0);
    lab.deliver_letters(1, "xy");
    assert_eq!(lab.letters(), "xya");
}

#[test]
fn servers_with_and_without_positions_take_over_from_each_other() {
    for (before, after) in [("a", "bcde"), ("abcd", "e")] {
        let mut lab = Lab::running(3);
        lab.deliver_letters(0, "abc");
        lab.deliver_without_positions(1, before);
        lab.lose(0);
        lab.deliver_without_positions(1, after);
        lab.deliver_letters(2, before);
        lab.lose(1);
        lab.deliver_letters(2, after);
        lab.deliver_letters(2, "f");
        assert_eq!(lab.letters(), "abcdef");
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn messages_are_reported_once_and_in_order_whatever_the_servers_skip(
        steps in prop::collection::vec((0..3_usize, 0..12_u8), 0..80),
    ) {
        let mut lab = Lab::running(3);
        let mut next = [b'!'; 3];
        let mut from_primary = Vec::new();
        for (server, step) in steps {
            match step {
                0 => {
                    lab.lose(server);
                    lab.up(server);
                    lab.settle_all();
                }
                1 | 2 => next[server] += 1,
                _ => {
                    let letter = next[server];
                    next[server] += 1;
                    let is_new = lab.letters().bytes().all(|it| it < letter);
                    lab.receive(server, message(letter), Some(at(letter.into())));
                    if is_new && lab.machine.primary() == Some(server) {
                        from_primary.push(letter);
                    }
                }
            }
        }
        let letters = lab.letters().into_bytes();
        prop_assert!(letters.is_sorted_by(|one, other| one < other));
        prop_assert!(from_primary.iter().all(|it| letters.contains(it)));
    }
}
