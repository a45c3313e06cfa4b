//! Values and forms for messages about a configuration, without secrets.

use figment::value::Value;

use super::join;
use super::secret::REDACTED;
use super::source::Origin;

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
        "a string" => "a text in quotes".into(),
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

/// A refused value for a message. Of a table it has only the keys, since any of its values may be a secret.
pub(super) fn outline(value: &Value) -> String {
    match value {
        Value::Dict(_, dict) => {
            let keys: Vec<_> = dict.keys().map(|key| format!("{key} = …")).collect();
            format!("{{ {} }}", keys.join(", "))
        }
        Value::Array(_, items) => format!(
            "[{}]",
            items.iter().map(outline).collect::<Vec<_>>().join(", ")
        ),
        Value::String(..)
        | Value::Char(..)
        | Value::Bool(..)
        | Value::Num(..)
        | Value::Empty(..) => render(value),
    }
}

/// A value as an operator would write it in the file.
pub(super) fn render(value: &Value) -> String {
    match value {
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

/// Hides the values of keys that sound like secrets, and values that can only be secrets.
/// [`Secret`] hides itself; this is for errors that occur before there is a `Secret`, and for
/// secrets that were configured instead of their files.
pub(super) fn redact(key: &str, value: String) -> String {
    let last = key.rsplit('.').next().unwrap_or(key);
    let hidden = ["secret", "password", "token", "_key"]
        .iter()
        .any(|word| last.contains(word))
        && last != "secret_optional"
        || last == "key" && !key.ends_with("tls.key");
    if hidden || crate::pem::is_in(&value) {
        return REDACTED.into();
    }
    without_user(&value)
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
        .map(|candidate| (distance(last, candidate), candidate))
        .filter(|(d, _)| *d <= 2)
        .min();
    let hint = near.map_or_else(String::new, |(_, candidate)| {
        format!("; did you mean `{}`?", join(table, candidate))
    });
    let colon = if hint.is_empty() { ";" } else { "" };
    format!("{hint}{colon} known here: {}", known.join(", "))
}

/// Insertions, deletions, substitutions and swaps of neighbours between two words.
pub(super) fn distance(a: &str, b: &str) -> usize {
    let (a, b): (Vec<char>, Vec<char>) = (a.chars().collect(), b.chars().collect());
    let mut rows = vec![vec![0usize; b.len() + 1]; a.len() + 1];
    for i in 0..=a.len() {
        for j in 0..=b.len() {
            rows[i][j] = if i == 0 || j == 0 {
                i + j
            } else {
                let same = a[i - 1] == b[j - 1];
                let mut best = (rows[i - 1][j] + 1)
                    .min(rows[i][j - 1] + 1)
                    .min(rows[i - 1][j - 1] + usize::from(!same));
                if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                    best = best.min(rows[i - 2][j - 2] + 1);
                }
                best
            };
        }
    }
    rows[a.len()][b.len()]
}
