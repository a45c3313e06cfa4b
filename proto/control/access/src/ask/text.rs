//! Durations as webhooks write them.

use std::time::Duration;

use serde_json::Value;

/// Reads seconds, or a text such as `90s`, `5m` or `1h`.
pub(super) fn duration(value: &Value) -> Option<Duration> {
    let seconds = match value {
        Value::Number(seconds) => seconds.as_f64()?,
        Value::String(text) => {
            let text = text.trim();
            let digits = |c: char| c.is_ascii_digit() || c == '.';
            let unit = text.trim_start_matches(digits);
            let number: f64 = text.strip_suffix(unit)?.parse().ok()?;
            number
                * match unit.trim_start() {
                    "ms" => 1e-3,
                    "s" => 1.0,
                    "m" | "min" => 60.0,
                    "h" => 3600.0,
                    "d" => 86400.0,
                    _ => return None,
                }
        }
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => return None,
    };
    Duration::try_from_secs_f64(seconds).ok()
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
