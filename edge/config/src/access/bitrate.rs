//! Bits per second, as encoders write them.

use std::fmt;

use node::config::parsed;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Bits per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bitrate(pub u64);

const EXPECTED: &str = "bits per second, such as \"6000k\" or \"8M\"";

impl Bitrate {
    fn parse(text: &str) -> Option<Self> {
        jobs::ladder::bits_per_second(text).map(Self)
    }
}

impl fmt::Display for Bitrate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            bits if bits.is_multiple_of(1_000_000) => write!(f, "{}M", bits / 1_000_000),
            bits if bits.is_multiple_of(1_000) => write!(f, "{}k", bits / 1_000),
            bits => write!(f, "{bits}"),
        }
    }
}

impl Serialize for Bitrate {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Bitrate {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        parsed(from, EXPECTED, Self::parse)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bitrate_is_read_as_encoders_write_it() {
        for (text, bits) in [
            ("6000k", Some(6_000_000)),
            ("8M", Some(8_000_000)),
            ("2.5m", Some(2_500_000)),
            (" 8 Mbit/s ", Some(8_000_000)),
            ("4500 kbps", Some(4_500_000)),
            ("800000", Some(800_000)),
            ("0", None),
            ("", None),
            ("k", None),
            ("-8M", None),
            ("8 MB", None),
            ("99999999999999999999M", None),
        ] {
            assert_eq!(Bitrate::parse(text).map(|it| it.0), bits, "{text:?}");
            if let Some(bits) = bits {
                let again = Bitrate::parse(&Bitrate(bits).to_string());
                assert_eq!(again, Some(Bitrate(bits)));
            }
        }
    }
}
