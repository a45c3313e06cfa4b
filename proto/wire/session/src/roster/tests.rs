//! Both ends of numbered calls, with connections that delay and lose messages.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use amf::Value;
use bytes::Bytes;
use proptest::prelude::*;

use super::{
    ConnectionId, Departure, Event, GRACE, Incoming, Output, Roster, Session, encode, kept,
};
use crate::client::Status;
use crate::client::calls::{self, Calls, MISSED, RESTARTED, Request, UNDECIDED};
use crate::numbered::{ANSWER, Cause, Tag, number, whole};

/// A connection. Its queues have what is under way.
#[derive(Default)]
struct Wire {
    id: ConnectionId,
    up: VecDeque<(u64, String, Vec<Value>)>,
    down: VecDeque<Output>,
    requests: Vec<Request>,
}

/// One client, and a script that answers each call with its argument.
struct Lab {
    now: Instant,
    roster: Roster<()>,
    calls: Calls,
    wires: BTreeMap<usize, Wire>,
    /// Connections that the client has given up, and whose end the origin has not learned.
    stale: Vec<Wire>,
    links: u64,
    client: u64,
    called: u64,
    asked: u32,
    executed: Vec<u64>,
    heard: Vec<u64>,
    answers: Vec<u64>,
    settled: Vec<(u64, Result<u64, String>)>,
    statuses: Vec<String>,
}

fn session(is_numbered: bool) -> Session {
    let key = Bytes::from_static(b"amy");
    Session { key, is_numbered }
}

impl Lab {
    #[expect(clippy::disallowed_methods, reason = "the start of the test's clock")]
    fn new() -> Self {
        let mut lab = Self {
            now: Instant::now(),
            roster: Roster::new(1),
            calls: Calls::default(),
            wires: BTreeMap::new(),
            stale: Vec::new(),
            links: 0,
            client: 0,
            called: 0,
            asked: 0,
            executed: Vec::new(),
            heard: Vec::new(),
            answers: Vec::new(),
            settled: Vec::new(),
            statuses: Vec::new(),
        };
        lab.connect(0);
        lab.settle();
        lab
    }

    fn connect(&mut self, server: usize) {
        if self.wires.contains_key(&server) {
            return;
        }
        self.links += 1;
        let id = (self.links, 1);
        self.wires.insert(
            server,
            Wire {
                id,
                ..Wire::default()
            },
        );
        if self.roster.join(id, &session(true)).is_none() {
            self.client = self.roster.add(id, Some(session(true)), 0);
            self.roster.accept(self.client);
        }
        self.calls
            .set_primary(self.wires.keys().next().copied(), self.now);
    }

    fn cut(&mut self, server: usize) {
        self.stale.extend(self.wires.remove(&server));
        self.calls.handle_down(server, self.now);
        self.calls
            .set_primary(self.wires.keys().next().copied(), self.now);
    }

    /// The origin gets what a lost connection still had, and then its end.
    fn bury(&mut self, late: usize) {
        if let Some(wire) = self.stale.pop() {
            for call in wire.up.into_iter().take(late) {
                self.execute(wire.id, call);
            }
            self.roster.remove(wire.id, Departure::Lost, self.now);
        }
    }

    fn call(&mut self) {
        self.called += 1;
        self.calls
            .call("add", vec![number(self.called)], self.now)
            .unwrap();
    }

    fn ask(&mut self, is_broadcast: bool) {
        self.asked += 1;
        let args = encode(&[number(self.asked.into())]);
        match is_broadcast {
            true => self.roster.broadcast("hear", args, self.now),
            false => self
                .roster
                .call(self.client, self.asked, "hear", args, self.now),
        }
    }

    fn execute(&mut self, id: ConnectionId, (request, method, args): (u64, String, Vec<Value>)) {
        match self.roster.handle_call(id, request, &method, args) {
            Some(Incoming::Call { request, args }) => {
                assert_eq!(args.len(), 1);
                self.executed.push(whole(args.first()));
                self.roster
                    .respond((self.client, request), (true, encode(&args)), 0, self.now);
            }
            Some(Incoming::Answer { call, value, .. }) => {
                assert_eq!(whole(Some(&value)), u64::from(call));
                self.answers.push(call.into());
            }
            None => {}
        }
    }

    fn pass_up(&mut self, server: usize) -> bool {
        self.drain();
        let wire = self.wires.get_mut(&server);
        let next = wire.and_then(|it| Some((it.id, it.up.pop_front()?)));
        next.map(|(id, call)| self.execute(id, call)).is_some()
    }

    fn pass_down(&mut self, server: usize) -> bool {
        self.drain();
        let Some(wire) = self.wires.get_mut(&server) else {
            return false;
        };
        match wire.down.pop_front() {
            Some(Output::Call { method, args, .. }) => {
                let args = amf::amf0::read_all(&args).unwrap();
                if let Some(call) = self.calls.handle_call(server, &method, args, self.now) {
                    self.heard.push(whole(call.args.first()));
                    if let Some(ask) = call.ask {
                        self.calls
                            .answer(ask, Ok(call.args[0].clone()), self.now)
                            .unwrap();
                    }
                }
            }
            Some(Output::Response {
                request,
                is_result,
                value,
                ..
            }) => {
                let mut values = amf::amf0::read_all(&value).unwrap();
                let value = values.remove(0);
                // The client gets the code alone, so it cannot decide by the description.
                let status = Status {
                    info: Value::object(values.pop().map(|code| (Cause::PROPERTY, code))),
                    ..Status::default()
                };
                let response = if is_result {
                    Ok(value)
                } else {
                    Err(Box::new(status))
                };
                let request = wire.requests[usize::try_from(request).unwrap() - 1];
                self.calls.handle_response(request, response, self.now);
            }
            None => return false,
        }
        true
    }

    fn drain(&mut self) {
        while let Some(output) = self.roster.poll_output() {
            let to = match &output {
                Output::Call { to, .. } => to[0],
                Output::Response { to, .. } => *to,
            };
            if let Some(wire) = self.wires.values_mut().find(|it| it.id == to) {
                wire.down.push_back(output);
            }
        }
        while let Some(output) = self.calls.poll_output() {
            match output {
                calls::Output::Send {
                    server,
                    request,
                    method,
                    args,
                } => {
                    if let Some(wire) = self.wires.get_mut(&server) {
                        wire.requests.push(request);
                        wire.up
                            .push_back((wire.requests.len() as u64, method, args));
                    }
                }
                calls::Output::Settle(_, Ok(Value::Null)) => {}
                calls::Output::Settle(call, result) => {
                    let result = result.map(|it| whole(Some(&it))).map_err(|it| it.code);
                    self.settled.push((call, result));
                }
                calls::Output::Status(_, status) => self.statuses.push(status.code),
            }
        }
    }

    fn settle(&mut self) {
        while (0..3).any(|server| self.pass_up(server) || self.pass_down(server)) {}
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
        self.calls.handle_timeout(self.now);
        self.roster.handle_timeout(self.now);
        self.settle();
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn calls_arrive_once_and_in_order_whichever_connections_are_lost(
        steps in prop::collection::vec((0..14_u8, 0..3_usize), 0..400),
    ) {
        let mut lab = Lab::new();
        let mut asks = Vec::new();
        for (step, server) in steps {
            match step {
                0 => lab.connect(server),
                1 => lab.cut(server),
                2 => lab.bury(server * 2),
                3 | 4 => lab.call(),
                5 => {
                    lab.ask(server == 0);
                    asks.extend((server != 0).then_some(u64::from(lab.asked)));
                }
                6..=9 => drop(lab.pass_up(server)),
                _ => drop(lab.pass_down(server)),
            }
            lab.drain();
        }
        lab.connect(0);
        lab.settle();
        while !lab.stale.is_empty() {
            lab.bury(9);
        }
        lab.settle();
        lab.wait(Duration::from_secs(1));
        let all = Vec::from_iter(1..=lab.called);
        prop_assert_eq!(&lab.executed, &all);
        let mut results: Vec<u64> = lab.settled.iter().map(|it| it.1.clone().unwrap()).collect();
        results.sort_unstable();
        prop_assert_eq!(results, all);
        prop_assert_eq!(lab.heard, Vec::from_iter(1..=u64::from(lab.asked)));
        prop_assert_eq!(lab.answers, asks);
        prop_assert!(lab.statuses.is_empty() && !lab.roster.has_event());
    }

    #[test]
    fn a_tag_is_read_as_written_and_other_numbers_are_no_tag(
        fields in any::<[u32; 5]>(),
        other in any::<f64>(),
    ) {
        let [number, instance, client, first, request] = fields.map(u64::from);
        let tag = Tag { number: number + 1, instance, client, first, request };
        let mut args = vec![Value::Null, tag.value()];
        prop_assert_eq!((Tag::take(&mut args), args.len()), (Some(tag), 1));
        let mut args = vec![Value::object([("selvageCall", other.into())])];
        let is_number = other.fract() == 0.0 && (1.0..9e15).contains(&other);
        prop_assert_eq!(Tag::take(&mut args).is_some(), is_number);
    }
}

#[test]
fn a_takeover_leaves_sent_calls_undecided_and_carries_out_waiting_ones() {
    let mut lab = Lab::new();
    lab.call();
    lab.pass_up(0);
    lab.cut(0);
    lab.call();
    lab.roster = Roster::new(2);
    lab.connect(1);
    lab.settle();
    assert_eq!(lab.executed, [1, 2]);
    assert_eq!(lab.settled, [(1, Err(UNDECIDED.to_owned())), (2, Ok(2))]);
    assert_eq!(lab.statuses, [RESTARTED]);
}

#[test]
fn a_call_that_finds_no_server_fails_and_says_whether_it_was_sent() {
    let mut lab = Lab::new();
    lab.call();
    lab.cut(0);
    lab.call();
    lab.wait(lab.calls.deadline().unwrap() - lab.now);
    let failed = "NetConnection.Call.Failed".to_owned();
    assert_eq!(
        lab.settled,
        [(1, Err(UNDECIDED.to_owned())), (2, Err(failed))]
    );
}

#[test]
fn a_client_stays_for_a_while_only_if_its_edge_was_lost_and_its_calls_are_numbered() {
    for (is_numbered, departure, stays) in [
        (true, Departure::Lost, true),
        (true, Departure::Left, false),
        (false, Departure::Lost, false),
    ] {
        let (mut roster, now) = (Roster::<()>::new(1), Lab::new().now);
        let client = roster.add((1, 1), Some(session(is_numbered)), 0);
        roster.accept(client);
        assert_eq!(roster.poll_output().is_some(), is_numbered);
        roster.remove((1, 1), departure, now);
        assert_eq!(roster.deadline(), stays.then_some(now + GRACE));
        assert_eq!(roster.has_event(), !stays);
        roster.handle_timeout(now + GRACE);
        let may_return = departure == Departure::Lost;
        assert_eq!(
            roster.poll_event(),
            Some(Event::Gone { client, may_return })
        );
        assert!(roster.is_empty() && !roster.has_event());
    }
}

#[test]
fn a_client_learns_that_calls_are_no_longer_kept() {
    let mut lab = Lab::new();
    lab.cut(0);
    let long = Value::from("x".repeat(kept::BYTES_MAX / 2).as_str());
    for count in [1, 2] {
        lab.roster
            .broadcast("hear", encode(&[number(count), long.clone()]), lab.now);
    }
    lab.connect(1);
    lab.settle();
    assert_eq!(
        (lab.heard, lab.statuses),
        (vec![2], vec![MISSED.to_owned()])
    );
}

#[test]
fn a_response_waits_for_the_writes_of_its_call() {
    let mut lab = Lab::new();
    for write in [1, 2] {
        lab.call();
        lab.drain();
        let wire = lab.wires.get_mut(&0).unwrap();
        let (request, method, args) = wire.up.pop_front().unwrap();
        let Some(Incoming::Call { request, args }) =
            lab.roster.handle_call(wire.id, request, &method, args)
        else {
            panic!("the call is new");
        };
        lab.roster
            .respond((lab.client, request), (true, encode(&args)), write, lab.now);
    }
    lab.settle();
    assert_eq!(lab.settled, []);
    lab.roster.handle_writes(2, 1, lab.now);
    lab.settle();
    assert_eq!(lab.settled, [(1, Ok(1))]);
    lab.wait(lab.roster.deadline().unwrap() - lab.now);
    assert_eq!(lab.settled[1], (2, Err(UNDECIDED.to_owned())));
}

#[test]
fn a_client_cannot_answer_for_another() {
    let mut lab = Lab::new();
    let key = Bytes::from_static(b"bob");
    let bob = lab.roster.add(
        (9, 9),
        Some(Session {
            key,
            is_numbered: true,
        }),
        0,
    );
    lab.roster.accept(bob);
    lab.ask(false);
    let args = vec![
        number(lab.roster.instance),
        number(1),
        true.into(),
        number(1),
    ];
    assert_eq!(
        lab.roster.handle_call((9, 9), 0, ANSWER, args.clone()),
        None
    );
    assert!(lab.roster.handle_call((1, 1), 0, ANSWER, args).is_some());
}

/// Fails the first attempt of a call with this status. Returns the code of its result, or `None` if it is repeated.
fn fail_call(cause: Option<Cause>, description: &str) -> Option<String> {
    let mut lab = Lab::new();
    lab.call();
    lab.drain();
    let wire = lab.wires.get_mut(&0).unwrap();
    wire.up.clear();
    let status = Status {
        code: "failed".to_owned(),
        description: description.to_owned(),
        info: Value::object(cause.map(|it| (Cause::PROPERTY, Value::from(it.code())))),
        ..Status::default()
    };
    let request = *wire.requests.last().unwrap();
    lab.calls
        .handle_response(request, Err(Box::new(status)), lab.now);
    lab.wait(Duration::from_secs(1));
    let (_, result) = lab.settled.pop().unwrap();
    assert_eq!(lab.executed.len(), usize::from(result.is_ok()));
    result.err()
}

#[test]
fn the_code_decides_about_a_repetition_and_the_sentence_does_not() {
    for (cause, expected) in [
        (Cause::Unreachable, None),
        (Cause::Lost, None),
        (Cause::UnknownClient, None),
        (Cause::Overloaded, Some("failed")),
        (Cause::Undecided, Some(UNDECIDED)),
    ] {
        let sentence = cause.description();
        assert_eq!(fail_call(Some(cause), "Other words.").as_deref(), expected);
        assert_eq!(fail_call(None, sentence).as_deref(), Some("failed"));
        // A script may fail with the same sentence, as when it passes on the failure of another server.
        let of_script = fail_call(Some(Cause::Application), sentence);
        assert_eq!(of_script.as_deref(), Some("failed"));
    }
}
