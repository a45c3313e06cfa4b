//! Durations and sizes with units: `5s`, `250ms`, `4MiB`.

use std::fmt;
use std::time::Duration;

use serde::de::{Error, Unexpected, Visitor};

const EXPECTED_DURATION: &str = "a duration with a unit, such as 250ms, 5s, 2m or 1h";
const EXPECTED_DURATION_OR_OFF: &str =
    "a duration with a unit, such as 250ms, 5s, 2m or 1h, or off";
const EXPECTED_BYTES: &str = "a size such as 65536, 256KiB, 4MiB or 1GB";

/// Reads `250ms`, `5s`, `1.5s`, `2m`, `1h 30m`, `3d`, and `0`, which needs no unit.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // A capital M would mean months, but is more likely a mistyped minute.
    if text.contains('M') {
        return None;
    }
    // Timers resolve nothing finer than a microsecond. The bound keeps a sum with an `Instant` from overflowing.
    let micros = humantime::parse_duration(text).ok()?.as_micros();
    Some(Duration::from_micros(micros.try_into().ok()?))
}

/// What [`parse_retention`] expects.
pub const EXPECTED_RETENTION: &str =
    "a duration such as 12h or 90d; m could mean minutes or months, so write 6min or 6months";

/// As [`parse_duration`], for a time after which data is deleted. Refuses the unit `m`: an operator who means months would lose the
/// data within minutes.
pub fn parse_retention(text: &str) -> Option<Duration> {
    let mut units = text.split(|letter: char| !letter.is_alphabetic());
    parse_duration(text).filter(|_| units.all(|unit| unit != "m"))
}

/// Writes a duration so that [`parse_retention`] reads the same one.
pub fn format_retention(duration: Duration) -> String {
    const MONTH_SECONDS: u64 = 2_630_016;
    let months = duration.as_secs() / MONTH_SECONDS;
    if months > 0 && duration == Duration::from_secs(months * MONTH_SECONDS) {
        return format!("{months}months");
    }
    let text = format_duration(duration);
    if text.ends_with('m') {
        text + "in"
    } else {
        text
    }
}

/// Writes a duration so that [`parse_duration`] reads the same one.
pub fn format_duration(duration: Duration) -> String {
    let micros = duration.as_micros();
    if micros == 0 {
        return "0s".into();
    }
    let units: [(u128, &str); 4] = [
        (3_600_000_000, "h"),
        (60_000_000, "m"),
        (1_000_000, "s"),
        (1_000, "ms"),
    ];
    units
        .iter()
        .find(|(size, _)| micros.is_multiple_of(*size))
        .map_or_else(
            || format!("{micros}us"),
            |(size, unit)| format!("{}{unit}", micros / size),
        )
}

/// Reads `65536`, `256KiB`, `1.5GB`, `2TiB`. `KiB` is 1024 bytes, `KB` (or `kB`) 1000.
pub fn parse_bytes(text: &str) -> Option<u64> {
    parse_size::parse_size(text.trim()).ok()
}

/// Writes a size so that [`parse_bytes`] reads the same one.
pub fn format_bytes(bytes: u64) -> String {
    let units: [(u64, &str); 4] = [
        (1 << 40, "TiB"),
        (1 << 30, "GiB"),
        (1 << 20, "MiB"),
        (1 << 10, "KiB"),
    ];
    units
        .iter()
        .find(|(size, _)| bytes != 0 && bytes.is_multiple_of(*size))
        .map_or_else(
            || bytes.to_string(),
            |(size, unit)| format!("{}{unit}", bytes / size),
        )
}

/// `#[serde(with = "node::config::duration")]` for a `Duration` written as `5s`.
pub mod duration {
    use std::time::Duration;

    use serde::{Deserializer, Serialize, Serializer};

    /// Writes `5s`.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
        super::format_duration(*duration).serialize(to)
    }

    /// Reads `5s`.
    ///
    /// # Errors
    /// Anything that is no duration.
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        from.deserialize_str(super::Text {
            expected: super::EXPECTED_DURATION,
            parse: super::parse_duration,
        })
    }
}

/// `#[serde(with = "node::config::retention")]` for a `Duration` after which data is deleted. See [`parse_retention`].
pub mod retention {
    use std::time::Duration;

    use serde::{Deserializer, Serialize, Serializer};

    /// Writes `5min`.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
        super::format_retention(*duration).serialize(to)
    }

    /// Reads `5min`.
    ///
    /// # Errors
    /// Anything that is no duration, or has the unit `m`.
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        super::parsed(from, super::EXPECTED_RETENTION, super::parse_retention)
    }
}

/// `#[serde(with = "node::config::duration_option")]` for an `Option<Duration>`, where `off` means
/// none.
pub mod duration_option {
    use std::time::Duration;

    use serde::{Deserializer, Serialize, Serializer};

    /// Writes `5s` or `off`.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(duration: &Option<Duration>, to: S) -> Result<S::Ok, S::Error> {
        duration
            .map_or_else(|| "off".into(), super::format_duration)
            .serialize(to)
    }

    /// Reads `5s` or `off`.
    ///
    /// # Errors
    /// Anything that is neither.
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
        from.deserialize_str(super::Text {
            expected: super::EXPECTED_DURATION_OR_OFF,
            parse: |text| {
                if text == "off" {
                    Some(None)
                } else {
                    super::parse_duration(text).map(Some)
                }
            },
        })
    }
}

/// Reads a text with `parse`. The error says what is expected.
///
/// # Errors
/// Anything that `parse` refuses.
pub fn parsed<'de, V, D: serde::Deserializer<'de>>(
    from: D,
    expected: &'static str,
    parse: fn(&str) -> Option<V>,
) -> Result<V, D::Error> {
    from.deserialize_str(Text { expected, parse })
}

struct Text<V> {
    expected: &'static str,
    parse: fn(&str) -> Option<V>,
}

impl<V> Visitor<'_> for Text<V> {
    type Value = V;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<V, E> {
        (self.parse)(text).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}

/// `#[serde(with = "node::config::bytes")]` for a size in any unsigned integer, written as `4MiB`
/// or as a plain number.
pub mod bytes {
    use std::fmt;
    use std::marker::PhantomData;

    use serde::de::{Deserializer, Error, Unexpected, Visitor};
    use serde::{Serialize, Serializer};

    /// Writes `4MiB`.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<N, S>(size: &N, to: S) -> Result<S::Ok, S::Error>
    where
        N: Copy + TryInto<u64>,
        S: Serializer,
    {
        let size: u64 = (*size).try_into().unwrap_or(u64::MAX);
        super::format_bytes(size).serialize(to)
    }

    /// Reads `4MiB` or a plain number.
    ///
    /// # Errors
    /// A text that is no size, or a size that the field cannot hold.
    pub fn deserialize<'de, N, D>(from: D) -> Result<N, D::Error>
    where
        N: TryFrom<u64>,
        D: Deserializer<'de>,
    {
        from.deserialize_any(Size(PhantomData))
    }

    struct Size<N>(PhantomData<N>);

    impl<N: TryFrom<u64>> Visitor<'_> for Size<N> {
        type Value = N;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(super::EXPECTED_BYTES)
        }

        fn visit_u64<E: Error>(self, size: u64) -> Result<N, E> {
            N::try_from(size).map_err(|_| E::invalid_value(Unexpected::Unsigned(size), &self))
        }

        fn visit_i64<E: Error>(self, size: i64) -> Result<N, E> {
            u64::try_from(size)
                .map_err(|_| E::invalid_value(Unexpected::Signed(size), &self))
                .and_then(|size| self.visit_u64(size))
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<N, E> {
            super::parse_bytes(text)
                .and_then(|size| N::try_from(size).ok())
                .ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
        }
    }
}
