//! Requests that wait for their outcome.

use std::time::Duration;

use model::Version;
use model::object::{MARK, ObjectEvent, ObjectStatus};

use super::super::Settled;
use super::lab::{Lab, slot, update};
use crate::multi::limits::REPEAT_PAUSE;

fn lab() -> Lab {
    let mut lab = Lab::running(2);
    lab.machine.await_outcomes(Some(Duration::from_secs(60)));
    lab
}

/// The first edge refuses the pending write of `a`, whatever the ledger has done with it.
fn refuse_write(lab: &mut Lab, status: ObjectStatus) {
    let events = vec![
        ObjectEvent::Status(status),
        ObjectEvent::Remove { slot: slot("a") },
    ];
    lab.edges[0].asks.clear();
    lab.edges[0].updates = [update(1, events)].into();
    lab.deliver(0);
}

#[test]
fn an_undecided_write_that_was_applied_ends_as_a_success() {
    for loses_edge in [false, true] {
        let mut lab = lab();
        let ticket = lab.set("a", "x");
        lab.read(0);
        lab.edges[0].seen = 0;
        for _ in 0..3 {
            refuse_write(&mut lab, ObjectStatus::Undecided);
            assert!(lab.settled.is_empty() && lab.edges[0].asks.is_empty());
            lab.pass(REPEAT_PAUSE);
            assert_eq!((lab.edges[0].next, lab.edges[0].asks.len()), (1, 1));
        }
        refuse_write(&mut lab, ObjectStatus::Undecided);
        // The majority is back, and the change arrives before the write is repeated.
        lab.settle_all();
        if loses_edge {
            lab.lose(0);
        }
        lab.pass(REPEAT_PAUSE);
        lab.settle_all();
        assert_eq!(lab.settled[&ticket], Settled::Success(Version(2)));
        lab.is(&[(1, "clear"), (2, "success a")]);
        lab.judge();
    }
}

#[test]
fn the_answer_to_a_repetition_says_whether_a_write_was_not_applied() {
    for (status, expected) in [
        (
            ObjectStatus::Unavailable,
            Settled::Refused(ObjectStatus::Unavailable),
        ),
        (ObjectStatus::NoWriteAccess, Settled::Undecided),
    ] {
        let mut lab = lab();
        let ticket = lab.set("a", "x");
        refuse_write(&mut lab, ObjectStatus::Undecided);
        lab.pass(REPEAT_PAUSE);
        refuse_write(&mut lab, status);
        assert_eq!(lab.settled[&ticket], expected);
    }
}

#[test]
fn the_refusal_of_a_repetition_says_nothing_about_the_first_attempt() {
    for status in [ObjectStatus::NoWriteAccess, ObjectStatus::CreationFailed] {
        let mut lab = Lab::running(1);
        let ticket = lab.set("a", "x");
        lab.read(0);
        lab.lose(0);
        lab.up(0);
        let mark = ObjectEvent::Remove { slot: slot(MARK) };
        lab.edges[0].updates = [update(1, vec![ObjectEvent::Status(status), mark])].into();
        lab.deliver(0);
        assert_eq!(lab.settled[&ticket], Settled::Undecided);
    }
}

#[test]
fn the_refusal_of_a_used_up_number_is_not_taken_for_that_of_the_next_request() {
    for is_write in [true, false] {
        let mut lab = Lab::running(1);
        lab.set("a", "x");
        refuse_write(&mut lab, ObjectStatus::Undecided);
        let ticket = match is_write {
            true => lab.set("b", "y"),
            false => lab.send("tick"),
        };
        lab.lose(0);
        lab.up(0);
        // The edge has used up the first number, and says so before it accepts the subscription.
        let unavailable = vec![ObjectEvent::Status(ObjectStatus::Unavailable)];
        lab.edges[0].updates = [update(1, unavailable)].into();
        lab.deliver(0);
        lab.settle_all();
        let settled = &lab.settled[&ticket];
        assert!(matches!(settled, Settled::Success(_)), "{settled:?}");
        lab.judge();
    }
}

#[test]
fn a_refusal_that_overtakes_other_answers_ends_its_own_request() {
    let [failed, denied] = [ObjectStatus::CreationFailed, ObjectStatus::NoWriteAccess];
    let mark = ObjectEvent::Remove { slot: slot(MARK) };
    for (status, mark, refused) in [
        (denied, None, 0),
        (failed, None, 1),
        (denied, Some(&mark), 2),
        (failed, Some(&mark), 2),
    ] {
        let mut lab = Lab::running(1);
        let written = lab.set("a", "x");
        let tickets = [lab.send("one"), lab.send(&"x".repeat(70_000)), written];
        let events = [ObjectEvent::Status(status)]
            .into_iter()
            .chain(mark.cloned());
        lab.edges[0].updates = [update(0, events.collect())].into();
        lab.deliver(0);
        assert_eq!(
            lab.settled,
            [(tickets[refused], Settled::Refused(status))].into()
        );
    }
}

#[test]
fn messages_are_repeated_when_none_is_pending_and_are_delivered_once() {
    let mut lab = lab();
    let tickets = [lab.send("one"), lab.send("two")];
    lab.read(0);
    lab.edges[0].asks.clear();
    lab.edges[0].seen = 0;
    for repeated in [0, 2] {
        let undecided = vec![ObjectEvent::Status(ObjectStatus::Undecided)];
        lab.edges[0].updates = [update(1, undecided)].into();
        lab.deliver(0);
        lab.pass(REPEAT_PAUSE);
        assert_eq!(lab.edges[0].asks.len(), repeated);
    }
    lab.settle_all();
    for ticket in tickets {
        assert!(matches!(lab.settled[&ticket], Settled::Success(_)));
    }
    assert_eq!(lab.ledger.sends.len(), 2);
    lab.judge();
}

#[test]
fn the_outcome_stays_unknown_after_the_limit_or_without_numbers() {
    let mut lab = lab();
    lab.answer_resumes = false;
    let ticket = lab.set("a", "x");
    refuse_write(&mut lab, ObjectStatus::Undecided);
    lab.pass(REPEAT_PAUSE);
    lab.machine.resumed(0, Err("refused".to_owned()), lab.now);
    lab.drain();
    assert_eq!(lab.settled[&ticket], Settled::Undecided);
    assert!(lab.edges[0].asks.is_empty(), "it might be applied twice");

    let mut lab = Lab::running(1);
    lab.machine.await_outcomes(Some(Duration::from_secs(60)));
    let ticket = lab.set("a", "x");
    refuse_write(&mut lab, ObjectStatus::Undecided);
    lab.pass(Duration::from_secs(59));
    assert!(lab.settled.is_empty());
    lab.pass(Duration::from_secs(1));
    assert_eq!(lab.settled[&ticket], Settled::Undecided);
}
