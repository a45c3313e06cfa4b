//! Timed metadata: `onCuePoint` and `onTextData` as ID3 tags in `emsg` boxes, which HLS players raise as events
//! ("Carriage of ID3 Timed Metadata in CMAF", AOM).
//!
//! The tag's `TXXX` frame has the message's name as its description, and the argument as JSON as its value. hls.js raises
//! `FRAG_PARSING_METADATA`; the text begins at byte 21 of a sample.

use bytes::BufMut as _;
use model::{Class, Frame, Kind};

use crate::limits::CUE_BYTES_MAX;

const NAMES: [&str; 2] = ["onCuePoint", "onTextData"];

const SCHEME: &[u8] = b"https://aomedia.org/emsg/ID3\0";

/// A cue point or a text.
#[derive(Clone, Debug)]
pub(crate) struct Cue {
    pub(crate) time: u64,
    /// Tells it from others.
    id: u32,
    /// The ID3 tag.
    pub(crate) tag: Vec<u8>,
}

impl Cue {
    /// `None` if the frame is no timed metadata.
    pub(crate) fn of(frame: &Frame, id: u32) -> Option<Self> {
        let is_cue = frame.kind == Kind::Data
            && matches!(frame.class, Class::Data | Class::Config)
            && NAMES
                .iter()
                .any(|it| flv::slot_of(it.as_bytes()) == frame.slot)
            && frame.payload.len() <= CUE_BYTES_MAX;
        let values = is_cue.then(|| amf::amf0::read_all(&frame.payload).ok())??;
        let name = values.first()?.as_str().filter(|it| NAMES.contains(it))?;
        let json = values.get(1).map(amf::json::show).unwrap_or_default();
        let tag = id3(name, &json.to_string())?;
        let time = frame.time.0;
        Some(Self { time, id, tag })
    }

    pub(crate) fn emsg(&self) -> Vec<u8> {
        let len = 32 + SCHEME.len() + 1 + self.tag.len();
        let mut whole = Vec::with_capacity(len);
        whole.put_uint(len as u64, 4);
        // Version 1, in milliseconds.
        whole.put_slice(b"emsg\x01\0\0\0");
        whole.put_u32(1_000);
        whole.put_u64(self.time);
        // The duration is unknown.
        whole.put_u32(u32::MAX);
        whole.put_u32(self.id);
        whole.put_slice(SCHEME);
        whole.put_u8(0);
        whole.put_slice(&self.tag);
        whole
    }
}

/// An ID3v2.4 tag with one `TXXX` frame in UTF-8.
fn id3(description: &str, value: &str) -> Option<Vec<u8>> {
    let text = [b"\x03", description.as_bytes(), b"\0", value.as_bytes()].concat();
    let frame = [b"TXXX", &syncsafe(text.len())?[..], b"\0\0", &text].concat();
    Some([b"ID3\x04\0\0", &syncsafe(frame.len())?[..], &frame].concat())
}

/// A length in seven bits a byte.
fn syncsafe(len: usize) -> Option<[u8; 4]> {
    (len >> 28 == 0).then(|| [21, 14, 7, 0].map(|shift| (len >> shift).to_le_bytes()[0] & 0x7f))
}
