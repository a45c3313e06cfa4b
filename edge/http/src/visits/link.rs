//! How a request finds its visit.

use std::hash::{BuildHasher as _, Hash as _, Hasher as _, RandomState};
use std::sync::LazyLock;

/// The part of a request that its visit is found by.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Link {
    /// Everybody may play the stream, so neither the query nor the page is compared.
    Open,
    /// The keys, tokens and `Authorization`, if the rules alone have allowed the visit.
    Credentials(Digest),
    /// A hash of the valid credentials, which is known only after the gate has admitted the request.
    Valid(access::issued::Hash),
    /// The whole query and `Authorization`. The webhook and scripts read all of it, and quotas count each URL.
    Url(Digest),
}

/// A keyed hash of 128 bits. Neither the key nor a digest leaves the process, so a client cannot search for a collision.
/// Every request needs a digest, and SHA-256 is slow on processors without instructions for it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Digest(u128);

static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);

impl Digest {
    /// The digest of the header `Authorization` and of parameters of the query.
    pub(super) fn of<'a>(authorization: &[u8], parameters: impl Iterator<Item = &'a str>) -> Self {
        let mut hasher = KEY.build_hasher();
        authorization.hash(&mut hasher);
        parameters.for_each(|parameter| parameter.hash(&mut hasher));
        // The state of the hasher is wider than its output, so a longer input gives 64 independent bits.
        let low = hasher.finish();
        hasher.write_u8(0);
        Self(u128::from(hasher.finish()) << 64 | u128::from(low))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_texts_in_the_same_places_have_the_same_digest() {
        let requests: [(&str, &[&str]); 8] = [
            ("", &[]),
            ("ab", &[]),
            ("", &["ab"]),
            ("", &["ac"]),
            ("a", &["b"]),
            ("b", &["a"]),
            ("", &["a", "b"]),
            ("", &["b", "a"]),
        ];
        let digest =
            |(header, query): (&str, &[&str])| Digest::of(header.as_bytes(), query.iter().copied());
        // A player's connections may be on different threads.
        let others = std::thread::spawn(move || requests.map(digest))
            .join()
            .unwrap();
        for one in requests {
            for (other, known) in requests.into_iter().zip(others) {
                assert_eq!(digest(one) == known, one == other, "{one:?}, {other:?}");
            }
        }
    }
}
