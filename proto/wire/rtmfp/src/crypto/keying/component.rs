//! The keying components that both ends exchange (RFC 7425 §4.6).

use crate::crypto::{Entropy, Group, HMAC_LEN_MAX, KeyPair};
use crate::error::Error;
use crate::limits;
use crate::option::{Opt, OptionList};
use crate::wire::{Reader, Writer};

mod kind {
    pub(super) const EPHEMERAL_KEY: u64 = 0x0d;
    pub(super) const EXTRA_RANDOMNESS: u64 = 0x0e;
    pub(super) const GROUP_SELECT: u64 = 0x1d;
    pub(super) const HMAC: u64 = 0x1a;
    pub(super) const SEQUENCE: u64 = 0x1e;
}

/// The flags of a negotiation option.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Flags {
    /// The sender will use it.
    always: bool,
    /// The sender will use it if the other end requests it.
    on_request: bool,
    /// The sender requests that the other end use it.
    request: bool,
}

impl Flags {
    const fn from_byte(byte: u8) -> Self {
        Self {
            always: byte & 4 != 0,
            on_request: byte & 2 != 0,
            request: byte & 1 != 0,
        }
    }

    fn byte(self) -> u8 {
        u8::from(self.always) << 2 | u8::from(self.on_request) << 1 | u8::from(self.request)
    }

    const fn can(self) -> bool {
        self.always || self.on_request
    }

    pub(super) const fn does(self, other: Self) -> bool {
        self.always || self.on_request && other.request
    }
}

/// This end's preference for a negotiated feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wish {
    /// Do not use it in either direction.
    Never,
    /// As responder, use it if the initiator requests it, and request it if the initiator uses
    /// it anyway. As initiator, use it if the responder requests it. Some clients announce that
    /// they use it on request, but do not, so it is never requested on the basis of such an
    /// announcement.
    Mirror,
    /// Use it, and request it.
    Always,
}

impl Wish {
    pub(super) const fn initiator(self) -> Flags {
        match self {
            Self::Never => Flags::from_byte(0),
            Self::Mirror => Flags::from_byte(2),
            Self::Always => Flags::from_byte(7),
        }
    }

    pub(super) const fn responder(self, far: Flags) -> Flags {
        match self {
            Self::Never => Flags::from_byte(0),
            Self::Mirror => Flags {
                always: far.request,
                on_request: false,
                request: far.always,
            },
            Self::Always => Flags::from_byte(7),
        }
    }
}

/// This end's preferences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Authentication of packets.
    pub hmac: Wish,
    /// Bytes of this end's authentication codes, 4 to 32.
    pub hmac_len: u8,
    /// Session sequence numbers.
    pub sequence: Wish,
}

impl Policy {
    /// Works with all known peers.
    pub const MIRROR: Self = Self {
        hmac: Wish::Mirror,
        hmac_len: 16,
        sequence: Wish::Mirror,
    };

    /// Authentication and sequence numbers in both directions, if the peer supports them.
    pub const ALWAYS: Self = Self {
        hmac: Wish::Always,
        hmac_len: 16,
        sequence: Wish::Always,
    };
}

/// A parsed keying component.
#[derive(Clone, Copy, Debug)]
pub(super) struct Component<'a> {
    pub(super) ephemeral: Option<(u64, &'a [u8])>,
    pub(super) group: Option<u64>,
    pub(super) hmac: Flags,
    pub(super) hmac_len: u8,
    pub(super) sequence: Flags,
}

impl<'a> Component<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self, Error> {
        let malformed = Error::Malformed {
            what: "session keying component",
        };
        if bytes.len() > limits::COMPONENT_MAX {
            return Err(malformed);
        }
        let mut found = Self {
            ephemeral: None,
            group: None,
            hmac: Flags::default(),
            hmac_len: 0,
            sequence: Flags::default(),
        };
        for option in OptionList::parse_all(bytes).ok_or(malformed)? {
            let mut value = Reader::new(option.value);
            match option.kind {
                kind::EPHEMERAL_KEY => {
                    let group = value.vlu().ok_or(malformed)?;
                    if found.ephemeral.replace((group, value.rest())).is_some() {
                        return Err(malformed);
                    }
                }
                kind::GROUP_SELECT => {
                    let group = value.vlu().ok_or(malformed)?;
                    if found.group.replace(group).is_some() {
                        return Err(malformed);
                    }
                }
                kind::HMAC => {
                    found.hmac = Flags::from_byte(value.u8().ok_or(malformed)?);
                    let len = value.vlu().ok_or(malformed)?;
                    found.hmac_len = u8::try_from(len).map_err(|_| malformed)?;
                }
                kind::SEQUENCE => {
                    found.sequence = Flags::from_byte(value.u8().ok_or(malformed)?);
                }
                _ => {}
            }
        }
        if found.hmac.can() && !(4..=HMAC_LEN_MAX).contains(&usize::from(found.hmac_len)) {
            return Err(malformed);
        }
        Ok(found)
    }
}

/// Random bytes that salt the keys of an end with a static key.
const SALT_LEN: usize = 64;

/// Writes the negotiation options, in the order that known clients require of a responder.
pub(super) fn write_flags(
    out: &mut Writer<'_>,
    hmac: Flags,
    sequence: Flags,
    policy: &Policy,
) -> Result<(), Error> {
    let len = if hmac.can() { policy.hmac_len } else { 0 };
    let (kind, value) = (kind::HMAC, &[hmac.byte(), len]);
    Opt { kind, value }.write(out)?;
    let (kind, value) = (kind::SEQUENCE, &[sequence.byte()]);
    Opt { kind, value }.write(out)?;
    Ok(())
}

pub(super) fn write_group(out: &mut Writer<'_>, group: Group) -> Result<(), Error> {
    let (kind, value) = (kind::GROUP_SELECT, &[group.id()]);
    Ok(Opt { kind, value }.write(out)?)
}

pub(super) fn write_salt(out: &mut Writer<'_>, entropy: &mut dyn Entropy) -> Result<(), Error> {
    let mut salt = [0; SALT_LEN];
    entropy.fill(&mut salt);
    let (kind, value) = (kind::EXTRA_RANDOMNESS, &salt);
    Ok(Opt { kind, value }.write(out)?)
}

pub(super) fn write_key(out: &mut Writer<'_>, pair: &KeyPair) -> Result<(), Error> {
    let mut value = vec![pair.group().id()];
    value.extend_from_slice(pair.public());
    let kind = kind::EPHEMERAL_KEY;
    let value = &value;
    Ok(Opt { kind, value }.write(out)?)
}
