//! `SharedObject` as Adobe's reference describes it.

use amf::Value;
use selvage_script::{Action, Event, Host, Idle, Isolate, ObjectChange, Scripts};

use crate::open::Open;

pub(crate) fn start(source: &str, host: impl Host + 'static) -> Isolate {
    let setup = crate::setup("a/b", Scripts::single(source));
    Isolate::start(setup, Box::new(host)).unwrap_or_else(|why| panic!("{why}"))
}

/// The actions so far, as short texts.
#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "other actions are of no interest"
)]
pub(crate) fn done(isolate: &mut Isolate) -> Vec<String> {
    let show = |action| {
        Some(match action {
            Action::Trace(text) => text,
            Action::Failed(failure) => panic!("{failure}"),
            Action::Write { object, changes } => {
                let names: Vec<String> = changes.into_iter().map(|(name, _)| name).collect();
                format!("write {object} {}", names.join(","))
            }
            Action::Clear { object } => format!("clear {object}"),
            Action::Send { object, method, .. } => format!("send {object} {method}"),
            Action::Unlock { object } => format!("unlock {object}"),
            Action::CloseObject { object } => format!("close {object}"),
            Action::Proxy { object, .. } => format!("proxy {object}"),
            Action::Evict { client, name } => format!("evict {client} {name}"),
            Action::Play { source, reset, .. } => format!("play {source} {reset}"),
            _ => return None,
        })
    };
    std::iter::from_fn(|| isolate.poll_action())
        .filter_map(show)
        .collect()
}

fn change(
    isolate: &mut Isolate,
    (object, version): (u32, u32),
    changes: Vec<ObjectChange>,
) -> Vec<String> {
    isolate.handle(
        Event::Object {
            object,
            version,
            changes,
        },
        0,
    );
    done(isolate)
}

fn set(slot: &str, value: f64) -> ObjectChange {
    ObjectChange::Set(slot.into(), value.into())
}

#[test]
fn members_have_the_results_of_the_reference() {
    for (source, expected) in [
        (
            "var o = {}; so.lock(); for (var i = 1; i < 4; i++) { o.n = i; so.setProperty(i, o); } so.unlock();
            trace(so.getPropertyNames().map(function (it) { return so.getProperty(it).n; }))",
            "1,2,3",
        ),
        (
            "so.setProperty('a', {list: [1], at: new Date(5), f: trace}); so.getProperty('a').list.push(2);
            var a = so.getProperty('a'); trace(a.list, a.at.getTime(), a.f, a == so.getProperty('a'))",
            "1 5 undefined false",
        ),
        (
            "var other = SharedObject.get('o', false); other.setProperty('a', 1);
            trace(other == so, so == SharedObject.get('/o', true), so.size(), other.size(), other.isDirty)",
            "false true 0 1 false",
        ),
        (
            "var seen = [so.version]; so.setProperty('a', 1); seen.push(so.version); so.setProperty('a', 1); seen.push(so.version);
            so.lock(); so.setProperty('a', 2); so.setProperty('b', 2); so.unlock(); trace(seen, so.version)",
            "0,1,1 2",
        ),
        (
            "so.setProperty('a', 1); trace(so.isDirty, so.flush(), so.isDirty, so.clear(), so.isDirty, SharedObject.commit('o'),
                so.isDirty, SharedObject.commit('none'), SharedObject.commit())",
            "true true false true true true false false true",
        ),
        (
            "so.setProperty('n', 1); so.lock(); so.setProperty('n', so.getProperty('n') + 1); so.unlock();
            trace(so.lock(), so.lock(), so.getProperty('n'), so.unlock(), so.unlock(), so.unlock())",
            "1 2 2 1 0 0",
        ),
        (
            "so.setProperty('a', 1); so.name = 'x';
            trace(so.close(), so.close(), so.send('f'), so.flush(), so.clear(), so.lock(), so.size(), so.name,
                SharedObject.get('o', true).getProperty('a'), SharedObject.get(), SharedObject.get('p', false, {}))",
            "true false false false false -1 0 o 1 null null",
        ),
        (
            "so.setProperty('a', 1); var p = SharedObject.get('p'); p.setProperty('a', 1);
            application.clearSharedObjects('/o*'); trace(so.size(), p.size())",
            "0 1",
        ),
    ] {
        let mut isolate = start(&format!("var so = SharedObject.get('o', true); {source}"), Idle);
        assert_eq!(done(&mut isolate).last().unwrap(), expected, "{source}");
    }
    let mut unlocked = start("trace(SharedObject.get('o').lock())", Open);
    assert_eq!(done(&mut unlocked), ["-1"]);
}

#[test]
fn a_lock_holds_changes_and_marks_in_their_order() {
    let source = "var so = SharedObject.get('o');
        so.lock(); so.clear(); so.setProperty('a', 1); so.flush(); so.setProperty('b', 1); so.mark('m'); so.setProperty('c', 1);
        trace('held'); so.close();";
    let mut isolate = start(source, Idle);
    let expected = [
        "held",
        "clear 1",
        "write 1 a,b",
        "send 1 m",
        "write 1 c",
        "unlock 1",
    ];
    assert_eq!(done(&mut isolate), expected);
    let written = ["a", "b", "c"].map(|it| ObjectChange::Written(it.into()));
    assert!(change(&mut isolate, (1, 2), written.to_vec()).is_empty());
    assert_eq!(
        change(&mut isolate, (1, 2), vec![ObjectChange::Cleared]),
        ["close 1"]
    );
}

#[test]
fn changes_of_others_before_the_scripts_own_do_not_count() {
    let source = "var so = SharedObject.get('o');
        so.onSync = function (list) { trace(list[0].code, so.getPropertyNames()); };
        so.clear(); so.setProperty('own', 1);";
    let mut isolate = start(source, Idle);
    done(&mut isolate);
    assert_eq!(
        change(&mut isolate, (1, 1), vec![set("early", 1.0)]),
        ["change own"]
    );
    assert!(change(&mut isolate, (1, 2), vec![ObjectChange::Cleared]).is_empty());
    assert_eq!(
        change(&mut isolate, (1, 3), vec![set("late", 1.0)]),
        ["change own,late"]
    );
    assert_eq!(
        change(&mut isolate, (1, 4), vec![ObjectChange::Clear]),
        ["clear own"]
    );
}

#[test]
fn a_proxy_opens_unless_it_leads_to_itself() {
    let source = "var nc = new NetConnection(), so;
        nc.onStatus = function () {
            so = SharedObject.get('o', false, nc);
            so.onSync = function (list) { trace(list.map(function (it) { return it.code; })); };
            so.send('early');
        };
        nc.connect('rtmp://a/b');";
    let answered = |value: Value| {
        let mut isolate = start(source, Open);
        let info = Value::object([("code", "NetConnection.Connect.Success".into())]);
        isolate.handle(
            Event::Connection {
                connection: 1,
                info,
            },
            0,
        );
        assert!(done(&mut isolate).is_empty());
        isolate.handle(
            Event::Answer {
                call: 1,
                is_result: true,
                value,
            },
            0,
        );
        (done(&mut isolate), isolate)
    };
    assert_eq!(answered("loop".into()).0, ["close 2", "send 1 early"]);
    let (actions, mut isolate) = answered(Value::Null);
    assert_eq!(actions, ["proxy 2", "send 2 early"]);
    let all = ObjectChange::All(vec![("a".into(), 1.0.into())]);
    assert_eq!(
        change(&mut isolate, (2, 1), vec![all]),
        ["write 1 a", "clear,change"]
    );
    let rejected = vec![ObjectChange::Rejected("a".into()), set("a", 2.0)];
    assert_eq!(
        change(&mut isolate, (2, 2), rejected),
        ["write 1 a", "reject"]
    );
    let cleared = vec![ObjectChange::All(Vec::new())];
    assert_eq!(change(&mut isolate, (2, 3), cleared), ["clear 1", "clear"]);
}
