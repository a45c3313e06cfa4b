//! `members.txt`, the source of `docs/reference/scripts.md`, lists every member of the API, and no other.

use std::collections::BTreeSet;

use selvage_script::{Action, Event, INERT_MEMBERS, Idle, Isolate, LACKING_MEMBERS, Scripts};

const MEMBERS: &str = include_str!("../../members.txt");

/// The members with one of these statuses, of one class or of all classes.
fn listed(class: Option<&str>, statuses: &[&str]) -> BTreeSet<String> {
    let text = MEMBERS.replace("\n    ", " ");
    let sections = text.split("\n## ").skip(1);
    let sections = sections.filter(|it| class.is_none() || it.lines().next() == class);
    let mut names = BTreeSet::new();
    for line in sections.flat_map(str::lines) {
        let cells: Vec<_> = line.split('|').map(str::trim).collect();
        if !statuses.contains(&cells[0]) {
            continue;
        }
        for member in cells[1].split("; ") {
            let name = member.split('(').next().unwrap();
            let is_new = names.insert(name.to_owned());
            assert!(is_new || class.is_none(), "{name} is listed twice");
        }
    }
    names
}

/// The JavaScript files of the API.
fn code() -> String {
    let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/js")).unwrap();
    folder
        .map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap())
        .collect()
}

/// Each class, and an expression for one of its objects.
const SAMPLES: [(&str, &str); 18] = [
    ("application", "application"),
    ("Client", "client"),
    ("SharedObject", "SharedObject.get('a')"),
    ("Stream", "stream"),
    ("NetConnection", "connection"),
    ("NetStream", "new NetStream(connection)"),
    ("File", "new File('a')"),
    ("LoadVars", "new LoadVars()"),
    ("XML", "new XML()"),
    ("XMLSocket", "new XMLSocket()"),
    ("RecordSet", "new RecordSet()"),
    ("NetServices", "NetServices"),
    ("GroupSpecifier", "new GroupSpecifier('a')"),
    ("NetGroup", "Object.create(NetGroup.prototype)"),
    ("MulticastStreamIngest", "new MulticastStreamIngest()"),
    ("ByteArray", "new ByteArray()"),
    ("SHA256", "new SHA256()"),
    ("Log", "new Log()"),
];

/// What a script finds on such an object, its prototypes and its class.
fn members(sample: &str) -> BTreeSet<String> {
    let source = format!(
        "application.onPublish = function (client, stream) {{
            var connection = new NetConnection(), sample = {sample}, names = [];
            for (var of = sample; of !== Object.prototype; of = Object.getPrototypeOf(of))
                Object.getOwnPropertyNames(of).forEach(function (name) {{
                    // What an Array has, too, is there for bytes that are used as one.
                    var own = Object.getOwnPropertyDescriptor(of, name).value;
                    if (own === undefined || own !== Array.prototype[name]) names.push(name);
                }});
            if (sample.constructor !== Object)
                Object.getOwnPropertyNames(sample.constructor).forEach(function (name) {{
                    if (typeof sample.constructor[name] == 'function') names.push(name);
                }});
            trace(names.join(' '));
        }};"
    );
    let setup = crate::setup("a/b", Scripts::single(&source));
    let mut isolate = Isolate::start(setup, Box::new(Idle)).unwrap();
    isolate.handle(Event::connect(1, []), 0);
    let publish = Event::Publish {
        client: 1,
        name: "a".into(),
        query: String::new(),
        mode: "live",
    };
    isolate.handle(publish, 0);
    let names = traced(&mut isolate);
    assert!(!names.is_empty(), "{sample}");
    let names = names.split(' ').map(str::to_owned);
    names
        .filter(|name| name != "constructor" && !name.starts_with("__") && !is_handler(name))
        .collect()
}

fn traced(isolate: &mut Isolate) -> String {
    let traces = std::iter::from_fn(|| isolate.poll_action()).filter_map(|action| {
        if let Action::Trace(text) = action {
            Some(text)
        } else {
            None
        }
    });
    traces.collect::<Vec<_>>().join("\n")
}

fn is_handler(name: &str) -> bool {
    let rest = name.strip_prefix("on");
    rest.is_some_and(|rest| rest.starts_with(char::is_uppercase))
}

#[test]
fn the_list_has_every_member() {
    for (class, sample) in SAMPLES {
        let mut listed = listed(Some(class), &["works", "lacking", "inert", "ignored"]);
        listed.retain(|name| !is_handler(name));
        let found = members(sample);
        let differing: Vec<_> = found.symmetric_difference(&listed).collect();
        assert!(differing.is_empty(), "{class}: {differing:?}");
    }
    let globals = listed(Some("global"), &["works"]);
    assert!(!globals.is_empty());
    for name in globals {
        let setup = crate::setup("a/b", Scripts::single(&format!("trace(typeof {name})")));
        let mut isolate = Isolate::start(setup, Box::new(Idle)).unwrap();
        assert_eq!(traced(&mut isolate), "function", "{name}");
    }
}

#[test]
fn the_list_has_the_handlers_that_are_called() {
    let code = code();
    let words = code.split(|c: char| !c.is_alphanumeric());
    // `onBWDone` and its siblings are methods of players.
    let called = words.filter(|it| is_handler(it) && !it.starts_with("onBW"));
    let mut listed = listed(None, &["works"]);
    listed.retain(|name| is_handler(name));
    assert_eq!(listed, called.map(str::to_owned).collect());
}

#[test]
fn the_check_finds_what_is_listed_as_lacking() {
    let mut lacking = listed(None, &["lacking", "uncalled", "undefined"]);
    // Scripts use this name for all kinds of things.
    lacking.remove("info");
    assert_eq!(lacking, LACKING_MEMBERS.map(String::from).into());
    assert_eq!(
        listed(None, &["inert"]),
        INERT_MEMBERS.map(String::from).into()
    );
}

#[test]
fn no_member_that_is_listed_as_working_says_that_it_does_nothing() {
    let code = code();
    // `api.missing("Class.member")`, and `api.lacking(Class, ["member", …])`.
    let single = code.split("api.missing(\"").skip(1).filter_map(|rest| {
        let (class, member) = rest.split('"').next()?.split_once('.')?;
        (!class.contains(' ')).then(|| (class, vec![member]))
    });
    let lists = code.split("api.lacking(").skip(1).filter_map(|rest| {
        let (class, members) = rest.split(']').next()?.split_once(',')?;
        Some((class, members.split('"').skip(1).step_by(2).collect()))
    });
    let stubs: Vec<(&str, Vec<&str>)> = single.chain(lists).collect();
    assert!(stubs.len() > 5);
    for (class, members) in stubs {
        let lacking = listed(Some(class), &["lacking"]);
        for member in members {
            assert!(lacking.contains(member), "{class}.{member}");
        }
    }
}
