//! Values that are checked when they are read.
//!
//! Each `Deserialize` passes on the error of its deserializer, because that is how serde reports a missing field.

use std::collections::BTreeMap;
use std::fmt;

use model::Secret;
use serde::de::{self, Error as _, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use crate::Words;

/// A text that is not empty.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Text(pub String);

/// A [`Text`] that must stay out of logs.
#[derive(Clone, Debug, Serialize)]
pub struct SecretText(#[serde(serialize_with = "Secret::store")] pub Secret);

/// The secret of a key, if the operator brings one.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OwnSecret(pub SecretText);

/// A whole number from `MIN` to `MAX`.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Number<const MIN: u64, const MAX: u64>(pub u64);

/// A duration of at least a second.
pub type Seconds = Number<1, { u32::MAX as u64 }>;

/// One of the words of `E`.
#[derive(Clone, Copy, Debug)]
pub struct Choice<E>(pub E);

/// What a key allows: at least one word such as `publish`.
#[derive(Clone, Debug, Serialize)]
pub struct Verbs(pub Vec<String>);

/// An object whose values are texts, which may be empty.
#[derive(Debug, Default, Serialize)]
pub struct Texts(pub BTreeMap<String, String>);

/// A duration in a request. The API takes up to 136 years, and the cluster keeps nothing for more than 100.
#[must_use]
pub fn duration(seconds: u64) -> u32 {
    seconds.try_into().unwrap_or(u32::MAX)
}

impl Text {
    /// `None` for an absent or empty text.
    #[must_use]
    pub fn given(text: Option<&str>) -> Option<Self> {
        text.and_then(crate::some).map(Self::from)
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl From<String> for SecretText {
    fn from(text: String) -> Self {
        Self(Secret::new(text))
    }
}

impl Verbs {
    /// From words that are separated by commas or spaces. `None` for an empty text.
    #[must_use]
    pub fn split(text: &str) -> Option<Self> {
        let words = text.split([',', ' ']).filter(|word| !word.is_empty());
        (!text.is_empty()).then(|| Self(words.map(str::to_ascii_lowercase).collect()))
    }

    fn known() -> Vec<&'static str> {
        messages::access::verbs(messages::access::ALL_VERBS).collect()
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = Self::given(Value::deserialize(from)?.as_str());
        text.ok_or_else(|| D::Error::custom("expected a text that is not empty"))
    }
}

impl<'de> Deserialize<'de> for SecretText {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Text::deserialize(from)?.0.into())
    }
}

impl<'de, const MIN: u64, const MAX: u64> Deserialize<'de> for Number<MIN, MAX> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_u64(Range(MIN, MAX)).map(Self)
    }
}

/// Accepts the numbers from the first to the second.
struct Range(u64, u64);

impl Visitor<'_> for Range {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a whole number from {} to {}", self.0, self.1)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<u64, E> {
        match (self.0..=self.1).contains(&number) {
            true => Ok(number),
            false => Err(E::invalid_value(Unexpected::Other("number"), &self)),
        }
    }
}

impl<E: Words> Serialize for Choice<E> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.0.word())
    }
}

impl<'de, E: Words> Deserialize<'de> for Choice<E> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let words: Vec<_> = E::ALL.iter().map(|it| it.word()).collect();
        let found = position(
            Value::deserialize(from)?.as_str().unwrap_or_default(),
            &words,
        );
        found.map(|at| Self(E::ALL[at])).map_err(D::Error::custom)
    }
}

/// The error lists the words.
fn position(given: &str, words: &[&str]) -> Result<usize, String> {
    words.iter().position(|it| *it == given).ok_or_else(|| {
        let (last, others) = words.split_last().unwrap_or((&"", &[]));
        format!("expected {} or {last}", others.join(", "))
    })
}

impl<'de> Deserialize<'de> for Verbs {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (given, known) = (
            Vec::<String>::deserialize(&Value::deserialize(from)?).unwrap_or_default(),
            Self::known(),
        );
        match !given.is_empty() && given.iter().all(|it| known.contains(&it.as_str())) {
            true => Ok(Self(given)),
            false => Err(D::Error::custom(format_args!(
                "expected a list of {}",
                known.join(", ")
            ))),
        }
    }
}

impl<'de> Deserialize<'de> for Texts {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let texts = BTreeMap::deserialize(&Value::deserialize(from)?).map(Self);
        texts.map_err(|_| D::Error::custom("expected an object whose values are texts"))
    }
}

/// Implements `JsonSchema` by a schema that is written out.
#[cfg(test)]
macro_rules! schema {
    ($name:ty $([$($generics:tt)*])?, $schema:tt) => {
        impl<$($($generics)*)?> schemars::JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                std::any::type_name::<Self>().into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!($schema)
            }
        }
    };
}

#[cfg(test)]
mod schemas {
    use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

    use super::*;

    schema!(Text, {"type": "string", "minLength": 1});
    schema!(SecretText, {"type": "string", "minLength": 1});
    schema!(Number<MIN, MAX> [const MIN: u64, const MAX: u64], {"type": "integer", "minimum": MIN, "maximum": MAX});
    schema!(Choice<E> [E: Words], {"type": "string", "enum": Vec::from_iter(E::ALL.iter().map(|it| it.word()))});
    schema!(Verbs, {"type": "array", "items": {"type": "string", "enum": Verbs::known()}, "minItems": 1});
    schema!(Texts, {"type": "object", "additionalProperties": {"type": "string"}});

    /// The only input with a named schema.
    impl JsonSchema for OwnSecret {
        fn schema_name() -> std::borrow::Cow<'static, str> {
            "OwnSecret".into()
        }

        fn json_schema(generator: &mut SchemaGenerator) -> Schema {
            let text = "Used instead of a random secret. At most 1,024 bytes, without spaces and characters that are special in URLs.";
            let schema = json_schema!({"type": "string", "description": text, "minLength": 1});
            generator
                .definitions_mut()
                .insert("OwnSecret".to_owned(), schema.into());
            Schema::new_ref("#/components/schemas/OwnSecret".to_owned())
        }
    }
}
