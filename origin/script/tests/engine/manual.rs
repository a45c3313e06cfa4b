//! `docs/applications.md` lists every member of the API, and no other.

use std::collections::BTreeSet;

use selvage_script::{Action, Idle, Isolate, Scripts};

const MANUAL: &str = include_str!("../../../../docs/applications.md");

/// The members that the table lists for a class, in the first of its columns or in both.
fn listed(class: &str, with_missing: bool) -> BTreeSet<String> {
    let rows = MANUAL.lines().filter(|line| line.starts_with("| "));
    let mut members = BTreeSet::new();
    for row in rows {
        let cells: Vec<&str> = row.split('|').collect();
        let is_row = cells[1]
            .split(", ")
            .any(|name| name.trim() == class || name.trim().starts_with(&format!("`{class}`")));
        if is_row && cells.len() == 5 {
            let cells = &cells[2..if with_missing { 4 } else { 3 }];
            let names = cells
                .iter()
                .flat_map(|cell| cell.split('`').skip(1).step_by(2));
            members.extend(names.map(str::to_owned));
        }
    }
    assert!(!members.is_empty(), "{class} is not in the table");
    members
}

/// What a script finds.
fn traced(source: &str) -> String {
    let setup = crate::setup("a/b", Scripts::single(source));
    let mut isolate = Isolate::start(setup, Box::new(Idle)).unwrap_or_else(|why| panic!("{why}"));
    let traces = std::iter::from_fn(|| isolate.poll_action()).filter_map(|action| {
        if let Action::Trace(text) = action {
            Some(text)
        } else {
            None
        }
    });
    traces.collect::<Vec<_>>().join("\n")
}

#[test]
fn the_table_has_every_member() {
    for class in [
        "Client",
        "SharedObject",
        "Stream",
        "NetConnection",
        "NetStream",
        "File",
        "LoadVars",
        "XML",
        "XMLSocket",
        "RecordSet",
        "GroupSpecifier",
        "ByteArray",
        "SHA256",
        "NetGroup",
        "MulticastStreamIngest",
        "application",
    ] {
        let owner = if class == "application" {
            "Application"
        } else {
            class
        };
        // Those of classes that scripts cannot name belong to the ones that inherit them.
        let names = traced(&format!(
            "var names = {{}};
             for (var of = {owner}.prototype; of !== Object.prototype; of = Object.getPrototypeOf(of))
                 Object.getOwnPropertyNames(of).forEach(function (name) {{
                     // What an Array has, too, is there for bytes that are used as one.
                     var own = Object.getOwnPropertyDescriptor(of, name).value;
                     if (own === undefined || own !== Array.prototype[name]) names[name] = 1;
                 }});
             Object.getOwnPropertyNames({owner}).forEach(function (name) {{
                 if (typeof {owner}[name] == 'function') names[name] = 1;
             }});
             delete names.constructor;
             trace(Object.keys(names).join(' '));"
        ));
        let listed = listed(class, true);
        for name in names
            .split(' ')
            .filter(|name| *name != "getService" && *name != "setCredentials")
        {
            assert!(listed.contains(name), "{class}.{name} is not in the table");
        }
        for name in &listed {
            let found = traced(&format!(
                "var found = {owner}.prototype; trace('{name}' in found || '{name}' in {owner} || {} || '{name}' in new {owner}('x'));",
                if class == "application" {
                    format!("'{name}' in application")
                } else {
                    "false".into()
                }
            ));
            assert!(found == "true", "{class}.{name}: {found}");
        }
    }
    for name in listed("global", true) {
        assert_eq!(
            traced(&format!("trace(typeof {name})")),
            "function",
            "{name}"
        );
    }
}

#[test]
fn the_check_finds_what_the_table_lists_as_lacking() {
    let table = MANUAL.split("## Supported members").nth(1).unwrap();
    let lacking = table
        .lines()
        .filter_map(|line| match line.starts_with('|') {
            true => line.split('|').nth(3),
            false => Some(line).filter(|line| line.starts_with("Never called")),
        });
    let mut lacking: BTreeSet<&str> = lacking
        .flat_map(|it| it.split('`').skip(1).step_by(2))
        .collect();
    // Scripts use this name for all kinds of things.
    lacking.remove("info");
    assert_eq!(lacking, selvage_script::LACKING_MEMBERS.into());
}
