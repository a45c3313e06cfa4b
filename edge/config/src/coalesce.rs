//! When media leaves for viewers, or for an origin.

use std::time::Duration;

use node::config::{format_duration, parse_duration, parsed};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// What frames of a stream wait for, so that several leave in one system call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Coalesce {
    /// The next picture, for up to [`SOUND_WAIT`](relay::limits::SOUND_WAIT). Pictures leave at once.
    #[display("{PICTURE}")]
    Picture,
    /// This time. 0 sends everything at once.
    #[display("{}", format_duration(*_0))]
    Time(Duration),
}

impl Coalesce {
    /// The time, if it is one.
    pub const fn time(self) -> Option<Duration> {
        match self {
            Self::Picture => None,
            Self::Time(time) => Some(time),
        }
    }
}

const PICTURE: &str = "picture";

const EXPECTED: &str = "\"picture\", or a duration with a unit, such as 20ms";

impl Serialize for Coalesce {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Coalesce {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        parsed(from, EXPECTED, |text| {
            if text.eq_ignore_ascii_case(PICTURE) {
                Some(Self::Picture)
            } else {
                parse_duration(text).map(Self::Time)
            }
        })
    }
}
