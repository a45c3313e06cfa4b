//! The copies at edges.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::follow::{self, Receiver};
use crate::link::Link;

fn copy_of(tables: &Tables) -> Arc<Tables> {
    let mut receiver = Receiver::new(Arc::default());
    let mut messages = follow::messages(None, tables).into_iter();
    messages.find_map(|it| receiver.handle(it)).unwrap()
}

#[test]
fn edges_get_no_secret_of_a_rule() {
    let mut log = Log::migrated();
    log.create("a", false);
    log.add_rule(push("own", "live/a", "hunter2"));
    log.add_rule(push("other", "live/b", "hunter2"));
    assert!(format!("{:?}", log.tables()).contains("hunter2"));
    let sent = format!("{:?}", follow::messages(None, log.tables()));
    assert!(sent.contains("channel-a") && !sent.contains("hunter2"));
}

#[test]
fn a_large_change_has_no_effect_before_its_last_message() {
    let mut log = Log::migrated();
    for number in 0..300 {
        log.issue(&format!("k{number}"), &format!("live/{}", "x".repeat(900)))
            .unwrap();
    }
    let (mut receiver, messages) = (
        Receiver::new(Arc::default()),
        follow::messages(None, log.tables()),
    );
    let copies = Vec::from_iter(messages.into_iter().map(|it| receiver.handle(it)));
    let [None, Some(copy)] = &copies[..] else {
        panic!("{} messages", copies.len());
    };
    assert_eq!(key::all(copy), key::all(log.tables()));
}

/// Makes one of some changes. A refusal changes nothing.
fn change(log: &mut Log, what: u8, number: u8) {
    let channel = ["a", "b"][usize::from(number % 2)];
    let id = (number / 2).to_string();
    let mut of_channel = |change| log.change(channel, &change).map(drop);
    let _refused = match what {
        0 | 1 => of_channel(creation(channel, what == 0)),
        2 | 3 => of_channel(Change::Set(Changes {
            private: Some(what == 2),
            ..Changes::default()
        })),
        4 => of_channel(Change::Delete {
            with_recording: false,
            checked: crate::channel::Settings {
                private: number > 1,
                ..Default::default()
            },
        }),
        5 => of_channel(Change::AddLink {
            link: Link {
                hash: hash(&id),
                is_preview: number > 3,
                ..Link::default()
            },
            id,
        }),
        6 => of_channel(Change::RevokeLink(id)),
        7 => log.issue(&format!("k{number}"), &format!("live/{channel}")),
        _ => log.transact(|it| key::change(it, &key::Change::Revoke(format!("k{number}")), NOW)),
    };
}

/// What decides about access: channels with their visibility and links, and keys.
fn access(tables: &Tables) -> String {
    let channels = Channel::all(tables)
        .map(|(name, row)| (row.settings.private, crate::link::of(tables, &name), name));
    format!("{:?} {:?}", Vec::from_iter(channels), key::all(tables))
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(82),
        ..ProptestConfig::default()
    })]

    /// Several changes may pass between two messages.
    #[test]
    fn a_copy_that_follows_the_changes_equals_a_new_copy(
        rounds in proptest::collection::vec(proptest::collection::vec((0u8..9, 0u8..6), 1..4), 1..30),
    ) {
        let (mut log, mut sent) = (Log::migrated(), Tables::default());
        let mut receiver = Receiver::new(Arc::default());
        for round in rounds {
            for (what, number) in round {
                change(&mut log, what, number);
            }
            let mut messages = follow::messages(Some(&sent), log.tables()).into_iter();
            let copy = messages.find_map(|it| receiver.handle(it)).unwrap();
            prop_assert!(follow::are_same(&copy, &copy_of(log.tables())));
            prop_assert_eq!(access(&copy), access(log.tables()));
            sent = log.tables().clone();
        }
    }
}
