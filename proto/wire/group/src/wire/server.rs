//! Messages between a member and its server.

use bytes::{BufMut as _, Bytes, BytesMut};
use rtmfp::option::{Opt, OptionList};
use rtmfp::wire::Reader;
use sha2::{Digest as _, Sha256};

use crate::limits::GROUP_NAME_MAX;
use crate::{GroupId, PeerId};

/// The metadata of the flows between a member and its server.
pub const SERVER_CHANNEL: &[u8] = b"GC";

const JOIN: u8 = 0x01;
const NEIGHBOUR: u8 = 0x0b;

const GROUP_ID: u64 = 0x15;
/// Written by old clients: any bytes that name the group.
const GROUP_NAME: u64 = 0x10;

/// The first message of a member.
#[must_use]
pub fn join(group: &GroupId) -> Bytes {
    let mut message = BytesMut::with_capacity(35);
    message.put_slice(&[JOIN, 0x21, 0x15]);
    message.put_slice(&group.0);
    message.freeze()
}

/// The group that a client joins by this message.
#[must_use]
pub fn read_join(message: &[u8]) -> Option<GroupId> {
    let options = message.strip_prefix(&[JOIN])?;
    OptionList::parse_all(options)?.find_map(|Opt { kind, value }| match kind {
        GROUP_ID => value.try_into().ok().map(GroupId),
        GROUP_NAME if !value.is_empty() && value.len() <= GROUP_NAME_MAX => {
            Some(GroupId(Sha256::digest(value).into()))
        }
        _ => None,
    })
}

/// Tells a member of another.
#[must_use]
pub fn neighbour(peer: &PeerId) -> Bytes {
    let mut message = BytesMut::with_capacity(33);
    message.put_u8(NEIGHBOUR);
    message.put_slice(peer);
    message.freeze()
}

/// The member that the server tells of.
#[must_use]
pub fn read_neighbour(message: &[u8]) -> Option<PeerId> {
    let mut reader = Reader::new(message);
    (reader.u8()? == NEIGHBOUR).then(|| reader.array())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_real_client_joins() {
        let id = GroupId([0xc3; 32]);
        let mut wire = vec![0x01, 0x21, 0x15];
        wire.extend([0xc3; 32]);
        assert_eq!(join(&id), wire);
        assert_eq!(read_join(&wire), Some(id));
        for len in 0..wire.len() {
            assert_eq!(read_join(&wire[..len]), None, "{len}");
        }
        wire[0] = 2;
        assert_eq!(read_join(&wire), None);
    }

    #[test]
    fn an_old_client_names_its_group() {
        let id = GroupId(Sha256::digest(b"abc").into());
        assert_eq!(read_join(b"\x01\x04\x10abc"), Some(id));
        assert_eq!(read_join(b"\x01\x01\x10"), None);
    }

    #[test]
    fn a_server_tells_of_a_member() {
        let wire = neighbour(&[7; 32]);
        assert_eq!((wire.len(), wire[0]), (33, 0x0b));
        assert_eq!(read_neighbour(&wire), Some([7; 32]));
        assert_eq!(read_neighbour(&wire[..32]), None);
        assert_eq!(read_neighbour(&[1; 33]), None);
    }
}
