//! Clients that are refused although the operator wants them.

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

fn publishes(gate: &mut Gate, address: &str, secret: &str, millis: u64) -> String {
    let request = Request::publish(caller(address, ""), stream(&format!("live/{secret}")));
    word(&gate.admit(request, at(millis)))
}

#[test]
fn an_old_key_counts_from_its_second_attempt_until_the_address_has_the_new_one() {
    for end in [Duration::ZERO, at(0).unix] {
        let mut gate = running(rules([keyed(Verb::Publish, "file")]));
        gate.issued().insert(IssuedKey {
            name: "amy".to_owned(),
            may: vec![Verb::Publish],
            on: Pattern::everything(),
            public: Some("live/a".to_owned()),
            secrets: vec![(hash("new"), None), (hash("old"), Some(end))],
            at_once: None,
            link: None,
        });
        for (seconds, address, secret, answer, expected) in [
            (1, FAR, "guess", "Denied", 0),
            (2, FAR, "old", "Denied", 0),
            (3, FAR, "guess", "Denied", 0),
            (4, FAR, "old", "Denied", 1),
            (5, HERE, "new", "granted", 1),
            (6, FAR, "new", "granted", 0),
            (7, FAR, "old", "Denied", 0),
            (8, FAR, "old", "Denied", 1),
            (68, FAR, "guess", "Denied", 0),
        ] {
            let millis = seconds * 1_000;
            assert_eq!(
                publishes(&mut gate, address, secret, millis),
                answer,
                "at {seconds} s"
            );
            assert_eq!(
                gate.old_keys(MINUTE, at(millis)).len(),
                expected,
                "at {seconds} s"
            );
        }
    }
}

#[test]
fn a_public_channel_is_closed_only_if_nothing_can_admit_a_viewer() {
    let on = |pattern: &str| {
        rules([Rule {
            on: pattern.parse().ok(),
            ..keyed(Verb::Play, "file")
        }])
    };
    let with_webhook = Policy {
        webhook: vec![Verb::Play],
        ..on("other")
    };
    let with_tokens = Policy {
        tokens: vec![Verb::Play],
        ..on("other")
    };
    let name: ChannelName = "a".parse().unwrap();
    for (policy, is_closed) in [
        (Policy::default(), false),
        (on("live"), false),
        (with_webhook, false),
        (with_tokens, false),
        (on("other"), true),
    ] {
        let has_tokens = !policy.tokens.is_empty();
        let mut gate = running(policy);
        gate.set_channel(name.clone(), Some(Visibility::Public), at(0));
        let expected = is_closed.then(|| Closed::ToEverybody(name.clone()));
        assert_eq!(gate.closed_channels(9).pop(), expected);
        issue(&mut gate, Verb::Play, None);
        assert_eq!(gate.closed_channels(9), []);

        gate.set_channel(name.clone(), Some(Visibility::Private), at(0));
        assert_eq!(gate.closed_channels(9), []);
        gate.set_admits_tokens(name.clone(), true);
        let expected = (!has_tokens).then(|| Closed::ToTokens(name.clone()));
        assert_eq!(gate.closed_channels(9).pop(), expected);
    }
}
