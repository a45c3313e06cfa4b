//! The encoding of stamps: an AMF0 name and numbers. Readers ignore numbers after those that they know.

use bytes::{BufMut as _, BytesMut};
use model::{Class, FourCc, Frame, Kind, MediaTime, Slot};

/// AMF0 markers.
const STRING: u8 = 2;
const NUMBER: u8 = 0;

/// The greatest integer that AMF0 has exactly.
const EXACT: f64 = 9_007_199_254_740_992.0;

#[allow(clippy::cast_precision_loss, reason = "53 bits are enough")]
pub(crate) fn frame(
    name: &str,
    numbers: impl Iterator<Item = i64>,
    slot: Slot,
    time: MediaTime,
) -> Frame {
    let mut payload = BytesMut::with_capacity(160);
    payload.put_u8(STRING);
    payload.put_uint(name.len() as u64, 2);
    payload.put_slice(name.as_bytes());
    for number in numbers {
        payload.put_u8(NUMBER);
        payload.put_f64(number as f64);
    }
    Frame {
        kind: Kind::Data,
        class: Class::Cut,
        slot,
        codec: FourCc::NONE,
        time,
        payload: payload.freeze(),
    }
}

/// The numbers of a stamp.
pub(crate) struct Numbers<'a>(&'a [u8]);

impl<'a> Numbers<'a> {
    /// `None` if the payload has another name.
    pub(crate) fn of(name: &str, payload: &'a [u8]) -> Option<Self> {
        let rest = payload.strip_prefix(&[STRING, 0, u8::try_from(name.len()).ok()?])?;
        rest.strip_prefix(name.as_bytes()).map(Self)
    }

    pub(crate) fn unsigned(&mut self) -> Option<u64> {
        self.next()?.try_into().ok()
    }
}

impl Iterator for Numbers<'_> {
    type Item = i64;

    #[allow(clippy::cast_possible_truncation, reason = "it is within 53 bits")]
    fn next(&mut self) -> Option<i64> {
        let ([NUMBER, number @ ..], rest) = self.0.split_first_chunk::<9>()? else {
            return None;
        };
        self.0 = rest;
        let number = f64::from_be_bytes(*number);
        (number.abs() <= EXACT).then_some(number as i64)
    }
}
