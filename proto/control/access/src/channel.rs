//! Channels, as far as access is concerned: their names, and [which channel](owner) a stream belongs to.

use std::borrow::Borrow;
use std::str::FromStr;

use model::{InstanceName, StreamKey, VhostName};

use crate::Pattern;

/// The application of all channels.
pub const APP: &str = "live";

/// Characters of a name. The names of a channel's rules begin with it, and have at most 64.
const NAME_MAX: usize = 40;

/// The name of a channel. Its stream is `live/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
pub struct ChannelName(String);

/// Who may watch a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// The access rules decide.
    Public,
    /// Only viewers with one of the channel's links.
    Private,
}

/// Publishes that are renditions of other streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suffixes {
    /// The sources.
    pub of: Pattern,
    /// What the names of their renditions end with.
    pub suffixes: Vec<String>,
}

/// The channel that a stream belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The channel's name.
    pub name: ChannelName,
    /// The channel's visibility.
    pub visibility: Visibility,
    /// The stream is a published rendition of the channel's stream, and not that stream itself.
    pub is_rendition: bool,
}

/// The channel that the stream at `path` belongs to, as its own stream or as a published rendition. `visibility` looks up
/// a channel by its name. With `None` for `suffixes`, the rules for renditions are unknown, and any ending may be a suffix.
///
/// A name can fit several channels: `live/a_low` may be a channel and a rendition of `live/a`. A private channel wins then,
/// so that a second channel cannot open its media.
pub fn owner(
    path: &str,
    suffixes: Option<&[Suffixes]>,
    visibility: impl Fn(&str) -> Option<Visibility>,
) -> Option<Owner> {
    let name = path.strip_prefix(APP)?.strip_prefix('/')?;
    let by_rule = suffixes.unwrap_or_default().iter().flat_map(|rule| {
        rule.suffixes.iter().filter_map(|suffix| {
            let is_source = rule.of.has(path.strip_suffix(suffix.as_str())?);
            name.strip_suffix(suffix.as_str()).filter(|_| is_source)
        })
    });
    let guessed = with_suffixes(path).take_while(|_| suffixes.is_none());
    let candidates = std::iter::once(name)
        .chain(by_rule)
        .chain(guessed.map(|it| it.0));
    let known = candidates.filter_map(|it| Some((it, visibility(it).filter(|_| is_name(it))?)));
    let (found, visibility) = known.min_by_key(|(_, it)| *it == Visibility::Public)?;
    Some(Owner {
        name: ChannelName(found.to_owned()),
        visibility,
        is_rendition: found != name,
    })
}

/// Each way to read a path as the stream of a channel and a suffix.
pub fn with_suffixes(path: &str) -> impl Iterator<Item = (&str, &str)> {
    let name = path.strip_prefix(APP).and_then(|it| it.strip_prefix('/'));
    let name = name.unwrap_or_default();
    (1..name.len().min(NAME_MAX + 1)).filter_map(|length| name.split_at_checked(length))
}

impl ChannelName {
    /// The name that a channel of this stream would have. `None` if no channel can have the stream.
    #[must_use]
    pub fn of(stream: &StreamKey) -> Option<Self> {
        let at = &stream.at;
        let is_plain = at.vhost == VhostName::default_vhost()
            && at.instance == InstanceName::default_instance();
        is_plain.then(|| Self::at(&stream.path()))?
    }

    /// The same for the path of a stream.
    #[must_use]
    pub fn at(path: &str) -> Option<Self> {
        Some(owner(path, Some(&[]), |_| Some(Visibility::Public))?.name)
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The path of its stream.
    #[must_use]
    pub fn path(&self) -> String {
        format!("{APP}/{}", self.0)
    }

    /// Its stream.
    #[must_use]
    pub fn stream(&self) -> StreamKey {
        match StreamKey::at_path(VhostName::default_vhost(), &self.path()) {
            Ok(stream) => stream,
            Err(_) => unreachable!("the name of a channel is a valid name of a stream"),
        }
    }
}

impl FromStr for ChannelName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        is_name(text).then(|| Self(text.to_owned())).ok_or(
            "expected a name such as main: up to 40 of a-z, A-Z, 0-9, - and _, with a letter or digit first",
        )
    }
}

impl Borrow<str> for ChannelName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    text.len() <= NAME_MAX
        && text.bytes().all(is_allowed)
        && text.starts_with(|it: char| it.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn a_stream_belongs_to_its_own_channel_or_to_that_of_its_source() {
        let rules = [Suffixes {
            of: "live/a*".parse().unwrap(),
            suffixes: vec!["_low".to_owned()],
        }];
        let visibility = |name: &str| match name {
            "a" | "ab_low" | "b" => Some(Visibility::Private),
            "ab" | "a_low" | "ac" | "ac_low" | "ad" => Some(Visibility::Public),
            _ => None,
        };
        for (path, suffixes, expected) in [
            ("live/a", Some(&rules[..]), Some(("a", false))),
            ("live/ad_low", Some(&rules), Some(("ad", true))),
            ("live/a_low", Some(&rules), Some(("a", true))),
            ("live/ab_low", Some(&rules), Some(("ab_low", false))),
            ("live/ac_low", Some(&rules), Some(("ac_low", false))),
            ("live/b_low", Some(&rules), None),
            ("live/b_low", None, Some(("b", true))),
            ("live/a/b", Some(&rules), None),
            ("live2/a", None, None),
        ] {
            let found = owner(path, suffixes, visibility);
            let found = found.as_ref().map(|it| (it.name.as_str(), it.is_rendition));
            assert_eq!(found, expected, "{path}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(56), ..ProptestConfig::default() })]

        #[test]
        fn a_name_has_one_stream(text in "[a-zA-Z0-9_.:/ -]{0,6}|[a-z0-9]{38,42}") {
            if let Ok(name) = text.parse::<ChannelName>() {
                let stream = crate::spelling::canonical(name.stream());
                prop_assert_eq!(stream.path(), name.path());
                prop_assert_eq!(ChannelName::of(&stream), Some(name));
            }
        }
    }
}
