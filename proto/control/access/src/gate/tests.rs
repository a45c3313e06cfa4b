//! The gate on a virtual clock. `fuzzing::gate` compares it with a model, in any order of events.

mod channels;
mod closed_paths;
mod closure;
mod lockouts;
mod members;

use std::net::SocketAddr;

use model::{AppInstance, VhostName};

use super::*;
use crate::issued::{IssuedKey, hash};
use crate::{Key, Pattern, Peer, Rule, Verb};

const WAIT: Duration = Duration::from_secs(7);
const HERE: &str = "127.0.0.1:1";
const FAR: &str = "192.0.2.7:1";

fn at(millis: u64) -> Now {
    let uptime = Duration::from_millis(millis);
    let unix = Duration::from_secs(1_800_000_000) + uptime;
    Now { uptime, unix }
}

fn starting(policy: Policy) -> Gate {
    let settings = Settings {
        wait: WAIT,
        publishes_per_second: 0,
        guesses_per_second: 2,
    };
    Gate::new(Arc::new(policy), settings)
}

fn running(policy: Policy) -> Gate {
    let mut gate = starting(policy);
    gate.learn_scripts(BTreeSet::from(["chat".to_owned()]));
    gate.learn_keys(Knowledge::Confirmed);
    gate
}

fn rules(rules: impl IntoIterator<Item = Rule>) -> Policy {
    Policy {
        rules: rules.into_iter().collect(),
        ..Policy::default()
    }
}

fn keyed(verb: Verb, key: &str) -> Rule {
    Rule {
        may: vec![verb],
        keys: vec![Key::new(key)],
        ..Rule::default()
    }
}

fn from(network: &str) -> Rule {
    Rule {
        may: vec![Verb::Play],
        from: vec![network.parse().unwrap()],
        ..Rule::default()
    }
}

fn issue(gate: &mut Gate, verb: Verb, until: Option<Duration>) {
    gate.issued().insert(IssuedKey {
        name: "amy".to_owned(),
        may: vec![verb],
        on: Pattern::everything(),
        public: None,
        secrets: vec![(hash("issued"), until)],
        at_once: None,
        link: None,
    });
}

fn caller(address: &str, query: &str) -> Caller {
    let mut caller = Caller::over_http(Peer::direct(address.parse().unwrap()), "", false);
    caller.present_query(query);
    caller
}

fn stream(path: &str) -> StreamKey {
    StreamKey::at_path(VhostName::default_vhost(), path).unwrap()
}

fn play(address: &str, query: &str) -> Request<Play> {
    Request::play(caller(address, query), stream("live/a"))
}

fn connect(query: &str) -> Request<Connect> {
    let connecting = Connecting {
        at: AppInstance::at_path(VhostName::default_vhost(), "live").unwrap(),
        login: query.to_owned(),
        is_encoder: false,
        has_developer_key: None,
    };
    Request::connect(caller(FAR, query), connecting)
}

/// A word for a step.
fn word<A>(step: &Step<A>) -> String {
    match step {
        Step::Granted(_) => "granted".to_owned(),
        Step::Refused(refusal) => format!("{:?}", refusal.cause),
        Step::Wait(_, until) => format!("wait {}", until.as_millis()),
        Step::Webhook(_) => "webhook".to_owned(),
        Step::Script(_) => "script".to_owned(),
        Step::Slot(..) => "slot".to_owned(),
    }
}

#[track_caller]
fn granted<A>(step: Step<A>) -> Grant<A> {
    let said = word(&step);
    let Step::Granted(grant) = step else {
        panic!("not granted: {said}");
    };
    grant
}

#[track_caller]
fn waiting<A>(step: Step<A>) -> Pending<A> {
    let said = word(&step);
    let Step::Wait(pending, _) = step else {
        panic!("it does not wait: {said}");
    };
    pending
}

#[test]
fn nobody_passes_before_the_scripts_are_known() {
    let mut gate = starting(Policy::default());
    gate.learn_keys(Knowledge::Confirmed);
    let [early, late] = [(); 2].map(|()| waiting(gate.admit(play(FAR, ""), at(0))));
    assert_eq!(word(&gate.resume(late, at(7_000))), "Unavailable");
    gate.learn_scripts(BTreeSet::from(["live".to_owned()]));
    assert_eq!(word(&gate.resume(early, at(7_000))), "script");
}

#[test]
fn a_key_from_an_origin_without_a_majority_is_not_valid() {
    let mut gate = starting(rules([keyed(Verb::Play, "file")]));
    gate.learn_scripts(BTreeSet::new());
    issue(&mut gate, Verb::Play, None);
    gate.learn_keys(Knowledge::Unconfirmed);
    assert_eq!(word(&gate.admit(play(FAR, "key=file"), at(0))), "granted");
    let [early, late] = [(); 2].map(|()| waiting(gate.admit(play(FAR, "key=issued"), at(0))));
    assert_eq!(word(&gate.resume(late, at(7_000))), "Unavailable");
    gate.learn_keys(Knowledge::Confirmed);
    assert_eq!(word(&gate.resume(early, at(7_000))), "granted");
}

#[test]
fn only_a_direct_client_on_this_machine_is_local() {
    let publishes = |distrusts_loopback, peer: fn(SocketAddr) -> Peer| {
        let mut gate = running(Policy {
            local_only: vec![Verb::Publish],
            distrusts_loopback,
            ..Policy::default()
        });
        let caller = Caller::new(peer(HERE.parse().unwrap()), "");
        word(&gate.admit(Request::publish(caller, stream("live/a")), at(0)))
    };
    assert_eq!(publishes(false, Peer::direct), "granted");
    assert_eq!(publishes(false, Peer::relayed), "Denied");
    assert_eq!(publishes(true, Peer::direct), "Denied");

    for (network, expected) in [("127.0.0.0/8", "Denied"), ("0.0.0.0/0", "granted")] {
        let relayed = Caller::new(Peer::relayed(HERE.parse().unwrap()), "");
        let step =
            running(rules([from(network)])).admit(Request::play(relayed, stream("live/a")), at(0));
        assert_eq!(word(&step), expected, "{network}");
    }
}

#[test]
fn only_what_everybody_may_play_is_public() {
    let free = Rule {
        may: vec![Verb::Play],
        on: Some("live/a".parse().unwrap()),
        ..Rule::default()
    };
    for (policy, expected) in [
        (Policy::default(), Sharing::Public),
        (rules([keyed(Verb::Play, "k"), free]), Sharing::Public),
        (
            rules([keyed(Verb::Play, "k"), from("192.0.2.0/24")]),
            Sharing::Private,
        ),
        (rules([from("192.0.2.0/24")]), Sharing::Ambient),
    ] {
        let grant = granted(running(policy).admit(play(FAR, "key=k"), at(0)));
        assert_eq!(grant.sharing(), expected);
    }
    let foreign = Caller::over_http(
        Peer::direct(FAR.parse().unwrap()),
        "https://evil.example",
        true,
    );
    let step = running(rules([from("192.0.2.0/24")]))
        .admit(Request::play(foreign, stream("live/a")), at(0));
    assert_eq!(word(&step), "Denied");
}

#[test]
fn a_key_counts_as_written_and_as_a_browser_encodes_it() {
    for (key, query) in [
        ("a+b/c=", "key=a+b/c="),
        ("a+b/c=", "k%65y=a%2Bb%2Fc%3D"),
        ("5%41", "key=5%41"),
    ] {
        let step = running(rules([keyed(Verb::Play, key)])).admit(play(FAR, query), at(0));
        assert_eq!(word(&step), "granted", "{query}");
    }
}

#[test]
fn an_address_learns_of_two_keys_a_second_however_many_it_sends() {
    for (keys_per_request, subnet) in [(1, "192.0.2.7"), (8, "192.0.2.7"), (1, "[2001:db8::N]")] {
        let mut gate = running(rules([keyed(Verb::Play, "right")]));
        let mut compared = 0;
        for millis in (0..100_000).step_by(20) {
            let keys = (0..keys_per_request).map(|number| format!("key={millis}-{number}&"));
            let address = format!("{}:1", subnet.replace('N', &format!("{:x}", millis / 20)));
            if word(&gate.admit(play(&address, &keys.collect::<String>()), at(millis)))
                != "TooOften"
            {
                compared += keys_per_request;
            }
        }
        assert!((200..=230).contains(&compared), "{compared} keys in 100 s");
    }
}

#[test]
fn a_guesser_delays_neither_other_addresses_nor_what_is_no_guess() {
    let mut gate = running(rules([keyed(Verb::Play, "old"), keyed(Verb::Play, "new")]));
    let mut ask =
        |address, query: &str, millis| word(&gate.admit(play(address, query), at(millis)));
    assert_eq!(ask(FAR, "key=old", 0), "granted");
    for _ in 0..100 {
        assert_eq!(ask(FAR, "key=revoked", 0), "Denied", "one key is one guess");
    }
    let said: Vec<_> = (0..30)
        .map(|number| ask(FAR, &format!("key={number}"), 0))
        .collect();
    assert_eq!(said[8..11], ["Denied", "wait 500", "wait 1000"]);
    assert_eq!(said[29], "TooOften");
    assert_eq!(
        ask(FAR, "key=new", 0),
        "TooOften",
        "the right key looks like any other"
    );
    assert_eq!(ask(FAR, "key=old", 0), "granted");
    assert_eq!(ask(FAR, "", 0), "Denied");
    assert_eq!(ask("192.0.2.8:1", "key=new", 0), "granted");
    assert_eq!(ask(FAR, "key=new", 6_000), "granted");
}

#[test]
fn keys_for_objects_cannot_be_guessed_by_connecting() {
    let mut gate = running(rules([keyed(Verb::Write, "right")]));
    let said: Vec<_> = (0..30)
        .map(|number| word(&gate.admit(connect(&format!("key={number}")), at(0))))
        .collect();
    assert_eq!([&said[0], &said[29]], ["granted", "TooOften"]);
    assert_eq!(word(&gate.admit(connect(""), at(0))), "granted");
}

#[test]
fn the_objects_of_a_connection_end_with_its_key() {
    let mut gate = running(rules([keyed(Verb::Read, "file")]));
    issue(&mut gate, Verb::Read, Some(at(9_000).unix));
    let mut grant = granted(gate.admit(connect("key=issued"), at(0)));
    assert_eq!(grant.folders(Verb::Read, &[]), ["/"]);
    assert_eq!(grant.review_at(), Some(at(9_000).uptime));
    assert_eq!(gate.review(&mut grant, at(9_000)), Ok(()));
    assert!(grant.folders(Verb::Read, &["/".to_owned()]).is_empty());
    assert_eq!(grant.review_at(), None);
}

#[test]
fn an_application_that_has_had_a_script_refuses_everybody_while_it_is_missing() {
    let mut gate = running(Policy::default());
    gate.set_scripted("chat", true);
    gate.set_scripted("shop", true);
    assert_eq!(gate.missing_scripts(), ["shop"]);
    for (path, expected) in [
        ("chat/a", "script"),
        ("shop/a", "Unavailable"),
        ("live/a", "granted"),
    ] {
        let (viewer, named) = (caller(FAR, ""), stream(path));
        let shown = gate.playable(&viewer, [&named], at(0)).len();
        assert_eq!(shown, usize::from(expected == "granted"));
        let played = gate.admit(Request::play(viewer, named.clone()), at(0));
        let published = gate.admit(Request::publish(caller(FAR, ""), named), at(0));
        assert_eq!([word(&played), word(&published)], [expected; 2]);
    }
}

#[test]
fn an_http_viewer_is_presented_to_the_script_unless_the_application_is_listed() {
    for (listed, expected) in [("other", "script"), ("chat", "granted"), ("*", "granted")] {
        let mut gate = running(Policy {
            http_without_script: vec![listed.to_owned()],
            ..Policy::default()
        });
        let (viewer, chat) = (caller(FAR, ""), stream("chat/a"));
        let shown = gate.playable(&viewer, [&chat], at(0)).len();
        assert_eq!(
            word(&gate.admit(Request::play(viewer, chat.clone()), at(0))),
            expected
        );
        assert_eq!(shown, usize::from(expected == "granted"));
        let whip = Request::publish(caller(FAR, ""), chat.clone());
        assert_eq!(word(&gate.admit(whip, at(0))), "script");
        let player = Caller::new(Peer::direct(FAR.parse().unwrap()), "");
        assert_eq!(
            word(&gate.admit(Request::play(player, chat), at(0))),
            "script"
        );
    }
}

#[test]
fn each_instance_that_owns_a_stream_is_asked() {
    for (connected, path, expected) in [
        ("chat", "chat/a", ""),
        ("chat/vip", "chat/vip/a", ""),
        ("chat", "chat/vip/a", "vip"),
        ("chat/a", "chat/a", "_definst_"),
        ("chat/vip/a", "chat/vip/a", "vip"),
        ("chat/mp4:vip", "chat/mp4:vip/a", "vip"),
        ("chat/vip/cams", "chat/vip/cams/a", "vip"),
        ("chat", "chat/org/vip/a", "org org/vip"),
        ("chat", "chat/1/2/3/4/5/6/7/8/9/a", "Denied"),
    ] {
        let accept = |at| ScriptAccess {
            at,
            read: "/".to_owned(),
            write: String::new(),
        };
        let (mut gate, mut client) = (running(Policy::default()), caller(FAR, ""));
        client.script = AppInstance::at_path(VhostName::default_vhost(), connected)
            .ok()
            .map(accept);
        let is_listed = !gate.playable(&client, [&stream(path)], at(0)).is_empty();
        assert_eq!(is_listed, expected.is_empty(), "{connected} {path}");
        let mut step = gate.admit(Request::play(client, stream(path)), at(0));
        let mut asked = Vec::new();
        while let Step::Script(mut pending) = step {
            let instance = pending.instance().unwrap().clone();
            asked.push(instance.instance.to_string());
            pending.handle_script(Ok(accept(instance)));
            step = gate.resume(pending, at(0));
        }
        asked.extend(Some(word(&step)).filter(|word| word != "granted"));
        assert_eq!(asked.join(" "), expected, "{connected} {path}");
    }
}

#[test]
fn a_new_webhook_decides_only_about_new_requests() {
    let mut gate = running(Policy::default());
    let mut grant = granted(gate.admit(play(FAR, ""), at(0)));
    gate.set_policy(Arc::new(Policy {
        webhook: vec![Verb::Play],
        ..Policy::default()
    }));
    assert_eq!(gate.review(&mut grant, at(1)), Ok(()));
    assert_eq!(grant.sharing(), Sharing::Private);
    assert_eq!(word(&gate.admit(play(FAR, ""), at(1))), "webhook");
    gate.set_policy(Arc::new(rules([keyed(Verb::Play, "k")])));
    assert!(gate.review(&mut grant, at(2)).is_err());
}

#[test]
fn traces_learn_the_name_of_a_stream_unless_it_may_be_a_key() {
    let stream = |path: &str| StreamKey::at_path(VhostName::default_vhost(), path).unwrap();
    let shown = |gate: &Gate, verb, path: &str, query: &str| {
        let disclosure = match verb {
            Verb::Publish => gate.disclose(&Request::publish(caller(FAR, query), stream(path))),
            Verb::Play
            | Verb::Read
            | Verb::Write
            | Verb::Peer
            | Verb::Increment
            | Verb::Append
            | Verb::Presence => gate.disclose(&Request::play(caller(FAR, query), stream(path))),
        };
        disclosure.stream.map_or_else(String::new, |it| it.path())
    };
    let plain = running(rules([keyed(Verb::Publish, "s3cret")]));
    let named = running(rules([Rule {
        name: Some("live/amy".to_owned()),
        ..keyed(Verb::Publish, "s3cret")
    }]));
    let asking = running(Policy {
        webhook: vec![Verb::Publish, Verb::Play],
        ..Policy::default()
    });
    let uninformed = starting(Policy::default());
    let revoked = format!("live/{}", "k".repeat(26));
    for (gate, verb, path, query, expected) in [
        (&plain, Verb::Publish, "live/a", "", "live/a"),
        (&plain, Verb::Publish, "live/a", "key=wrong", "live/a"),
        (&plain, Verb::Publish, "live/s3cret", "", ""),
        (&plain, Verb::Publish, "live/s3cret/a", "key=wrong", ""),
        (&plain, Verb::Publish, &revoked, "", ""),
        (&plain, Verb::Play, "live/s3cret", "", ""),
        (&named, Verb::Publish, "live/s3cret", "", "live/amy"),
        (&named, Verb::Publish, "live/s3cret_", "", ""),
        (&named, Verb::Publish, "live/amy", "", "live/amy"),
        (&named, Verb::Publish, "live/b", "key=wrong", "live/b"),
        (&asking, Verb::Publish, "live/b", "user=amy", ""),
        (&asking, Verb::Publish, "live/b", "token=t", "live/b"),
        (&asking, Verb::Play, "live/b", "", "live/b"),
        (&uninformed, Verb::Publish, "live/b", "", ""),
    ] {
        assert_eq!(
            shown(gate, verb, path, query),
            expected,
            "{verb} {path}?{query}"
        );
    }
    assert!(plain.has_key_in(&stream("live/s3cret")) && !plain.has_key_in(&stream("live/a")));

    let request = Request::play(caller(FAR, "key=k1&token=k1k2"), stream("chat/a"));
    let text = "Neither k1 nor k1k2 opens /chat/a?pass=word today.";
    let redacted = plain.disclose(&request).redaction.apply(text);
    assert_eq!(redacted, "Neither *** nor *** opens *** today.");
}

#[test]
fn a_key_that_stands_for_a_name_is_not_played_unless_that_would_help_guessing() {
    for (key, expected) in [("k-7Qm4vT-9xLp2wZ", "Denied"), ("k-7Qm4vT", "granted")] {
        let mut gate = running(rules([Rule {
            name: Some("live/amy".to_owned()),
            ..keyed(Verb::Publish, key)
        }]));
        let request = Request::play(caller(FAR, ""), stream(&format!("live/{key}")));
        assert_eq!(word(&gate.admit(request, at(0))), expected);
    }
    let key = "k-7Qm4vT-9xLp2wZ";
    let named = Rule {
        name: Some("live/amy".to_owned()),
        ..keyed(Verb::Publish, key)
    };
    let mut gate = running(Policy {
        webhook: vec![Verb::Play],
        ..rules([named])
    });
    let request = Request::play(caller(FAR, ""), stream(&format!("live/{key}")));
    assert_eq!(word(&gate.admit(request, at(0))), "Denied");
}
