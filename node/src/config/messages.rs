//! Values and forms for messages about a configuration, without secrets.

use figment::value::Value;
use model::Secret;
use model::secret::{REDACTED, is_plain_name, is_plain_value};
use strsim::osa_distance;

use super::schema::{Holds, Schema, Shape};
use super::source::Origin;
use super::{is_nameable, join};

/// The form that a key needs, in place of the name of a Rust type.
pub(super) fn plainly(expected: &str, path: &[String], written: Option<&Value>) -> String {
    let names = path.iter().filter(|step| step.parse::<usize>().is_err());
    let key = names.map(String::as_str).collect::<Vec<_>>().join(".");
    let is_in_list = path
        .last()
        .is_some_and(|step| step.parse::<usize>().is_ok());
    let is_table = matches!(written, Some(Value::Dict(..)));
    match expected {
        "u8" => "a whole number from 0 to 255".into(),
        "u16" => "a whole number from 0 to 65535".into(),
        "u32" | "u64" | "usize" => "a whole number".into(),
        "f64" => "a number".into(),
        "a boolean" => "true or false".into(),
        "a string" | Secret::EXPECTED => "a text in quotes".into(),
        "a sequence" if is_table => format!("a list of tables: write [[{key}]], with two brackets"),
        "a sequence" => format!(
            r#"a list: values in brackets, such as {} = ["a", "b"], or tables, each below [[{key}]]"#,
            path.last().map_or("", String::as_str)
        ),
        _ if expected.starts_with("struct ") && is_in_list => {
            format!("a table: write [[{key}]], and its keys below")
        }
        _ if expected.starts_with("struct ") => {
            format!("a table: write [{key}], and its keys below")
        }
        other => other.into(),
    }
}

/// What a message says in place of a table.
pub(super) const TABLE: &str = "a table";

/// A value of the wrong type or form, for a message. `shape` is what its key expects.
pub(super) fn refused(value: &Value, shape: Shape) -> String {
    match (value, shape) {
        (_, Shape::Leaf(Holds::Secret | Holds::SecretFile)) => REDACTED.into(),
        (Value::Dict(..), _) => TABLE.into(),
        (Value::Array(..), _) => "a list".into(),
        // Such a value was meant for one of the keys below, which may hold a secret.
        (_, Shape::Table(_) | Shape::List) => "a single value".into(),
        (_, Shape::Leaf(Holds::Public)) => quoted(render(value), shape),
    }
}

/// The value of an [`Invalid`](super::Invalid), or `***` if it may be a secret.
pub(super) fn quoted(value: String, shape: Shape) -> String {
    let is_public = !matches!(shape, Shape::Leaf(Holds::Secret | Holds::SecretFile));
    let is_plain = is_public && is_plain_value(&value.replace('"', ""));
    match is_plain || ["''", "absent"].contains(&value.as_str()) {
        true => value,
        false => REDACTED.into(),
    }
}

/// The path of an unknown key. The key may be a secret that has lost the name before it.
pub(super) fn unknown_key(path: &[String], known: &[&str]) -> String {
    let Some((last, tables)) = path.split_last() else {
        return String::new();
    };
    let is_near = known.iter().any(|it| osa_distance(last, it) <= 2);
    let is_shown = is_near || is_plain_name(last);
    join(&tables.join("."), if is_shown { last } else { REDACTED })
}

/// Returns a valid setting for display, with misplaced secrets hidden. A [`Secret`] has hidden itself already.
pub(super) fn accepted(key: &str, value: &Value, schema: Schema) -> Value {
    match value {
        Value::Dict(tag, dict) => {
            let entry =
                |(name, it): (&String, _)| (name.clone(), accepted(&join(key, name), it, schema));
            Value::Dict(*tag, dict.iter().map(entry).collect())
        }
        Value::Array(tag, items) => {
            let item = |it| accepted(&join(key, "0"), it, schema);
            Value::Array(*tag, items.iter().map(item).collect())
        }
        Value::String(_, text) => {
            let is_file = schema(key) == Shape::Leaf(Holds::SecretFile);
            let is_web = ["http://", "https://", "s3://"]
                .iter()
                .any(|it| text.starts_with(it));
            if is_file && !is_nameable(text.as_ref())
                || text.contains('\n')
                || crate::pem::is_in(text)
            {
                REDACTED.into()
            } else if text.contains("://") && (!is_web || text.contains(['@', '?'])) {
                model::url::public(text).into()
            } else if let Some((name, _)) = text
                .split_once('?')
                .filter(|(_, query)| query.contains('='))
            {
                format!("{name}?{REDACTED}").into()
            } else {
                value.clone()
            }
        }
        Value::Char(..) | Value::Bool(..) | Value::Num(..) | Value::Empty(..) => value.clone(),
    }
}

/// A value as an operator would write it in the file.
pub(super) fn render(value: &Value) -> String {
    match value {
        Value::String(_, text) if text == REDACTED => text.clone(),
        Value::String(_, text) => format!("{text:?}"),
        Value::Char(_, c) => format!("{:?}", c.to_string()),
        Value::Bool(_, b) => b.to_string(),
        Value::Num(_, n) => match (n.to_u128(), n.to_i128(), n.to_f64()) {
            (Some(n), _, _) => n.to_string(),
            (_, Some(n), _) => n.to_string(),
            (_, _, Some(n)) => n.to_string(),
            (None, None, None) => "a number".into(),
        },
        Value::Empty(..) => "nothing".into(),
        Value::Array(_, items) => {
            format!(
                "[{}]",
                items.iter().map(render).collect::<Vec<_>>().join(", ")
            )
        }
        Value::Dict(_, dict) => {
            let pairs: Vec<_> = dict
                .iter()
                .map(|(k, v)| format!("{k} = {}", render(v)))
                .collect();
            format!("{{ {} }}", pairs.join(", "))
        }
    }
}

/// Hides the user and password of each URL in a text.
pub(crate) fn without_user(text: &str) -> String {
    let mut parts = text.split("://");
    let mut shown = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let until = |ends: &[char]| &part[..part.find(ends).unwrap_or(part.len())];
        let host = until(&['/', '?', '#', '"', '\'', ' ']);
        // If the part is no port, it is the beginning of a password that contains a slash.
        let port = host.rsplit_once(':').map_or("", |(_, port)| port);
        let cut = port.contains(|c: char| !c.is_ascii_digit());
        let named = if cut { until(&['"', '\'', ' ']) } else { host };
        shown.push_str("://");
        match named.rfind('@') {
            Some(at) => shown.extend([REDACTED, &part[at..]]),
            None => shown.push_str(part),
        }
    }
    shown
}

/// The source of a value, as the beginning of a message.
pub(super) fn place(origin: &Origin) -> String {
    match origin {
        Origin::Default => String::new(),
        Origin::File { .. } | Origin::Variable(_) | Origin::Flag(_) => format!("{origin}: "),
    }
}

pub(super) fn suggestion(key: &str, known: &[String]) -> String {
    if known.is_empty() {
        return "; no key is known here".into();
    }
    let (table, last) = key.rsplit_once('.').unwrap_or(("", key));
    // At most two typing errors: with more, unrelated keys would be suggested.
    let near = known
        .iter()
        .map(|candidate| (osa_distance(last, candidate), candidate))
        .filter(|(d, _)| *d <= 2)
        .min();
    let hint = near.map_or_else(String::new, |(_, candidate)| {
        format!("; did you mean `{}`?", join(table, candidate))
    });
    let colon = if hint.is_empty() { ";" } else { "" };
    format!("{hint}{colon} known here: {}", known.join(", "))
}
