//! Secrets: passwords, keys, tokens, and URLs that may contain them.
//!
//! A [`Secret`] is made where its text is parsed, and cannot be printed. A [`Redactor`] is the second line of defence, for
//! the output of other programs. [`is_plain_name`] and [`is_plain_value`] decide whether an error may quote input that
//! could not be parsed.

mod redactor;

use std::fmt;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use subtle::ConstantTimeEq as _;

pub use redactor::Redactor;

/// The text that replaces a secret.
pub const REDACTED: &str = "***";

/// A secret text. It has no `Display`, and `Debug` and `Serialize` write `***`; only [`Secret::expose`] returns it.
///
/// ```compile_fail
/// let _ = format!("{}", selvage_model::Secret::new("hunter2"));
/// ```
#[derive(Clone, Default, PartialEq, Eq, derive_more::Debug, derive_more::From)]
#[debug("{REDACTED}")]
pub struct Secret(String);

impl Secret {
    /// What a deserializer reports as expected if a secret has the wrong type. Configurations recognize secret keys by it.
    pub const EXPECTED: &str = "a secret text";

    /// Wraps a secret.
    #[must_use]
    pub fn new(secret: impl Into<String>) -> Self {
        Self(secret.into())
    }

    /// Compares the secret with a presented one, in constant time.
    #[must_use]
    pub fn is(&self, presented: &[u8]) -> bool {
        self.0.as_bytes().ct_eq(presented).into()
    }

    /// The secret itself. Callers must not log it.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// `#[serde(serialize_with = "Secret::store")]` writes the secret itself, for the Raft log and for links.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn store<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.0)
    }

    /// Like [`Self::store`], for a list.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn store_all<S: Serializer>(secrets: &[Self], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(secrets.iter().map(Self::expose))
    }
}

impl From<&str> for Secret {
    fn from(secret: &str) -> Self {
        Self::new(secret)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(REDACTED)
    }
}

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Secret;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(Secret::EXPECTED)
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Secret, E> {
                Ok(Secret::new(text))
            }
        }
        from.deserialize_string(Text)
    }
}

/// Whether an unknown name of a key or a field may be quoted: it is made of a few words, as `key_fiel` and `streamKey` are.
#[must_use]
pub fn is_plain_name(name: &str) -> bool {
    let is_word = |word: &str| {
        let letters = word.trim_end_matches(|it: char| it.is_ascii_digit());
        letters.len() <= 14
            && word.len() - letters.len() <= 1
            && letters.bytes().all(|it| it.is_ascii_alphabetic())
    };
    let mut words = name.split(['_', '-']);
    words.clone().count() <= 4 && words.all(is_word)
}

/// Whether a refused value of a setting that holds no secret may be quoted. A typing error can move a secret to any setting,
/// so this is true only for short values such as `soon`, `4 MB/s` and `10.0.0.0/33`.
#[must_use]
pub fn is_plain_value(value: &str) -> bool {
    let is_usual = |it: char| it.is_ascii_alphanumeric() || " ._:/*-[]".contains(it);
    // Words, numbers and numbers with a unit, but no random mixture.
    let is_simple = |word: &str| {
        let unit = word.trim_start_matches(|it: char| it.is_ascii_digit());
        is_plain_name(unit)
    };
    let mut words = value.split(|it: char| !it.is_ascii_alphanumeric());
    value.len() <= 22
        && value.chars().all(is_usual)
        && value.matches(' ').count() <= 1
        && value.matches('-').count() <= 2
        && !value.contains("://")
        && words.all(is_simple)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_quote_typing_errors_and_nothing_like_a_key() {
        for name in ["key_fiel", "streamKey", "http2", "guesses-per-second"] {
            assert!(is_plain_name(name), "{name}");
        }
        for value in ["", "soon", "4 MB/s", "10.0.0.0/33", "[::1]:x", "live/*a"] {
            assert!(is_plain_value(value), "{value}");
        }
        for secret in [
            "abcd-efgh-ijkl-mnop-qrst",
            "live_1234_a8Fk2",
            "s3cret",
            "correct horse staple",
            "rtmp://a/b/c",
            "a=b",
            "a\nb",
        ] {
            assert!(!is_plain_name(secret), "{secret}");
            assert!(!is_plain_value(secret), "{secret}");
        }
    }
}
