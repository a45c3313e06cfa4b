//! Secrets that clients present.

use model::Secret;

/// A secret. It is never printed.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("{:?}", _0)]
pub struct Key(Secret);

impl Key {
    /// A key as an operator wrote it: spaces and line ends around it do not count.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self(text.trim_matches(is_around).into())
    }

    /// Whether there is nothing in it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.text().is_empty()
    }

    /// The secret, for a library that needs it.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        self.text().as_bytes()
    }

    /// The text, to compute what a client must answer.
    pub(crate) fn text(&self) -> &str {
        self.0.expose()
    }

    /// Whether a client presents this key. The time does not depend on where they differ.
    #[must_use]
    pub fn is(&self, presented: &str) -> bool {
        !self.is_empty() && self.0.is(presented.as_bytes())
    }
}

/// The keys in a file, one in each line. Empty lines and lines that begin with `#` do not count, nor does a
/// byte order mark.
#[must_use]
pub fn keys_in(text: &str) -> Vec<Key> {
    text.split(['\n', '\r'])
        .map(|line| line.trim_matches(is_around))
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(Key::new)
        .collect()
}

fn is_around(c: char) -> bool {
    c.is_whitespace() || c == '\u{feff}'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_people_save_it() {
        for text in [
            "k-1\nk-2\n",
            "\u{feff}k-1\r\nk-2",
            "# the team\n\n  k-1\t\r\r\nk-2 \n",
        ] {
            let keys = keys_in(text);
            assert_eq!(keys, [Key::new("k-1"), Key::new("k-2")], "{text:?}");
        }
        assert!(keys_in("\u{feff}\r\n# none\n").is_empty());
    }

    #[test]
    fn only_the_whole_key_is_right_and_it_is_not_printed() {
        let key = Key::new(" k-7Qm\n");
        assert!(key.is("k-7Qm"));
        for wrong in ["", "k-7Q", "k-7Qm0", "K-7Qm", " k-7Qm"] {
            assert!(!key.is(wrong), "{wrong:?}");
        }
        assert!(!Key::new("").is(""), "an empty key lets nobody in");
        assert_eq!(format!("{key:?}"), "***");
    }
}
