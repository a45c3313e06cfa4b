//! `Stream.receiveAudio` and `Stream.receiveVideo`: leaves a track out of what a script plays.

use bytes::Bytes;
use client::MessageKind;
use model::{Class, Kind, MediaTime};

/// The tracks of one stream.
#[derive(Default)]
pub(super) struct Tracks([Track; 2]);

#[derive(Default)]
struct Track {
    is_off: bool,
    /// Frames were left out, so the track continues with its configuration and a key frame.
    is_interrupted: bool,
    config: Option<Bytes>,
}

impl Tracks {
    pub(super) const fn set(&mut self, audio: bool, video: bool) {
        (self.0[0].is_off, self.0[1].is_off) = (!audio, !video);
    }

    /// What is sent in place of a message.
    pub(super) fn pass(&mut self, kind: MessageKind, payload: Bytes) -> [Option<Bytes>; 2] {
        let (track, kind) = if kind == MessageKind::Audio {
            (&mut self.0[0], Kind::Audio)
        } else if kind == MessageKind::Video {
            (&mut self.0[1], Kind::Video)
        } else {
            return [None, Some(payload)];
        };
        let frame = flv::frame(kind, MediaTime(0), payload.clone());
        let class = frame.ok().flatten().map(|frame| frame.class);
        if class == Some(Class::Config) {
            track.config = Some(payload.clone());
        }
        track.is_interrupted |= track.is_off;
        if !track.is_interrupted {
            return [None, Some(payload)];
        }
        track.is_interrupted = track.is_off || !matches!(class, Some(Class::Key | Class::Audio));
        [track.config.clone(), Some(payload)].map(|it| it.filter(|_| !track.is_interrupted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn video_returns_with_its_configuration_and_a_key_frame() {
        let [config, key, delta]: [&[u8]; 3] =
            [b"\x17\0\0\0\0c", b"\x17\x01\0\0\0k", b"\x27\x01\0\0\0d"];
        let mut tracks = Tracks::default();
        let mut pass = |video, payload| {
            tracks.set(true, video);
            let sent = tracks.pass(MessageKind::Video, Bytes::from_static(payload));
            sent.into_iter().flatten().collect::<Vec<_>>()
        };
        for (video, payload) in [(false, config), (false, key), (true, delta)] {
            assert!(pass(video, payload).is_empty());
        }
        assert_eq!(pass(true, key), [config, key]);
        assert_eq!(pass(true, delta), [delta]);
    }
}
