//! Sessions that clients bring with them.

use std::time::Duration;

use bytes::Bytes;
use model::SessionId;
use model::object::{ObjectAsk, ObjectEvent};
use selvage_ledger::replica::{Access, CallId, Output, SubscriberId, limits};
use selvage_ledger::{Command, Proposal, Request, edge, object, room};

use crate::replica::lab::{Lab, Who, key, remove, send, set, write};

/// A connection of a client that has a session of its own.
fn connection(edge: usize, id: u64) -> Who {
    Who {
        session: SessionId(0x00aa),
        durable: true,
        ..Who::new(edge, id)
    }
}

fn resume(lab: &mut Lab, who: Who, next: u64) {
    let now = lab.now;
    let replica = &mut lab.edges[who.edge].replica;
    replica.handle_resume(who.id, who.session, next, now);
}

fn leave(lab: &mut Lab, who: Who) {
    let now = lab.now;
    lab.edges[who.edge].replica.handle_left(who.id, now);
    lab.run();
}

/// The updates for the connections of one edge, each with its number.
fn told(lab: &mut Lab, edge: usize) -> Vec<(SubscriberId, String)> {
    let updates = lab.updates(edge).into_iter();
    updates
        .map(|(who, update)| (who, crate::replica::lab::text(&update)))
        .collect()
}

#[test]
fn an_earlier_connection_that_ends_late_takes_nothing_from_the_one_that_resumed() {
    let mut lab = Lab::attached(7, 1, 2);
    // The primary is elsewhere; this edge has a standby connection that is replaced before its end
    // is noticed.
    let (primary, early, late) = (connection(1, 1), connection(0, 2), connection(0, 3));
    resume(&mut lab, primary, 1);
    for who in [primary, early, late] {
        lab.ask(who, 0, vec![ObjectAsk::Use]);
        lab.run();
    }
    lab.ask(primary, 1, write(vec![set("a", "1")]));
    lab.run();
    leave(&mut lab, primary);
    resume(&mut lab, late, 2);
    lab.ask(late, 2, write(vec![set("b", "2")]));
    leave(&mut lab, early);
    told(&mut lab, 0);
    lab.ask(late, 3, write(vec![set("c", "3")]));
    lab.run();
    assert_eq!(told(&mut lab, 0), [(late.id, "v4 ok:c".to_owned())]);
    assert_eq!(lab.values.len(), 3, "and it was made");
}

#[test]
fn a_client_that_has_not_resumed_uses_no_numbers_of_its_session() {
    let mut lab = Lab::attached(7, 1, 1);
    let (first, second) = (connection(0, 1), connection(0, 2));
    resume(&mut lab, first, 1);
    lab.ask(first, 0, vec![ObjectAsk::Use]);
    lab.run();
    lab.ask(first, 1, write(vec![set("a", "1")]));
    lab.ask(second, 0, vec![ObjectAsk::Use]);
    told(&mut lab, 0);
    lab.run();
    assert!(told(&mut lab, 0).contains(&(first.id, "v2 ok:a".to_owned())));
    lab.ask(first, 2, write(vec![set("b", "2")]));
    lab.run();
    assert!(lab.answers.contains_key(&(first.session, 2)));
    // The connection fails unnoticed, and its last request is repeated on the other.
    leave(&mut lab, first);
    resume(&mut lab, second, 2);
    lab.ask(second, 2, write(vec![set("b", "2")]));
    lab.run();
    assert!(lab.values.values().all(|times| *times == 1));
    assert_eq!(told(&mut lab, 0).last().unwrap().1, "v3 ok:b");
}

#[test]
fn a_connection_that_loses_the_session_gets_undecided_answers() {
    let mut lab = Lab::attached(7, 1, 1);
    let (first, second) = (connection(0, 1), connection(0, 2));
    resume(&mut lab, first, 1);
    for who in [first, second] {
        lab.ask(who, 0, vec![ObjectAsk::Use]);
        lab.run();
    }
    lab.lose = 100;
    lab.ask(first, 1, write(vec![set("a", "1")]));
    lab.run();
    told(&mut lab, 0);
    resume(&mut lab, second, 1);
    assert_eq!(
        told(&mut lab, 0),
        [(first.id, "v1 Undecided -a".to_owned())]
    );
    lab.lose = 0;
    lab.ask(second, 1, write(vec![set("a", "1")]));
    lab.pass(Duration::from_secs(10));
    assert_eq!(
        told(&mut lab, 0),
        [
            (first.id, "v2 a=1".to_owned()),
            (second.id, "v2 ok:a".to_owned())
        ]
    );
}

#[test]
fn requests_from_before_a_client_resumed_are_decided_without_it() {
    let mut lab = Lab::attached(7, 1, 1);
    let who = connection(0, 1);
    lab.ask(who, 0, vec![ObjectAsk::Use]);
    lab.run();
    lab.lose = 100;
    lab.ask(who, 1, write(vec![set("a", "1")]));
    lab.run();
    told(&mut lab, 0);
    resume(&mut lab, who, 1);
    assert_eq!(told(&mut lab, 0), [(who.id, "v1 Undecided -a".to_owned())]);
    lab.lose = 0;
    lab.pass(Duration::from_secs(10));
    lab.ask(who, 1, write(vec![set("a", "2")]));
    lab.run();
    assert_eq!(told(&mut lab, 0), [(who.id, "v2 ok:a".to_owned())]);
}

#[test]
fn a_request_that_is_refused_for_its_number_of_companions_is_counted() {
    let mut lab = Lab::attached(7, 1, 1);
    let early = connection(0, 1);
    resume(&mut lab, early, 1);
    lab.ask(early, 0, vec![ObjectAsk::Use]);
    lab.run();
    lab.lose = 100;
    for n in 1..=limits::REQUESTS_MAX + 1 {
        lab.ask(early, 1, write(vec![set("a", &n.to_string())]));
    }
    lab.lose = 0;
    lab.ask(early, 1, write(vec![set("b", "last")]));
    lab.pass(Duration::from_secs(20));
    // The next request has the number that the client gave it.
    lab.ask(early, 1, write(vec![set("c", "next")]));
    lab.run();
    let next = limits::REQUESTS_MAX as u64 + 3;
    assert!(lab.answers.contains_key(&(early.session, next)));
}

#[test]
fn a_client_with_too_many_pending_numbers_is_disconnected() {
    let mut lab = Lab::attached(7, 1, 2);
    let (early, late) = (connection(0, 1), connection(1, 2));
    resume(&mut lab, early, 1);
    lab.ask(early, 0, vec![ObjectAsk::Use]);
    lab.run();
    lab.set_leader(0, false);
    for _ in 0..limits::NUMBERS_MAX + 10 {
        lab.ask(early, 1, write(vec![set("a", "1")]));
    }
    lab.run();
    let told = lab.rest(0);
    let [Output::Limited { why, .. }, Output::Dismiss(sent_away)] = &told[..] else {
        panic!("{told:?}");
    };
    assert_eq!(why, "unanswered requests of a client: at most 256");
    assert_eq!(*sent_away, early.id);
    lab.set_leader(0, true);
    lab.run();
    resume(&mut lab, early, 1);
    lab.ask(early, 1, write(vec![set("a", "2")]));
    lab.run();
    assert_eq!(lab.values.len(), 0);
    leave(&mut lab, early);
    resume(&mut lab, late, 1);
    lab.ask(late, 0, vec![ObjectAsk::Use]);
    lab.ask(late, 0, write(vec![set("a", "3")]));
    lab.run();
    assert_eq!(lab.values.len(), 1);
}

#[test]
fn a_client_that_numbers_its_requests_gets_the_number_of_a_delivered_message() {
    let mut lab = Lab::attached(7, 1, 2);
    let (first, second) = (connection(0, 1), connection(1, 2));
    let other = Who {
        session: SessionId(0x00bb),
        ..Who::new(0, 3)
    };
    resume(&mut lab, first, 1);
    for who in [first, second, other] {
        lab.ask(who, 0, vec![ObjectAsk::Use]);
        lab.run();
    }
    told(&mut lab, 0);
    lab.ask(other, 1, send("tick"));
    lab.ask(first, 1, send("tick"));
    lab.run();
    let all = told(&mut lab, 0);
    let of = |who: Who| -> Vec<&str> {
        let to = all.iter().filter(|(to, _)| *to == who.id);
        to.map(|(_, text)| text.as_str()).collect()
    };
    // Equal payloads do not identify the sender.
    assert_eq!(of(first), ["v1 send:tick", "v1 send:tick", "v1 sent:1"]);
    assert_eq!(of(other), ["v1 send:tick", "v1 send:tick"]);
    // Repeated at another edge it is answered, and not delivered again.
    leave(&mut lab, first);
    told(&mut lab, 1);
    resume(&mut lab, second, 1);
    lab.ask(second, 1, send("tick"));
    lab.run();
    assert_eq!(told(&mut lab, 1), [(second.id, "v1 sent:1".to_owned())]);
    assert_eq!(told(&mut lab, 0), []);
}

#[test]
fn a_message_whose_number_was_used_up_is_not_reported_as_delivered() {
    let mut lab = Lab::attached(7, 1, 2);
    let (first, second) = (connection(0, 1), connection(1, 2));
    resume(&mut lab, first, 1);
    for who in [first, second] {
        lab.ask(who, 0, vec![ObjectAsk::Use]);
        lab.run();
    }
    // No origin receives it in time, and then its number is used up.
    lab.lose = 100;
    lab.ask(first, 1, send("tick"));
    lab.pass(Duration::from_secs(6));
    lab.lose = 0;
    lab.pass(Duration::from_secs(10));
    assert!(lab.answers.contains_key(&(first.session, 1)));
    // The answer was sent, but never reached the client.
    leave(&mut lab, first);
    told(&mut lab, 1);
    resume(&mut lab, second, 1);
    lab.ask(second, 1, send("tick"));
    lab.run();
    assert_eq!(
        told(&mut lab, 1),
        [(second.id, "v1 Unavailable".to_owned())]
    );
}

#[test]
fn an_answer_from_before_the_object_was_open_loses_no_message() {
    let mut lab = Lab::attached(7, 1, 2);
    // The log has a request of the client through an edge that had not opened the object.
    let early = lab.log.iter().find_map(|entry| {
        let Ok(Command::Propose(proposal)) = Command::decode(entry) else {
            return None;
        };
        let registers = proposal.request == Request::Edge(edge::Request::Register);
        (registers && proposal.edge.edge.as_str() == "edge-1").then_some(proposal)
    });
    let early = Command::Propose(Proposal {
        session: connection(0, 1).session,
        seq: 1,
        durable: true,
        request: Request::Object(object::Request::Send {
            key: key("chat"),
            payload: Bytes::from_static(b"early"),
        }),
        ..early.unwrap()
    });
    let (client, sender, listener) = (connection(0, 1), Who::new(0, 2), Who::new(0, 3));
    for who in [sender, listener] {
        lab.ask(who, 0, vec![ObjectAsk::Use]);
        lab.run();
    }
    lab.commit(early.encode());
    lab.run();
    resume(&mut lab, client, 1);
    lab.ask(client, 0, vec![ObjectAsk::Use]);
    lab.run();
    told(&mut lab, 0);

    lab.ask(client, 1, send("early"));
    lab.ask(sender, 1, send("tick"));
    lab.run();
    let all = told(&mut lab, 0);
    assert!(all.contains(&(client.id, "v1 Unavailable".to_owned())));
    for who in [client, sender, listener] {
        assert!(
            all.contains(&(who.id, "v1 send:tick".to_owned())),
            "{all:?}"
        );
    }
}

/// How often the log ends the session of these clients.
fn ends(lab: &Lab) -> usize {
    let commands = lab.log.iter().map(|bytes| Command::decode(bytes).unwrap());
    let ends = |command: &Command| match command {
        Command::Propose(proposal) => match &proposal.request {
            Request::Edge(edge::Request::EndSessions(sessions)) => {
                sessions.contains(&SessionId(0x00aa))
            }
            _ => false,
        },
        _ => false,
    };
    commands.filter(ends).count()
}

#[test]
fn the_session_of_a_client_that_does_not_reconnect_ends() {
    let mut lab = Lab::attached(7, 1, 1);
    let who = connection(0, 1);
    resume(&mut lab, who, 1);
    lab.ask(who, 0, vec![ObjectAsk::Use]);
    lab.ask(who, 0, write(vec![set("a", "1")]));
    lab.run();
    leave(&mut lab, who);
    lab.pass(limits::DEPARTED_KEPT - Duration::from_secs(1));
    assert_eq!(ends(&lab), 0);
    // It reconnects in time once more, and its numbers continue.
    let back = connection(0, 2);
    resume(&mut lab, back, 2);
    lab.pass(Duration::from_secs(2));
    assert_eq!(ends(&lab), 0);
    leave(&mut lab, back);
    lab.pass(limits::DEPARTED_KEPT * 2);
    assert_eq!(ends(&lab), 1);
    // A session without requests need not be ended.
    let other = connection(0, 3);
    resume(&mut lab, other, 1);
    leave(&mut lab, other);
    lab.pass(limits::DEPARTED_KEPT * 2);
    assert_eq!(ends(&lab), 1);
}

#[test]
fn a_late_resumption_of_an_abandoned_connection_does_not_double_a_message() {
    let mut lab = Lab::attached(7, 1, 2);
    let (abandoned, current, next) = (connection(0, 1), connection(0, 2), connection(1, 3));
    resume(&mut lab, current, 1);
    lab.ask(current, 0, vec![ObjectAsk::Use]);
    lab.run();
    // The network has delayed this call.
    resume(&mut lab, abandoned, 1);
    lab.ask(current, 1, send("once"));
    lab.run();
    let dismissed = lab.rest(0);
    // The client has no confirmation, and repeats the message under its number.
    resume(&mut lab, next, 1);
    lab.ask(next, 0, vec![ObjectAsk::Use]);
    lab.ask(next, 0, send("once"));
    lab.run();
    assert_eq!(lab.sends.len(), 1);
    assert_eq!(dismissed, [Output::Dismiss(current.id)]);
}

/// A connection has proposed a write and was lost. The next one has resumed at the same edge, and the answer to the write is
/// under way to the edge.
fn reconnected_before_the_answer() -> (Lab, Who) {
    let mut lab = Lab::attached(7, 1, 1);
    let (early, late) = (connection(0, 1), connection(0, 2));
    resume(&mut lab, early, 1);
    lab.ask(early, 0, vec![ObjectAsk::Use]);
    lab.run();
    lab.origins[0].keeps_up = false;
    lab.ask(early, 1, write(vec![set("a", "1")]));
    leave(&mut lab, early);
    lab.origins[0].keeps_up = true;
    resume(&mut lab, late, 1);
    (lab, late)
}

#[test]
fn an_answer_that_precedes_the_subscription_of_the_next_connection_is_given_after_it() {
    let (mut lab, late) = reconnected_before_the_answer();
    lab.ask(late, 1, vec![ObjectAsk::Use]);
    lab.ask(late, 1, write(vec![set("a", "1")]));
    lab.run();
    assert_eq!(lab.told(late), ["v2 use clear a=1", "v2 ok:a"]);
}

#[test]
fn a_client_that_repeats_only_the_number_of_a_write_gets_its_change() {
    let mut lab = Lab::attached(7, 1, 1);
    let who = connection(0, 1);
    resume(&mut lab, who, 1);
    lab.ask(who, 0, vec![ObjectAsk::Use]);
    lab.run();
    lab.origins[0].keeps_up = false;
    lab.ask(who, 1, write(vec![set("a", "1")]));
    lab.run();
    resume(&mut lab, who, 1);
    lab.ask(who, 1, write(vec![remove("void")]));
    lab.told(who);
    lab.origins[0].keeps_up = true;
    lab.run();
    assert_eq!(lab.told(who), ["v2 a=1", "v2 -void"]);
}

#[test]
fn messages_have_the_same_distinct_positions_at_all_edges() {
    let mut lab = Lab::attached(7, 1, 2);
    let (holder, sender) = (Who::new(0, 1), Who::new(1, 2));
    for who in [holder, sender] {
        lab.ask(who, 0, vec![ObjectAsk::Use]);
    }
    lab.ask(sender, 0, send("tick"));
    lab.run();
    let (by, now) = (holder.subscriber(), lab.now);
    let replica = &mut lab.edges[0].replica;
    replica.handle_lock(
        by,
        key("chat"),
        Access::FULL,
        60_000,
        CallId(1),
        Bytes::new(),
        now,
    );
    lab.run();
    // The entry that releases the lock delivers both.
    lab.ask(sender, 0, send("tick"));
    lab.ask(sender, 0, send("tick"));
    lab.run();
    let replica = &mut lab.edges[0].replica;
    replica.handle_unlock(by, key("chat"), CallId(2), Bytes::new(), now);
    lab.run();
    let [one, other] = [0, 1].map(|edge| {
        let told = lab.edges[edge].told.iter();
        let positions = told.filter_map(|output| match output {
            Output::Update {
                update, position, ..
            } => matches!(update.events[..], [ObjectEvent::Send(_)]).then_some(*position),
            _ => None,
        });
        positions.collect::<Vec<_>>()
    });
    assert_eq!(one, other);
    assert_eq!(Vec::from_iter(one.iter().map(|it| it.ordinal)), [1, 1, 2]);
    assert!(one[0].index < one[1].index && one[1].index == one[2].index);
}

#[test]
fn a_client_whose_numbers_the_log_does_not_know_gets_session_lost() {
    let mut lab = Lab::attached(7, 1, 1);
    let client = connection(0, 1);
    // The client has had answers to many requests, but the log has no such session.
    resume(&mut lab, client, 1000);
    lab.ask(client, 0, vec![ObjectAsk::Use]);
    lab.run();
    lab.ask(client, 1, send("late"));
    lab.run();
    let outputs = lab.rest(0).into_iter();
    let lost = outputs.filter(|it| matches!(it, Output::SessionLost(who) if *who == client.id));
    assert_eq!(lost.count(), 1);
}

#[test]
fn a_connection_that_changes_its_public_id_leaves_no_presence_behind() {
    let mut lab = Lab::attached(7, 1, 1);
    lab.commit(Command::Room(room::Entry::Enable).encode());
    let [guest, watcher] = [1, 2].map(|id| Who::new(0, id));
    for who in [guest, watcher] {
        lab.ask(who, 0, vec![ObjectAsk::Use]);
        lab.run();
    }
    for number in [1, 2] {
        let operation = room::Operation {
            key: key("chat"),
            client: SessionId(number.into()),
            number,
            first: None,
            session: None,
            action: room::Action::Enter(model::SlotValue(Bytes::from_static(b"\x05"))),
        };
        let (now, replica) = (lab.now, &mut lab.edges[0].replica);
        replica.handle_operation(guest.subscriber(), CallId(number), operation, now);
        lab.run();
    }
    leave(&mut lab, guest);
    let updates = lab.updates(0).into_iter().filter(|it| it.0 == watcher.id);
    let events: Vec<_> = updates.flat_map(|it| it.1.events.clone()).collect();
    let count = |is_meant: fn(&&ObjectEvent) -> bool| events.iter().filter(is_meant).count();
    assert_eq!(count(|it| matches!(it, ObjectEvent::Change { .. })), 2);
    assert_eq!(count(|it| matches!(it, ObjectEvent::Remove { .. })), 2);
}
