//! Converts between frames and the containers of other protocols: MPEG-TS, fragmented MP4 and elementary streams.
//!
//! ```text
//!  SRT, HLS ─▶ ts::Reader ─────┐
//!  HLS ──────▶ mp4::Reader ────┤
//!  HLS ──────▶ packed::Reader ─┼─▶ frames with FLV payloads ─▶ ts::Writer ─▶ SRT
//!  RTSP ─────▶ rtp::Reader ────┘
//! ```
//!
//! Frames keep the source's own times. The readers unwrap clocks and keep times from becoming negative. Gaps and jumps are
//! left to `segment::timeline`.

#![forbid(unsafe_code)]

pub mod audio;
mod clock;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod limits;
pub mod mp4;
mod notice;
pub mod packed;
pub mod rtp;
pub mod ts;
pub mod video;
pub mod webrtc;

use amf::Value;
use flv::bits;
use model::{Class, FourCc, Frame, Kind, MediaTime};

pub use notice::Notice;

/// The `onMetaData` of a source with these tracks. The first playlist waits for the tracks that it names, and for no others.
#[must_use]
pub fn metadata(video: Option<FourCc>, audio: Option<FourCc>, time: MediaTime) -> Frame {
    const NAME: &str = "onMetaData";
    let id = |codec: FourCc| match &codec.0 {
        b".mp3" => 2,
        b"avc1" | b"alaw" => 7,
        b"ulaw" => 8,
        b"mp4a" => 10,
        _ => u32::from_be_bytes(codec.0),
    };
    let tracks = [("videocodecid", video), ("audiocodecid", audio)].into_iter();
    let pairs = tracks.filter_map(|(key, codec)| Some((key, Value::from(f64::from(id(codec?))))));
    let body = amf::amf0::write_all(&[NAME.into(), Value::ecma_array(pairs)]);
    Frame {
        kind: Kind::Data,
        class: Class::Config,
        slot: flv::slot_of(NAME.as_bytes()),
        codec: FourCc::NONE,
        time,
        // Two numbers exceed no limit of AMF.
        payload: body.unwrap_or_default(),
    }
}

/// The frame of an audio or video message.
fn classified(kind: Kind, time: MediaTime, payload: Vec<u8>) -> Frame {
    let flv::Verdict { class, codec, slot } = match kind {
        Kind::Video => flv::classify_video(&payload),
        Kind::Audio | Kind::Data => flv::classify_audio(&payload),
    };
    Frame {
        kind,
        class,
        slot,
        codec,
        time,
        payload: payload.into(),
    }
}
