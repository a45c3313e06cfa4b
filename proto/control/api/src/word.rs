//! Fields whose value is one of a few words.

use std::borrow::Cow;
use std::marker::PhantomData;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An enum with a word for each variant. The macro `words!` implements it.
pub trait Words: Copy + 'static {
    /// The variants, in the order of the OpenAPI document.
    const ALL: &[Self];

    /// The word of a variant.
    fn word(self) -> &'static str;
}

/// A word of `E` in a response. A later release may send other words, which are kept as they are.
#[derive(derive_more::Debug)]
#[debug("{:?}", _0)]
pub struct Word<E>(Cow<'static, str>, PhantomData<E>);

/// Declares an enum that implements [`Words`], or implements it for an enum of another crate.
macro_rules! words {
    ($(#[$doc:meta])* pub enum $name:ident { $($(#[$about:meta])* $variant:ident = $word:literal),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$about])* #[doc = $word] $variant),*
        }
        $crate::word::words!(impl $name { $($variant = $word),* });
    };
    (impl $name:ty { $($variant:ident = $word:literal),* $(,)? }) => {
        impl $crate::word::Words for $name {
            const ALL: &[Self] = &[$(Self::$variant),*];

            fn word(self) -> &'static str {
                match self {
                    $(Self::$variant => $word),*
                }
            }
        }
    };
}
pub(crate) use words;

impl<E: Words> Word<E> {
    /// `None` for a word of a later release.
    #[must_use]
    pub fn known(&self) -> Option<E> {
        E::ALL.iter().copied().find(|it| self == it)
    }
}

impl<E> Word<E> {
    /// The word as it was sent.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl<E: Words> From<E> for Word<E> {
    fn from(variant: E) -> Self {
        Self(variant.word().into(), PhantomData)
    }
}

impl<E> From<String> for Word<E> {
    fn from(word: String) -> Self {
        Self(word.into(), PhantomData)
    }
}

impl<E: Words> PartialEq<E> for Word<E> {
    fn eq(&self, variant: &E) -> bool {
        self.0 == variant.word()
    }
}

impl<E> Clone for Word<E> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<E> Default for Word<E> {
    fn default() -> Self {
        Self(Cow::default(), PhantomData)
    }
}

impl<E> Serialize for Word<E> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.0)
    }
}

impl<'de, E> Deserialize<'de> for Word<E> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self(String::deserialize(from)?.into(), PhantomData))
    }
}

#[cfg(test)]
impl<E: Words> schemars::JsonSchema for Word<E> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        std::any::type_name::<Self>().into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        let words: Vec<_> = E::ALL.iter().map(|it| it.word()).collect();
        schemars::json_schema!({"type": "string", "enum": words})
    }
}
