//! Turns the messages of an RTMP server, or the FLV tags of FFmpeg, into frames.

use bytes::Bytes;
use model::{Frame, Kind, Unwrapper};

/// Data messages with these names are meant for the pull's own connection, not for viewers.
const FOR_THE_CONNECTION: [&[u8]; 3] = [b"|RtmpSampleAccess", b"onStatus", b"onPlayStatus"];

/// See the [module](self). One connection of a pull.
#[derive(Debug, Default)]
pub struct Messages {
    times: Unwrapper,
    has_media: bool,
}

impl Messages {
    /// The frame of an RTMP message, unless viewers have no use for it.
    pub fn handle_rtmp(&mut self, kind: Kind, time: u32, payload: Bytes) -> Option<Frame> {
        let is_named = |name: &[u8]| payload.get(3..).is_some_and(|text| text.starts_with(name));
        if payload.is_empty() || kind == Kind::Data && FOR_THE_CONNECTION.into_iter().any(is_named)
        {
            return None;
        }
        self.handle_tag(kind, time, payload)
    }

    /// The frame of an FLV tag, unless it cannot be read.
    pub fn handle_tag(&mut self, kind: Kind, time: u32, payload: Bytes) -> Option<Frame> {
        // Data may have the time 0 whenever it is sent.
        let mut times = self.times;
        let time = times.unwrap(time);
        if kind != Kind::Data {
            self.times = times;
        }
        let frame = flv::frame(kind, time, payload).ok()??;
        self.has_media |= kind != Kind::Data;
        Some(frame)
    }

    /// Whether the source has sent video or audio.
    #[must_use]
    pub const fn has_media(&self) -> bool {
        self.has_media
    }
}
