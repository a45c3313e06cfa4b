//! Members: all tokens with one `sub`.

use super::*;
use crate::Token;

/// A gate at which tokens open `live/a`, by the rules or as a private channel.
fn gate_for_tokens(is_channel: bool) -> Gate {
    let mut gate = running(Policy {
        tokens: vec![Verb::Play],
        ..Policy::default()
    });
    gate.learn_suffixes(Vec::new());
    if is_channel {
        let name: ChannelName = "a".parse().unwrap();
        gate.set_channel(name.clone(), Some(Visibility::Private), at(0));
        gate.set_admits_tokens(name, true);
    }
    gate
}

fn play_as(subject: Option<&str>, text: &str, at_once: Option<u32>) -> Request<Play> {
    let mut caller = caller(FAR, &format!("token={text}"));
    caller.verify_tokens(|text| {
        Some(Token {
            may: vec![Verb::Play],
            on: vec![Pattern::everything()],
            id: text.to_owned(),
            subject: subject.map(str::to_owned),
            at_once,
            ..Token::default()
        })
    });
    Request::play(caller, stream("live/a"))
}

#[test]
fn the_tokens_of_one_member_share_a_quota() {
    for is_channel in [false, true] {
        let mut gate = gate_for_tokens(is_channel);
        let mut quota = |subject, text| {
            let Step::Slot(_, quota) = gate.admit(play_as(subject, text, Some(1)), at(0)) else {
                panic!("no quota");
            };
            quota
        };
        assert_eq!(quota(Some("amy"), "a.a.a"), quota(Some("amy"), "b.b.b"));
        assert_ne!(quota(Some("amy"), "a.a.a"), quota(Some("bob"), "b.b.b"));
        for nobody in [None, Some("")] {
            assert_ne!(quota(nobody, "a.a.a"), quota(nobody, "b.b.b"));
        }
    }
}

#[test]
fn a_ban_of_a_member_ends_the_grants_and_refuses_new_tokens() {
    for is_channel in [false, true] {
        let mut gate = gate_for_tokens(is_channel);
        let [mut amy, mut bob] =
            ["amy", "bob"].map(|it| granted(gate.admit(play_as(Some(it), "a.a.a", None), at(0))));
        gate.suspend("sub=amy", at(9).uptime, at(0));
        assert!(gate.review(&mut amy, at(1)).is_err());
        assert!(gate.review(&mut bob, at(1)).is_ok());
        let again = || play_as(Some("amy"), "b.b.b", None);
        assert_eq!(word(&gate.admit(again(), at(8))), "Denied");
        assert_eq!(word(&gate.admit(again(), at(9))), "granted");
    }
}
