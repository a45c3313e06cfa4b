//! Datagrams of IP multicast: only who knows the groupspec can read or make them.
//!
//! ```text
//!  RTMFP packet of session 0, default key │ chunk 1f │ tag, 16 bytes │ encrypted message
//! ```
//!
//! To other RTMFP clients this is a packet for no session, with a chunk that they do not know: they ignore it.
//!
//! The tag authenticates the message, and is the first counter block of its encryption. So equal messages look
//! equal, and no random numbers are needed.
//!
//! The root is HMAC-SHA-256, keyed with the groupspec up to its marker. The tag is the first 16 bytes of the message's HMAC-SHA-256
//! under `root("selvage ip multicast, tag")`. The AES key is the first 16 bytes of `root("selvage ip multicast, key")`.

use aes::Aes128;
use aes::cipher::{Array, BlockCipherEncrypt as _, KeyInit as _};
use bytes::Bytes;
use hmac::{Hmac, Mac as _};
use rtmfp::crypto::{FlashSuite, Suite as _};
use rtmfp::limits::DATAGRAM_MAX;
use rtmfp::packet::{
    Header, Mode, Packet, PacketWriter, STARTUP_SESSION, open_multiplex, seal_multiplex,
};
use rtmfp::wire::{NoRoom, Reader};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;

use crate::GroupSpec;
use crate::limits::FRAGMENT_MAX;

/// The chunk. RFC 7016 does not use this type, and demands that unknown ones are ignored.
const CHUNK: u8 = 0x1f;

const TAG_LEN: usize = 16;

/// Bytes of a message that fit a datagram: the session ID, the checksum, the header of the packet, that of the
/// chunk, the tag, and padding take the others.
pub(crate) const MESSAGE_MAX: usize = DATAGRAM_MAX - 4 - 2 - 3 - 3 - TAG_LEN - 16;

// A fragment has its key, its number, and what else precedes the payload.
const _: () = assert!(5 + 8 + 16 + FRAGMENT_MAX <= MESSAGE_MAX);

/// The keys of a group.
#[derive(derive_more::Debug)]
#[debug("Seal")]
pub(crate) struct Seal {
    tags: Hmac<Sha256>,
    stream: Aes128,
    suite: FlashSuite,
}

impl Seal {
    /// `None` never happens: keys of any length are valid.
    pub(crate) fn new(spec: &GroupSpec) -> Option<Self> {
        let root = Hmac::<Sha256>::new_from_slice(spec.canonical().as_bytes()).ok()?;
        let derive = |label: &str| -> [u8; 32] {
            let mac = root.clone().chain_update(label);
            mac.finalize().into_bytes().into()
        };
        let key = *derive("selvage ip multicast, key").first_chunk::<16>()?;
        Some(Self {
            tags: Hmac::new_from_slice(&derive("selvage ip multicast, tag")).ok()?,
            stream: Aes128::new(&key.into()),
            suite: FlashSuite::startup(),
        })
    }

    /// Makes the datagram of a message. `None` if it is longer than [`MESSAGE_MAX`].
    pub(crate) fn seal(&mut self, message: &[u8]) -> Option<Bytes> {
        if message.len() > MESSAGE_MAX {
            return None;
        }
        let tag = self.tag(message);
        let mut hidden = message.to_vec();
        self.hide(&tag, &mut hidden);
        let mut datagram = vec![0; DATAGRAM_MAX];
        let sealed = datagram.get_mut(4..)?;
        let head = self.suite.head_len();
        let room = self.suite.plain_max(sealed.len());
        let plain = sealed.get_mut(head..head + room)?;
        let plain = write(plain, &tag, &hidden).ok()?;
        let len = 4 + self.suite.seal(sealed, plain).ok()?;
        datagram.truncate(len);
        seal_multiplex(&mut datagram, STARTUP_SESSION);
        Some(datagram.into())
    }

    /// Returns the message of a datagram. `None` if it is not one of this group.
    pub(crate) fn open(&mut self, datagram: &mut [u8]) -> Option<Bytes> {
        let (session, sealed) = open_multiplex(datagram).ok()?;
        if session != STARTUP_SESSION {
            return None;
        }
        let plain = self.suite.open(sealed).ok()?;
        let header = Packet::parse(plain).ok()?.header;
        let mut reader = Reader::new(plain.get(header.wire_len()..)?);
        if header.mode != Mode::Startup || reader.u8()? != CHUNK {
            return None;
        }
        let len = usize::from(reader.u16()?);
        let mut chunk = Reader::new(reader.bytes(len)?);
        let tag = chunk.array::<TAG_LEN>()?;
        let mut message = chunk.rest().to_vec();
        self.hide(&tag, &mut message);
        let is_ours: bool = self.tag(&message).ct_eq(&tag).into();
        is_ours.then(|| message.into())
    }

    fn tag(&self, message: &[u8]) -> [u8; TAG_LEN] {
        let whole: [u8; 32] = self
            .tags
            .clone()
            .chain_update(message)
            .finalize()
            .into_bytes()
            .into();
        let mut tag = [0; TAG_LEN];
        tag.copy_from_slice(&whole[..TAG_LEN]);
        tag
    }

    /// Encrypts or decrypts: AES-128 in counter mode, which begins with the tag.
    fn hide(&self, tag: &[u8; TAG_LEN], message: &mut [u8]) {
        let mut counter = u128::from_be_bytes(*tag);
        for part in message.chunks_mut(16) {
            let mut block = Array::from(counter.to_be_bytes());
            self.stream.encrypt_block(&mut block);
            part.iter_mut()
                .zip(block)
                .for_each(|(byte, key)| *byte ^= key);
            counter = counter.wrapping_add(1);
        }
    }
}

/// Writes the plain packet, and returns its length.
fn write(plain: &mut [u8], tag: &[u8], hidden: &[u8]) -> Result<usize, NoRoom> {
    let mut packet = PacketWriter::new(plain, &Header::startup(0))?;
    let out = packet.writer();
    out.u8(CHUNK)?;
    out.u16(u16::try_from(tag.len() + hidden.len()).map_err(|_| NoRoom)?)?;
    out.bytes(tag)?;
    out.bytes(hidden)?;
    Ok(packet.finish())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rtmfp::chunk::Chunk;

    use super::*;
    use crate::GroupSpecifier;

    fn seal(name: &str) -> Seal {
        Seal::new(&GroupSpecifier::new(name).build()).unwrap()
    }

    proptest! {
        #[test]
        fn members_read_what_they_are_sent(message in prop::collection::vec(any::<u8>(), 0..=MESSAGE_MAX)) {
            let mut datagram = seal("a").seal(&message).unwrap().to_vec();
            prop_assert!(datagram.len() <= DATAGRAM_MAX);
            prop_assert_eq!(seal("b").open(&mut datagram.clone()), None);
            prop_assert_eq!(seal("a").open(&mut datagram).unwrap(), message);
        }

        #[test]
        fn nothing_else_is_read(mut datagram: Vec<u8>) {
            prop_assert_eq!(seal("a").open(&mut datagram), None);
        }

        #[test]
        fn a_changed_message_is_refused(at: usize, bit in 0..8_u8) {
            // With the default key anybody can make the outer packet.
            let mut ours = seal("a");
            let mut datagram = ours.seal(&[7; 100]).unwrap().to_vec();
            let (_, sealed) = open_multiplex(&mut datagram).unwrap();
            let plain = ours.suite.open(sealed).unwrap().to_vec();
            let (tag, mut hidden) = (&plain[6..22], plain[22..122].to_vec());
            hidden[at % 100] ^= 1_u8 << bit;
            let mut forged = vec![0; DATAGRAM_MAX];
            let len = write(&mut forged[6..], tag, &hidden).unwrap();
            let len = 4 + ours.suite.seal(&mut forged[4..], len).unwrap();
            forged.truncate(len);
            seal_multiplex(&mut forged, STARTUP_SESSION);
            prop_assert_eq!(ours.open(&mut forged), None);
        }
    }

    #[test]
    fn a_message_that_is_too_long_is_refused() {
        assert_eq!(seal("a").seal(&[0; MESSAGE_MAX + 1]), None);
    }

    #[test]
    fn others_see_a_packet_with_nothing_for_them() {
        let mut datagram = seal("a").seal(b"hello").unwrap().to_vec();
        let (session, sealed) = open_multiplex(&mut datagram).unwrap();
        assert_eq!(session, 0);
        let mut suite = FlashSuite::startup();
        let packet = Packet::parse(suite.open(sealed).unwrap()).unwrap();
        let mut chunks = packet.chunks();
        assert_eq!(chunks.next().map(|chunk: Chunk<'_>| chunk.kind()), None);
        assert_eq!(chunks.skipped(), 1);
    }
}
