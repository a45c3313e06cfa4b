//! AMF values as JSON.

use serde_json::{Map, Number, Value as Json, json};

use crate::Value;
use crate::value::Vector;

/// The greatest integer below which AMF numbers are exact.
pub const EXACT: u64 = 1 << 53;

/// A value as JSON. What JSON does not support is an object whose key names the type.
#[must_use]
pub fn show(value: &Value) -> Json {
    match value {
        Value::Undefined | Value::Null | Value::Unsupported => Json::Null,
        Value::Boolean(bool) => Json::Bool(*bool),
        Value::Number(number) => show_number(*number),
        Value::Integer(number) => Json::from(*number),
        Value::String(text) => Json::from(text.as_ref()),
        Value::XmlDocument(text) | Value::Xml(text) => json!({ "$xml": text.as_ref() }),
        Value::Object(pairs) => show_pairs(pairs.iter().map(|(k, v)| (k.as_ref(), v))),
        Value::EcmaArray(array) => {
            let pairs = array.pairs.iter().map(|(k, v)| (k.as_ref(), v));
            let mut shown = show_pairs(pairs);
            if let Json::Object(shown) = &mut shown {
                let dense = array.dense.iter().enumerate();
                shown.extend(dense.map(|(index, value)| (index.to_string(), show(value))));
            }
            shown
        }
        Value::StrictArray(values) => values.iter().map(show).collect(),
        Value::Date { millis, .. } => json!({ "$date": show_number(*millis) }),
        Value::TypedObject(object) => {
            let pairs = object.pairs.iter().map(|(k, v)| (k.as_ref(), v));
            let mut shown = show_pairs(pairs);
            if let Json::Object(shown) = &mut shown {
                shown.insert("$class".to_owned(), object.class.as_ref().into());
                if let Some(body) = &object.external {
                    shown.insert("$external".to_owned(), show(body));
                }
            }
            shown
        }
        Value::ByteArray(bytes) => json!({ "$bytes": hex::encode(bytes) }),
        Value::Vector(vector) => match vector.as_ref() {
            Vector::Int(values, _) => Json::from(values.clone()),
            Vector::Uint(values, _) => Json::from(values.clone()),
            Vector::Double(values, _) => values.iter().map(|n| show_number(*n)).collect(),
            Vector::Object(_, values, _) => values.iter().map(show).collect(),
        },
        Value::Dictionary(dictionary) => {
            let entries = dictionary.entries.iter();
            let entries: Json = entries.map(|(k, v)| json!([show(k), show(v)])).collect();
            json!({ "$dictionary": entries })
        }
        Value::Reference(number) => json!({ "$reference": number }),
    }
}

fn show_pairs<'a>(pairs: impl Iterator<Item = (&'a str, &'a Value)>) -> Json {
    Json::Object(Map::from_iter(
        pairs.map(|(key, value)| (key.to_owned(), show(value))),
    ))
}

/// Whole numbers are shown without a fraction.
fn show_number(number: f64) -> Json {
    if number.fract() == 0.0 && number.abs() <= EXACT as f64 {
        #[allow(
            clippy::cast_possible_truncation,
            reason = "it is whole and within 2^53"
        )]
        return Json::from(number as i64);
    }
    Number::from_f64(number).map_or_else(|| json!({ "$number": number.to_string() }), Json::Number)
}
