//! What a script copies out of its heap is limited.

use amf::Value;
use selvage_script::limits::{EVENT_BYTES_MAX, LINE_MAX};
use selvage_script::{Action, Event, Isolate, ObjectChange, Scripts};

use crate::open::Open;

/// `big` has one megabyte.
fn start(source: &str) -> Isolate {
    let source = format!("var big = 'x'.repeat(1000000); {source}");
    let setup = crate::setup("a/b", Scripts::single(&source));
    Isolate::start(setup, Box::new(Open)).unwrap_or_else(|why| panic!("{why}"))
}

/// The actions, and their bytes.
fn drain(isolate: &mut Isolate) -> (Vec<Action>, usize) {
    let all: Vec<_> = std::iter::from_fn(|| isolate.poll_action_with_size()).collect();
    let bytes = all.iter().map(|(_, bytes)| bytes).sum();
    (all.into_iter().map(|(action, _)| action).collect(), bytes)
}

#[test]
fn every_way_out_of_the_heap_throws_at_its_limit_and_is_logged() {
    for (statement, why) in [
        ("c.call('f', null, big)", "one event sends"),
        ("application.broadcastMsg('f', big)", "one event sends"),
        ("so.send('f', big)", "one event sends"),
        ("so.setProperty('a', big)", "one event sends"),
        ("Stream.get('s').send('f', big)", "one event sends"),
        ("socket.send(big)", "one event sends"),
        ("nc.call('f', null, big)", "one event sends"),
        ("nc.addHeader('h' + i, false, big)", "one event sends"),
        ("new LoadVars().load('http://a/' + big)", "one event sends"),
        ("new LoadVars().load('http://a/')", "one event sends"),
        ("trace(big)", "one event sends"),
        ("c.call('f', null, Array(9999).fill(big))", "a message"),
        ("c.call('f', null, Array(9999).fill([big]))", "a message"),
        ("c.call('f', null, ...Array(999).fill(big))", "a message"),
        (
            "new ByteArray().writeObject(Array(999).fill(big))",
            "a message",
        ),
        (
            "c.call('f', null, { a: Array(6).fill(big), get b() { c.call('f', null, this); } })",
            "one event",
        ),
        ("c.call(big)", "a name"),
        ("c.readAccess = big", "access list"),
        ("nc.connect('rtmp:/a', big)", "connect has"),
    ] {
        let mut isolate = start(&format!(
            "Client.prototype.go = function () {{
                var c = this, so = SharedObject.get('o'), socket = new XMLSocket(), nc = new NetConnection();
                socket.connect('a', 1);
                nc.connect('http://a/');
                try {{ for (var i = 0; i < 9999; i++) {statement}; }} catch (error) {{ caught = error; }}
            }};
            Client.prototype.caught = function () {{ return String(caught); }};"
        ));
        isolate.handle(Event::connect(1, []), 0);
        isolate.handle(Event::call(1, 0, "go", []), 0);
        let (actions, bytes) = drain(&mut isolate);
        assert!(bytes <= EVENT_BYTES_MAX, "{statement}: {bytes}");
        let is_logged =
            |action: &Action| matches!(action, Action::Warn(line) if line.contains(why));
        assert!(actions.iter().any(is_logged), "{statement}");
        isolate.handle(Event::call(1, 1, "caught", []), 0);
        let caught = format!("{:?}", drain(&mut isolate).0);
        assert!(
            caught.contains("RangeError") && caught.contains(why),
            "{statement}: {caught}"
        );
    }
}

#[test]
fn a_client_is_rejected_when_its_event_reaches_a_limit() {
    let mut isolate = start("application.onConnect = function () { for (;;) trace(''); }");
    isolate.handle(Event::connect(1, []), 0);
    let (actions, _) = drain(&mut isolate);
    assert!(
        actions
            .iter()
            .any(|it| matches!(it, Action::Reject { client: 1, .. }))
    );
}

#[test]
fn timers_that_are_due_together_do_not_add_up() {
    let mut isolate = start(
        "for (var i = 0; i < 40; i++) setTimeout(function () { Stream.get('s').send('f', big); }, 1);",
    );
    let mut sent = 0;
    while isolate.deadline().is_some() {
        isolate.handle(Event::Timer, 1);
        let (actions, bytes) = drain(&mut isolate);
        assert!(bytes <= EVENT_BYTES_MAX);
        sent += actions.len();
    }
    assert_eq!(sent, 40);
}

#[test]
fn long_lines_and_errors_are_shortened() {
    let mut isolate = start("application.onAppStart = function () { trace(big); throw big; }");
    isolate.handle(Event::Start, 0);
    let (actions, _) = drain(&mut isolate);
    assert_eq!(actions.len(), 2);
    assert!(format!("{actions:?}").len() < 3 * LINE_MAX);
}

#[test]
fn a_script_that_has_missed_changes_gets_all_slots_and_keeps_its_own() {
    let mut isolate = start(
        "var so = SharedObject.get('o');
         so.onSync = function () {
             trace(so.getPropertyNames().sort().map(function (name) { return name + so.getProperty(name); }));
         };
         so.setProperty('own', 1);",
    );
    let slot = |name: &str| (name.to_owned(), Value::from(2.0));
    for (version, slots) in [(1, [slot("a"), slot("b")]), (2, [slot("b"), slot("c")])] {
        let changes = vec![ObjectChange::All(slots.to_vec())];
        isolate.handle(
            Event::Object {
                object: 1,
                version,
                changes,
            },
            0,
        );
    }
    let (actions, _) = drain(&mut isolate);
    assert_eq!(actions.last(), Some(&Action::Trace("b2,c2,own1".into())));
}
