//! Converts messages to the tags of a recording that begins at 0.

use std::time::Instant;

use bytes::Bytes;
use model::{Class, FourCc, Frame, Kind, MediaTime, Slot, Unwrapper};
use rtmp::{Message, MessageKind};
use segment::timeline::Line;

use crate::metadata::{self, Fields};

/// Assigns times to messages.
///
/// A new viewer of a running stream gets configurations and metadata first, with times of their
/// own. The recording begins with the first audio or video frame after them.
#[derive(Debug)]
pub(crate) struct Recording {
    times: Unwrapper,
    line: Line,
    /// When the first message arrived.
    began: Option<Instant>,
}

/// What is recorded of a message.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Placed {
    /// The stream's own fields.
    Metadata(Fields),
    /// A tag to be written.
    Tag {
        /// 8, 9 or 18.
        type_id: u8,
        /// Since the beginning of the recording.
        time: MediaTime,
        /// The body.
        payload: Bytes,
        /// Players can start here.
        is_key: bool,
    },
}

impl Recording {
    pub(crate) fn new() -> Self {
        Self {
            times: Unwrapper::default(),
            line: Line::default(),
            began: None,
        }
    }

    /// Whether there was audio or video.
    pub(crate) const fn has_begun(&self) -> bool {
        self.line.first().is_some()
    }

    /// The duration of the recording.
    pub(crate) fn length(&self) -> MediaTime {
        MediaTime(self.line.length_ms())
    }

    /// What to record of a message that arrived at this time; `None` for other messages.
    pub(crate) fn place(&mut self, message: &Message, at: Instant) -> Option<Placed> {
        let (type_id, kind, payload) = match message.kind {
            MessageKind::Audio => (8, Kind::Audio, message.payload.clone()),
            MessageKind::Video => (9, Kind::Video, message.payload.clone()),
            MessageKind::DataAmf0 => (18, Kind::Data, message.payload.clone()),
            // FLV files have no selector byte.
            MessageKind::DataAmf3 => (
                18,
                Kind::Data,
                message.payload.slice(1.min(message.payload.len())..),
            ),
            MessageKind::UserControl
            | MessageKind::SharedObjectAmf3
            | MessageKind::CommandAmf3
            | MessageKind::SharedObjectAmf0
            | MessageKind::CommandAmf0 => return None,
        };
        if payload.is_empty() || (kind == Kind::Data && is_for_the_player(&payload)) {
            return None;
        }
        if kind == Kind::Data
            && let Some(fields) = metadata::of_stream(&payload)
        {
            return Some(Placed::Metadata(fields));
        }
        let time = self.times.unwrap(message.time);
        let frame = flv::frame(kind, time, payload.clone()).ok().flatten();
        // Data that cannot be read is recorded, too.
        let frame = frame.unwrap_or_else(|| Frame {
            kind,
            class: Class::Data,
            slot: Slot(0),
            codec: FourCc::NONE,
            time,
            payload: Bytes::new(),
        });
        let arrived = at.saturating_duration_since(*self.began.get_or_insert(at));
        let time = self.line.place(&frame, arrived.as_millis().try_into().ok());
        let time = MediaTime(time.0.saturating_sub(self.line.first().unwrap_or(time).0));
        Some(Placed::Tag {
            type_id,
            time,
            payload,
            is_key: frame.class == Class::Key,
        })
    }
}

/// Whether data is addressed to the player and not part of the stream.
fn is_for_the_player(payload: &[u8]) -> bool {
    const NAMES: [&[u8]; 3] = [
        b"\x02\x00\x11|RtmpSampleAccess",
        b"\x02\x00\x08onStatus",
        b"\x02\x00\x0conPlayStatus",
    ];
    NAMES.iter().any(|name| payload.starts_with(name))
}

#[cfg(test)]
mod tests {
    use rtmp::StreamId;

    use super::*;

    fn message(kind: MessageKind, time: u32, payload: &'static [u8]) -> Message {
        Message {
            kind,
            stream: StreamId(1),
            time,
            payload: Bytes::from_static(payload),
        }
    }

    const CONFIG: &[u8] = &[0x17, 0, 0, 0, 0, 1];
    const KEY: &[u8] = &[0x17, 1, 0, 0, 0, 1];
    const META: &[u8] = b"\x02\x00\x0aonMetaData\x05";

    #[test]
    fn a_recording_begins_at_zero_with_the_configurations_first() {
        let (mut recording, now) = (Recording::new(), Instant::now());
        let mut place = |kind, time, payload| {
            let placed = recording.place(&message(kind, time, payload), now);
            match placed {
                Some(Placed::Tag { time, .. }) => Some(time.0),
                Some(Placed::Metadata(_)) | None => None,
            }
        };
        assert_eq!(place(MessageKind::Video, 17, CONFIG), Some(0));
        assert_eq!(place(MessageKind::Video, 0xffff_fff0, KEY), Some(0));
        assert_eq!(
            place(MessageKind::Audio, 0xffff_ffe0, &[0xaf, 1]),
            Some(0),
            "before it"
        );
        assert_eq!(
            place(MessageKind::Audio, 0x10, &[0xaf, 1]),
            Some(0x20),
            "across the wrap"
        );
        assert_eq!(
            place(MessageKind::Video, 0x20, CONFIG),
            Some(0x30),
            "a later one"
        );
    }

    #[test]
    fn data_for_the_player_is_not_recorded() {
        let (mut recording, now) = (Recording::new(), Instant::now());
        let mut place = |kind, payload| recording.place(&message(kind, 0, payload), now);
        let access = b"\x02\x00\x11|RtmpSampleAccess\x01\x00";
        assert_eq!(place(MessageKind::DataAmf0, access), None);
        let status = b"\x02\x00\x08onStatus\x05";
        assert_eq!(place(MessageKind::DataAmf0, status), None);
        assert_eq!(place(MessageKind::Audio, b""), None);
        let described = Some(Placed::Metadata(Fields::new()));
        assert_eq!(place(MessageKind::DataAmf0, META), described);
        let amf3 = b"\x00\x02\x00\x0aonMetaData\x05";
        assert_eq!(place(MessageKind::DataAmf3, amf3), described);
    }
}
