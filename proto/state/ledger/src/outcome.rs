//! The terms in which every replicated type reports what it did.

use model::{EdgeLife, ObjectKey, StreamKey};

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome<A> {
    /// It was carried out, and there is nothing more to say.
    Done,
    /// Nothing happened, because this limit was reached. Its name is one of
    /// [`LIMIT_NAMES`](crate::limits::LIMIT_NAMES).
    Full(&'static str),
    /// An answer that only this type has.
    Answer(A),
}

impl<A> From<A> for Outcome<A> {
    fn from(answer: A) -> Self {
        Self::Answer(answer)
    }
}

/// Which edges are sent an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience<'a> {
    /// This one.
    Edge(&'a EdgeLife),
    /// All that have the object open.
    Object(&'a ObjectKey),
    /// All that follow the stream.
    Stream(&'a StreamKey),
    /// None: only origins act on it.
    Origins,
}
