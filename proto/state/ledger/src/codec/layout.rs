//! Encodings as tables: fields in their order, variants with their tags.

use super::{Coded, Error, Reader};

/// An enum whose variants are distinguished by a tag of one byte.
pub(crate) trait Tagged: Sized {
    /// The tags of its variants.
    const TAGS: &'static [u8];
    /// Writes the tag and the variant.
    fn put_tagged(&self, to: &mut Vec<u8>);
    /// Reads the variant with this tag, which has been read.
    fn take_tagged(tag: u8, from: &mut Reader<'_>) -> Result<Self, Error>;
}

impl<T: Tagged> Coded for T {
    fn put(&self, to: &mut Vec<u8>) {
        self.put_tagged(to);
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        let tag = from.u8()?;
        Self::take_tagged(tag, from)
    }
}

/// Implements [`Coded`] for structs and enums.
///
/// ```text
/// layout! {
///     struct Party { edge, publication, token: bytes(TOKEN_BYTES_MAX) }
///     enum Command {
///         0 => Propose(proposal),
///         2 => LockExpired { key, token },
///     }
///     enum Request {
///         13 => Void,
///         _ => Object(object::Request),
///     }
/// }
/// ```
///
/// A field is encoded as its type is, `bytes(MAX)` is a byte string, `several(MAX)` a list, and
/// `one_of(LIST)` a place in a list of names. The variants of an enum after `_` have the tags of
/// that enum, so no two of these may have the same tag, which is checked when this is compiled.
macro_rules! layout {
    () => {};
    (struct $name:ident {
        $($field:ident $(: $form:ident($arg:expr))?),* $(,)?
    } $($rest:tt)*) => {
        impl $crate::codec::Coded for $name {
            fn put(&self, to: &mut Vec<u8>) {
                $($crate::codec::layout::put!(to, &self.$field $(, $form($arg))?);)*
            }
            fn take(from: &mut $crate::codec::Reader<'_>) -> Result<Self, $crate::codec::Error> {
                Ok(Self {
                    $($field: $crate::codec::layout::take!(from, $field $(, $form($arg))?),)*
                })
            }
        }
        $crate::codec::layout! { $($rest)* }
    };
    (enum $name:ident {
        $($tag:literal => $variant:ident
            $({ $($field:ident $(: $form:ident($arg:expr))?),* $(,)? })?
            $(($only:ident $(: $only_form:ident($only_arg:expr))?))?,)*
        $(_ => $nested:ident($inner:ty),)*
    } $($rest:tt)*) => {
        impl $crate::codec::layout::Tagged for $name {
            const TAGS: &'static [u8] = &[$($tag),*];
            fn put_tagged(&self, to: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $({ $($field),* })? $(($only))? => {
                        to.push($tag);
                        $($($crate::codec::layout::put!(to, $field $(, $form($arg))?);)*)?
                        $($crate::codec::layout::put!(to, $only $(, $only_form($only_arg))?);)?
                    })*
                    $(Self::$nested(inner) => $crate::codec::Coded::put(inner, to),)*
                }
            }
            #[allow(unused_variables, reason = "variants without fields read nothing")]
            fn take_tagged(
                tag: u8,
                from: &mut $crate::codec::Reader<'_>,
            ) -> Result<Self, $crate::codec::Error> {
                Ok(match tag {
                    $($tag => Self::$variant
                        $({ $(
                            $field: $crate::codec::layout::take!(from, $field $(, $form($arg))?),
                        )* })?
                        $((
                            $crate::codec::layout::take!(from, $only $(, $only_form($only_arg))?)
                        ))?,)*
                    $(tag if <$inner as $crate::codec::layout::Tagged>::TAGS.contains(&tag) => {
                        let inner = $crate::codec::layout::Tagged::take_tagged(tag, from)?;
                        Self::$nested(inner)
                    })*
                    tag => {
                        return Err($crate::codec::Error::Tag { of: stringify!($name), tag });
                    }
                })
            }
        }
        const _: () = assert!(
            $crate::codec::layout::are_distinct(&[
                <$name as $crate::codec::layout::Tagged>::TAGS,
                $(<$inner as $crate::codec::layout::Tagged>::TAGS,)*
            ]),
            "two variants have the same tag"
        );
        $(impl From<$inner> for $name {
            fn from(inner: $inner) -> Self {
                Self::$nested(inner)
            }
        })*
        $crate::codec::layout! { $($rest)* }
    };
}
pub(crate) use layout;

/// Writes a field.
macro_rules! put {
    ($to:ident, $field:expr) => {
        $crate::codec::Coded::put($field, $to)
    };
    ($to:ident, $field:expr, bytes($max:expr)) => {
        $crate::codec::put_bytes($to, $field)
    };
    ($to:ident, $field:expr, several($max:expr)) => {
        $crate::codec::put_several($to, $field.iter())
    };
    ($to:ident, $field:expr, one_of($list:expr)) => {
        $to.push($crate::codec::place_in(&$list, $field))
    };
}
pub(crate) use put;

/// Reads a field.
macro_rules! take {
    ($from:ident, $field:ident) => {
        $crate::codec::Coded::take($from)?
    };
    ($from:ident, $field:ident, bytes($max:expr)) => {
        $from.bytes(stringify!($field), $max)?
    };
    ($from:ident, $field:ident, several($max:expr)) => {
        $from.several(stringify!($field), $max)?
    };
    ($from:ident, $field:ident, one_of($list:expr)) => {
        $from.one_of(stringify!($field), &$list)?
    };
}
pub(crate) use take;

/// Whether no tag is in two of the lists, or twice in one.
pub(crate) const fn are_distinct(lists: &[&[u8]]) -> bool {
    let mut seen = [false; 256];
    let mut list = 0;
    while list < lists.len() {
        let mut place = 0;
        while place < lists[list].len() {
            let tag = lists[list][place] as usize;
            if seen[tag] {
                return false;
            }
            seen[tag] = true;
            place += 1;
        }
        list += 1;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_that_is_used_twice_is_found() {
        assert!(are_distinct(&[&[1, 2], &[], &[0, 255]]));
        assert!(!are_distinct(&[&[1, 2], &[3, 1]]));
        assert!(!are_distinct(&[&[7, 7]]));
    }
}
