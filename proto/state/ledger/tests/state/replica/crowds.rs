//! Operations on an object with many subscribers.

use std::time::Duration;

use model::SlotName;
use model::object::ObjectAsk;
use selvage_ledger::replica::{CallId, Operated, Output, limits};
use selvage_ledger::{Command, room};

use crate::replica::lab::{Lab, Who, key};

/// Lets 100 of these subscribers increment a slot, one in each millisecond. Returns the number of entries that this takes.
fn entries_for_increments(subscribers: usize) -> usize {
    let mut lab = Lab::attached(7, 1, 1);
    lab.commit(Command::Room(room::Entry::Enable).encode());
    let clients = Vec::from_iter((1..).take(subscribers).map(|id| Who::new(0, id)));
    for who in &clients {
        lab.ask(*who, 0, vec![ObjectAsk::Use]);
    }
    lab.run();
    let before = lab.log.len();
    for who in &clients[..100] {
        let operation = room::Operation {
            key: key("chat"),
            client: who.session,
            number: 1,
            first: None,
            session: None,
            action: room::Action::Increment {
                slot: SlotName::new("likes").unwrap(),
                by: 1.0.into(),
            },
        };
        let (now, replica) = (lab.now, &mut lab.edges[0].replica);
        replica.handle_operation(who.subscriber(), CallId(1), operation, now);
        lab.pass(Duration::from_millis(1));
    }
    lab.pass(limits::GATHER_MAX);
    let results = lab.rest(0).into_iter().filter_map(|it| match it {
        Output::Operated { result, .. } => Some(result),
        _ => None,
    });
    let counts = (1..=100).map(|count| Operated::Number(f64::from(count).into()));
    assert_eq!(Vec::from_iter(results), Vec::from_iter(counts));
    lab.log.len() - before
}

#[test]
fn only_the_operations_of_a_crowd_wait_for_each_other() {
    assert_eq!(entries_for_increments(limits::GATHER_FROM - 1), 100);
    assert_eq!(entries_for_increments(limits::GATHER_FROM), 6);
    assert_eq!(entries_for_increments(3 * limits::GATHER_FROM), 3);
}
