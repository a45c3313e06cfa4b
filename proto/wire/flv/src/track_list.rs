//! The tracks that a publish has had, for logs and status reports.

use model::{Class, FourCc, Frame, Kind};

use crate::codec::codec_name;
use crate::limits::LISTED_TRACKS_MAX;
use crate::multitrack::parts;
use crate::verdict::slot;

/// An audio or video track. It is displayed as "audio track 0 (G.711 A-law)".
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{} track {id} ({})", self.kind_name(), codec_name(*codec))]
pub struct Track {
    /// Audio or video.
    pub kind: Kind,
    /// 0 without multitrack.
    pub id: u8,
    /// Its newest codec.
    pub codec: FourCc,
}

impl Track {
    /// "audio" or "video".
    #[must_use]
    pub const fn kind_name(&self) -> &'static str {
        match self.kind {
            Kind::Audio => "audio",
            Kind::Video => "video",
            Kind::Data => "data",
        }
    }
}

/// Finds the tracks of a publish in its frames, since many codecs have no configuration.
#[derive(Clone, Debug, Default)]
pub struct TrackList(Vec<Track>);

impl TrackList {
    /// Takes the next frame. Returns whether a track is new, or has another codec.
    pub fn note(&mut self, frame: &Frame) -> bool {
        // Command frames count as `Delta`, and may name any codec.
        let names_a_track = matches!(frame.class, Class::Config | Class::Key | Class::Audio);
        if !names_a_track || frame.codec == FourCc::NONE {
            return false;
        }
        let track = |id, codec| Track {
            kind: frame.kind,
            id,
            codec,
        };
        if frame.slot.0 & slot::BUNDLE == 0 {
            let track = track(frame.slot.0.to_le_bytes()[0], frame.codec);
            // Most frames here are audio, whose track is last in the list, so this comparison saves the search.
            return self.0.last() != Some(&track) && self.set(track);
        }
        parts(frame).fold(false, |has_changed, part| {
            self.set(track(part.id, part.codec)) | has_changed
        })
    }

    /// The tracks: video first, and then by their IDs.
    #[must_use]
    pub fn tracks(&self) -> &[Track] {
        &self.0
    }

    fn set(&mut self, track: Track) -> bool {
        let order = |track: &Track| (track.kind != Kind::Video, track.id);
        match self.0.binary_search_by_key(&order(&track), order) {
            Ok(known) => std::mem::replace(&mut self.0[known], track) != track,
            Err(_) if self.0.len() == LISTED_TRACKS_MAX => false,
            Err(index) => {
                self.0.insert(index, track);
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::MediaTime;

    use super::*;

    fn note(list: &mut TrackList, kind: Kind, payload: &[u8]) -> bool {
        let frame = crate::frame(kind, MediaTime(0), Bytes::copy_from_slice(payload));
        list.note(&frame.unwrap().unwrap())
    }

    #[test]
    fn tracks_are_found_without_configurations_and_inside_multitrack_messages() {
        let mut list = TrackList::default();
        for (kind, payload, is_new) in [
            (Kind::Audio, &b"\xb2speex"[..], true),
            (Kind::Audio, b"\xb2speex", false),
            (Kind::Audio, b"", false),
            (Kind::Video, b"\x17\0\0\0\0conf", true),
            // A command frame, with the codec ID of Sorenson Spark.
            (Kind::Video, b"\x52\0", false),
            (
                Kind::Video,
                b"\x96\x21avc1\0\0\0\x01avp08\x03\0\0\x01b",
                true,
            ),
            (Kind::Audio, b"\x72alaw", true),
        ] {
            assert_eq!(note(&mut list, kind, payload), is_new, "{payload:02x?}");
        }
        let names: Vec<_> = list.tracks().iter().map(Track::to_string).collect();
        let expected = [
            "video track 0 (H.264)",
            "video track 3 (VP8)",
            "audio track 0 (G.711 A-law)",
        ];
        assert_eq!(names, expected);
    }

    #[test]
    fn the_list_is_limited() {
        let mut list = TrackList::default();
        for id in 0..=u8::MAX {
            note(
                &mut list,
                Kind::Audio,
                &[b"\x95\x01Opus", &[id][..]].concat(),
            );
        }
        assert_eq!(list.tracks().len(), LISTED_TRACKS_MAX);
    }
}
