//! Both clients behave alike when servers are silent, slow or refuse. Each scenario has an instance of its own.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use client::Need;
use selvage_cluster_tests::lab::{SOON, ports, stays, until};

use super::ScriptedCluster;
use super::program::{Language, Program};
use super::relay::Relay;

const SETUP: &str = "NetConnection.Setup.";
const SUCCESS: &str = "NetConnection.Setup.Success";

struct Scene {
    language: Language,
    edges: [SocketAddr; 2],
    instance: &'static str,
}

#[test]
fn in_rust() {
    run(Language::Rust);
}

#[test]
fn in_javascript() {
    run(Language::JavaScript);
}

/// The scenarios mostly wait for the clients' timeouts, so they run at the same time.
fn run(language: Language) {
    let scenarios: [(_, fn(&Scene)); 10] = [
        ("one", one_server_is_enough),
        ("all", a_silent_server_fails_a_setup_that_needs_all),
        ("slow", a_slow_server_is_awaited_if_one_is_enough),
        ("none", the_setup_fails_if_no_server_answers),
        ("rejected", the_reason_of_a_rejection_is_reported),
        ("mute", a_server_that_falls_silent_repeats_nothing),
        ("cross", changes_of_others_are_not_taken_for_the_answer),
        (
            "limit",
            requests_past_a_limit_are_refused_and_keep_their_numbers,
        ),
        ("shut", a_repeated_write_without_access_ends),
        ("count", updates_lose_nothing_and_report_a_refusal),
    ];
    let setup = ScriptedCluster::start(&scenarios.map(|(instance, _)| instance));
    let edges = [0, 1].map(|edge| setup.cluster.edges[edge].addr);
    std::thread::scope(|scope| {
        for (instance, scenario) in scenarios {
            let thread = std::thread::Builder::new().name(instance.to_owned());
            let scene = Scene {
                language,
                edges,
                instance,
            };
            thread
                .spawn_scoped(scope, move || scenario(&scene))
                .unwrap();
        }
    });
}

impl Scene {
    fn start(&self, need: Need, name: &str, servers: &[SocketAddr]) -> Program {
        let url = |server| format!("rtmp://{server}/app/{}", self.instance);
        Program::start(
            self.language,
            need,
            name,
            &Vec::from_iter(servers.iter().map(url)),
        )
    }

    #[track_caller]
    fn connect(&self, name: &str, servers: &[SocketAddr]) -> Program {
        let program = self.start(Need::One, name, servers);
        assert_eq!(program.until(1, SETUP), [SUCCESS]);
        program
    }
}

/// The reason of a failed setup.
#[track_caller]
fn failure(program: &Program) -> String {
    let status = program.until(1, SETUP).remove(0);
    assert!(status.starts_with("NetConnection.Setup.Failed"), "{status}");
    status
}

fn one_server_is_enough(scene: &Scene) {
    let (closed, late) = (ports::free(1)[0], Relay::held(scene.edges[0]));
    let mut amy = scene.connect("amy", &[closed, late.addr, scene.edges[1]]);
    assert_eq!(amy.ask("call who", "who"), "who = amy/0");
    late.hold(false);
    amy.until(1, "up 1");
    assert_eq!(amy.ask("call add", "add "), "add = 1");
    amy.ask("call ask", "ask");
    assert_eq!(amy.until(1, "answered"), ["answered(yes)"]);
    assert_eq!(
        amy.ask("call lacking", "lacking"),
        "lacking failed NetConnection.Call.Failed"
    );
    assert_eq!(amy.lines("welcome"), ["welcome(amy)"]);
    assert_eq!(amy.lines("added"), ["added(1)"]);
    amy.say("close");
    let mut bob = scene.connect("bob", &scene.edges[..1]);
    until("amy has left", SOON, || {
        bob.ask("call present", "present") == "present = 1"
    });
    let events = bob.ask("call events", "events");
    assert_eq!(events.matches("amy").count(), 2, "{events}");
}

fn a_silent_server_fails_a_setup_that_needs_all(scene: &Scene) {
    let silent = Relay::held(scene.edges[0]);
    let amy = scene.start(Need::All, "amy", &[scene.edges[1], silent.addr]);
    let why = failure(&amy);
    assert!(why.contains(&silent.addr.to_string()), "{why}");
    // A late answer does not leave it half connected.
    silent.hold(false);
    let mut bob = scene.connect("bob", &scene.edges[..1]);
    until("amy has left", SOON, || {
        bob.ask("call present", "present") == "present = 1"
    });
    assert_eq!(amy.lines(SETUP), [why]);
}

fn a_slow_server_is_awaited_if_one_is_enough(scene: &Scene) {
    let slow = Relay::held(scene.edges[0]);
    let mut amy = scene.start(Need::One, "amy", &[slow.addr]);
    stays("it waits", Duration::from_millis(3500), || {
        amy.lines(SETUP).is_empty()
    });
    slow.hold(false);
    assert_eq!(amy.until(1, SETUP), [SUCCESS]);
    assert_eq!(amy.ask("call who", "who"), "who = amy/0");
}

fn the_setup_fails_if_no_server_answers(scene: &Scene) {
    let (closed, silent) = (ports::free(1)[0], Relay::held(scene.edges[0]));
    let why = failure(&scene.start(Need::One, "amy", &[closed, silent.addr]));
    for server in [closed, silent.addr] {
        assert!(why.contains(&server.to_string()), "{why}");
    }
}

fn the_reason_of_a_rejection_is_reported(scene: &Scene) {
    let why = failure(&scene.start(Need::One, "mallory", &scene.edges));
    assert!(why.contains("not on the list"), "{why}");
}

/// The call and the update are carried out, but their responses and the broadcast do not arrive through the first server.
fn a_server_that_falls_silent_repeats_nothing(scene: &Scene) {
    let (mut amy, [first, second]) = connect_twice(scene);
    for object in ["open/a", "open/b"] {
        amy.ask(&format!("use {object}"), "uses");
    }
    assert_eq!(amy.ask("set open/a", "set"), "set: success");
    assert_eq!(amy.ask("call add", "add "), "add = 1");
    first.hold(true);
    amy.say("update open/b");
    assert_eq!(amy.ask("call add", "add "), "add = 2");
    assert_eq!(amy.until(1, "update"), ["updated 1"]);
    amy.until(1, "primary 1");
    assert_eq!(amy.ask("update open/b", "update"), "updated 2");
    assert_eq!(amy.ask("call add", "add "), "add = 3");
    // In Rust, different tasks report the result and the broadcast.
    assert_eq!(amy.until(3, "added"), ["added(1)", "added(2)", "added(3)"]);
    // A switch without pending requests makes the client send the internal one.
    let before = amy.lines("up 0").len();
    first.hold(false);
    amy.until(before + 1, "up 0");
    second.hold(true);
    amy.until(2, "primary 0");
    assert_eq!(amy.ask("update open/b", "update"), "updated 3");
    assert_eq!(amy.ask("call events", "events"), "events = +amy");
    assert_eq!(
        BTreeSet::from_iter(amy.lines("sync")),
        ["sync n", "sync own"].map(String::from).into()
    );
}

/// Connects through two relays. The first has the primary.
fn connect_twice(scene: &Scene) -> (Program, [Relay; 2]) {
    let relays = [Relay::open(scene.edges[0]), Relay::held(scene.edges[1])];
    let amy = scene.connect("amy", &[relays[0].addr, relays[1].addr]);
    relays[1].hold(false);
    amy.until(1, "up 1");
    (amy, relays)
}

/// If client and edge counted differently, the log would take a later write for the repetition of an earlier one.
fn requests_past_a_limit_are_refused_and_keep_their_numbers(scene: &Scene) {
    let (mut amy, [first, _second]) = connect_twice(scene);
    amy.ask("use open/a", "uses");
    let refused = "SharedObject.NoWriteAccess";
    assert_eq!(
        amy.ask("shout open/a", "shout"),
        format!("shout: {refused}")
    );
    assert_eq!(
        amy.ask("drone open/a", "shout"),
        "shout: SharedObject.ObjectCreationFailed"
    );
    for _ in 0..3 {
        assert_eq!(amy.ask("overfill open/a", "set"), format!("set: {refused}"));
    }
    amy.ask("flood open/a", "flooded");
    first.hold(true);
    amy.say("whisper open/a");
    assert_ne!(amy.ask("overfill open/a", "set"), "set: success");
    for count in 1..=4 {
        assert_eq!(
            amy.ask("update open/a", "update"),
            format!("updated {count}")
        );
    }
    let mut bob = scene.connect("bob", &scene.edges[1..]);
    bob.ask("use open/a", "uses");
    assert_eq!(bob.ask("update open/a", "update"), "updated 5");
}

/// The second edge cannot know whether the first has allowed it.
fn a_repeated_write_without_access_ends(scene: &Scene) {
    let (mut amy, [first, _second]) = connect_twice(scene);
    amy.ask("use closed", "uses");
    first.hold(true);
    // On a busy machine, the first one may already go to the second edge.
    for statuses in [&["Undecided", "NoWriteAccess"][..], &["NoWriteAccess"]] {
        let result = amy.ask("set closed", "set");
        assert!(statuses.iter().any(|it| result.ends_with(it)), "{result}");
    }
}

/// Bob's removal is on its way to Amy when she sends hers, which is refused because he has set the slot again.
fn changes_of_others_are_not_taken_for_the_answer(scene: &Scene) {
    let slow = Relay::open(scene.edges[0]);
    let mut amy = scene.connect("amy", &[slow.addr]);
    amy.ask("use open/a", "uses");
    assert_eq!(amy.ask("set open/a", "set"), "set: success");
    let mut bob = scene.connect("bob", &scene.edges[..1]);
    bob.ask("use open/a", "uses");
    slow.hold(true);
    for command in ["remove open/a", "set open/a"] {
        assert_eq!(bob.ask(command, "set"), "set: success");
    }
    amy.say("remove open/a");
    amy.say("call add");
    bob.until(1, "added");
    slow.hold(false);
    assert_eq!(amy.until(2, "set")[1], "set: lost");
    assert_eq!(amy.ask("remove open/a", "set"), "set: success");
}

fn updates_lose_nothing_and_report_a_refusal(scene: &Scene) {
    let mut tabs = scene.edges.map(|edge| scene.connect("amy", &[edge]));
    for tab in &mut tabs {
        tab.ask("use open/clicks", "uses");
    }
    for _ in 0..10 {
        tabs.iter_mut()
            .for_each(|tab| tab.say("update open/clicks"));
    }
    let counts: BTreeSet<String> = tabs
        .iter()
        .flat_map(|tab| tab.until(10, "update"))
        .collect();
    assert_eq!(
        counts,
        (1..=20).map(|count| format!("updated {count}")).collect()
    );
    let [tab, _] = &mut tabs;
    tab.ask("use closed", "uses");
    assert_eq!(
        tab.ask("update closed", "update"),
        "update: SharedObject.NoWriteAccess"
    );
    assert_eq!(
        tab.ask("set closed", "set"),
        "set: SharedObject.NoWriteAccess"
    );
}
