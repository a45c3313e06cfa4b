//! Times as back ends write and read them.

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

/// Writes a time since 1970 as ISO 8601 has it: `2021-05-12T13:45:00.000Z`.
pub(super) fn iso8601(now: Duration) -> String {
    let (seconds, millis) = (now.as_secs(), now.subsec_millis());
    let (mut days, rest) = (seconds / 86400, seconds % 86400);
    let is_leap = |year: u64| {
        year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
    };
    let mut year = 1970;
    loop {
        let length = if is_leap(year) { 366 } else { 365 };
        // Clocks that are set to the distant future must not keep us busy.
        if days < length || year == 9999 {
            break;
        }
        days -= length;
        year += 1;
    }
    let february = if is_leap(year) { 29 } else { 28 };
    let mut month = 1;
    for length in [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30] {
        if days < length {
            break;
        }
        days -= length;
        month += 1;
    }
    let (hours, minutes, seconds) = (rest / 3600, rest / 60 % 60, rest % 60);
    format!(
        "{year}-{month:02}-{:02}T{hours:02}:{minutes:02}:{seconds:02}.{millis:03}Z",
        days + 1
    )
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

    #[test]
    fn times_are_written_as_the_calendar_has_them() {
        for (seconds, expected) in [
            (0, "1970-01-01T00:00:00.007Z"),
            (951_782_400, "2000-02-29T00:00:00.007Z"),
            (1_620_827_100, "2021-05-12T13:45:00.007Z"),
            (4_107_542_399, "2100-02-28T23:59:59.007Z"),
            (4_107_542_400, "2100-03-01T00:00:00.007Z"),
            (1_735_689_599, "2024-12-31T23:59:59.007Z"),
        ] {
            assert_eq!(iso8601(Duration::new(seconds, 7_000_000)), expected);
        }
        let _ = iso8601(Duration::MAX);
    }
}
