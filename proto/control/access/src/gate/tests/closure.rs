//! Restored data, and data whose rules are absent.

use super::*;
use crate::closure::{Actions, Closure, Stance};

const BOTH: Actions = Actions::from_bits(3);

fn everybody(verb: Verb) -> Rule {
    Rule {
        may: vec![verb],
        ..Rule::default()
    }
}

#[test]
fn restored_data_admits_no_client_whatever_allows_it() {
    let with_webhook = Policy {
        webhook: vec![Verb::Play, Verb::Publish],
        ..Policy::default()
    };
    let with_rule = rules([everybody(Verb::Play)]);
    for policy in [Policy::default(), with_rule, with_webhook] {
        let mut gate = running(policy);
        issue(&mut gate, Verb::Play, None);
        let mut viewer = granted(gate.admit(play(FAR, "key=issued"), at(0)));
        let mut connection = granted(gate.admit(connect(""), at(0)));
        assert!(gate.set_closure(Closure {
            is_restored: true,
            ..Closure::default()
        }));
        assert!(gate.review(&mut viewer, at(0)).is_err());
        assert!(gate.review(&mut connection, at(0)).is_err());
        let (client, key) = (caller(HERE, "key=issued"), stream("live/a"));
        assert!(gate.playable(&client, [&key], at(0)).is_empty());
        for step in [
            word(&gate.admit(play(HERE, "key=issued"), at(0))),
            word(&gate.admit(connect(""), at(0))),
            word(&gate.admit(Request::publish(client.clone(), key.clone()), at(0))),
            word(&gate.admit(Request::delete(client, key), at(0))),
        ] {
            assert_eq!(step, "Unavailable");
        }
        gate.set_closure(Closure::default());
        granted(gate.admit(play(FAR, "key=issued"), at(0)));
    }
}

#[test]
fn guarded_data_is_closed_only_where_the_configuration_is_silent() {
    let mut gate = running(rules([keyed(Verb::Play, "k"), keyed(Verb::Read, "k")]));
    gate.set_closure(Closure {
        guarded: BOTH,
        ..Closure::default()
    });
    let all = ["/".to_owned()];
    let mut viewer = granted(gate.admit(play(FAR, "key=k"), at(0)));
    let mut member = granted(gate.admit(connect("key=k"), at(0)));
    assert_eq!(member.folders(Verb::Read, &all), all);

    gate.set_policy(Arc::default());
    assert_eq!(gate.missing_rules(), BOTH);
    assert!(gate.review(&mut viewer, at(0)).is_err());
    assert_eq!(word(&gate.admit(play(FAR, ""), at(0))), "Unavailable");
    gate.review(&mut member, at(0)).unwrap();
    assert_eq!(member.folders(Verb::Read, &all), [""; 0]);
    granted(gate.admit(Request::publish(caller(FAR, ""), stream("live/a")), at(0)));

    gate.set_policy(Arc::new(rules([Verb::Play, Verb::Read].map(everybody))));
    assert_eq!(gate.missing_rules(), Actions::default());
    granted(gate.admit(play(FAR, ""), at(0)));
}

#[test]
fn rules_tokens_the_webhook_and_limits_of_objects_are_guards() {
    let with = |change: fn(&mut Policy)| {
        let mut policy = Policy::default();
        change(&mut policy);
        let Stance { guarded, unruled } = policy.stance();
        (guarded.bits(), unruled.bits())
    };
    assert_eq!(with(|_| {}), (0, 3));
    assert_eq!(with(|own| own.rules.push(keyed(Verb::Play, "k"))), (1, 2));
    assert_eq!(with(|own| own.rules.push(from("10.0.0.0/8"))), (1, 2));
    assert_eq!(with(|own| own.rules.push(everybody(Verb::Play))), (0, 2));
    assert_eq!(with(|own| own.webhook.push(Verb::Play)), (1, 2));
    assert_eq!(with(|own| own.tokens.push(Verb::Read)), (2, 1));
    assert_eq!(with(|own| own.has_read_limits = true), (2, 1));
}
