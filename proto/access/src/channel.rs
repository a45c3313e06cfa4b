//! Channels, as far as access is concerned: their names, and the issued keys that stand for them.
//!
//! Everything that an edge must know to protect a channel is an [issued key](crate::issued) with a reserved name. So it reaches
//! the edges as keys do, also through an origin of 0.3.0, and a change is confirmed by every edge.

use std::fmt;
use std::str::FromStr;

use model::{InstanceName, StreamKey, VhostName};

/// The application of all channels.
const APP: &str = "live";

/// The name of a channel. Its stream is `live/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChannelName(String);

/// What a key with a reserved name stands for. Operators cannot choose such names, which contain a colon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role<'a> {
    /// The channel exists. Nobody has this key's secret; its hash changes whenever the texts or the poster have changed.
    Revision,
    /// The channel is private. Nobody has this key's secret.
    Private,
    /// The share link with this ID.
    Link(&'a str),
    /// An operator's preview, with its ID.
    Preview(&'a str),
}

impl ChannelName {
    /// Characters of a name. The names of a channel's rules begin with it, and have at most 64.
    pub(crate) const MAX: usize = 40;

    /// A path without the application of channels; `None` in another application.
    pub(crate) fn rest_of(path: &str) -> Option<&str> {
        path.strip_prefix(APP)?.strip_prefix('/')
    }

    /// The name that a channel of this stream would have. `None` if no channel can have the stream.
    #[must_use]
    pub fn of(stream: &StreamKey) -> Option<Self> {
        let at = &stream.at;
        let is_plain = at.app.as_str() == APP
            && at.vhost == VhostName::default_vhost()
            && at.instance == InstanceName::default_instance();
        is_plain.then(|| stream.name.as_str().parse().ok())?
    }

    /// The names of all channels that a stream may belong to: its own, and each that it may be a rendition of by a suffix.
    pub fn candidates(path: &str) -> impl Iterator<Item = &str> {
        let name = Self::rest_of(path).unwrap_or_default();
        (1..=name.len().min(Self::MAX)).filter_map(|length| name.get(..length))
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
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        let is_name = text.len() <= Self::MAX
            && text.bytes().all(is_allowed)
            && text.starts_with(|it: char| it.is_ascii_alphanumeric());
        is_name.then(|| Self(text.to_owned())).ok_or(
            "expected a name such as main: up to 40 of a-z, A-Z, 0-9, - and _, with a letter or digit first",
        )
    }
}

impl fmt::Display for ChannelName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<'a> Role<'a> {
    /// The name of the key that has this role for a channel.
    #[must_use]
    pub fn key_name(self, channel: &str) -> String {
        match self {
            Self::Revision => format!("{channel}:revision"),
            Self::Private => format!("{channel}:private"),
            Self::Link(id) => format!("{channel}:link-{id}"),
            Self::Preview(id) => format!("{channel}:preview-{id}"),
        }
    }

    /// The channel and the role of a key. `None` for a key that an operator has named.
    #[must_use]
    pub fn of(key_name: &'a str) -> Option<(&'a str, Self)> {
        let (channel, role) = key_name.split_once(':')?;
        let role = match role.split_once('-') {
            None if role == "revision" => Self::Revision,
            None if role == "private" => Self::Private,
            Some(("link", id)) => Self::Link(id),
            Some(("preview", id)) => Self::Preview(id),
            None | Some(_) => return None,
        };
        Some((channel, role))
    }

    /// Whether the key with this name is an operator's preview.
    #[must_use]
    pub fn is_preview(key_name: &'a str) -> bool {
        matches!(Self::of(key_name), Some((_, Self::Preview(_))))
    }

    /// Whether a viewer who presents the key may watch.
    #[must_use]
    pub const fn admits(self) -> bool {
        matches!(self, Self::Link(_) | Self::Preview(_))
    }
}

/// Whether a key may be used for a path. The pattern of a link also matches longer paths, which are other streams.
pub(crate) fn is_in_scope(key_name: &str, path: &str) -> bool {
    Role::of(key_name)
        .is_none_or(|(channel, role)| role.admits() && ChannelName::rest_of(path) == Some(channel))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(56), ..ProptestConfig::default() })]

        #[test]
        fn a_name_has_one_stream_and_its_keys_are_read_back(text in "[a-zA-Z0-9_.:/ -]{0,6}|[a-z0-9]{38,42}", id in "[0-9a-f]{8}") {
            if let Ok(name) = text.parse::<ChannelName>() {
                let stream = crate::spelling::canonical(name.stream());
                prop_assert_eq!(stream.path(), name.path());
                prop_assert_eq!(ChannelName::of(&stream), Some(name));
                for role in [Role::Revision, Role::Private, Role::Link(&id), Role::Preview(&id)] {
                    let key = role.key_name(&text);
                    prop_assert_eq!(Role::of(&key), Some((text.as_str(), role)));
                }
            }
        }
    }
}
