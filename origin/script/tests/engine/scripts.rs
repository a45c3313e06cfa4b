//! Scripts as people write them, driven through events and actions.

use amf::Value;
use selvage_script::{Action, Event, Idle, Isolate, ObjectChange, Scripts, Setup};

fn start(source: &str) -> Isolate {
    start_with(crate::setup("chat/room1", Scripts::single(source)))
}

fn start_with(setup: Setup) -> Isolate {
    let mut isolate =
        Isolate::start(setup, Box::new(Idle)).unwrap_or_else(|failure| panic!("{failure}"));
    isolate.handle(Event::Start, 0);
    isolate
}

fn actions(isolate: &mut Isolate) -> Vec<Action> {
    std::iter::from_fn(|| isolate.poll_action()).collect()
}

fn traces(isolate: &mut Isolate) -> Vec<String> {
    let texts = actions(isolate).into_iter().map(|action| {
        if let Action::Trace(text) = action {
            text
        } else {
            format!("{action:?}")
        }
    });
    texts.collect()
}

#[test]
fn a_chat_works() {
    let mut isolate = start(
        "application.onAppStart = function() { this.names = {}; trace('up ' + this.name); }
         application.onConnect = function(client, name) {
             client.name = name;
             this.acceptConnection(client);
             this.broadcastMsg('joined', name);
             client.call('welcome', { onResult: function(r) { trace(name + ' says ' + r); } }, application.clients.length);
         }
         application.onDisconnect = function(client) { trace(client.name + ' left ' + application.clients.length); }
         Client.prototype.say = function(text) { application.broadcastMsg('said', this.name, text); return text.length; }",
    );
    assert_eq!(traces(&mut isolate), ["up chat/room1"]);
    isolate.handle(Event::connect(7, ["amy".into()]), 1);
    let got = actions(&mut isolate);
    assert!(
        matches!(&got[0], Action::Accept { client: 7, read, .. } if read == "/"),
        "{got:?}"
    );
    assert_eq!(
        got[1],
        Action::Broadcast {
            method: "joined".into(),
            args: vec!["amy".into()]
        }
    );
    let Action::Call {
        client: 7, call, ..
    } = got[2]
    else {
        panic!("{got:?}")
    };
    isolate.handle(
        Event::Answer {
            call,
            is_result: true,
            value: "hi".into(),
        },
        2,
    );
    assert_eq!(traces(&mut isolate), ["amy says hi"]);
    isolate.handle(Event::call(7, 3, "say", ["hello".into()]), 3);
    let got = actions(&mut isolate);
    assert_eq!(
        got[0],
        Action::Broadcast {
            method: "said".into(),
            args: vec!["amy".into(), "hello".into()]
        }
    );
    assert_eq!(
        got[1],
        Action::Result {
            client: 7,
            request: 3,
            value: 5.0.into()
        }
    );
    isolate.handle(Event::Disconnect { client: 7 }, 4);
    assert_eq!(traces(&mut isolate), ["amy left 0"]);
}

#[test]
fn only_true_and_false_decide_about_a_client() {
    let mut isolate = start(
        "application.onConnect = function(client, answer) {
             if (answer == 'later') { waiting = client; return; }
             if (answer == 'throw') { no.such.thing; }
             return answer;
         }
         Client.prototype.decide = function() { application.acceptConnection(waiting); }",
    );
    let mut ask = |client, answer: Value| {
        isolate.handle(Event::connect(client, [answer]), 0);
        actions(&mut isolate)
    };
    assert!(matches!(
        ask(1, true.into())[..],
        [Action::Accept { client: 1, .. }]
    ));
    assert!(matches!(
        ask(2, false.into())[..],
        [Action::Reject { client: 2, .. }]
    ));
    assert_eq!(ask(3, 1.0.into()), []);
    assert_eq!(ask(4, "later".into()), []);
    let thrown = ask(5, "throw".into());
    let [Action::Reject { client: 5, .. }, Action::Failed(failure)] = &thrown[..] else {
        panic!("{thrown:?}")
    };
    assert_eq!((failure.file.as_str(), failure.line), ("main.asc", 3));
    isolate.handle(Event::call(1, 0, "decide", []), 1);
    assert!(matches!(
        actions(&mut isolate)[..],
        [Action::Accept { client: 4, .. }]
    ));
}

#[test]
fn clients_call_what_the_script_defines_and_nothing_else() {
    let mut isolate = start(
        "Client.prototype.admin = { stop: function(a) { return 'stopped ' + a; }, deep: { er: function() { return 1; } } };
         application.onConnect = function(client) { client.own = function() { return 2; }; return true; }
         Client.prototype.__resolve = function(name) { return name == 'magic' ? function() { return 3; } : undefined; }",
    );
    isolate.handle(Event::connect(1, []), 0);
    actions(&mut isolate);
    let mut call = |method: &str| {
        isolate.handle(Event::call(1, 9, method, ["x".into()]), 0);
        match &actions(&mut isolate)[..] {
            [Action::Result { value, .. }] => Ok(value.clone()),
            [Action::Fail { why, .. }] => Err(why.clone()),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(call("admin/stop"), Ok("stopped x".into()));
    assert_eq!(call("admin/deep/er"), Ok(1.0.into()));
    assert_eq!(call("own"), Ok(2.0.into()));
    assert_eq!(call("magic"), Ok(3.0.into()));
    for method in [
        "none",
        "call",
        "getStats",
        "toString",
        "hasOwnProperty",
        "constructor",
        "constructor/constructor",
        "__proto__/call",
        "__defineGetter__",
        "admin",
        "admin/none/x",
        "__resolve",
        "",
    ] {
        let why = format!("Method not found ({method}).");
        assert_eq!(call(method), Err(why), "{method}");
    }
}

#[test]
fn failures_name_their_place_and_do_not_end_the_instance() {
    let error = |source: &str| {
        let setup = crate::setup("a/b", Scripts::single(source));
        Isolate::start(setup, Box::new(Idle)).err().unwrap()
    };
    let syntax = error("var a = 1;\nfunction (;\n");
    assert_eq!(
        (syntax.file.as_str(), syntax.line),
        ("main.asc", 2),
        "{syntax}"
    );
    assert!(
        error("\n\nnone();")
            .to_string()
            .starts_with("main.asc:3: ReferenceError")
    );
    for xml in ["var a = <b/>;", "var a = b..c;", "var a = b.@c;"] {
        assert!(error(xml).message.contains("E4X"), "{xml}");
    }
    let scripts = Scripts::single( "application.onStatus = function(info) { trace(info.code + ' ' + info.lineno); }
         Client.prototype.loop = function() { while (true) { try { for (;;); } catch (e) {} finally {} } }
         Client.prototype.fail = function() {\nthrow new Error('oh'); }", );
    // With the usual time for an event, which ends the loop.
    let mut isolate = start_with(Setup::new("chat/room1", scripts));
    isolate.handle(Event::connect(1, []), 0);
    actions(&mut isolate);
    isolate.handle(Event::call(1, 1, "fail", []), 0);
    let got = actions(&mut isolate);
    assert!(matches!(&got[0], Action::Fail { .. }), "{got:?}");
    assert!(
        matches!(&got[1], Action::Failed(failure) if failure.message == "oh"),
        "{got:?}"
    );
    assert_eq!(got[2], Action::Trace("Application.Script.Error 4".into()));
    isolate.handle(Event::call(1, 1, "loop", []), 0);
    let got = actions(&mut isolate);
    let is_late = |action: &Action| matches!(action, Action::Failed(it) if it.message.contains("takes too long"));
    assert!(got.iter().any(is_late), "{got:?}");
    isolate.handle(Event::call(1, 1, "fail", []), 0);
    assert!(matches!(actions(&mut isolate)[0], Action::Fail { .. }));
}

#[test]
fn a_full_heap_is_reported_as_such() {
    let mut isolate = start(
        "Client.prototype.fill = function() { a = []; s = 'x'; while (s.length < 100000) s += s; while (true) a.push(s + a.length); }",
    );
    isolate.handle(Event::connect(1, []), 0);
    actions(&mut isolate);
    isolate.handle(Event::call(1, 1, "fill", []), 0);
    let got = actions(&mut isolate);
    let is_full =
        |action: &Action| matches!(action, Action::Failed(failure) if failure.is_exhausted);
    assert!(got.iter().any(is_full), "{got:?}");
    let mut isolate = start("Client.prototype.fail = function() { throw null; }");
    isolate.handle(Event::connect(1, []), 0);
    isolate.handle(Event::call(1, 1, "fail", []), 0);
    assert!(!actions(&mut isolate).iter().any(is_full));
}

#[test]
fn searches_in_long_texts_are_quick_and_right() {
    let scripts = Scripts::single(
        "var a = new Array(400001).join('a');
         var b = new Array(200001).join('a') + 'b';
         trace(a.indexOf(b), (a + b).indexOf(b), ('\u{e9}' + a + b).lastIndexOf(b), a.includes(b));
         trace((b + b + b).split(b).length, (a + b).replace(b, '').length);
         trace('abcabc'.indexOf('c', 3), 'abcabc'.lastIndexOf('b'), 'a,b'.split(',').length);",
    );
    // A script that takes ten seconds to start is stopped, which a quadratic search would be.
    let mut isolate = start_with(Setup::new("chat/room1", scripts));
    assert_eq!(
        traces(&mut isolate),
        ["-1 400000 400001 false", "4 400000", "5 4 2"]
    );
}

#[test]
fn shared_objects_report_changes_and_messages() {
    let mut isolate = start(
        "users = SharedObject.get('users', false);
         users.onSync = function(list) { for (var i in list) trace(list[i].code, list[i].name, list[i].oldValue); }
         users.ring = function(a) { trace('ring ' + a + ' ' + this.getProperty('amy') + ' ' + this.getProperty('bob').age); }
         users.lock(); users.setProperty('bob', {age: 3}); users.setProperty('eve', 1); users.setProperty('eve', null); users.unlock();
         trace(users.getPropertyNames(), users == SharedObject.get('users', false));",
    );
    let got = actions(&mut isolate);
    let Action::Write { object, changes } = &got[0] else {
        panic!("{got:?}")
    };
    let object = *object;
    assert_eq!(changes.len(), 3);
    assert_eq!(changes[0].1, Some(Value::object([("age", 3.0.into())])));
    assert_eq!(changes[2], ("eve".into(), None));
    assert_eq!(
        got[1..],
        [Action::Unlock { object }, Action::Trace("bob true".into())]
    );
    let changes = vec![
        // Somebody else was faster, but the script's own change counts.
        ObjectChange::Set("bob".into(), 1.0.into()),
        ObjectChange::Written("bob".into()),
        ObjectChange::Set("amy".into(), 5.0.into()),
        ObjectChange::Send("ring".into(), vec!["x".into()]),
        ObjectChange::Send("getProperty".into(), vec!["x".into()]),
        ObjectChange::Remove("amy".into()),
    ];
    isolate.handle(
        Event::Object {
            object,
            version: 4,
            changes,
        },
        1,
    );
    assert_eq!(
        traces(&mut isolate),
        [
            "change bob [object Object]",
            "change amy undefined",
            "ring x 5 3",
            "delete amy 5"
        ]
    );
}

#[test]
fn values_survive_the_way_through_a_script() {
    let mut isolate = start("Client.prototype.echo = function(value) { return value; }");
    isolate.handle(Event::connect(1, []), 0);
    actions(&mut isolate);
    let shared = Value::object([("a", Value::Null)]);
    for value in [
        Value::Undefined,
        true.into(),
        1.5.into(),
        "\u{e9}\u{1f600}".into(),
        Value::Date {
            millis: 12_345.0,
            zone: 0,
        },
        Value::array([1.0.into(), shared.clone(), shared]),
        Value::array([]),
        Value::ecma_array([("0", Value::from(1.0)), ("x", 2.0.into())]),
        Value::object([
            ("__proto__", Value::from("x")),
            ("b", Value::object([("c", Value::Reference(0))])),
        ]),
        Value::XmlDocument("<a b=\"1\">&amp;</a>".into()),
    ] {
        isolate.handle(Event::call(1, 1, "echo", [value.clone()]), 0);
        let got = actions(&mut isolate);
        assert!(
            matches!(&got[..], [Action::Result { value: back, .. }] if *back == value),
            "{value:?}: {got:?}"
        );
    }
}

#[test]
fn timers_pass_their_arguments() {
    let mut isolate = start(
        "n = 0; id = setInterval(function(a, b) { trace(a + b); if (++n == 2) clearInterval(id); }, 10, 1, 2);
         application.tick = function(x) { trace('tick ' + x); }
         setInterval(application, 'tick', 15, 'x');",
    );
    let mut now = 0;
    let mut seen = Vec::new();
    while let Some(at) = isolate.deadline().filter(|at| *at <= 40) {
        assert!(at >= now);
        now = at;
        isolate.handle(Event::Timer, now);
        seen.extend(traces(&mut isolate));
    }
    assert_eq!(seen, ["3", "tick x", "3", "tick x"]);
}

#[test]
fn every_call_is_answered_once() {
    let mut isolate = start(
        "Client.prototype.nothing = function() {};
         Client.prototype.symbol = function() { return Symbol('x'); };
         Client.prototype.no = function() { return false; };
         Client.prototype.endless = function() { for (var deep = {}, i = 0; i < 1000; i++) deep = { deep: deep }; return deep; };
         Client.prototype.broken = function() { no.such.thing; };",
    );
    isolate.handle(Event::connect(1, []), 0);
    actions(&mut isolate);
    for (method, result) in [
        ("nothing", Some(Value::Undefined)),
        ("symbol", Some(Value::Undefined)),
        ("no", Some(false.into())),
        // It is nested too deeply to be sent.
        ("endless", None),
        ("broken", None),
        ("missing", None),
    ] {
        isolate.handle(Event::call(1, 7, method, []), 0);
        let answers = actions(&mut isolate).into_iter().filter_map(|action| {
            if let Action::Result { value, .. } = action {
                Some(Some(value))
            } else {
                matches!(action, Action::Fail { request: 7, .. }).then_some(None)
            }
        });
        assert_eq!(answers.collect::<Vec<_>>(), [result], "{method}");
        isolate.handle(Event::call(1, 0, method, []), 0);
        let answered =
            |action: &Action| matches!(action, Action::Result { .. } | Action::Fail { .. });
        assert!(!actions(&mut isolate).iter().any(answered), "{method}");
    }
}
