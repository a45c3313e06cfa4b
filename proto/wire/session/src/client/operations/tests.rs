use super::*;

struct Lab {
    operations: Operations,
    now: Instant,
}

fn object() -> ObjectName {
    ObjectName::new("o").unwrap()
}

impl Lab {
    fn new() -> Self {
        #[expect(clippy::disallowed_methods, reason = "any time will do")]
        let (operations, now) = (Operations::default(), Instant::now());
        Self { operations, now }
    }

    fn increment(&mut self, ticket: Ticket) {
        let slot = SlotName::new("n").unwrap();
        let operation = Operation::Increment { slot, by: 1.0 };
        self.operations
            .push(&object(), operation, ticket, self.now)
            .unwrap();
    }

    fn present(&mut self, state: Value, ticket: Ticket) {
        let operation = Operation::Presence(state);
        self.operations
            .push(&object(), operation, ticket, self.now)
            .unwrap();
    }

    fn calls(&mut self) -> Vec<Call> {
        std::iter::from_fn(|| self.operations.poll_call(self.now, |_| true)).collect()
    }

    fn numbers(&mut self) -> Vec<u64> {
        self.calls().iter().map(|it| it.number).collect()
    }

    /// The number and the state of each call.
    fn states(&mut self) -> Vec<(u64, Value)> {
        let calls = self.calls().into_iter();
        calls.map(|it| (it.number, it.args[1].clone())).collect()
    }

    fn answer(&mut self, number: u64, key: &str, text: &str) {
        let answer = Value::object([(key, Value::from(text))]);
        self.operations.handle_answer(number, Ok(answer), self.now);
    }

    /// Each ticket with its code, or with `ok`.
    fn results(&mut self) -> Vec<(Ticket, String)> {
        let results = std::iter::from_fn(|| self.operations.poll_result());
        let code = |outcome: Outcome| outcome.map_or_else(|it| it.code, |_| "ok".to_owned());
        results.map(|(ticket, it)| (ticket, code(it))).collect()
    }

    fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while let Some(at) = self.operations.deadline().filter(|at| *at <= until) {
            self.operations.handle_timeout(at);
        }
        self.now = until;
    }
}

#[test]
fn an_unanswered_number_stays_within_what_the_log_remembers() {
    let mut lab = Lab::new();
    (0..100).for_each(|ticket| lab.increment(ticket));
    assert_eq!(lab.numbers(), Vec::from_iter(1..=32));
    for number in 2..=64 {
        lab.answer(number, "value", "");
        lab.calls();
    }
    assert_eq!(lab.operations.last, 64);
    lab.answer(1, "value", "");
    assert_eq!(lab.numbers(), Vec::from_iter(65..=96));
}

#[test]
fn the_refusal_of_a_repetition_leaves_the_outcome_unknown() {
    let mut lab = Lab::new();
    lab.increment(1);
    lab.calls();
    lab.increment(2);
    lab.operations.handle_switch(lab.now);
    assert_eq!(lab.numbers(), [1, 2]);
    lab.answer(1, "code", UNAVAILABLE);
    lab.answer(2, "code", UNAVAILABLE);
    assert_eq!(
        lab.results(),
        [(1, UNDECIDED.into()), (2, UNAVAILABLE.into())]
    );
}

#[test]
fn an_undecided_operation_is_repeated_under_its_number_while_outcomes_are_awaited() {
    let mut lab = Lab::new();
    lab.operations.await_outcomes(Some(TIMEOUT * 2));
    lab.increment(1);
    for code in [UNDECIDED, UNAVAILABLE] {
        assert_eq!(lab.numbers(), [1]);
        lab.answer(1, "code", code);
        assert!(lab.numbers().is_empty());
        lab.pass(REPEAT_PAUSE);
    }
    assert_eq!(lab.numbers(), [1]);
    lab.answer(1, "value", "");
    assert_eq!(lab.results(), [(1, "ok".into())]);
}

#[test]
fn every_operation_ends_without_an_answer() {
    let ends: [fn(&mut Lab); 2] = [|lab| lab.pass(TIMEOUT), |lab| lab.operations.close()];
    for end in ends {
        let mut lab = Lab::new();
        lab.increment(1);
        lab.calls();
        lab.increment(2);
        end(&mut lab);
        assert_eq!(
            lab.results(),
            [(1, UNDECIDED.into()), (2, UNAVAILABLE.into())]
        );
        assert_eq!(lab.operations.deadline(), None);
    }
}

#[test]
fn only_the_newest_presence_is_sent_and_each_time_under_a_new_number() {
    let mut lab = Lab::new();
    lab.present("a".into(), 1);
    assert_eq!(lab.states(), [(1, "a".into())]);
    lab.present("b".into(), 2);
    lab.present("c".into(), 3);
    assert_eq!(lab.states(), []);
    lab.operations.handle_switch(lab.now);
    assert_eq!(lab.states(), [(2, "c".into())]);
    lab.answer(2, "value", "id");
    assert_eq!(lab.results().len(), 3);

    // A refused state is not the one that is kept up.
    lab.present("d".into(), 4);
    lab.calls();
    lab.answer(3, "code", "SharedObject.BadRequest");
    lab.operations.handle_slots(&object(), |_| false, lab.now);
    lab.pass(REPEAT_PAUSE);
    assert_eq!(lab.states(), [(4, "c".into())]);
    lab.answer(4, "value", "id");

    lab.operations.leave(&object(), lab.now);
    lab.calls();
    lab.answer(5, "code", UNAVAILABLE);
    lab.pass(REPEAT_PAUSE);
    assert_eq!(lab.states(), [(6, Value::Null)]);
    lab.answer(6, "value", "id");
    assert_eq!(lab.operations.present_in().count(), 0);
}

#[test]
fn an_append_that_may_be_repeated_is_not_overtaken() {
    let mut lab = Lab::new();
    lab.operations.await_outcomes(Some(Duration::from_secs(60)));
    for (ticket, list) in [(1, "other"), (2, "chat"), (3, "chat")] {
        let (slot, item) = (SlotName::new(list).unwrap(), Value::Null);
        let append = Operation::Append { slot, item, max: 9 };
        lab.operations
            .push(&object(), append, ticket, lab.now)
            .unwrap();
    }
    assert_eq!(lab.numbers(), [1, 2]);
    lab.answer(1, "value", "1");
    lab.operations.handle_switch(lab.now);
    assert_eq!(lab.numbers(), [2]);
    lab.answer(2, "code", UNAVAILABLE);
    lab.pass(REPEAT_PAUSE);
    assert_eq!(lab.numbers(), [2]);
    lab.answer(2, "value", "1");
    assert_eq!(lab.numbers(), [3]);
}
