//! Which origins get the tail of a recorded publish, and what the operator is told.

use media::Backlog;
use model::{Class, FourCc, Frame, Kind, MediaTime, Slot};

use super::*;
use crate::limits::{TAIL_ANSWER, TAIL_KEEP, TAILS_BYTES};
use crate::link::Recording;
use crate::publication::Tail;

const FRAME_BYTES: usize = 4 << 20;

/// The requests with and without frames, and the notices, since the last call of [`Edge::tails`].
#[derive(Debug, Default, PartialEq)]
struct Seen {
    asked: Vec<OnLink>,
    sent: Vec<OnLink>,
    states: Vec<TailState>,
}

impl Edge {
    /// A publish whose recording was in this state has ended with so many tails.
    fn ended(origins: &[&str], state: Recording, tails: usize) -> Self {
        let mut edge = Self::connected(origins);
        let (at, publication, now) = (edge.publish(), PublicationId(1), edge.now);
        edge.placement.handle_recording(at, publication, state, now);
        let mut replay = Backlog::default();
        let frame = Frame {
            kind: Kind::Video,
            class: Class::Key,
            slot: Slot(0),
            codec: FourCc(*b"avc1"),
            time: MediaTime(0),
            payload: vec![0x17; FRAME_BYTES].into(),
        };
        replay.append(Epoch(1), frame);
        for _ in 0..tails {
            let (frames, ended_on) = (Box::new(replay.share()), Some(at.link));
            let tail = Tail {
                frames,
                read_micros: 0,
                ended_on,
                resumed_in: None,
            };
            edge.placement.keep_tail(publication, tail, now);
        }
        edge.report(ToPlacement::Unpublish);
        edge
    }

    fn tails(&mut self) -> Seen {
        let mut seen = Seen::default();
        while let Some(action) = self.placement.poll_output() {
            match action {
                Action::ToLink {
                    link,
                    command: Command::Tail { id, frames, .. },
                } => match frames {
                    None => seen.asked.push(OnLink { link, id }),
                    Some(_) => seen.sent.push(OnLink { link, id }),
                },
                Action::Notice(Notice::Tail(_, state)) => seen.states.push(state),
                _ => {}
            }
        }
        seen
    }

    fn answer(&mut self, at: OnLink, is_stored: bool) -> Seen {
        self.placement.handle_tail_answer(at, is_stored, self.now);
        self.tails()
    }
}

#[test]
fn a_confirmed_tail_is_neither_sent_nor_reported() {
    let mut edge = Edge::ended(&["a", "b"], Recording::On, 1);
    let asked = edge.tails().asked[0];
    assert!(edge.placement.awaits_tail_answer());
    assert_eq!(edge.answer(asked, true), Seen::default());
    assert!(!edge.placement.awaits_tail_answer());
    edge.pass(2 * TAIL_KEEP);
    assert_eq!(edge.tails(), Seen::default());
}

#[test]
fn a_publish_that_was_not_being_recorded_has_no_tail() {
    for state in [Recording::Off, Recording::Full] {
        assert_eq!(Edge::ended(&["a"], state, 1).tails(), Seen::default());
    }
}

#[test]
fn a_silent_origin_and_a_refusing_one_are_passed_over() {
    let mut edge = Edge::ended(&["a", "b", "c"], Recording::On, 1);
    let first = edge.tails().asked[0];
    edge.pass(TAIL_ANSWER);
    let seen = edge.tails();
    assert_eq!(seen.states, [TailState::Waiting]);
    let third = edge.answer(seen.sent[0], false).sent[0];
    let links = BTreeSet::from([first, seen.sent[0], third].map(|it| it.link));
    assert_eq!(links.len(), 3);
    assert_eq!(edge.answer(third, true).states, [TailState::Stored]);
}

#[test]
fn the_only_origin_is_tried_again_after_a_pause_until_the_tail_is_lost() {
    let mut edge = Edge::ended(&["a"], Recording::On, 1);
    let asked = edge.tails().asked[0];
    let sent = edge.answer(asked, false).sent[0];
    assert_eq!(edge.answer(sent, false), Seen::default());
    edge.pass(TAIL_ANSWER);
    assert_eq!(edge.tails().sent.len(), 1);
    edge.pass(TAIL_KEEP);
    assert_eq!(edge.tails().states, [TailState::Lost]);
}

#[test]
fn tails_are_sent_one_at_a_time_and_those_beyond_the_memory_limit_are_reported() {
    let count = TAILS_BYTES / FRAME_BYTES;
    let mut edge = Edge::ended(&["a"], Recording::On, count);
    edge.placement.handle_link_down(LinkId(1), edge.now);
    assert_eq!(edge.tails().states[count..], [TailState::Lost]);
    edge.up(2, "a");
    let mut seen = edge.tails();
    for _ in 1..count {
        assert_eq!(seen.sent.len(), 1);
        seen = edge.answer(seen.sent[0], true);
        assert_eq!(seen.states, [TailState::Stored]);
    }
    assert!(!edge.placement.awaits_tail_answer());
}
