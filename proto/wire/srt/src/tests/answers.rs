//! When a call whose request is not decided gets its answer.

use std::time::Instant;

use super::{ms, start};
use crate::{Awaited, CallTimes, Due, Wait};

fn ringing(since: Instant, awaited: Awaited) -> Wait {
    Wait {
        call: Some(CallTimes::new(since)),
        awaited,
    }
}

fn frames(since: Instant, may_wait: bool) -> Awaited {
    Awaited::Frames {
        first_by: Some(since + ms(20_000)),
        may_wait,
    }
}

#[test]
fn a_call_without_a_grant_is_never_accepted_and_is_forgotten_after_its_last_request() {
    let began = start();
    let mut call = CallTimes::new(began);
    call.handle_repetition(began + ms(60_000));
    let wait = Wait {
        call: Some(call),
        awaited: Awaited::Grant,
    };
    assert_eq!(wait.deadline(began), None);
    assert_eq!(wait.due(began + ms(62_999)), None);
    assert_eq!(wait.due(began + ms(63_000)), Some(Due::Forget));
}

#[test]
fn a_publisher_is_accepted_before_it_gives_up_even_if_its_claim_is_undecided() {
    let began = start();
    let wait = ringing(began, Awaited::Claim);
    assert_eq!(wait.deadline(began), Some(began + ms(2_000)));
    assert_eq!(wait.due(began + ms(1_999)), None);
    assert_eq!(wait.due(began + ms(2_000)), Some(Due::Accept));
    assert_eq!(wait.deadline(began + ms(2_000)), None);
}

#[test]
fn a_player_without_a_frame_is_refused_in_the_handshake_unless_it_may_wait() {
    let began = start();
    let due = |may_wait, after| ringing(began, frames(began, may_wait)).due(began + ms(after));
    assert_eq!(due(false, 1_999), None);
    assert_eq!(due(false, 2_000), Some(Due::Refuse));
    assert_eq!(due(true, 2_000), Some(Due::Accept));
}

#[test]
fn an_accepted_player_is_given_up_only_before_its_first_frame() {
    let began = start();
    let mut wait = Wait {
        call: None,
        awaited: frames(began, true),
    };
    assert_eq!(wait.deadline(began), Some(began + ms(20_000)));
    assert_eq!(wait.due(began + ms(19_999)), None);
    assert_eq!(wait.due(began + ms(20_000)), Some(Due::Refuse));
    wait.awaited = Awaited::Frames {
        first_by: None,
        may_wait: false,
    };
    assert_eq!(wait.due(began + ms(20_000)), None);
    assert_eq!(wait.deadline(began), None);
}

#[test]
fn a_caller_that_has_given_up_gets_no_answer() {
    let began = start();
    for awaited in [Awaited::Claim, frames(began, false), frames(began, true)] {
        assert_eq!(
            ringing(began, awaited).due(began + ms(3_000)),
            Some(Due::Forget)
        );
    }
}

#[test]
fn a_grant_is_late_a_second_after_the_first_request() {
    let began = start();
    let mut call = CallTimes::new(began);
    call.handle_repetition(began + ms(750));
    assert!(!call.is_late(began + ms(999)));
    assert!(call.is_late(began + ms(1_000)));
}
