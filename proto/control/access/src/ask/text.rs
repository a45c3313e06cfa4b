//! Durations as webhooks write them.

use std::time::Duration;

use serde_json::Value;

/// Reads seconds, or a text such as `90s`, `5m` or `1h`.
pub(super) fn duration(value: &Value) -> Option<Duration> {
    match value {
        Value::Number(seconds) => Duration::try_from_secs_f64(seconds.as_f64()?).ok(),
        Value::String(text) => humantime::parse_duration(text).ok(),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_seconds_or_have_a_unit() {
        for (value, expected) in [
            (Value::from(90), Some(90_000)),
            (Value::from("90s"), Some(90_000)),
            (Value::from(" 1.5 h "), Some(5_400_000)),
            (Value::from("250ms"), Some(250)),
            (Value::from("2d"), Some(172_800_000)),
            (Value::from("90"), None),
            (Value::from("s"), None),
            (Value::from("-5s"), None),
            (Value::from("é"), None),
            (Value::from(-5), None),
            (Value::from(1e300), None),
            (Value::from(true), None),
        ] {
            let expected = expected.map(Duration::from_millis);
            assert_eq!(duration(&value), expected, "{value}");
        }
    }
}
