//! Edges that name their cluster, have operations, and deliver messages from a position on.

use session::client::operations::Operation;
use session::object::{Position, Progress};

use super::*;
use crate::multi::limits::{REFRESHES_MAX, REOPEN_PAUSE, SETUP_GRACE};

const fn at(index: u64) -> Position {
    Position {
        log: 1,
        index,
        ordinal: 0,
    }
}

impl Lab {
    fn greet(&mut self, server: usize, cluster: &str) {
        let greeting = Greeting {
            cluster: Some(cluster),
            has_rooms: true,
        };
        match self.machine.admits(server, greeting, self.now) {
            true => self.up(server),
            false => self.drain(),
        }
    }

    /// Two edges, of which the first has accepted the subscription at position 10.
    fn following() -> Self {
        let mut lab = Self::new(2);
        (0..2).for_each(|server| lab.greet(server, "a"));
        lab.machine
            .object(&object(), model::ObjectKind::Temporary, lab.now);
        lab.accept(0);
        lab.tell(0, Progress::Passed(at(10)));
        lab.of_rooms.clear();
        lab
    }

    fn accept(&mut self, server: usize) {
        let accepted = update(1, vec![ObjectEvent::UseSuccess]);
        self.machine.update(server, &accepted, &[], self.now);
        self.drain();
    }

    fn tell(&mut self, server: usize, progress: Progress) {
        self.machine.progress(server, &object(), progress);
        self.drain();
    }

    /// Each message is its position.
    fn messages(&mut self, server: usize, indexes: std::ops::RangeInclusive<u8>) {
        for index in indexes {
            let message = update(0, vec![ObjectEvent::Send(vec![index].into())]);
            self.machine
                .update(server, &message, &[at(index.into())], self.now);
        }
        self.drain();
    }

    /// The messages that the application has received. 0 stands for a report of missed messages.
    fn heard(&self) -> Vec<u8> {
        let heard = self.reported.iter().filter_map(|notice| match notice {
            Notice::Send { payload, .. } => Some(payload[0]),
            Notice::Missed { .. } => Some(0),
            Notice::Setup { .. }
            | Notice::Server { .. }
            | Notice::Sync { .. }
            | Notice::Stalled { .. }
            | Notice::Status { .. } => None,
        });
        heard.collect()
    }

    fn is_asked_from(&mut self, index: u64) -> bool {
        let is_it =
            |it: &Output| matches!(it, Output::Follow { after, .. } if *after == Some(at(index)));
        self.of_rooms.drain(..).any(|it| is_it(&it))
    }
}

#[test]
fn a_standby_that_reaches_back_fills_the_gap_without_being_asked() {
    let mut lab = Lab::following();
    lab.accept(1);
    lab.tell(1, Progress::Passed(at(11)));
    lab.messages(0, 11..=12);
    lab.messages(1, 12..=14);
    lab.lose(0);
    assert_eq!(
        (lab.heard(), lab.is_asked_from(12)),
        (vec![11, 12, 13, 14], false)
    );
}

#[test]
fn a_standby_with_a_gap_is_asked_again_from_the_last_message() {
    for (begins, has_missed) in [(13, false), (10, true)] {
        let mut lab = Lab::following();
        lab.messages(0, 11..=11);
        lab.accept(1);
        lab.tell(1, Progress::Passed(at(begins)));
        if has_missed {
            lab.tell(1, Progress::Missed);
        }
        lab.messages(1, 14..=15);
        lab.lose(0);
        assert!(lab.is_asked_from(11));
        // These were on their way.
        lab.messages(1, 16..=16);
        lab.tell(1, Progress::Passed(at(16)));
        lab.accept(1);
        lab.messages(1, 12..=17);
        assert_eq!(lab.heard(), Vec::from_iter(11..=17));
    }
}

#[test]
fn the_copy_that_comes_with_missed_messages_is_no_reset() {
    // An edge answers each subscription to a temporary object with all slots.
    let accept_with = |lab: &mut Lab, server, version, slots: &[&str]| {
        let mut events = vec![ObjectEvent::UseSuccess, ObjectEvent::Clear];
        events.extend(slots.iter().map(|name| ObjectEvent::Change {
            slot: slot(name),
            value: value("x"),
        }));
        lab.machine
            .update(server, &update(version, events), &[], lab.now);
        lab.drain();
    };
    let mut lab = Lab::following();
    accept_with(&mut lab, 1, 2, &["kept", "removed"]);
    lab.tell(1, Progress::Passed(at(13)));
    lab.lose(0);
    assert!(lab.is_asked_from(10));
    lab.reported.clear();
    accept_with(&mut lab, 1, 3, &["kept", "new"]);
    lab.is(&[(3, "change new"), (3, "delete removed")]);
}

#[test]
fn a_gap_is_reported_if_the_edge_says_so_or_cannot_know() {
    let mut lab = Lab::following();
    lab.tell(0, Progress::Missed);
    lab.messages(0, 20..=20);
    assert_eq!(lab.heard(), [0, 20]);

    let mut lab = Lab::running(1);
    lab.lose(0);
    lab.up(0);
    assert_eq!(lab.heard(), [0]);
}

#[test]
fn writes_and_operations_of_a_slot_keep_their_order() {
    let mut lab = Lab::following();
    let has_write = |lab: &mut Lab| lab.edges[0].asks.drain(..).count() > 0;
    lab.set("n", "first");
    let increment = Operation::Increment {
        slot: slot("n"),
        by: 1.0,
    };
    lab.tickets += 1;
    lab.machine
        .operate(&object(), increment, lab.tickets, lab.now)
        .unwrap();
    lab.set("n", "last");
    assert!(has_write(&mut lab) && lab.of_rooms.is_empty());
    let success = update(2, vec![ObjectEvent::Success { slot: slot("n") }]);
    lab.machine.update(0, &success, &[], lab.now);
    lab.drain();
    assert!(!has_write(&mut lab) && lab.of_rooms.len() == 1);
    let answer = amf::Value::object([("value", amf::Value::from(1.0))]);
    lab.machine.operated(0, 1, Ok(answer), lab.now);
    lab.drain();
    assert!(has_write(&mut lab));
}

#[test]
fn a_closed_object_is_released_after_its_last_answer() {
    let mut lab = Lab::running(1);
    lab.machine
        .object(&object(), model::ObjectKind::Temporary, lab.now);
    lab.machine.close_object(&object(), lab.now);
    assert!(lab.machine.has_object(&object()));
    let tickets = [lab.set("a", "x"), lab.set("b", "y"), lab.send("bye")];
    lab.machine.close_object(&object(), lab.now);
    lab.drain();
    assert!(
        lab.edges[0]
            .asks
            .iter()
            .all(|(ask, _)| *ask != ObjectAsk::Release)
    );
    lab.reported.clear();
    lab.settle_all();
    assert!(
        tickets
            .iter()
            .all(|it| matches!(lab.settled[it], Settled::Success(_)))
    );
    assert_eq!((lab.machine.objects(), lab.reported.len()), (0, 0));
}

#[test]
fn an_object_that_could_not_be_opened_is_asked_for_again_and_a_refused_one_takes_no_writes() {
    let mut lab = Lab::new(1);
    lab.up(0);
    lab.machine
        .object(&object(), model::ObjectKind::Temporary, lab.now);
    let ticket = lab.set("a", "x");
    for status in [ObjectStatus::CreationFailed, ObjectStatus::NoReadAccess] {
        assert_eq!(lab.edges[0].asks.drain(..).count(), 1);
        let refusal = update(0, vec![ObjectEvent::Status(status)]);
        lab.machine.update(0, &refusal, &[], lab.now);
        lab.drain();
        lab.pass(REOPEN_PAUSE);
    }
    assert_eq!(
        lab.settled[&ticket],
        Settled::Refused(ObjectStatus::NoReadAccess)
    );
}

#[test]
fn a_second_cluster_fails_the_setup_and_is_never_used_after_it() {
    for is_late in [false, true] {
        let mut lab = Lab::new(2);
        lab.machine.need = Need::One;
        lab.greet(0, "a");
        if is_late {
            lab.pass(SETUP_GRACE);
        }
        lab.greet(1, "b");
        assert!(lab.reported.contains(&Notice::Setup { complete: is_late }));
        assert_eq!(lab.machine.is_over(), !is_late);
        if is_late {
            lab.lose(0);
            lab.greet(1, "b");
            assert_eq!(lab.machine.primary(), None);
            // The first cluster is recreated.
            lab.greet(0, "c");
            assert_eq!(lab.machine.primary(), Some(0));
        }
    }
}

#[test]
fn a_message_that_arrives_without_its_confirmation_starts_a_new_session() {
    let mut lab = Lab::running(1);
    let ticket = lab.send("hello");
    lab.read(0);
    lab.edges[0].updates.pop_back();
    lab.settle_all();
    lab.pass(ANSWER_PATIENCE);
    assert_eq!(lab.settled[&ticket], Settled::Undecided);
    assert_eq!(lab.of_rooms, [Output::Renew]);
    lab.up(0);
    assert_eq!(lab.edges[0].next, 1);
}

impl Lab {
    /// Connects the first edge again, and lets it refuse the object.
    fn refuse_after_redial(&mut self) {
        self.greet(0, "a");
        let refusal = update(0, vec![ObjectEvent::Status(ObjectStatus::NoReadAccess)]);
        self.machine.update(0, &refusal, &[], self.now);
        self.drain();
    }

    fn refusals(&self) -> usize {
        let is_refusal = |it: &&Notice| matches!(it, Notice::Status { .. });
        self.reported.iter().filter(is_refusal).count()
    }

    /// Both edges are lost while the object is open.
    fn cut_off_with_tokens() -> Self {
        let mut lab = Self::following();
        lab.machine.use_tokens();
        (0..2).for_each(|server| lab.lose(server));
        lab
    }
}

#[test]
fn an_open_object_outlasts_bad_tokens_also_a_second_time() {
    let mut lab = Lab::cut_off_with_tokens();
    let ticket = lab.set("a", "x");
    for _ in 0..2 {
        (0..REFRESHES_MAX).for_each(|_| lab.refuse_after_redial());
        lab.greet(0, "a");
        lab.accept(0);
        assert!(lab.machine.subscribed_since(&object()).is_some());
        lab.lose(0);
    }
    assert_eq!((lab.refusals(), lab.settled.get(&ticket)), (0, None));
    assert_eq!(lab.hung_up.len(), 2 * REFRESHES_MAX as usize);
}

#[test]
fn a_refusal_is_final_after_the_last_token_without_tokens_and_for_a_new_object() {
    let mut exhausted = Lab::cut_off_with_tokens();
    (0..REFRESHES_MAX).for_each(|_| exhausted.refuse_after_redial());
    let mut plain = Lab::following();
    (0..2).for_each(|server| plain.lose(server));
    let mut new = Lab::new(1);
    new.machine.use_tokens();
    new.machine
        .object(&object(), model::ObjectKind::Temporary, new.now);
    for mut lab in [exhausted, plain, new] {
        lab.refuse_after_redial();
        let ticket = lab.set("a", "x");
        let refused = Settled::Refused(ObjectStatus::NoReadAccess);
        assert_eq!((lab.refusals(), &lab.settled[&ticket]), (1, &refused));
    }
}

#[test]
fn only_the_stall_of_the_primary_is_reported_and_a_switch_can_end_it() {
    let stalls = |lab: &Lab| {
        let stall = |notice: &Notice| {
            let Notice::Stalled { is_stalled, .. } = notice else {
                return None;
            };
            Some(*is_stalled)
        };
        Vec::from_iter(lab.reported.iter().filter_map(stall))
    };
    let mut lab = Lab::following();
    lab.accept(1);
    lab.tell(1, Progress::Stalled);
    lab.tell(1, Progress::Continued);
    assert!(stalls(&lab).is_empty());
    for progress in [Progress::Stalled, Progress::Continued, Progress::Stalled] {
        lab.tell(0, progress);
    }
    assert_eq!(stalls(&lab), [true, false, true]);
    lab.lose(0);
    assert_eq!(stalls(&lab), [true, false, true, false]);
}
