//! The classification of media messages, and the common parts of enhanced RTMP.

use model::{Class, FourCc, Slot};

use crate::limits::TRACKS_MAX;

/// The classification of a media message, from its first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// How caches treat the message.
    pub class: Class,
    /// The codec, or the first of several. [`FourCc::NONE`] if the message is truncated or a
    /// command.
    pub codec: FourCc,
    /// The track, see [`slot`].
    pub slot: Slot,
}

/// The layout of the slots of audio and video frames.
///
/// Bits 0 to 7 are the track id (0 without multitrack), so a slot below 256 is a single track.
/// The other bits distinguish data that is valid at the same time on one track.
pub mod slot {
    /// Configuration besides the codec's own: video metadata (`colorInfo`), and the channel map
    /// of multichannel audio.
    pub const SIDE: u32 = 1 << 8;
    /// The message contains several tracks; the track id is that of the first. For
    /// configurations, the bits from 10 up are a hash of all ids.
    pub const BUNDLE: u32 = 1 << 9;
}

/// Reads the first bytes of a payload. Missing bytes are `None`.
pub(crate) struct Head<'a>(&'a [u8]);

impl<'a> Head<'a> {
    pub(crate) const fn new(payload: &'a [u8]) -> Self {
        Self(payload)
    }

    pub(crate) fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    /// The two halves of a byte, the high one first.
    pub(crate) fn nibbles(&mut self) -> Option<(u8, u8)> {
        self.byte().map(|byte| (byte >> 4, byte & 0xf))
    }

    pub(crate) fn skip(&mut self, len: usize) -> Option<()> {
        self.0 = self.0.get(len..)?;
        Some(())
    }

    pub(crate) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    pub(crate) fn fourcc(&mut self) -> Option<FourCc> {
        let (code, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(FourCc(*code))
    }

    /// Bytes that were not read.
    pub(crate) const fn left(&self) -> usize {
        self.0.len()
    }

    /// A signed number of three bytes.
    pub(crate) fn i24(&mut self) -> Option<i32> {
        let ([a, b, c], rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(i32::from_be_bytes([*a, *b, *c, 0]) >> 8)
    }

    pub(crate) fn u24(&mut self) -> Option<usize> {
        let ([a, b, c], rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u32::from_be_bytes([0, *a, *b, *c]) as usize)
    }

    /// Skips `ModEx` packets and returns the following packet type (enhanced RTMP v2,
    /// ExVideoTagHeader and ExAudioTagHeader).
    pub(crate) fn skip_mod_ex(&mut self, mut packet_type: u8) -> Option<u8> {
        while packet_type == MOD_EX {
            let mut len = usize::from(self.byte()?) + 1;
            if len == 256 {
                len = (usize::from(self.byte()?) << 8 | usize::from(self.byte()?)) + 1;
            }
            self.skip(len)?;
            (_, packet_type) = self.nibbles()?;
        }
        Some(packet_type)
    }

    /// Reads the header after a packet type of `Multitrack`.
    pub(crate) fn tracks(&mut self) -> Option<Tracks> {
        let (layout, packet_type) = self.nibbles()?;
        let shared = if layout == MANY_TRACKS_MANY_CODECS {
            None
        } else {
            Some(self.fourcc()?)
        };
        let own = |head: &mut Self| shared.map_or_else(|| head.fourcc(), Some);
        let codec = own(self)?;
        let first = self.byte()?;
        let mut tracks = Tracks {
            packet_type,
            codec,
            first,
            ids: None,
            is_single: layout == ONE_TRACK,
        };
        if layout == ONE_TRACK {
            return Some(tracks);
        }
        let mut ids = Fnv::new().byte(first);
        for _ in 1..TRACKS_MAX {
            // A size beyond the end belongs to the last track, because receivers cannot find
            // another one after it either.
            let next = self.u24().and_then(|len| self.skip(len)).and_then(|()| {
                own(self)?;
                self.byte()
            });
            let Some(id) = next else { break };
            ids = ids.byte(id);
            tracks.ids = Some(ids);
        }
        Some(tracks)
    }
}

/// The header of a multitrack message.
pub(crate) struct Tracks {
    pub(crate) packet_type: u8,
    pub(crate) codec: FourCc,
    /// The first track's id.
    first: u8,
    /// A hash of all ids, if there are several.
    ids: Option<Fnv>,
    /// Whether the message is for one track: its data follows at once.
    is_single: bool,
}

impl Tracks {
    /// Whether the message has only one track.
    pub(crate) const fn is_single(&self) -> bool {
        self.is_single
    }

    pub(crate) fn slot(&self, class: Class) -> Slot {
        let first = u32::from(self.first);
        match (self.ids, class) {
            (None, _) => Slot(first),
            // Bundles with different tracks must not replace each other.
            (Some(ids), Class::Config) => Slot((ids.finish() << 10) | slot::BUNDLE | first),
            (Some(_), _) => Slot(slot::BUNDLE | first),
        }
    }
}

/// FNV-1a with 32 bits, a stable hash, because slots are sent between processes.
#[derive(Clone, Copy)]
pub(crate) struct Fnv(u32);

impl Fnv {
    pub(crate) const fn new() -> Self {
        Self(0x811c_9dc5)
    }

    pub(crate) const fn byte(self, byte: u8) -> Self {
        Self((self.0 ^ byte as u32).wrapping_mul(0x0100_0193))
    }

    pub(crate) const fn bytes(self, mut bytes: &[u8]) -> Self {
        let mut hash = self;
        while let [first, rest @ ..] = bytes {
            hash = hash.byte(*first);
            bytes = rest;
        }
        hash
    }

    pub(crate) const fn finish(self) -> u32 {
        self.0
    }
}

/// The packet type of an extension before the actual one.
pub(crate) const MOD_EX: u8 = 7;
pub(crate) const ONE_TRACK: u8 = 0;
pub(crate) const MANY_TRACKS_MANY_CODECS: u8 = 2;
