//! The formats of tracks: whether two publishes have the same ones, and what an encoder must be told to make them.

use model::{Frame, Kind};
use sha2::{Digest as _, Sha256};
use shiguredo_mp4::TrackKind;
use shiguredo_mp4::boxes::SampleEntry;

use crate::fragment;
use crate::mapping::{Both, Medium};
use crate::track::{self, Track};

/// Identifies a track, as a number that a stamp carries exactly: a hash of its format, and 16 bits of a hash of its description.
///
/// H.264 of one size is one format, and so is AAC LC with one sample rate and channel count. Players follow other parameter
/// sets without a discontinuity, and VLC 3 stops at every discontinuity in MP4. For other codecs the description is the format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Signature(pub(crate) u64);

impl Signature {
    /// The track may still begin, or the stamp is from release 0.3.0.
    pub(crate) const UNKNOWN: Self = Self(0);
    pub(crate) const ABSENT: Self = Self(1);

    pub(crate) fn of(medium: Medium, track: &Track) -> Self {
        let kind = match medium {
            Medium::Video => TrackKind::Video,
            Medium::Audio => TrackKind::Audio,
        };
        let (init, rate) = (
            fragment::init(&[(1, kind, track)]).unwrap_or_default(),
            track.timescale,
        );
        // The profiles Baseline, Main and High, which have 8 bits and 4:2:0.
        let is_usual_h264 = ["avc1.42", "avc1.4d", "avc1.64"]
            .iter()
            .any(|it| track.codec.to_ascii_lowercase().starts_with(it));
        let format = match track.size {
            Some((width, height)) if is_usual_h264 => format!("avc1 {width} {height}").into_bytes(),
            None if track.codec == "mp4a.40.2" => {
                format!("aac {rate} {}", channels(track)).into_bytes()
            }
            Some(_) | None => [format!("{} {rate}", track.codec).as_bytes(), &init].concat(),
        };
        let (format, description) = (Sha256::digest(format), Sha256::digest(&init));
        let bytes = format.iter().take(4).chain(description.iter().take(2));
        Self(bytes.fold(1, |all, byte| all << 8 | u64::from(*byte)))
    }

    pub(crate) const fn has_format_of(self, other: Self) -> bool {
        self.0 >> 16 == other.0 >> 16
    }

    /// Whether the formats of tracks, as far as they are known, differ from the expected ones.
    pub(crate) fn differ(known: Both<Self>, expected: Both<Self>) -> bool {
        Medium::BOTH
            .into_iter()
            .any(|it| known[it] != Self::UNKNOWN && !known[it].has_format_of(expected[it]))
    }
}

/// The sample rate and the number of channels of an audio frame; `configs` are in force before it. `None` if MP4 has no place for
/// its codec.
#[must_use]
pub fn audio(configs: &[Frame], frame: &Frame) -> Option<(u32, u16)> {
    let track = Track::of(configs, (Kind::Audio, track::id(frame)), Some(frame))?;
    Some((track.timescale.get(), channels(&track)))
}

const fn channels(track: &Track) -> u16 {
    if let SampleEntry::Mp4a(entry) = &track.entry {
        entry.audio.channelcount
    } else if let SampleEntry::Opus(entry) = &track.entry {
        entry.audio.channelcount
    } else {
        2
    }
}
