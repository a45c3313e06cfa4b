//! Groupspecs: `G:` and the hexadecimal text of a list of options.
//!
//! The options up to the first marker identify the group; those behind it help to join it. The *text*
//! is hashed, so another order of options, or upper-case digits, make another group.

mod text;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use sha2::{Digest as _, Sha256};

use crate::limits::{IP_MULTICAST_ADDRESSES_MAX, SPEC_MAX};
use crate::{GroupId, PeerId};

/// The properties of a group, to make a [`GroupSpec`] (`GroupSpecifier`).
///
/// ```
/// # use selvage_group as group;
/// use group::{GroupSpec, GroupSpecifier};
///
/// let spec = GroupSpecifier {
///     posting: true,
///     server_channel: true,
///     ..GroupSpecifier::new("chess")
/// }
/// .build();
/// let parsed: GroupSpec = spec.to_string().parse()?;
/// assert_eq!(parsed.id(), spec.id());
/// # Ok::<(), group::NotAGroupSpec>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSpecifier {
    /// The version: 2, or 1 for players before version 18.
    pub version: u64,
    /// Members may send messages to single members (`routingEnabled`).
    pub routing: bool,
    /// Members may publish streams (`multicastEnabled`).
    pub multicast: bool,
    /// Members may exchange objects (`objectReplicationEnabled`).
    pub object_replication: bool,
    /// Members may post messages (`postingEnabled`).
    pub posting: bool,
    /// Needed to publish streams (`setPublishPassword`).
    pub publish_password: Option<Password>,
    /// Needed to post messages (`setPostingPassword`).
    pub posting_password: Option<Password>,
    /// Servers introduce the members to each other (`serverChannelEnabled`).
    pub server_channel: bool,
    /// There are no connections between members, only IP multicast (`peerToPeerDisabled`).
    pub peer_to_peer_disabled: bool,
    /// The name.
    pub name: String,
    /// Random bytes that make the group unique (`makeUnique`).
    pub unique: Option<[u8; 32]>,
    /// Members find each other on the local network (`ipMulticastMemberUpdatesEnabled`).
    pub member_updates: bool,
    /// Addresses of IP multicast (`addIPMulticastAddress`).
    pub multicast_addresses: Vec<MulticastAddress>,
    /// Members to begin with (`addBootstrapPeer`).
    pub bootstrap_peers: Vec<PeerId>,
    /// The password that allows publishing (`authorizations`).
    pub publish_authorization: Option<Vec<u8>>,
    /// The password that allows posting.
    pub posting_authorization: Option<Vec<u8>>,
}

/// The salted hash of a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Password {
    /// Hashed before the password. It may be empty.
    pub salt: Vec<u8>,
    /// The SHA-256 of salt and password.
    pub hash: [u8; 32],
}

impl Password {
    /// Hashes a password.
    #[must_use]
    pub fn new(salt: &[u8], password: &[u8]) -> Self {
        let hash = Sha256::new().chain_update(salt).chain_update(password);
        Self {
            salt: salt.to_vec(),
            hash: hash.finalize().into(),
        }
    }

    /// Whether this is the password.
    #[must_use]
    pub fn is(&self, password: &[u8]) -> bool {
        Self::new(&self.salt, password).hash == self.hash
    }
}

/// An address of IP multicast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MulticastAddress {
    /// The group's address and port.
    pub group: SocketAddr,
    /// The only sender, for source-specific multicast.
    pub source: Option<IpAddr>,
}

impl MulticastAddress {
    /// The addresses of groups whose groupspec has none.
    pub const USUAL: [Self; 2] = [
        Self::any_source(IpAddr::V4(Ipv4Addr::new(239, 255, 94, 31))),
        Self::any_source(IpAddr::V6(Ipv6Addr::new(0xff12, 0, 0, 0, 0, 0, 0, 0x5e1f))),
    ];

    const fn any_source(ip: IpAddr) -> Self {
        Self {
            group: SocketAddr::new(ip, 0x5e1f),
            source: None,
        }
    }
}

impl GroupSpecifier {
    /// A group with nothing enabled.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self {
            version: 2,
            routing: false,
            multicast: false,
            object_replication: false,
            posting: false,
            publish_password: None,
            posting_password: None,
            server_channel: false,
            peer_to_peer_disabled: false,
            name: name.to_owned(),
            unique: None,
            member_updates: false,
            multicast_addresses: Vec::new(),
            bootstrap_peers: Vec::new(),
            publish_authorization: None,
            posting_authorization: None,
        }
    }

    /// The groupspec, with authorizations.
    #[must_use]
    pub fn build(self) -> GroupSpec {
        GroupSpec {
            canonical: text::identity(&self),
            specifier: self,
        }
    }
}

/// A groupspec.
#[derive(Clone, PartialEq, Eq)]
pub struct GroupSpec {
    /// The text before the marker.
    canonical: String,
    specifier: GroupSpecifier,
}

/// Why a text is not a groupspec.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAGroupSpec {
    /// It does not begin with `G:`.
    #[error("a groupspec begins with G:")]
    Prefix,
    /// It is longer than [`SPEC_MAX`].
    #[error("a groupspec has at most {SPEC_MAX} characters")]
    TooLong,
    /// It has something else than pairs of hexadecimal digits.
    #[error("a groupspec consists of pairs of hexadecimal digits")]
    Digits,
    /// An option is incomplete, or the marker is missing.
    #[error("the groupspec is incomplete")]
    Truncated,
    /// An option has a value that it cannot have.
    #[error("option {kind:#04x} of the groupspec is invalid")]
    Value {
        /// The option's type.
        kind: u64,
    },
}

impl GroupSpec {
    /// The group's ID.
    #[must_use]
    pub fn id(&self) -> GroupId {
        let once = Sha256::digest(self.canonical.as_bytes());
        GroupId(match self.specifier.version {
            0 | 1 => once.into(),
            _ => Sha256::digest(once).into(),
        })
    }

    /// The text that identifies the group. Members prove that they know it.
    #[must_use]
    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    /// Its properties.
    #[must_use]
    pub const fn specifier(&self) -> &GroupSpecifier {
        &self.specifier
    }

    /// The same group without passwords, to give away (`groupspecWithoutAuthorizations`).
    #[must_use]
    pub fn without_authorizations(&self) -> Self {
        let mut other = self.clone();
        other.specifier.publish_authorization = None;
        other.specifier.posting_authorization = None;
        other
    }

    /// Whether the spec allows publishing streams.
    #[must_use]
    pub fn may_publish(&self) -> bool {
        let it = &self.specifier;
        it.multicast
            && is_allowed(
                it.publish_password.as_ref(),
                it.publish_authorization.as_ref(),
            )
    }

    /// Where members send and listen by IP multicast.
    ///
    /// A groupspec without an address may still let members announce themselves. They do so at
    /// [`MulticastAddress::USUAL`].
    #[must_use]
    pub fn ip_multicast(&self) -> &[MulticastAddress] {
        let it = &self.specifier;
        let given = &it.multicast_addresses;
        let has_use = it.multicast || self.has_presence();
        match given.len() {
            _ if !has_use => &[],
            0 if self.has_presence() => &MulticastAddress::USUAL,
            0 => &[],
            len => &given[..len.min(IP_MULTICAST_ADDRESSES_MAX)],
        }
    }

    /// Whether members tell their subnet that they are there.
    #[must_use]
    pub const fn has_presence(&self) -> bool {
        self.specifier.member_updates && !self.specifier.peer_to_peer_disabled
    }

    /// Whether streams are sent by IP multicast, too, or only so.
    #[must_use]
    pub const fn casts_streams(&self) -> bool {
        self.specifier.multicast && !self.specifier.multicast_addresses.is_empty()
    }

    /// Whether the spec allows posting.
    #[must_use]
    pub fn may_post(&self) -> bool {
        let it = &self.specifier;
        it.posting
            && is_allowed(
                it.posting_password.as_ref(),
                it.posting_authorization.as_ref(),
            )
    }
}

fn is_allowed(needed: Option<&Password>, given: Option<&Vec<u8>>) -> bool {
    needed.is_none_or(|needed| given.is_some_and(|given| needed.is(given)))
}

impl FromStr for GroupSpec {
    type Err = NotAGroupSpec;

    fn from_str(text: &str) -> Result<Self, NotAGroupSpec> {
        text::parse(text)
    }
}

impl fmt::Display for GroupSpec {
    /// With authorizations.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.canonical)?;
        f.write_str("00")?;
        f.write_str(&text::hints(&self.specifier))
    }
}

impl fmt::Debug for GroupSpec {
    /// Without the passwords, and without what proves the membership.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GroupSpec({}, {:?})", self.specifier.name, self.id())
    }
}
