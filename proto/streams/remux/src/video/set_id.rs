//! The IDs of parameter sets.

use flv::nal::{self, Role, SetType};
use segment::elementary::skip_to_hevc_sequence_id;

use super::Codec;
use crate::bits::Reader;

/// A parameter set replaces the one with the same ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SetId {
    pub(super) kind: SetType,
    number: u32,
}

impl SetId {
    /// `None` unless the unit is a parameter set.
    pub(super) fn of(codec: Codec, unit: &[u8]) -> Option<Self> {
        let Role::Set(kind) = codec.role(unit) else {
            return None;
        };
        let content: Vec<u8> = nal::unescaped(codec.body(unit)).take(128).collect();
        let mut bits = Reader::new(&content);
        match (kind, codec) {
            (SetType::Sequence, Codec::H264) => bits.skip(24)?,
            (SetType::Sequence, Codec::Hevc) => skip_to_hevc_sequence_id(&mut bits)?,
            (SetType::Video | SetType::Picture, _) => {}
        }
        let number = match kind {
            SetType::Video => bits.take(4)?,
            SetType::Sequence | SetType::Picture => bits.golomb()?,
        };
        Some(Self { kind, number })
    }
}
