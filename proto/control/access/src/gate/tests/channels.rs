//! Private channels.

use super::*;
use crate::channel::{Suffixes, Visibility};
use crate::gate::Outlet;
use crate::issued::LinkTo;

/// Adds a link whose name is also its secret. A link named `preview` is a preview.
fn link(gate: &mut Gate, channel: &str, name: &str, until: Option<Duration>) {
    gate.issued().insert(IssuedKey {
        name: name.to_owned(),
        may: vec![Verb::Play],
        on: format!("live/{channel}").parse().unwrap(),
        public: None,
        secrets: vec![(hash(name), until)],
        at_once: None,
        link: Some(LinkTo {
            is_moderator: false,
            channel: channel.parse().unwrap(),
            is_preview: name == "preview",
        }),
    });
}

/// Changes the channel `a`. Returns whether grants must be reviewed.
fn set(gate: &mut Gate, visibility: Option<Visibility>) -> bool {
    gate.set_channel("a".parse().unwrap(), visibility, at(0))
}

/// The private channel `a` with the link `link`.
fn private(mut gate: Gate) -> Gate {
    set(&mut gate, Some(Visibility::Private));
    link(&mut gate, "a", "link", None);
    gate
}

fn plays(gate: &mut Gate, path: &str, query: &str) -> String {
    word(&gate.admit(Request::play(caller(FAR, query), stream(path)), at(0)))
}

fn with_webhook() -> Policy {
    Policy {
        webhook: vec![Verb::Play],
        ..Policy::default()
    }
}

#[test]
fn no_rendition_is_listed_under_its_own_name() {
    let mut gate = private(running(Policy::default()));
    let sources = ["live/a", "live/open"].map(stream);
    let renditions = sources.each_ref().map(|it| it.rendition("720p").unwrap());
    let listed = gate.playable(&caller(FAR, ""), sources.iter().chain(&renditions), at(0));
    let listed = Vec::from_iter(listed.iter().map(|it| it.resource().unwrap().path()));
    assert_eq!(listed, ["live/open"]);
}

#[test]
fn only_its_links_and_previews_open_a_private_channel() {
    let ruled = rules([from("0.0.0.0/0"), keyed(Verb::Play, "file")]);
    for policy in [Policy::default(), ruled, with_webhook()] {
        for (path, query, expected) in [
            ("live/a", "key=link", "granted"),
            ("live/a", "key=preview", "granted"),
            ("live/a", "", "Denied"),
            ("live/a", "key=file", "Denied"),
            ("live/a", "key=issued", "Denied"),
            ("live/a", "key=other", "Denied"),
            ("live/_definst_/a", "", "Denied"),
            ("live/mp4:a", "", "Denied"),
            ("live/a.flv", "", "Denied"),
        ] {
            let mut gate = private(running(policy.clone()));
            issue(&mut gate, Verb::Play, None);
            link(&mut gate, "a", "preview", None);
            link(&mut gate, "b", "other", None);
            assert_eq!(plays(&mut gate, path, query), expected, "{path}?{query}");
        }
    }
    let mut gate = private(running(Policy::default()));
    assert!(
        gate.playable(&caller(HERE, ""), [&stream("live/a")], at(0))
            .is_empty()
    );
    let grant = granted(gate.admit(play(FAR, "key=link"), at(0)));
    assert_eq!(grant.sharing(), Sharing::Private);
}

#[test]
fn a_link_opens_no_other_stream() {
    let mut gate = private(running(rules([keyed(Verb::Play, "file")])));
    gate.learn_suffixes(Vec::new());
    assert_eq!(plays(&mut gate, "live/a/b", "key=link"), "Denied");
}

#[test]
fn a_play_ends_with_its_link_and_when_the_channel_becomes_private() {
    let mut gate = running(Policy::default());
    link(&mut gate, "a", "link", None);
    link(&mut gate, "a", "brief", Some(at(9_000).unix));
    let [mut stranger, mut invited, mut brief] =
        ["", "key=link", "key=brief"].map(|it| granted(gate.admit(play(FAR, it), at(0))));
    assert!(set(&mut gate, Some(Visibility::Private)));
    assert!(gate.review(&mut stranger, at(1)).is_err());
    assert!(gate.review(&mut invited, at(1)).is_ok() && !invited.is_unconditional());
    assert!(gate.review(&mut brief, at(1)).is_ok());
    assert_eq!(brief.review_at(), Some(at(9_000).uptime));
    assert!(gate.review(&mut brief, at(9_000)).is_err());
    gate.issued().revoke("link");
    assert!(gate.review(&mut invited, at(9_000)).is_err());
}

#[test]
fn a_webhook_cannot_open_a_private_channel_under_another_name() {
    let mut gate = running(with_webhook());
    gate.learn_suffixes(Vec::new());
    let [mut early, mut late] = [(); 2].map(|()| {
        let request = Request::play(caller(FAR, ""), stream("live/alias"));
        let Step::Webhook(pending) = gate.admit(request, at(0)) else {
            panic!("the webhook is not asked");
        };
        pending
    });
    early.handle_webhook(Ok(stream("live/a")));
    late.handle_webhook(Ok(stream("live/a")));
    let mut early = granted(gate.resume(early, at(0)));
    let mut gate = private(gate);
    assert!(gate.review(&mut early, at(1)).is_err());
    assert_eq!(word(&gate.resume(late, at(1))), "Denied");
}

#[test]
fn a_new_edge_plays_no_channel_before_a_majority_has_confirmed_the_keys() {
    let mut gate = starting(Policy::default());
    gate.learn_scripts(BTreeSet::new());
    assert_eq!(plays(&mut gate, "live/b", ""), "wait 7000");
    assert_eq!(plays(&mut gate, "vod/b", ""), "wait 7000");
    set(&mut gate, Some(Visibility::Public));
    gate.learn_keys(Knowledge::Unconfirmed);
    assert_eq!(plays(&mut gate, "live/b", ""), "granted");
    assert_eq!(gate.channel(&stream("live/a")), Channel::Unknown);
    let [early, late] = [(); 2].map(|()| waiting(gate.admit(play(FAR, ""), at(0))));
    assert_eq!(word(&gate.resume(late, at(7_000))), "Unavailable");
    gate.learn_keys(Knowledge::Confirmed);
    assert_eq!(word(&gate.resume(early, at(7_000))), "granted");
}

#[test]
fn a_publish_that_is_a_rendition_is_as_private_as_its_source() {
    let mut gate = private(running(Policy::default()));
    assert_eq!(plays(&mut gate, "live/a.low", ""), "wait 7000");
    assert_eq!(plays(&mut gate, "live/b.low", ""), "granted");
    gate.learn_suffixes(vec![Suffixes {
        of: "live/*".parse().unwrap(),
        suffixes: vec![".low".to_owned()],
    }]);
    assert_eq!(plays(&mut gate, "live/a.low", ""), "Denied");
    assert_eq!(plays(&mut gate, "live/a.low", "key=link"), "granted");
    assert_eq!(plays(&mut gate, "live/a2", ""), "granted");
}

#[test]
fn a_deleted_private_channel_stays_closed_while_the_edge_may_have_its_media() {
    let mut gate = private(running(Policy::default()));
    set(&mut gate, Some(Visibility::Public));
    set(&mut gate, None);
    assert_eq!(plays(&mut gate, "live/a", ""), "granted");
    let mut gate = private(running(Policy::default()));
    set(&mut gate, None);
    assert_eq!(plays(&mut gate, "live/a", ""), "Denied");
    let later = gate.admit(Request::play(caller(FAR, ""), stream("live/a")), at(61_000));
    assert_eq!(word(&later), "granted");
    set(&mut gate, Some(Visibility::Public));
    assert_eq!(plays(&mut gate, "live/a", ""), "granted");
}

#[test]
fn a_pass_is_only_for_holders_of_links_and_ends_by_itself() {
    let mut gate = private(running(Policy::default()));
    gate.learn_suffixes(Vec::new());
    link(&mut gate, "a", "preview", None);
    let [invited, previewing] =
        ["key=link", "key=preview"].map(|it| granted(gate.admit(play(FAR, it), at(0))));
    assert_eq!(gate.issue_pass(&invited, at(0)), None);
    gate.set_pass_secret("a".parse().unwrap(), Some(hash("secret")));
    assert_eq!(gate.issue_pass(&previewing, at(0)), None);
    let pass = gate.issue_pass(&invited, at(0)).unwrap();
    let with_pass = |path| {
        let mut caller = caller(FAR, "");
        caller.present_pass(&pass);
        Request::play(caller, stream(path))
    };
    for other in ["live/b", "live/a/b", "vod/a"] {
        assert_eq!(
            word(&gate.admit(with_pass(other), at(0))),
            "Denied",
            "{other}"
        );
    }
    let mut shared = granted(gate.admit(with_pass("live/a"), at(0)));
    assert!(shared.sharing() == Sharing::Public && !shared.is_unconditional());
    assert_eq!(gate.issue_pass(&shared, at(100_000)), None);
    assert!(gate.review(&mut shared, at(109_000)).is_ok());
    assert!(gate.review(&mut shared, at(110_000)).is_err());
    assert!(gate.set_pass_secret("a".parse().unwrap(), Some(hash("another"))));
    assert_eq!(word(&gate.admit(with_pass("live/a"), at(0))), "Denied");
}

#[test]
fn a_rehearsal_is_withheld_from_all_but_previews_and_its_ends_end_their_plays() {
    for visibility in [Visibility::Public, Visibility::Private] {
        let mut gate = private(running(Policy::default()));
        set(&mut gate, Some(visibility));
        link(&mut gate, "a", "preview", None);
        gate.set_suffixes("a".parse().unwrap(), vec!["_low".to_owned()]);
        let grant = |gate: &mut Gate, path: &str, query: &str| {
            gate.playable(&caller(FAR, query), [&stream(path)], at(0))
                .pop()
                .unwrap()
        };
        let mut before = grant(&mut gate, "live/a", "key=link");
        assert!(gate.set_rehearsal("a".parse().unwrap(), true));
        for _ in 0..2 {
            assert!(gate.review(&mut before, at(0)).is_err());
        }
        for path in ["live/a", "live/a_low"] {
            assert!(grant(&mut gate, path, "key=link").is_withheld());
            assert!(!grant(&mut gate, path, "key=preview").is_withheld());
            assert!(
                gate.play_for(Outlet::Player, stream(path), at(0))
                    .is_withheld()
            );
        }
        assert!(!grant(&mut gate, "live/b", "").is_withheld());

        let [mut waiting, mut operator] =
            ["key=link", "key=preview"].map(|it| grant(&mut gate, "live/a", it));
        assert_eq!(operator.sharing(), Sharing::Private);
        assert!(gate.review(&mut waiting, at(0)).is_ok() && waiting.is_withheld());
        assert!(gate.set_rehearsal("a".parse().unwrap(), false));
        assert!(gate.review(&mut waiting, at(0)).is_err() && waiting.is_withheld());
        assert!(gate.review(&mut operator, at(0)).is_ok());
        let after = grant(&mut gate, "live/a", "key=link");
        assert!(!after.is_withheld());
    }
}

#[test]
fn a_withdrawal_reaches_only_the_fallbacks_that_play_its_stream() {
    use crate::gate::{Replay, Withdrawal};

    let mut gate = running(Policy::default());
    let rule = |shown_on: &str, source| Replay {
        shown_on: shown_on.parse().unwrap(),
        source: stream(source),
    };
    gate.learn_replays(vec![rule("live/former", "live/show")]);
    gate.learn_replays(vec![
        rule("live/chained", "live/foyer1"),
        rule("live/foyer*", "live/show"),
        rule("live/unrelated", "live/clip"),
    ]);
    let show = stream("live/show").to_string();
    gate.withdraw(Withdrawal::Replays(show, model::Epoch(9)), at(0));
    let replays = |path, seconds: u64| gate.withdrawn(&stream(path), at(seconds * 1_000)).replays.0;
    for path in ["live/foyer1", "live/chained", "live/former"] {
        assert_eq!((replays(path, 59), replays(path, 60)), (9, 0), "{path}");
    }
    assert_eq!(
        (replays("live/unrelated", 0), replays("live/show", 0)),
        (0, 0)
    );
}

#[test]
fn each_outlet_and_script_loses_a_channel_that_closes_to_it() {
    let outlets = [
        Outlet::Public,
        Outlet::Fallback(stream("live/b")),
        Outlet::Fallback(stream("live/a")),
        Outlet::Destination("on".to_owned()),
        Outlet::Destination("off".to_owned()),
    ];
    for (is_rehearsal, expected) in [
        (false, [false, false, true, true, false]),
        (true, [false, false, true, false, false]),
    ] {
        let (mut gate, name) = (running(Policy::default()), || "a".parse().unwrap());
        set(&mut gate, Some(Visibility::Public));
        let grants = |gate: &Gate| {
            (outlets.clone()).map(|outlet| gate.play_for(outlet, stream("live/a"), at(0)))
        };
        let script = || Request::play(crate::gate::Caller::server(), stream("live/a"));
        let (before, mut played) = (grants(&gate), granted(gate.admit(script(), at(0))));
        assert!(before.iter().all(|grant| !grant.is_withheld()));
        if is_rehearsal {
            gate.set_rehearsal(name(), true);
            assert!(granted(gate.admit(script(), at(0))).is_withheld());
        } else {
            set(&mut gate, Some(Visibility::Private));
            gate.set_stopped_destinations(name(), vec!["off".to_owned()]);
            assert_eq!(word(&gate.admit(script(), at(0))), "Denied");
        }
        assert!(gate.review(&mut played, at(0)).is_err());
        let kept = before.map(|mut grant| gate.review(&mut grant, at(0)).is_ok());
        assert_eq!(kept, expected);
        assert_eq!(grants(&gate).map(|grant| !grant.is_withheld()), expected);
        let replay = |shown_on| gate.replay_for(&stream(shown_on), stream("live/a"), at(0));
        assert_eq!(replay("live/b").is_some(), is_rehearsal);
        let mut own = replay("live/a").unwrap();
        assert!(gate.review(&mut own, at(0)).is_ok());
        assert_eq!(own.is_invited(), !is_rehearsal);
    }
}
