//! `onMetaData` of a recording.

use std::sync::Arc;

use amf::Value;
use bytes::Bytes;
use model::{Class, FourCc, Frame, Kind, MediaTime};

/// What the metadata of a stream begins with.
pub(crate) const NAME: &[u8] = b"\x02\x00\x0aonMetaData";

/// What marks data for later viewers. Frames are without it.
pub(crate) const SET: &[u8] = b"\x02\x00\x0d@setDataFrame";

/// The metadata of a stream with the duration of its recording, which players need for their time line. `None` if it
/// cannot be written.
#[must_use]
pub fn with_duration(payload: &[u8], duration_ms: u64) -> Option<Bytes> {
    with(payload, [("duration".into(), seconds(duration_ms))])
}

/// The metadata of a file, with its size in bytes and its key frames.
pub(crate) fn of_file(
    payload: &[u8],
    duration_ms: u64,
    size: u64,
    keys: impl FnOnce() -> Value,
) -> Option<Bytes> {
    #[allow(clippy::cast_precision_loss, reason = "doubles are all that AMF has")]
    let size = Value::Number(size as f64);
    with(
        payload,
        [
            ("duration".into(), seconds(duration_ms)),
            ("filesize".into(), size),
            ("keyframes".into(), keys()),
        ],
    )
}

#[allow(clippy::cast_precision_loss, reason = "it is exact for centuries")]
pub(crate) fn seconds(ms: u64) -> Value {
    Value::Number(ms as f64 / 1_000.0)
}

fn with<const N: usize>(payload: &[u8], own: [(Arc<str>, Value); N]) -> Option<Bytes> {
    let fields = payload.strip_prefix(NAME).unwrap_or_default();
    // Metadata that cannot be read has no fields.
    let value = amf::amf0::read_prefix(fields).map(|(value, _)| value);
    let fields = value
        .as_ref()
        .map_or(&[][..], |value| value.pairs().unwrap_or_default());
    let lasting = fields
        .iter()
        .filter(|(name, _)| !flv::describes_a_file(name.as_bytes()));
    let fields = own.into_iter().chain(lasting.cloned());
    amf::amf0::write_all(&["onMetaData".into(), Value::ecma_array(fields)]).ok()
}

/// A frame with this metadata.
pub(crate) fn frame(payload: Bytes) -> Frame {
    Frame {
        kind: Kind::Data,
        class: Class::Config,
        slot: flv::METADATA_SLOT,
        codec: FourCc::NONE,
        time: MediaTime(0),
        payload,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_duration_is_added_and_everything_else_stays() {
        let fields = Value::ecma_array([("width", 160.0.into()), ("duration", 0.0.into())]);
        let live = amf::amf0::write_all(&["onMetaData".into(), fields]).unwrap();
        let read = |payload: &[u8]| amf::amf0::read_all(payload).unwrap()[1].clone();
        let value = read(&with_duration(&live, 6_500).unwrap());
        assert_eq!(value.get("duration"), Some(&6.5.into()));
        assert_eq!(value.get("width"), Some(&160.0.into()));
        assert_eq!(value.pairs().unwrap().len(), 2);
        for damaged in [&b""[..], &live[..20], b"\x02\x00\x0aonMetaData\x08\xff"] {
            let value = read(&with_duration(damaged, 1_000).unwrap());
            assert_eq!(value.get("duration"), Some(&1.0.into()));
        }
    }
}
