//! Reads JSON from the command line as AMF values.

use amf::Value;
use amf::json::EXACT;
pub(crate) use amf::json::show;
use serde_json::Value as Json;

/// Parses a value from the command line.
pub(crate) fn parse(text: &str) -> Result<Value, String> {
    let value = serde_json::from_str(text).map_err(|error| {
        format!("'{text}' is not JSON ({error}); a text needs quotes: '\"{text}\"'")
    })?;
    if let Some(number) = inexact(text) {
        return Err(format!(
            "{number} would be rounded: numbers here are exact up to 2^53, which is {EXACT}; \
             write it as a text: '\"{number}\"'"
        ));
    }
    Ok(to_amf(value))
}

/// The first integer in a JSON text that AMF would round. It is found in the text, because the JSON
/// parser rounds integers of more than 64 bits.
fn inexact(json: &str) -> Option<&str> {
    // Only outside of strings, which may contain escaped quotation marks.
    let mut in_string = false;
    let mut escaped = false;
    let plain = json.split(|c: char| {
        let was_string = in_string;
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = in_string,
            '"' => in_string = !in_string,
            _ => {}
        }
        was_string || !(c.is_ascii_digit() || "+-.eE".contains(c))
    });
    let mut numbers =
        plain.filter(|text| text.starts_with(|c: char| c == '-' || c.is_ascii_digit()));
    numbers.find(|number| {
        let digits = number.trim_start_matches('-');
        let whole = digits.bytes().all(|byte| byte.is_ascii_digit());
        whole && digits.parse::<u64>().map_or(true, |number| number > EXACT)
    })
}

fn to_amf(json: Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(bool) => bool.into(),
        Json::Number(number) => number.as_f64().unwrap_or(f64::NAN).into(),
        Json::String(text) => text.into(),
        Json::Array(values) => Value::array(values.into_iter().map(to_amf)),
        Json::Object(pairs) => Value::object(pairs.into_iter().map(|(k, v)| (k, to_amf(v)))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_values_are_preserved() {
        for text in [
            "1",
            "-0.5",
            "true",
            "\"a\"",
            "[1,\"b\"]",
            "{\"k\":{\"l\":null}}",
        ] {
            assert_eq!(show(&parse(text).unwrap()).to_string(), text);
        }
        let error = parse("amy").unwrap_err();
        assert!(error.contains("'\"amy\"'"), "{error}");
    }

    #[test]
    fn integers_that_would_be_rounded_are_refused() {
        let exact = ["9007199254740992", "-9007199254740992", "1e300", "0.1"];
        for text in exact
            .into_iter()
            .chain(["\"9007199254740993\"", r#"["\"", 1]"#])
        {
            assert!(parse(text).is_ok(), "{text}");
        }
        for (text, number) in [
            ("9007199254740993", "9007199254740993"),
            ("-9007199254740993", "-9007199254740993"),
            (
                "[1, 123456789012345678901234567890]",
                "123456789012345678901234567890",
            ),
            (r#"{"a\"": 18014398509481984}"#, "18014398509481984"),
        ] {
            let refused = parse(text).unwrap_err();
            assert!(refused.starts_with(number), "{refused}");
        }
    }

    #[test]
    fn values_that_json_does_not_support_name_their_type() {
        let date = Value::Date {
            millis: 5.0,
            zone: 0,
        };
        assert_eq!(show(&date).to_string(), "{\"$date\":5}");
        assert_eq!(show(&f64::NAN.into()).to_string(), "{\"$number\":\"NaN\"}");
        let bytes = Value::ByteArray(vec![1, 255].into());
        assert_eq!(show(&bytes).to_string(), "{\"$bytes\":\"01ff\"}");
    }
}
