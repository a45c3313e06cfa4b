//! Messages by which two members become neighbours, and tell each other of others.

use bytes::Bytes;
use rtmfp::address::Address;
use rtmfp::option::{Opt, OptionList};
use rtmfp::wire::Reader;

use super::build::Build;
use crate::limits::{ADDRESSES_MAX, REPORT_MEMBERS_MAX};
use crate::{GroupId, PeerId};

const HELLO: u8 = 0x01;
const GREETED: u8 = 0x02;
const REPORT: u8 = 0x0a;
const LEAVE: u8 = 0x0c;
const BEGIN: u8 = 0x0e;
const BEGIN_NEAREST: u8 = 0x0f;

/// A message of this kind of flow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Control {
    /// The first message.
    Hello(Hello),
    /// Sent behind the first message; its meaning is not known.
    Greeted,
    /// The far end is a member, and wants a report.
    Begin,
    /// Other members.
    Report(Report),
    /// The far end does not need this end as a neighbour.
    Leave,
}

/// Proves the membership of its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The group.
    pub group: GroupId,
    /// See [`membership_proof`](crate::membership_proof).
    pub proof: [u8; 32],
    /// The peer that the hello is for.
    pub recipient: PeerId,
    /// Whether the sender understands the messages of [`own`](super::own).
    pub is_own: bool,
}

/// What a member knows of others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Where the sender sees the recipient.
    pub yours: Option<Address>,
    /// The addresses of the sender.
    pub mine: Vec<Address>,
    /// Members that may be good neighbours of the recipient.
    pub members: Vec<ReportedMember>,
}

/// A member in a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedMember {
    /// Its ID.
    pub peer: PeerId,
    /// Seconds since it was last heard.
    pub age: u64,
    /// Its addresses.
    pub addresses: Vec<Address>,
}

const GROUP: u64 = 0x00;
const PROOF: u64 = 0x01;
const RECIPIENT: u64 = 0x03;
/// Other members ignore it.
const OWN: u64 = 0x5e1f;

const YOURS: u64 = 0x0d;
const ADDRESSES: u64 = 0x0a;

/// The type of a fingerprint in an endpoint discriminator.
const FINGERPRINT: u64 = 0x0f;

fn discriminator(peer: &PeerId) -> [u8; 34] {
    rtmfp::crypto::identity::Discriminator::canonical(peer)
}

impl Hello {
    /// Encodes it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let message = Build::new(HELLO, 150)
            .option(GROUP, self.group.to_string().as_bytes())
            .option(PROOF, &self.proof)
            .option(RECIPIENT, &discriminator(&self.recipient));
        if self.is_own {
            message.number(OWN, 1).finish()
        } else {
            message.finish()
        }
    }

    fn parse(options: &[u8]) -> Option<Self> {
        let (mut group, mut proof, mut recipient, mut is_own) = (None, None, None, false);
        for Opt { kind, value } in OptionList::parse_all(options)? {
            match kind {
                GROUP => group = read_group(value),
                PROOF => proof = value.try_into().ok(),
                RECIPIENT => recipient = read_peer(value),
                OWN => is_own = true,
                _ => {}
            }
        }
        Some(Self {
            group: group?,
            proof: proof?,
            recipient: recipient?,
            is_own,
        })
    }
}

fn read_group(text: &[u8]) -> Option<GroupId> {
    hex::FromHex::from_hex(text).ok().map(GroupId)
}

/// Reads a fingerprint from an endpoint discriminator.
fn read_peer(discriminator: &[u8]) -> Option<PeerId> {
    let mut options = OptionList::parse_all(discriminator)?;
    options.find_map(|Opt { kind, value }| (kind == FINGERPRINT).then(|| value.try_into().ok())?)
}

fn read_addresses(value: &[u8]) -> Vec<Address> {
    let mut reader = Reader::new(value);
    let addresses = std::iter::from_fn(|| Address::take(&mut reader));
    addresses.take(ADDRESSES_MAX).collect()
}

impl Report {
    /// Encodes it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut message = Build::new(REPORT, 64 + self.members.len() * 64);
        if let Some(yours) = self.yours {
            message = message.addresses(YOURS, &[yours]);
        }
        message = message.addresses(ADDRESSES, &self.mine).u8(0);
        for member in &self.members {
            let discriminator = discriminator(&member.peer);
            message = message
                .vlu(discriminator.len() as u64)
                .bytes(&discriminator)
                .vlu(member.age)
                .addresses(ADDRESSES, &member.addresses)
                .u8(0);
        }
        message.finish()
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let mut report = Self::default();
        read_list(&mut reader, |kind, value| match kind {
            YOURS => report.yours = Address::take(&mut Reader::new(value)),
            ADDRESSES => report.mine = read_addresses(value),
            _ => {}
        })?;
        while !reader.is_empty() && report.members.len() < REPORT_MEMBERS_MAX {
            let peer = read_peer(counted(&mut reader)?);
            let age = reader.vlu()?;
            let mut addresses = Vec::new();
            read_list(&mut reader, |kind, value| {
                if kind == ADDRESSES {
                    addresses = read_addresses(value);
                }
            })?;
            // The ID may be left out.
            report.members.extend(peer.map(|peer| ReportedMember {
                peer,
                age,
                addresses,
            }));
        }
        Some(report)
    }
}

/// Reads options up to their marker.
fn read_list<'a>(reader: &mut Reader<'a>, mut act: impl FnMut(u64, &'a [u8])) -> Option<()> {
    loop {
        let payload = counted(reader)?;
        if payload.is_empty() {
            return Some(());
        }
        let mut payload = Reader::new(payload);
        let kind = payload.vlu()?;
        act(kind, payload.rest());
    }
}

/// Bytes with their length before them. Old members write a length above 127 as a single byte. The
/// first byte of a valid one is never above 0x81 in a report.
fn counted<'a>(reader: &mut Reader<'a>) -> Option<&'a [u8]> {
    match reader.rest().first() {
        Some(len @ 0x82..) => {
            reader.u8()?;
            reader.bytes(usize::from(*len))
        }
        _ => reader.counted(),
    }
}

impl Control {
    /// Parses a message. `None` if it is malformed or unknown.
    #[must_use]
    pub fn parse(message: &[u8]) -> Option<Self> {
        let (kind, rest) = message.split_first()?;
        Some(match *kind {
            HELLO => Self::Hello(Hello::parse(rest)?),
            GREETED => Self::Greeted,
            REPORT => Self::Report(Report::parse(rest)?),
            LEAVE => Self::Leave,
            BEGIN | BEGIN_NEAREST => Self::Begin,
            _ => return None,
        })
    }

    /// Encodes the message.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Hello(hello) => hello.encode(),
            Self::Greeted => Bytes::from_static(&[GREETED]),
            Self::Report(report) => report.encode(),
            Self::Leave => Bytes::from_static(&[LEAVE]),
            Self::Begin => Bytes::from_static(&[BEGIN]),
        }
    }
}

#[cfg(test)]
mod tests;
