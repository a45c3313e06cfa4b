//! Headers of codecs in FLV form: classification of media messages, and FLV files.
//!
//! Media enters the system through [`frame`]: it takes a message's body, looks at its first
//! bytes once, and gives a [`model::Frame`] with the verdict that everything behind it goes
//! by. The classification decodes nothing and reads no configuration; the body is never
//! rewritten, only sliced. [`content`] finds the codec's own data in it. [`Tracks`] makes a new
//! message of track 0 for players without multitrack.
//!
//! ```
//! # use selvage_flv as flv;
//! use bytes::Bytes;
//! use model::{Class, Kind, MediaTime};
//!
//! let header = Bytes::from_static(b"\x17\x00\0\0\0\x01\x64\x00\x1f");
//! let frame = flv::frame(Kind::Video, MediaTime(0), header)?.ok_or("nothing to relay")?;
//! assert_eq!((frame.class, frame.codec.to_string()), (Class::Config, "avc1".into()));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The classes of messages:
//!
//! | message | class |
//! |---|---|
//! | codec sequence header, MPEG-2 TS sequence start, `colorInfo`, channel map | `Config` |
//! | key frame, generated key frame | `Key` |
//! | H.264 or HEVC that is marked as a key frame, but [depends on earlier frames](nal) | `Delta` |
//! | any other picture, end of sequence, command frame, truncated video | `Delta` |
//! | audio, silence (an empty message), end of sequence, truncated audio | `Audio` |
//! | `@setDataFrame` (which is removed), `onMetaData` without it | `Config` |
//! | `@clearDataFrame` | `Clear` |
//! | other data | `Data` |
//!
//! Slots distinguish data that is valid at the same time. [`slot`](mod@slot) describes the layout
//! for audio and video; for data, the slot is a hash of the name, [`slot_of`].
//!
//! [`file`](mod@file) reads and writes FLV files. [`nal`] and [`aac`] read the headers of H.264, HEVC and AAC for all containers.

pub mod aac;
pub mod bits;
pub mod file;
pub mod limits;
pub mod nal;

#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;

mod audio;
mod codec;
mod content;
mod error;
mod metadata;
mod multitrack;
mod tag;
mod track_list;
mod verdict;
mod video;

use bytes::Bytes;
use model::{FourCc, Frame, Kind, MediaTime};

pub use audio::classify_audio;
pub use codec::codec_name;
pub use content::{Content, content, first_content, has_content};
pub use error::Error;
pub use metadata::{METADATA_SLOT, describes_a_file, slot_of};
pub use multitrack::{Tracks, is_multitrack, plain_track};
pub use tag::{kind_of, type_id};
pub use track_list::{Track, TrackList};
pub use verdict::{Verdict, slot};
pub use video::classify_video;

/// Makes a frame of a message. All media passes here.
///
/// `None` if there is nothing to relay: an empty video or data message. (An empty audio
/// message means silence and is relayed.)
///
/// # Errors
/// A data frame is set or cleared without a name. Nothing else is refused: what cannot be
/// classified is relayed as a frame at which nobody joins.
pub fn frame(kind: Kind, time: MediaTime, payload: Bytes) -> Result<Option<Frame>, Error> {
    let (verdict, payload) = match kind {
        Kind::Audio => (classify_audio(&payload), payload),
        Kind::Video if payload.is_empty() => return Ok(None),
        Kind::Video => (classify_video(&payload), payload),
        Kind::Data => match metadata::classify(payload)? {
            None => return Ok(None),
            Some(data) => (
                Verdict {
                    class: data.class,
                    codec: FourCc::NONE,
                    slot: data.slot,
                },
                data.body,
            ),
        },
    };
    let Verdict { class, codec, slot } = verdict;
    Ok(Some(Frame {
        kind,
        class,
        slot,
        codec,
        time,
        payload,
    }))
}
