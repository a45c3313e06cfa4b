//! The text of groupspecs.

use std::net::{IpAddr, SocketAddr};

use rtmfp::option::{Opt, OptionList};
use rtmfp::wire::{Reader, Writer};

use super::{GroupSpec, GroupSpecifier, MulticastAddress, NotAGroupSpec, Password};
use crate::limits::SPEC_MAX;

const PREFIX: &str = "G:";

const ROUTING: u64 = 0x00;
const MULTICAST: u64 = 0x01;
const OBJECT_REPLICATION: u64 = 0x02;
const POSTING: u64 = 0x03;
const PUBLISH_PASSWORD: u64 = 0x05;
const POSTING_PASSWORD: u64 = 0x07;
const SERVER_CHANNEL: u64 = 0x0c;
const PEER_TO_PEER_DISABLED: u64 = 0x0d;
const NAME: u64 = 0x0e;
const MEMBER_UPDATES: u64 = 0x1b;
const VERSION: u64 = 0x7f;

const MULTICAST_ADDRESS: u64 = 0x0a;
const BOOTSTRAP_PEER: u64 = 0x0b;
const PUBLISH_AUTHORIZATION: u64 = 0x15;
const POSTING_AUTHORIZATION: u64 = 0x17;

/// The text up to the marker, with the options in the order of the original builder.
pub(super) fn identity(it: &GroupSpecifier) -> String {
    let mut text = PREFIX.to_owned();
    if it.version != 1 {
        let mut version = [0; rtmfp::vlu::LEN_MAX];
        let len = rtmfp::vlu::write(it.version, &mut version).unwrap_or_default();
        push(&mut text, VERSION, &version[..len]);
    }
    let password = |it: &Option<Password>| it.as_ref().map(|it| [&it.salt[..], &it.hash].concat());
    let flag = |is_set: bool| is_set.then(Vec::new);
    for (kind, value) in [
        (ROUTING, flag(it.routing)),
        (MULTICAST, flag(it.multicast)),
        (OBJECT_REPLICATION, flag(it.object_replication)),
        (POSTING, flag(it.posting)),
        (PUBLISH_PASSWORD, password(&it.publish_password)),
        (POSTING_PASSWORD, password(&it.posting_password)),
        (SERVER_CHANNEL, flag(it.server_channel)),
        (PEER_TO_PEER_DISABLED, flag(it.peer_to_peer_disabled)),
        (NAME, Some(it.name.clone().into_bytes())),
        (NAME, it.unique.map(Vec::from)),
        (MEMBER_UPDATES, flag(it.member_updates)),
    ] {
        if let Some(value) = value {
            push(&mut text, kind, &value);
        }
    }
    text
}

/// The text after the marker.
pub(super) fn hints(it: &GroupSpecifier) -> String {
    let mut text = String::new();
    for address in &it.multicast_addresses {
        let mut value = match address.group.ip() {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        value.extend(address.group.port().to_be_bytes());
        match address.source {
            Some(IpAddr::V4(ip)) => value.extend(ip.octets()),
            Some(IpAddr::V6(ip)) => value.extend(ip.octets()),
            None => {}
        }
        push(&mut text, MULTICAST_ADDRESS, &value);
    }
    for peer in &it.bootstrap_peers {
        push(&mut text, BOOTSTRAP_PEER, peer);
    }
    for (kind, password) in [
        (PUBLISH_AUTHORIZATION, &it.publish_authorization),
        (POSTING_AUTHORIZATION, &it.posting_authorization),
    ] {
        if let Some(password) = password {
            push(&mut text, kind, password);
        }
    }
    text
}

fn push(text: &mut String, kind: u64, value: &[u8]) {
    let option = Opt { kind, value };
    let mut buffer = vec![0; option.wire_len()];
    let mut out = Writer::new(&mut buffer);
    if option.write(&mut out).is_ok() {
        text.push_str(&hex::encode(out.written()));
    }
}

pub(super) fn parse(text: &str) -> Result<GroupSpec, NotAGroupSpec> {
    let digits = text.strip_prefix(PREFIX).ok_or(NotAGroupSpec::Prefix)?;
    if text.len() > SPEC_MAX {
        return Err(NotAGroupSpec::TooLong);
    }
    let bytes = hex::decode(digits).map_err(|_| NotAGroupSpec::Digits)?;
    let mut reader = Reader::new(&bytes);
    let identity = OptionList::take_list(&mut reader).ok_or(NotAGroupSpec::Truncated)?;
    let hints = OptionList::parse_all(reader.rest()).ok_or(NotAGroupSpec::Truncated)?;
    let mut specifier = GroupSpecifier::new("");
    specifier.version = 1;
    let mut names = 0;
    for Opt { kind, value } in identity {
        let invalid = NotAGroupSpec::Value { kind };
        match kind {
            VERSION => {
                let (version, _) = rtmfp::vlu::parse(value).ok_or(invalid)?;
                specifier.version = version;
            }
            ROUTING => specifier.routing = true,
            MULTICAST => specifier.multicast = true,
            OBJECT_REPLICATION => specifier.object_replication = true,
            POSTING => specifier.posting = true,
            PUBLISH_PASSWORD => specifier.publish_password = Some(password(value).ok_or(invalid)?),
            POSTING_PASSWORD => specifier.posting_password = Some(password(value).ok_or(invalid)?),
            SERVER_CHANNEL => specifier.server_channel = true,
            PEER_TO_PEER_DISABLED => specifier.peer_to_peer_disabled = true,
            NAME => {
                if names == 0 {
                    specifier.name = String::from_utf8_lossy(value).into_owned();
                } else {
                    specifier.unique = value.try_into().ok();
                }
                names += 1;
            }
            MEMBER_UPDATES => specifier.member_updates = true,
            // It belongs to the identity, whatever it means.
            _ => {}
        }
    }
    for Opt { kind, value } in hints {
        let invalid = NotAGroupSpec::Value { kind };
        match kind {
            MULTICAST_ADDRESS => {
                let address = multicast_address(value).ok_or(invalid)?;
                specifier.multicast_addresses.push(address);
            }
            BOOTSTRAP_PEER => {
                let peer = value.try_into().map_err(|_| invalid)?;
                specifier.bootstrap_peers.push(peer);
            }
            PUBLISH_AUTHORIZATION => specifier.publish_authorization = Some(value.to_vec()),
            POSTING_AUTHORIZATION => specifier.posting_authorization = Some(value.to_vec()),
            _ => {}
        }
    }
    let marker = PREFIX.len() + 2 * identity.as_bytes().len();
    Ok(GroupSpec {
        canonical: text.get(..marker).unwrap_or_default().to_owned(),
        specifier,
    })
}

fn password(value: &[u8]) -> Option<Password> {
    let (salt, hash) = value.split_last_chunk::<32>()?;
    Some(Password {
        salt: salt.to_vec(),
        hash: *hash,
    })
}

fn multicast_address(value: &[u8]) -> Option<MulticastAddress> {
    let mut reader = Reader::new(value);
    let is_v4 = matches!(value.len(), 6 | 10);
    if !is_v4 && !matches!(value.len(), 18 | 34) {
        return None;
    }
    let ip = |reader: &mut Reader<'_>| {
        if is_v4 {
            reader.array::<4>().map(IpAddr::from)
        } else {
            reader.array::<16>().map(IpAddr::from)
        }
    };
    Some(MulticastAddress {
        group: SocketAddr::new(ip(&mut reader)?, reader.u16()?),
        source: ip(&mut reader),
    })
}
