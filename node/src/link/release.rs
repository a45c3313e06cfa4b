//! Decides whether the releases of two nodes work together.

use std::str::FromStr;

/// The oldest release that this one works with in a cluster: the last line of `tools/releases.txt`.
const OLDEST: Version = Version::new(0, 5, 0);

/// A version number, such as `0.4.0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{}.{}.{}", _0[0], _0[1], _0[2])]
pub struct Version([u32; 3]);

/// The text is not three numbers with dots between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a version such as 0.4.0")]
pub struct BadVersion;

/// What a node announces about itself. It is shown in the syntax of the header `user-agent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("selvage/{version} oldest/{oldest}")]
pub struct Release {
    /// The node's version.
    pub version: Version,
    /// The oldest version that the node works with.
    pub oldest: Version,
}

/// One of two nodes is too old for the other. Both report the same text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "release {version} does not work with nodes older than {oldest}: update the older node to {oldest} first",
    version = newer.version,
    oldest = newer.oldest
)]
pub struct Mismatch {
    newer: Release,
}

impl Version {
    /// The version `major.minor.patch`.
    pub const fn new(major: u32, minor: u32, patch: u32) -> Self {
        Self([major, minor, patch])
    }
}

impl FromStr for Version {
    type Err = BadVersion;

    /// Ignores a suffix such as `-rc.1`.
    fn from_str(text: &str) -> Result<Self, BadVersion> {
        let numbers = text.split(['-', '+']).next().unwrap_or_default().split('.');
        let numbers: Result<Vec<u32>, _> = numbers.map(str::parse).collect();
        let numbers = numbers.ok().and_then(|numbers| numbers.try_into().ok());
        numbers.map(Self).ok_or(BadVersion)
    }
}

impl Release {
    /// The release of this program.
    pub const THIS: Self = Self {
        version: Version::new(
            number(env!("CARGO_PKG_VERSION_MAJOR")),
            number(env!("CARGO_PKG_VERSION_MINOR")),
            number(env!("CARGO_PKG_VERSION_PATCH")),
        ),
        oldest: OLDEST,
    };

    /// The newest release that announces nothing. Such a release refuses no peer.
    pub(super) const UNANNOUNCED: Self = Self {
        version: Version::new(0, 3, 0),
        oldest: Version::new(0, 0, 0),
    };

    /// Checks that nodes of the two releases work together. The order does not matter.
    ///
    /// # Errors
    /// One of them is older than the other one supports.
    pub fn check(self, peer: Self) -> Result<(), Mismatch> {
        if peer.version < self.oldest {
            Err(Mismatch { newer: self })
        } else if self.version < peer.oldest {
            Err(Mismatch { newer: peer })
        } else {
            Ok(())
        }
    }

    /// Reads an announcement from a header. Other words in it are ignored, so later releases may add some.
    pub(super) fn parse(header: &[u8]) -> Option<Self> {
        let words = str::from_utf8(header).ok()?.split(' ');
        let version = |name| {
            let mut words = words.clone();
            words.find_map(|word| word.strip_prefix(name))?.parse().ok()
        };
        Some(Self {
            version: version("selvage/")?,
            oldest: version("oldest/")?,
        })
    }
}

const fn number(digits: &str) -> u32 {
    match u32::from_str_radix(digits, 10) {
        Ok(number) => number,
        Err(_) => unreachable!(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn release(version: &str, oldest: &str) -> Release {
        Release {
            version: version.parse().unwrap(),
            oldest: oldest.parse().unwrap(),
        }
    }

    #[test]
    fn both_nodes_come_to_the_same_decision() {
        let local = release("0.9.0", "0.8.0");
        for (peer, go_through) in [
            (local, None),
            (release("0.8.0", "0.7.0"), None),
            (release("0.9.3", "0.8.0"), None),
            (release("0.10.0", "0.9.0"), None),
            (release("0.7.9", "0.6.0"), Some("0.8.0")),
            (Release::UNANNOUNCED, Some("0.8.0")),
            (release("0.10.0", "0.9.1"), Some("0.9.1")),
            (release("1.0.0", "0.10.0"), Some("0.10.0")),
        ] {
            assert_eq!(local.check(peer), peer.check(local), "{peer}");
            let named = local
                .check(peer)
                .err()
                .map(|it| it.newer.oldest.to_string());
            assert_eq!(named.as_deref(), go_through, "{peer}");
        }
    }

    #[test]
    fn a_refusal_names_the_release_to_go_through() {
        let refused = release("0.4.0", "0.3.0").check(release("0.2.0", "0.1.0"));
        assert_eq!(
            refused.unwrap_err().to_string(),
            "release 0.4.0 does not work with nodes older than 0.3.0: update the older node to 0.3.0 first"
        );
    }

    #[test]
    fn announcements_are_read_among_other_words() {
        let parse = |text: &str| Release::parse(text.as_bytes());
        assert_eq!(parse(&Release::THIS.to_string()), Some(Release::THIS));
        assert_eq!(
            parse("selvage/1.2.3-rc.1 role/edge oldest/1.1.0 tonic/0.14.9"),
            Some(release("1.2.3", "1.1.0"))
        );
        for other in [
            "",
            "tonic/0.14.9",
            "selvage/1.2.3",
            "selvage/1.2 oldest/1.1.0",
            "selvage/1.2.3.4 oldest/1.1.0",
            "selvage/1.2.99999999999 oldest/1.1.0",
        ] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
