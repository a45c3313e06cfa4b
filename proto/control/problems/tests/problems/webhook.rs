//! One origin, and a webhook that rejects some events or all of them.

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use selvage_problems::{Answer, Attempt, Fate, Happening, Identity, Node, Now, Settings, Tracing};

use crate::bench::STEP;

/// Events are named by their numbers, from 1.
struct Origin {
    node: Node,
    now: Now,
    requests: usize,
    accepted: Vec<u64>,
    given_up: Vec<u64>,
}

impl Origin {
    fn with_events(count: usize) -> Self {
        let identity = Identity {
            name: "origin-0".to_owned(),
            source: 1,
            is_origin: true,
            has_webhook: true,
        };
        let mut origin = Self {
            node: Node::new(identity, Settings::default()),
            now: Now {
                uptime: Duration::from_secs(10),
                wall_ms: 0,
            },
            requests: 0,
            accepted: Vec::new(),
            given_up: Vec::new(),
        };
        (0..count).for_each(|_| origin.record());
        origin
    }

    fn record(&mut self) {
        (self.node).record(&Happening::OriginStarted, Tracing::default(), self.now);
    }

    /// `status` gives the webhook's answer to an event.
    fn run(&mut self, seconds: u64, status: impl Fn(u64) -> u16) {
        for _ in 0..2 * seconds {
            while let Some(Attempt { event, after, .. }) = self.node.next_attempt(self.now)
                && after.is_zero()
            {
                let answer = Answer::of_status(status(event.number));
                self.requests += 1;
                if answer == Answer::Accepted {
                    self.accepted.push(event.number);
                }
                if self.node.handle_answer(&event, answer, self.now) == Fate::GivenUp {
                    self.given_up.push(event.number);
                }
            }
            self.now.uptime += STEP;
        }
    }

    fn waiting(&self) -> Vec<u64> {
        Vec::from_iter(self.node.stranded(self.now).iter().map(|it| it.number))
    }
}

const fn all_but_the_second(number: u64) -> u16 {
    if number == 2 { 500 } else { 204 }
}

#[test]
fn later_events_overtake_a_rejected_one_within_seconds() {
    let mut origin = Origin::with_events(4);
    origin.run(2, all_but_the_second);
    assert_eq!(origin.accepted, [1, 3, 4]);
    origin.run(20, all_but_the_second);
    origin.record();
    origin.run(1, all_but_the_second);
    assert_eq!(origin.accepted, [1, 3, 4, 5]);

    origin.run(10, |_| 204);
    assert_eq!(origin.accepted, [1, 3, 4, 5, 2]);
    assert_eq!((origin.waiting(), origin.given_up), (vec![], vec![]));
}

#[test]
fn an_event_is_given_up_only_right_after_the_webhook_has_accepted_a_later_one() {
    let mut origin = Origin::with_events(3);
    origin.run(3_600, all_but_the_second);
    assert_eq!(origin.waiting(), [2, 3]);
    origin.record();
    origin.run(11, all_but_the_second);
    assert_eq!(origin.accepted, [1, 3, 4]);
    assert_eq!((origin.waiting(), origin.given_up), (vec![], vec![2]));
}

#[test]
fn a_webhook_that_fails_for_all_events_gets_them_in_order_afterwards() {
    for (status, overtaking) in [
        (400, 99),
        (401, 99),
        (500, 99),
        (502, 99),
        (429, 0),
        (503, 0),
    ] {
        let mut origin = Origin::with_events(100);
        origin.run(3_600, |_| status);
        assert_eq!(origin.requests, 364 + overtaking, "{status}");
        origin.run(11, |_| 200);
        assert_eq!(origin.accepted, Vec::from_iter(1..=100), "{status}");
    }
}

#[test]
fn events_of_a_rejected_type_do_not_pile_up() {
    let mut origin = Origin::with_events(0);
    let ended = Happening::RecordingEnded {
        stream: "live/a".to_owned(),
        epoch: 1,
    };
    for _ in 0..360 {
        origin.node.record(&ended, Tracing::default(), origin.now);
        origin.record();
        origin.run(10, |number| if number % 2 == 1 { 400 } else { 200 });
        assert!(origin.waiting().len() <= 20, "{:?}", origin.waiting());
    }
    assert_eq!(origin.accepted, Vec::from_iter((2..=720).step_by(2)));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(89), ..ProptestConfig::default() })]

    /// Each phase has so many new events, and so many seconds in which the webhook works or answers every event with one error.
    #[test]
    fn each_acceptable_event_arrives_once_between_outages(
        unacceptable in prop::collection::btree_set(1_u64..30, 0..6),
        phases in prop::collection::vec((0_usize..5, 11_u64..100, prop::option::of(prop::sample::select(&[500_u16, 503][..]))), 0..12),
    ) {
        let works = |number| if unacceptable.contains(&number) { 422 } else { 200 };
        let (mut origin, mut recorded) = (Origin::with_events(0), 0);
        let quiet_end = std::iter::repeat_n((1, 70, None), 40);
        for (events, seconds, error) in phases.into_iter().chain(quiet_end) {
            (0..events).for_each(|_| origin.record());
            recorded += events as u64;
            origin.run(seconds, |number| error.unwrap_or_else(|| works(number)));
        }
        origin.accepted.sort_unstable();
        prop_assert_eq!(&origin.accepted, &Vec::from_iter((1..=recorded).filter(|it| works(*it) == 200)));
        prop_assert_eq!(&BTreeSet::from_iter(origin.given_up), &unacceptable);
    }
}
