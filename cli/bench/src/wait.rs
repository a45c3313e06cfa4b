//! What messages wait for before a server sends them.

use std::fmt;
use std::str::FromStr;

/// A setting of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// The next picture.
    Picture,
    /// Milliseconds.
    Ms(u64),
    /// Milliseconds, at the publisher's edge.
    AtPublisher(u64),
}

/// Precedes the time of [`Wait::AtPublisher`].
const AT_PUBLISHER: &str = "publish:";

/// What is collected may reach the players' edge in several messages, which it joins again in this time.
const REJOIN_MS: u64 = 3;

impl Wait {
    /// `publish.coalesce` and `play.coalesce` in milliseconds, unless they are the default.
    pub(super) fn settings(self) -> (Option<u64>, Option<u64>) {
        match self {
            Self::Picture => (None, None),
            Self::Ms(ms) => (None, Some(ms)),
            Self::AtPublisher(ms) => (Some(ms.saturating_sub(REJOIN_MS)), Some(ms.min(REJOIN_MS))),
        }
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Picture => f.pad("picture"),
            Self::Ms(ms) => f.pad(&format!("{ms}ms")),
            Self::AtPublisher(ms) => f.pad(&format!("{AT_PUBLISHER}{ms}ms")),
        }
    }
}

impl FromStr for Wait {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "picture" {
            return Ok(Self::Picture);
        }
        let ms = text.strip_suffix("ms").unwrap_or(text);
        let wait = match ms.strip_prefix(AT_PUBLISHER) {
            Some(ms) => ms.parse().map(Self::AtPublisher),
            None => ms.parse().map(Self::Ms),
        };
        wait.map_err(|_| format!("expected picture, milliseconds, or {AT_PUBLISHER}MILLISECONDS"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_read_as_it_is_written() {
        for text in ["picture", "0ms", "350ms", "publish:350ms"] {
            assert_eq!(text.parse::<Wait>().unwrap().to_string(), text);
        }
        assert_eq!("20".parse(), Ok(Wait::Ms(20)));
        assert!("soon".parse::<Wait>().is_err());
    }
}
