//! Compares the document with that of the previous release. The changelog must name each route that breaks a client of that release.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde_json::{Value, json};

use super::document::{generate, has};

/// What a schema allows, with references, `allOf`, `anyOf` and `oneOf` resolved.
#[derive(Clone, Debug, Default)]
struct Shape {
    /// Empty if any type is allowed.
    types: BTreeSet<String>,
    words: BTreeSet<String>,
    /// Each with whether it is required. The key `*` stands for the values of a map, and `[]` for the items of a list.
    fields: BTreeMap<String, (bool, Self)>,
    /// Such as `maximum` and `default`.
    limits: BTreeMap<&'static str, Value>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    /// Whatever the client could send must still be accepted.
    Request,
    /// Whatever the server sends must still be what the client expects.
    Response,
}

const LIMITS: [&str; 9] = [
    "minimum",
    "minLength",
    "minItems",
    "minProperties",
    "maximum",
    "maxLength",
    "maxItems",
    "pattern",
    "default",
];

fn resolved<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    match value["$ref"].as_str() {
        Some(target) => document.pointer(&target[1..]).unwrap(),
        None => value,
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

impl Shape {
    fn of(document: &Value, schema: &Value) -> Self {
        let (schema, mut shape) = (resolved(document, schema), Self::default());
        let types = items(&schema["type"]).chain([&schema["type"]]);
        shape
            .types
            .extend(types.filter_map(Value::as_str).map(str::to_owned));
        for word in items(&schema["enum"]) {
            shape.words.extend(word.as_str().map(str::to_owned));
            shape
                .types
                .insert(if word.is_null() { "null" } else { "string" }.to_owned());
        }
        for (name, field) in fields(&schema["properties"]) {
            let field = (has(&schema["required"], name), Self::of(document, field));
            shape.fields.insert(name.clone(), field);
        }
        for (name, keyword) in [("*", "additionalProperties"), ("[]", "items")] {
            if schema[keyword].is_object() {
                let field = (false, Self::of(document, &schema[keyword]));
                shape.fields.insert(name.to_owned(), field);
            }
        }
        let limits = LIMITS
            .into_iter()
            .filter_map(|it| Some((it, schema.get(it)?.clone())));
        shape.limits.extend(limits);
        for part in items(&schema["allOf"]) {
            shape.add(Self::of(document, part));
        }
        let choices = items(&schema["oneOf"]).chain(items(&schema["anyOf"]));
        let choices: Vec<_> = choices.map(|it| Self::of(document, it)).collect();
        for mut choice in choices.clone() {
            for (name, (is_required, _)) in &mut choice.fields {
                let mut objects = choices
                    .iter()
                    .filter(|it| it.types.is_empty() || it.types.contains("object"));
                *is_required = objects.all(|it| it.fields.get(name).is_some_and(|it| it.0));
            }
            shape.add(choice);
        }
        shape
    }

    fn add(&mut self, other: Self) {
        self.types.extend(other.types);
        self.words.extend(other.words);
        self.fields.extend(other.fields);
        self.limits.extend(other.limits);
    }

    /// Adds to `breaks` how `new` breaks a client that knows `self`.
    fn compare(&self, new: &Self, side: Side, at: &str, breaks: &mut Vec<String>) {
        let (sent, read) = match side {
            Side::Request => (self, new),
            Side::Response => (new, self),
        };
        let fits = |sent: &BTreeSet<String>, read: &BTreeSet<String>| {
            read.is_empty() || !sent.is_empty() && sent.is_subset(read)
        };
        if !fits(&sent.types, &read.types) {
            breaks.push(format!("{at} was {:?}, and is {:?}", self.types, new.types));
        }
        if !fits(&sent.words, &read.words) {
            breaks.push(format!(
                "{at} had the words {:?}, and has {:?}",
                self.words, new.words
            ));
        }
        for limit in LIMITS.into_iter().filter(|_| side == Side::Request) {
            let (before, now) = (self.limits.get(limit), new.limits.get(limit));
            let numbers = before
                .and_then(Value::as_u64)
                .zip(now.and_then(Value::as_u64));
            let is_kept = match (&limit[..3], numbers) {
                ("def", _) => before.is_none() || before == now,
                ("min", Some((before, now))) => now <= before,
                ("max", Some((before, now))) => now >= before,
                _ => now.is_none() || before == now,
            };
            if !is_kept {
                breaks.push(format!(
                    "{at} had the {limit} {}, and has {}",
                    json!(before),
                    json!(now)
                ));
            }
        }
        for (name, (was_required, before)) in &self.fields {
            let at = format!("{at} {name}");
            match new.fields.get(name) {
                None => breaks.push(format!("{at} is gone")),
                Some((is_required, now)) => {
                    if side == Side::Response && *was_required && !is_required {
                        breaks.push(format!("{at} became optional"));
                    }
                    before.compare(now, side, &at, breaks);
                }
            }
        }
        for (name, (is_required, _)) in &new.fields {
            if side == Side::Request
                && *is_required
                && !self.fields.get(name).is_some_and(|it| it.0)
            {
                breaks.push(format!("{at} {name} became required"));
            }
        }
    }
}

/// The parameters and the body of an operation, as the fields of one object.
fn request(document: &Value, operation: &Value) -> Shape {
    let mut shape = Shape::default();
    for parameter in items(&operation["parameters"]).map(|it| resolved(document, it)) {
        let [place, name] = ["in", "name"].map(|it| parameter[it].as_str().unwrap());
        let field = (
            parameter["required"] == true,
            Shape::of(document, &parameter["schema"]),
        );
        shape.fields.insert(format!("{place} {name}"), field);
    }
    let body = &operation["requestBody"];
    for (media, content) in fields(&body["content"]) {
        let field = (
            body["required"] == true,
            Shape::of(document, &content["schema"]),
        );
        shape.fields.insert(format!("body {media}"), field);
    }
    shape
}

/// The responses of an operation, as the fields of one object.
fn responses(document: &Value, operation: &Value) -> Shape {
    let mut shape = Shape::default();
    for (status, response) in fields(&operation["responses"]) {
        for (media, content) in fields(&resolved(document, response)["content"]) {
            let field = (false, Shape::of(document, &content["schema"]));
            shape.fields.insert(format!("{status} {media}"), field);
        }
    }
    shape
}

/// Everything in `new` that breaks a client of `old`, except in the routes that `announced` names in the form `GET /bans`.
fn breaks(old: &Value, new: &Value, announced: &str) -> Vec<String> {
    let mut breaks = Vec::new();
    for (path, methods) in fields(&old["paths"]) {
        for (method, before) in fields(methods) {
            let at = format!("{} {path}", method.to_uppercase());
            if announced.contains(&format!("`{at}`")) {
                continue;
            }
            let now = &new["paths"][path][method];
            if now["operationId"] != before["operationId"] {
                breaks.push(format!("{at} is gone, or has another operationId"));
                continue;
            }
            request(old, before).compare(&request(new, now), Side::Request, &at, &mut breaks);
            responses(old, before).compare(&responses(new, now), Side::Response, &at, &mut breaks);
        }
    }
    breaks
}

/// The document of the last line of `tools/releases.txt`.
fn previous() -> Value {
    let commit = include_str!("../../../../../tools/releases.txt")
        .split_whitespace()
        .last();
    let file = format!("{}:proto/api/openapi.json", commit.unwrap());
    let shown = Command::new("git").args(["show", &file]).output().unwrap();
    assert!(
        shown.status.success(),
        "this test needs a git clone with its whole history: {shown:?}"
    );
    serde_json::from_slice(&shown.stdout).unwrap()
}

#[test]
fn the_changelog_names_each_route_that_breaks_a_client_of_the_previous_release() {
    let changelog = include_str!("../../../../../CHANGELOG.md");
    let newest = changelog.split("\n## ").nth(1).unwrap();
    let breaks = breaks(&previous(), &generate(), newest);
    assert!(breaks.is_empty(), "CHANGELOG.md lacks {breaks:#?}");
}

#[test]
fn each_kind_of_break_is_found() {
    let (old, new) = (previous(), generate());
    let key = "/paths/~1keys/post/requestBody/content/application~1json/schema";
    let stream = "/components/schemas/Stream";
    for (parent, child, value, found) in [
        ("/paths/~1bans", "get", None, "GET /bans is gone"),
        (
            "/paths/~1history/get",
            "parameters",
            None,
            "query seconds is gone",
        ),
        (
            "/paths/~1history/get/parameters/0",
            "required",
            Some(json!(true)),
            "seconds became required",
        ),
        (
            "/paths/~1history/get/parameters/0/schema",
            "maximum",
            Some(json!(9)),
            "had the maximum",
        ),
        (
            "/paths/~1history/get/parameters/0/schema",
            "default",
            Some(json!(9)),
            "had the default",
        ),
        (
            "/paths/~1node~1drain/post/requestBody",
            "required",
            Some(json!(true)),
            "json became required",
        ),
        (&format!("{key}/properties"), "as", None, "json as is gone"),
        (
            &format!("{key}/properties/on"),
            "type",
            Some(json!("integer")),
            "json on was",
        ),
        (
            &format!("{key}/properties/may/items"),
            "enum",
            Some(json!(["play"])),
            "had the words",
        ),
        (
            key,
            "required",
            Some(json!(["name", "on"])),
            "json on became required",
        ),
        (
            &format!("{stream}/properties"),
            "bitrate",
            None,
            "streams [] bitrate is gone",
        ),
        (
            &format!("{stream}/properties/epoch"),
            "type",
            Some(json!("string")),
            "json epoch was",
        ),
        (
            &format!("{stream}/properties/name"),
            "type",
            Some(json!(["string", "null"])),
            "on_air name was",
        ),
        (
            stream,
            "required",
            Some(json!([])),
            "json viewers became optional",
        ),
        (
            "/components/schemas/Job/properties/state",
            "enum",
            Some(json!(["new"])),
            "had the words",
        ),
    ] {
        let mut changed = new.clone();
        let object = changed
            .pointer_mut(parent)
            .unwrap()
            .as_object_mut()
            .unwrap();
        match value {
            Some(value) => object.insert(child.to_owned(), value),
            None => object.remove(child),
        };
        let breaks = breaks(&old, &changed, "");
        assert!(
            breaks.iter().any(|it| it.contains(found)),
            "{found}: {breaks:#?}"
        );
    }
}
