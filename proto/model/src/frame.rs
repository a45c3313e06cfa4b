//! One media message, classified once.

use std::fmt;

use bytes::Bytes;

use crate::id::Epoch;
use crate::time::MediaTime;

/// One audio, video or data message of a stream, with its class.
///
/// The class is determined on entry (`flv::classify`); later code does not open the payload again.
/// The payload is the message body as it was published and is never rewritten (a data frame lost
/// its leading `@setDataFrame` string, and nothing else).
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug(
    "{:?}/{:?}/{} {} @{} {} B",
    self.kind,
    self.class,
    self.slot.0,
    self.codec,
    self.time,
    self.payload.len()
)]
pub struct Frame {
    /// The kind of message that carries it.
    pub kind: Kind,
    /// Its class.
    pub class: Class,
    /// Which of several parallel configurations of one kind this frame is or sets.
    pub slot: Slot,
    /// The codec as an enhanced-RTMP FourCC (legacy codecs are mapped to one), or
    /// [`FourCc::NONE`] for data.
    pub codec: FourCc,
    /// The publisher's timestamp.
    pub time: MediaTime,
    /// The message body.
    pub payload: Bytes,
}

impl Frame {
    /// Whether a segment of HLS begins with the next frame.
    #[must_use]
    pub fn is_boundary(&self) -> bool {
        self.class == Class::Cut && self.slot != Slot::SHIFT
    }
}

/// The message kind a frame travels in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// RTMP message type 8.
    Audio,
    /// RTMP message type 9.
    Video,
    /// RTMP message types 18 and 15.
    Data,
}

/// What a cache or a queue must know about a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// Replaces the configuration in force in its slot: codec sequence headers, and data
    /// kept for late joiners (`@setDataFrame`).
    Config,
    /// Ends the configuration in its slot (`@clearDataFrame`). Never sent to players.
    Clear,
    /// Video that can be decoded from the configuration alone.
    Key,
    /// Video that depends on earlier frames.
    Delta,
    /// Audio; every frame stands alone.
    Audio,
    /// Data that is delivered once and not kept.
    Data,
    /// A stamp about the next frame, usually that a segment of HLS begins with it. The publisher's edge adds it. Never
    /// sent to players.
    Cut,
}

/// Distinguishes parallel configurations of one [`Kind`]: the track ID of enhanced RTMP for audio
/// and video, a hash of the data frame's name for data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(pub u32);

/// The slots of [`Class::Cut`].
impl Slot {
    /// A segment boundary at which decoders and a recording segment may begin.
    pub const MAJOR_CUT: Self = Self(0);
    /// Another segment boundary.
    pub const MINOR_CUT: Self = Self(1);
    /// No boundary: the encoder's clock jumps at the next frame.
    pub const SHIFT: Self = Self(2);
}

/// A codec's four characters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Debug)]
#[debug("{self}")]
pub struct FourCc(pub [u8; 4]);

impl FourCc {
    /// No codec: data messages.
    pub const NONE: Self = Self([0; 4]);
}

impl fmt::Display for FourCc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::NONE {
            return f.write_str("-");
        }
        for byte in self.0 {
            write!(f, "{}", byte.escape_ascii())?;
        }
        Ok(())
    }
}

/// The position of a frame in its stream: the incarnation of the publish and the frame's number in
/// it. Numbers start at 0 and have no gaps. The publisher's edge assigns them, so they survive the
/// loss of the owning origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The publish.
    pub epoch: Epoch,
    /// The frame's number.
    pub seq: u64,
}

/// A frame with its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sequenced {
    /// The position.
    pub at: Position,
    /// The frame.
    pub frame: Frame,
}
