//! docs/configuration.md has every key with its default, and every flag.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use node::config::keys;
use serde_json::Value;

fn page() -> String {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/configuration.md");
    std::fs::read_to_string(page).expect("the manual has a page on configuration")
}

/// The keys below these headings of docs/configuration.md, with their documented defaults.
fn documented(headings: &[&str]) -> BTreeMap<String, String> {
    let text = page();
    let mut found = BTreeMap::new();
    let mut heading = "";
    for line in text.lines() {
        if let Some(title) = line.strip_prefix("## ") {
            heading = title;
        }
        let cells: Vec<_> = line.split('|').map(str::trim).collect();
        let [_, names, defaults, ..] = cells[..] else {
            continue;
        };
        if !headings.contains(&heading) || !names.starts_with('`') {
            continue;
        }
        let defaults: Vec<_> = quoted(defaults).collect();
        for (at, name) in quoted(names).enumerate() {
            // A row may have one default for several keys.
            let default = defaults.get(at).or(defaults.first()).copied();
            let known = found.insert(name.to_owned(), default.unwrap_or("none").to_owned());
            assert_eq!(known, None, "{name} is explained twice");
        }
    }
    found
}

/// The texts in backquotes.
fn quoted(cell: &str) -> impl Iterator<Item = &str> {
    cell.split('`').skip(1).step_by(2)
}

/// The default of a key as the manual writes it; `None` if it is chosen at start-up.
fn default_of(config: &Value, key: &str) -> Option<String> {
    let value = key
        .split('.')
        .try_fold(config, |table, part| table.get(part));
    match value {
        None | Some(Value::Null) => Some("none".to_owned()),
        Some(Value::String(text)) => (!text.is_empty()).then(|| text.clone()),
        Some(Value::Number(number)) => number.as_f64().map(|number| number.to_string()),
        Some(other) => Some(other.to_string()),
    }
}

fn compare(headings: &[&str], mut known: Vec<String>, config: &Value) {
    let documented = documented(headings);
    known.sort();
    let explained: Vec<_> = documented.keys().cloned().collect();
    assert_eq!(explained, known, "docs/configuration.md, {headings:?}");
    for (key, default) in documented {
        if let Some(right) = default_of(config, &key) {
            assert_eq!(default, right, "the default of {key}");
        }
    }
}

#[test]
fn the_manual_has_every_key_of_an_edge() {
    let config = serde_json::to_value(edge::Config::default()).unwrap();
    compare(&["Edge", "Both"], keys::<edge::Config>(), &config);
}

#[test]
fn the_manual_has_every_key_of_an_origin() {
    let config = serde_json::to_value(origin::Config::default()).unwrap();
    compare(&["Origin", "Both"], keys::<origin::Config>(), &config);
}

/// The long flags in a text, without `--help` and `--version`.
fn flags(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !(c.is_ascii_lowercase() || c == '-'));
    let flags = words.filter(|word| word.starts_with("--") && word.len() > 2);
    flags
        .filter(|flag| !["--help", "--version"].contains(flag))
        .collect()
}

#[test]
fn the_manual_has_every_flag_of_a_role() {
    let page = page();
    for role in ["edge", "origin"] {
        let help = Command::new(env!("CARGO_BIN_EXE_selvage"))
            .args([role, "-h"])
            .output();
        let help = String::from_utf8(help.expect("the command starts").stdout);
        let rows = page.lines().filter(|line| {
            let of = line.split('|').nth(1).map(str::trim);
            of == Some("both") || of == Some(role)
        });
        let rows = rows.collect::<Vec<_>>().join("\n");
        assert_eq!(flags(&rows), flags(&help.expect("UTF-8")), "{role}");
    }
}
