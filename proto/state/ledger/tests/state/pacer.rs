//! When the clients of a large room get their batches.

use std::sync::Arc;
use std::time::{Duration, Instant};

use model::object::{ObjectEvent, ObjectUpdate};
use model::{
    AppInstance, LogIndex, ObjectKey, ObjectKind, ObjectName, SlotName, Version, VhostName,
};
use selvage_ledger::LogName;
use selvage_ledger::replica::{Output, Pace, Paced, Pacer, Position, Recipients, SubscriberId};

const CLIENTS: usize = 5_000;

fn message(to: &Arc<[SubscriberId]>, index: u64) -> Output {
    update(
        to,
        index,
        ObjectEvent::Send(bytes::Bytes::from_static(b"hello")),
    )
}

fn update(to: &Arc<[SubscriberId]>, index: u64, event: ObjectEvent) -> Output {
    let is_operation = !matches!(event, ObjectEvent::Send(_));
    let name = ObjectName::new("room").unwrap();
    let at = AppInstance::at_path(VhostName::default_vhost(), "chat").unwrap();
    Output::Update {
        to: Recipients::Many {
            subscribers: to.clone(),
            except: None,
        },
        key: ObjectKey {
            at,
            name: name.clone(),
        },
        update: Arc::new(ObjectUpdate {
            name,
            kind: ObjectKind::Temporary,
            version: Version(1),
            events: vec![event],
        }),
        position: Position {
            log: LogName(1),
            index: LogIndex(index),
            ordinal: 0,
        },
        is_operation,
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "any instant is a start")]
fn a_large_room_is_served_in_small_groups_and_each_client_has_each_message_in_time() {
    // Subscriber IDs can all be even, and the groups must still have similar sizes.
    let all: Arc<[_]> = (0..CLIENTS as u64).map(|it| SubscriberId(2 * it)).collect();
    let (pace, start) = (Pace::default(), Instant::now());
    let mut pacer = Pacer::new(pace);
    pacer.handle_output(message(&all, 0), start);
    assert!(matches!(pacer.poll_output(), Some(Paced::Output(_))));

    let mut received = vec![Vec::new(); CLIENTS];
    let sent = Vec::from_iter((50..=1_000).step_by(50));
    for ms in 1..2_000 {
        let now = start + Duration::from_millis(ms);
        if sent.contains(&ms) {
            pacer.handle_output(message(&all, ms), now);
        }
        pacer.handle_timeout(now);
        let mut writes = 0;
        while let Some(paced) = pacer.poll_output() {
            let Paced::Batch(batch) = paced else {
                panic!("{paced:?} has left without a batch");
            };
            writes += batch.to.len();
            let waited = Duration::from_millis(ms - batch.positions[0].index.0);
            assert!(waited <= pace.longest, "{waited:?}");
            for client in batch.to.iter() {
                let own = &mut received[usize::try_from(client.0 / 2).unwrap()];
                own.extend(batch.positions.iter().map(|it| it.index.0));
            }
        }
        assert!(writes <= CLIENTS / 10, "{writes} writes at once");
    }
    assert!(received.iter().all(|own| *own == sent));
    assert_eq!(pacer.deadline(), None);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "any instant is a start")]
fn a_new_subscriber_gets_nothing_of_a_batch_whose_group_was_empty_meanwhile() {
    let pace = Pace {
        crowd: 2,
        group: 1,
        ..Pace::default()
    };
    let (mut pacer, now) = (Pacer::new(pace), Instant::now());
    let removal = |slot| ObjectEvent::Remove {
        slot: SlotName::new(slot).unwrap(),
    };
    // Subscribers 1 and 3 belong to one group, which misses the third update.
    let steps: [(&[u64], _); 4] = [(&[0, 1], "a"), (&[0, 1], "b"), (&[0], "c"), (&[0, 3], "d")];
    for (index, (to, slot)) in (0..).zip(steps) {
        let to = to.iter().copied().map(SubscriberId).collect();
        pacer.handle_output(update(&to, index, removal(slot)), now);
    }
    pacer.handle_timeout(now + pace.longest);
    let mut received = Vec::new();
    while let Some(paced) = pacer.poll_output() {
        if let Paced::Batch(batch) = paced
            && batch.to.contains(&SubscriberId(3))
        {
            received.extend(batch.update.events);
        }
    }
    assert_eq!(received, [removal("d")]);
}
