//! Rotation and pixel aspect ratio. FLV has no place for them, so they travel from a VOD file to the outputs in
//! `onMetaData`, under keys that encoders do not send.

use amf::Value;
use model::{Class, Frame, Kind};
use shiguredo_mp4::FixedPointNumber;
use shiguredo_mp4::boxes::{TkhdBox, UnknownBox};

use super::raw;

const MATRIX: &str = "mp4DisplayMatrix";
const ASPECT: &str = "mp4PixelAspect";

/// How decoded video frames are shown. The default leaves that to the codec.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Presentation {
    /// The matrix of `tkhd`, which rotates and flips.
    pub matrix: Option<[i32; 9]>,
    /// Relative width and height of a pixel; both are positive.
    pub aspect: Option<[i32; 2]>,
}

impl Presentation {
    /// The fields of `onMetaData` that carry it.
    pub fn fields(&self) -> impl Iterator<Item = (&'static str, Value)> {
        let array = |all: &[i32]| Value::array(all.iter().map(|it| f64::from(*it).into()));
        let matrix = self.matrix.map(|it| (MATRIX, array(&it)));
        let aspect = self.aspect.map(|it| (ASPECT, array(&it)));
        matrix.into_iter().chain(aspect)
    }

    /// Reads it from the `onMetaData` among these configurations.
    #[must_use]
    pub fn in_force(configs: &[Frame]) -> Self {
        let own = (Kind::Data, Class::Config, flv::METADATA_SLOT);
        let mut configs = configs.iter();
        let frame = configs.find(|it| (it.kind, it.class, it.slot) == own);
        let values = frame.and_then(|frame| amf::amf0::read_all(&frame.payload).ok());
        let field = |name| values.as_ref()?.get(1)?.get(name);
        let aspect = field(ASPECT).and_then(numbers);
        Self {
            matrix: field(MATRIX).and_then(numbers),
            aspect: aspect.filter(|[width, height]| *width > 0 && *height > 0),
        }
    }

    pub(super) fn pasp(&self) -> Option<UnknownBox> {
        raw(b"pasp", self.aspect?.map(i32::to_be_bytes).concat())
    }

    /// Changes the header of a track whose frames have this size. The size in it is that before the rotation.
    pub(super) fn apply(&self, (width, _): (u16, u16), header: &mut TkhdBox) {
        if let Some(matrix) = self.matrix {
            header.matrix = matrix;
        }
        let shown = self.aspect.and_then(|[wide, high]| {
            let shown = ((i64::from(width) * i64::from(wide)) << 16).checked_div(high.into())?;
            let whole = i16::try_from(shown >> 16).ok().filter(|it| *it > 0)?;
            Some(FixedPointNumber::new(
                whole,
                u16::try_from(shown & 0xffff).ok()?,
            ))
        });
        header.width = shown.unwrap_or(header.width);
    }
}

#[allow(clippy::cast_possible_truncation, reason = "the result is compared")]
fn numbers<const N: usize>(value: &Value) -> Option<[i32; N]> {
    let whole = |value: &Value| {
        let number = value.as_f64()?;
        (f64::from(number as i32).to_bits() == number.to_bits()).then_some(number as i32)
    };
    let Value::StrictArray(items) = value else {
        return None;
    };
    let all: Option<Vec<i32>> = items.iter().map(whole).collect();
    all?.try_into().ok()
}
