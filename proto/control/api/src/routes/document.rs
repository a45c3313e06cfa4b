//! Generates `openapi.json` from the table of routes. This is test code, so that `cargo install` compiles no schema generator.
//!
//! Beside the keywords of JSON Schema, a type may use these in `#[schemars(extend(…))]`:
//!
//! | keyword | on | meaning |
//! |---|---|---|
//! | `nullable` | an optional field | the field may also be `null` |
//! | `only` | an input | the document lists only these fields |
//! | `exactlyOneOf` | a body | exactly one of these fields is present |
//! | `mediaType` | a response | the response is no JSON |
//!
//! schemars derives the schemas, because it follows serde's attributes and describes reading and writing separately. utoipa would
//! describe each route a second time. Types of this crate derive `JsonSchema` under `cfg(test)`. A type of another crate derives it
//! under a feature of that crate, which a dev-dependency of this crate turns on.

use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform as _};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::TABLE;
use crate::input::InPath;
use crate::response::ErrorBody;

const SCHEMAS: &str = "/components/schemas";

/// The description of one route, which its row fills.
pub(super) struct Operation<'a> {
    inputs: &'a mut SchemaGenerator,
    responses: &'a mut SchemaGenerator,
    json: Value,
}

impl Operation<'_> {
    /// The first line of `lines` is the summary.
    pub(super) fn name(&mut self, name: &str, lines: &[&str]) {
        let description = Vec::from_iter(lines[1..].iter().map(|it| it.trim())).join("\n");
        self.json["operationId"] = (name[..1].to_lowercase() + &name[1..]).into();
        self.json["summary"] = lines[0].trim().into();
        if !description.trim().is_empty() {
            self.json["description"] = description.trim().into();
        }
    }

    pub(super) fn path<T: InPath>(&mut self, name: &str, about: &str) {
        let mut parameter = T::describe();
        if !about.is_empty() {
            parameter["description"] = about.trim().into();
        }
        self.parameter(name, "path", true, parameter);
    }

    pub(super) fn header(&mut self, name: &str, about: &str) {
        let parameter = json!({"description": about, "schema": {"type": "string"}});
        self.parameter(name, "header", false, parameter);
    }

    /// Generated clients may take parameters by position, so they keep the order of a tuple's members.
    pub(super) fn query<T: JsonSchema>(&mut self) {
        for member in members(T::json_schema(self.inputs)) {
            let required = member["required"].as_array().cloned().unwrap_or_default();
            let mut fields = Vec::from_iter(member["properties"].as_object().unwrap());
            fields.sort_by_key(|(name, _)| {
                required
                    .iter()
                    .position(|it| it == *name)
                    .unwrap_or(usize::MAX)
            });
            for (name, schema) in fields {
                let mut parameter = json!({ "schema": schema });
                for keyword in ["description", "example"] {
                    if let Some(value) = take(&mut parameter["schema"], keyword) {
                        parameter[keyword] = value;
                    }
                }
                self.parameter(name, "query", has(&member["required"], name), parameter);
            }
        }
    }

    fn parameter(&mut self, name: &str, place: &str, is_required: bool, mut parameter: Value) {
        (parameter["name"], parameter["in"]) = (name.into(), place.into());
        if is_required {
            parameter["required"] = true.into();
        }
        append(&mut self.json["parameters"], [parameter]);
    }

    pub(super) fn body<T: JsonSchema>(&mut self) {
        let mut schema = closed_object(&members(T::json_schema(self.inputs)));
        if schema["properties"] == json!({}) {
            return;
        }
        let mut content = json!({});
        if let Some(example) = take(&mut schema, "example") {
            content["example"] = example;
        }
        if let Some(Value::Array(names)) = take(&mut schema, "exactlyOneOf") {
            let form = |name: &Value| {
                let mut form = schema.clone();
                let fields = form["properties"].as_object_mut().unwrap();
                fields.retain(|it, _| name == it || !names.contains(&it.as_str().into()));
                append(&mut form["required"], [name.clone()]);
                form
            };
            schema = json!({"oneOf": Vec::from_iter(names.iter().map(form))});
        }
        let is_required = ["required", "minProperties", "oneOf"].map(|it| schema.get(it).is_some());
        content["schema"] = schema;
        self.json["requestBody"] = json!({"required": is_required.contains(&true), "content": {"application/json": content}});
    }

    pub(super) fn file(&mut self) {
        let content =
            json!({"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}});
        self.json["requestBody"] = json!({"required": true, "content": content});
    }

    pub(super) fn response<T: JsonSchema>(&mut self) {
        let mut schema = self.responses.subschema_for::<T>().to_value();
        let media = take(&mut schema, "mediaType").unwrap_or_else(|| "application/json".into());
        let error = json!({"$ref": "#/components/responses/Error"});
        self.json["responses"] = json!({
            "200": {"description": "Success.", "content": {media.as_str().unwrap(): {"schema": schema}}},
            "4XX": error,
            "503": error,
        });
    }

    pub(super) fn csv(&mut self, about: &str) {
        self.json["responses"]["200"]["content"]["text/csv"] =
            json!({"schema": {"type": "string", "description": about}});
    }
}

/// The OpenAPI document of the table.
pub(super) fn generate() -> Value {
    let settings = SchemaSettings::draft2020_12().with(|it| it.definitions_path = SCHEMAS.into());
    let inputs = settings.clone().for_deserialize();
    let mut inputs = inputs
        .with(|it| it.inline_subschemas = true)
        .into_generator();
    let mut responses = settings.for_serialize().into_generator();
    let error = responses.subschema_for::<ErrorBody>();
    let mut paths = json!({});
    for entry in TABLE {
        let mut operation = Operation {
            inputs: &mut inputs,
            responses: &mut responses,
            json: json!({}),
        };
        (entry.describe)(&mut operation);
        paths[entry.path.replace('*', "")][entry.method.name().to_lowercase()] = operation.json;
    }
    let mut schemas = inputs.take_definitions(false);
    for (name, schema) in responses.take_definitions(false) {
        let mut schema = Schema::try_from(schema).unwrap();
        RecursiveTransform(tidy_response).transform(&mut schema);
        // schemars numbers the second type with a name.
        assert!(
            !name.ends_with(|it: char| it.is_ascii_digit()),
            "two types have the name of {name}"
        );
        schemas.insert(name, schema.into());
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Selvage admin API",
            "version": "1",
            "description": "Every node answers for the whole cluster, except below /node. Later releases may add routes, and fields to responses.",
        },
        "servers": [{"url": "/api/v1"}],
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "securitySchemes": {"token": {
                "type": "http",
                "scheme": "bearer",
                "description": "The content of `admin.token_file`, or for GET outside /segments that of `admin.read_token_file`.",
            }},
            "responses": {"Error": {"description": "A refusal or a failure.", "content": {"application/json": {"schema": error}}}},
            "schemas": schemas,
        },
    })
}

/// The schemas of the members of a tuple, or that of a single struct.
fn members(mut input: Schema) -> Vec<Value> {
    RecursiveTransform(tidy_input).transform(&mut input);
    let members = input.get("prefixItems").and_then(Value::as_array).cloned();
    members.unwrap_or_else(|| vec![input.to_value()])
}

/// One object with the fields of all members, and no others.
fn closed_object(members: &[Value]) -> Value {
    let mut object = json!({"type": "object", "properties": {}, "additionalProperties": false});
    for member in members {
        let is_listed = |name: &str| member.get("only").is_none_or(|it| has(it, name));
        for (name, field) in member["properties"].as_object().into_iter().flatten() {
            if is_listed(name) {
                object["properties"][name] = field.clone();
            }
        }
        if let Some(required) = member["required"].as_array() {
            append(&mut object["required"], required.clone());
        }
        for keyword in ["example", "minProperties", "exactlyOneOf"] {
            if let (None, Some(value)) = (object.get(keyword), member.get(keyword)) {
                object[keyword] = value.clone();
            }
        }
    }
    object
}

fn tidy_input(schema: &mut Schema) {
    if schema.remove("format").is_some_and(|it| it == "uint32") {
        schema.insert("maximum".to_owned(), u32::MAX.into());
    }
    // Many generators cannot represent this limit.
    if schema.get("maximum").is_some_and(|it| it == u64::MAX) {
        schema.remove("maximum");
    }
    forbid_nulls(schema, &Value::Null);
}

/// The width of a Rust integer and the default of a lenient reader are no promises of the API.
fn tidy_response(schema: &mut Schema) {
    for keyword in ["format", "minimum", "maximum", "default", "uniqueItems"] {
        schema.remove(keyword);
    }
    let required = schema.get("required").cloned().unwrap_or_default();
    forbid_nulls(schema, &required);
}

/// schemars allows `null` for each `Option`. This leaves it only to the fields that are marked `nullable` or listed in `except`.
fn forbid_nulls(schema: &mut Schema, except: &Value) {
    let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
    for (name, field) in fields.into_iter().flatten() {
        if take(field, "nullable").is_none() && !has(except, name) {
            field.as_object_mut().map(forbid_null);
        }
    }
}

fn forbid_null(schema: &mut Map<String, Value>) {
    let nulls = [json!("null"), Value::Null, json!({"type": "null"})];
    for (keyword, null) in ["type", "enum", "anyOf"].into_iter().zip(nulls) {
        let Some(Value::Array(choices)) = schema.get_mut(keyword) else {
            continue;
        };
        choices.retain(|it| *it != null);
        match (keyword, &choices.clone()[..]) {
            ("type", [only]) => schema[keyword] = only.clone(),
            ("anyOf", [Value::Object(only)]) => {
                schema.remove(keyword);
                schema.extend(only.clone());
            }
            _ => {}
        }
    }
}

fn take(object: &mut Value, keyword: &str) -> Option<Value> {
    object.as_object_mut()?.remove(keyword)
}

pub(super) fn has(list: &Value, name: &str) -> bool {
    list.as_array()
        .is_some_and(|all| all.iter().any(|it| it == name))
}

/// `null` counts as the empty list.
fn append(list: &mut Value, items: impl IntoIterator<Item = Value>) {
    let before = list.as_array().cloned().unwrap_or_default();
    *list = before.into_iter().chain(items).collect();
}

/// JSON with each value on one line if it fits there, so that a changed field is one changed line.
fn layout(value: &Value, indent: usize) -> String {
    let line = value.to_string();
    let (open, items, close): (_, Vec<_>, _) = match value {
        _ if line.len() <= 140 => return line,
        Value::Array(items) => (
            '[',
            items.iter().map(|it| layout(it, indent + 2)).collect(),
            ']',
        ),
        Value::Object(fields) => {
            let field =
                |(name, it): (&String, _)| format!("{}: {}", json!(name), layout(it, indent + 2));
            ('{', fields.iter().map(field).collect(), '}')
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => return line,
    };
    let margin = " ".repeat(indent);
    format!(
        "{open}\n{margin}  {}\n{margin}{close}",
        items.join(&format!(",\n{margin}  "))
    )
}

#[test]
fn the_document_is_generated_from_the_table() {
    let text = layout(&generate(), 0) + "\n";
    if std::env::var_os("UPDATE").is_some() {
        // Tests run in the folder of their crate.
        return std::fs::write("openapi.json", text).unwrap();
    }
    assert!(
        text == crate::OPENAPI,
        "proto/control/api/openapi.json is stale: run UPDATE=1 cluster-tests/run -p selvage-api document"
    );
}

#[test]
fn each_row_has_its_own_route_and_names_the_parameters_of_its_path() {
    let document = generate();
    for entry in TABLE {
        let path = entry.path.replace('*', "");
        let found = super::Entry::find(entry.method.name(), &path).unwrap();
        assert!(
            std::ptr::eq(found, entry),
            "{path} is hidden by another row"
        );
        let parameters =
            &document["paths"][&path][entry.method.name().to_lowercase()]["parameters"];
        let declared = parameters
            .as_array()
            .into_iter()
            .flatten()
            .filter(|it| it["in"] == "path");
        let declared: Vec<_> = declared
            .map(|it| format!("{{{}}}", it["name"].as_str().unwrap()))
            .collect();
        assert_eq!(declared, super::parameters(entry.path, &path).unwrap());
    }
}
