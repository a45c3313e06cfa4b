//! The title of a broadcast.

use std::str::FromStr;

/// Characters of a title.
pub const TITLE_CHARS_MAX: usize = 200;

/// A valid title. An empty one stands for none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Title(String);

impl Title {
    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Title {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let breaks_line = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
        match text.contains(breaks_line) || text.chars().count() > TITLE_CHARS_MAX {
            true => Err(format!(
                "expected one line of at most {TITLE_CHARS_MAX} characters, without control characters"
            )),
            false => Ok(Self(text.to_owned())),
        }
    }
}
