//! The header of a NAL unit (H.264, table 7-1; H.265, table 7-1).

use model::FourCc;

/// The codec, which decides the header of a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// ITU-T H.264.
    H264,
    /// ITU-T H.265.
    Hevc,
}

/// The meaning of the type in a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnitType {
    /// A part of a picture.
    Slice,
    /// A parameter set.
    Set(SetType),
    /// Supplemental information about the next picture.
    Sei,
    /// The beginning of an access unit.
    Delimiter,
    /// Filler data.
    Filler,
    /// The end of a sequence or of the stream, or supplemental information about the picture before.
    Suffix,
    /// An extension, or a reserved or unspecified type.
    Other,
}

/// The types of parameter sets, in the order in which decoders need them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SetType {
    /// A video parameter set, which only HEVC has.
    Video,
    /// A sequence parameter set.
    Sequence,
    /// A picture parameter set.
    Picture,
}

/// What a unit means to code that assembles access units. Unlike [`UnitType`], a role depends on the whole header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A slice of the base layer that has a slice header.
    Slice {
        /// The slice is the first one of its picture.
        is_first: bool,
        /// The picture is an IDR picture or another random access point.
        is_key: bool,
    },
    /// A parameter set.
    Set(SetType),
    /// Supplemental information that precedes a picture.
    Sei,
    /// The beginning of an access unit.
    Delimiter,
    /// Filler, or an empty or invalid unit.
    Filler,
    /// Any other unit, which belongs to the open access unit.
    Other,
}

/// [`Syntax::role`] reads this many bytes of a unit.
pub const ROLE_BYTES: usize = 3;

/// The type of a sequence parameter set of HEVC.
pub const HEVC_SPS: u8 = 33;

/// No valid unit has this bit in its first byte.
pub const FORBIDDEN_BIT: u8 = 0x80;

impl Syntax {
    /// `None` for a codec without NAL units.
    #[inline]
    #[must_use]
    pub const fn of(codec: FourCc) -> Option<Self> {
        match &codec.0 {
            b"avc1" => Some(Self::H264),
            b"hvc1" => Some(Self::Hevc),
            _ => None,
        }
    }

    /// The codec as frames name it.
    #[inline]
    #[must_use]
    pub const fn fourcc(self) -> FourCc {
        FourCc(match self {
            Self::H264 => *b"avc1",
            Self::Hevc => *b"hvc1",
        })
    }

    /// Bytes of the header of a unit.
    #[inline]
    #[must_use]
    pub const fn header_len(self) -> usize {
        match self {
            Self::H264 => 1,
            Self::Hevc => 2,
        }
    }

    /// The bytes of a unit after its header; empty if the header is truncated.
    #[inline]
    #[must_use]
    pub fn body(self, unit: &[u8]) -> &[u8] {
        unit.get(self.header_len()..).unwrap_or_default()
    }

    /// The field `nal_unit_type` in the first byte of a unit.
    #[inline]
    #[must_use]
    pub const fn type_number(self, first: u8) -> u8 {
        match self {
            Self::H264 => first & 0x1f,
            Self::Hevc => first >> 1 & 0x3f,
        }
    }

    /// The type of a unit with this first byte. The [`FORBIDDEN_BIT`] and the layer are ignored.
    #[inline]
    #[must_use]
    pub const fn unit_type(self, first: u8) -> UnitType {
        match (self, self.type_number(first)) {
            (Self::H264, 1..=5) | (Self::Hevc, 0..=31) => UnitType::Slice,
            (Self::Hevc, 32) => UnitType::Set(SetType::Video),
            (Self::H264, 7) | (Self::Hevc, HEVC_SPS) => UnitType::Set(SetType::Sequence),
            (Self::H264, 8) | (Self::Hevc, 34) => UnitType::Set(SetType::Picture),
            (Self::H264, 6) | (Self::Hevc, 39) => UnitType::Sei,
            (Self::H264, 9) | (Self::Hevc, 35) => UnitType::Delimiter,
            (Self::H264, 12) | (Self::Hevc, 38) => UnitType::Filler,
            (Self::H264, 10 | 11) | (Self::Hevc, 36 | 37 | 40) => UnitType::Suffix,
            _ => UnitType::Other,
        }
    }

    /// The role of a unit. Missing bytes count as zeros.
    #[inline]
    #[must_use]
    pub fn role(self, unit: &[u8]) -> Role {
        let byte = |at: usize| unit.get(at).copied().unwrap_or_default();
        if unit.is_empty() || byte(0) & FORBIDDEN_BIT != 0 {
            return Role::Filler;
        }
        let is_key = match (self, self.type_number(byte(0))) {
            (Self::H264, 0) => return Role::Filler,
            // The data partitions B and C have no slice header.
            (Self::H264, 3 | 4) => return Role::Other,
            (Self::H264, number) => number == 5,
            // Further layers belong to the picture of layer 0.
            (Self::Hevc, _) if byte(0) & 1 != 0 || byte(1) >> 3 != 0 => return Role::Other,
            (Self::Hevc, number) => (16..=21).contains(&number),
        };
        match self.unit_type(byte(0)) {
            UnitType::Slice => Role::Slice {
                is_first: byte(self.header_len()) & 0x80 != 0,
                is_key,
            },
            UnitType::Set(kind) => Role::Set(kind),
            UnitType::Sei => Role::Sei,
            UnitType::Delimiter => Role::Delimiter,
            UnitType::Filler => Role::Filler,
            UnitType::Suffix | UnitType::Other => Role::Other,
        }
    }
}
