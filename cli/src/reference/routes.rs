//! The reference of the admin API, from its OpenAPI document.

use api::{ErrorCode, Words};
use serde_json::Value;

use super::markdown::{from_comment, table, table_with_gaps};
use super::read;

const INTRODUCTION: &str = "\
# Admin API routes

[The admin API](../api.md) explains tokens and gives examples. All paths begin with `/api/v1`. Every node serves the OpenAPI document at
`/api/v1/openapi.json`, which also has the fields of each response.

Status 200 means that a change has taken effect. A kick, a ban, the revocation of a key or a link, a change of a channel and the removal
of a rule wait for all connected edges. If an edge does not confirm in time, the answer is 503 with its name, but the change is stored.

";

const ERRORS: &str = r#"## Errors

An error has a body such as `{"error": {"code": "not_found", "message": "nobody publishes live/a"}}`.

"#;

pub(super) fn page() -> String {
    let document: Value = serde_json::from_str(api::OPENAPI).unwrap();
    let mut page = format!(
        "{INTRODUCTION}{}\n\n",
        text(&document["info"]["description"])
    );
    page += ERRORS;
    page += &errors();
    let mut section = "";
    for (path, methods) in document["paths"].as_object().unwrap() {
        let first = path.split('/').nth(1).unwrap();
        if std::mem::replace(&mut section, first) != first {
            page += &format!("## /{first}\n\n");
        }
        for method in ["get", "post", "put", "delete"] {
            if let Some(route) = methods.get(method) {
                page += &format!("### `{} {path}`\n\n", method.to_uppercase());
                page += &route_text(&document, route);
            }
        }
    }
    page
}

/// The document has only the names of the codes. Their meanings are the comments of `ErrorCode`.
fn errors() -> String {
    let source = read("proto/control/api/src/response.rs");
    let rows = ErrorCode::ALL.iter().map(|code| {
        let (before, _) = source.split_once(&format!("{code:?} = \"")).unwrap();
        let lines = before.trim_end().lines().rev();
        let mut comment = Vec::from_iter(lines.map_while(|it| it.trim().strip_prefix("///")));
        comment.reverse();
        [
            format!("`{}`", code.word()),
            code.status().to_string(),
            from_comment(&comment.concat()),
        ]
    });
    table(["code", "status", "meaning"], rows)
}

fn route_text(document: &Value, route: &Value) -> String {
    let about = format!(
        "{}. {}",
        text(&route["summary"]),
        text(&route["description"])
    );
    let mut page = format!("{}\n\n", about.trim_end());
    let mut rows = Vec::new();
    for parameter in list(&route["parameters"]) {
        let place = text(&parameter["in"]);
        let is_required = parameter["required"] == true;
        let schema = &parameter["schema"];
        rows.push(row(
            &text(&parameter["name"]),
            &place,
            is_required,
            schema,
            parameter,
        ));
    }
    let content = &route["requestBody"]["content"];
    let body = &content["application/json"]["schema"];
    if content.get("application/octet-stream").is_some() {
        page += "The body of the request is the file.\n\n";
    }
    let forms = list(&body["oneOf"]);
    if !forms.is_empty() {
        page += "The body has one of these forms.\n\n";
    }
    fields(document, body, "body", "", &mut rows);
    for (number, form) in (1..).zip(forms) {
        fields(document, form, &format!("body {number}"), "", &mut rows);
    }
    if !rows.is_empty() {
        page += &table_with_gaps(["parameter", "in", "type", "meaning"], rows);
    }
    page
}

/// Adds a row for each field of an object, and for the fields of objects in its lists.
fn fields(
    document: &Value,
    object: &Value,
    place: &str,
    prefix: &str,
    rows: &mut Vec<[String; 4]>,
) {
    for (name, schema) in object["properties"].as_object().into_iter().flatten() {
        let reference = schema["$ref"].as_str();
        let schema = reference.map_or(schema, |it| document.pointer(&it[1..]).unwrap());
        let is_required = list(&object["required"]).iter().any(|it| it == name);
        let name = format!("{prefix}{name}");
        rows.push(row(&name, place, is_required, schema, schema));
        for form in list(&schema["anyOf"]).iter().chain([schema]) {
            fields(document, &form["items"], place, &format!("{name}[]."), rows);
        }
    }
}

fn row(name: &str, place: &str, is_required: bool, schema: &Value, about: &Value) -> [String; 4] {
    let mut kind = kind(schema);
    if is_required {
        kind += ", required";
    } else if let Some(default) = schema.get("default") {
        kind += &format!(", default `{default}`");
    }
    let meaning = text(&about["description"]);
    [format!("`{name}`"), place.to_owned(), kind, meaning]
}

fn kind(schema: &Value) -> String {
    let mut kinds = Vec::from_iter(list(&schema["enum"]).iter().map(|it| format!("`{it}`")));
    kinds.extend(list(&schema["anyOf"]).iter().map(kind));
    if kinds.is_empty() {
        kinds.extend(list(&schema["type"]).iter().map(text));
    }
    if !kinds.is_empty() {
        return kinds.join(" or ");
    }
    match (schema["minimum"].as_u64(), schema["maximum"].as_u64()) {
        // A greater maximum is only that of the integer type.
        (Some(low), Some(high)) if high < u32::MAX.into() => format!("{low} to {high}"),
        _ if schema["type"] == "array" => format!("list of {}", kind(&schema["items"])),
        _ => text(&schema["type"]),
    }
}

/// The items of an array that may be absent.
fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A text that may be absent, on one line.
fn text(value: &Value) -> String {
    from_comment(value.as_str().unwrap_or_default())
}
