//! The tracks of a segment, and their init segment.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use shiguredo_mp4::TrackKind;

use crate::mapping::{Both, Medium};
use crate::track::Track;
use crate::{fragment, transport};

#[derive(Debug)]
pub(crate) struct Tracks {
    pub(crate) each: Both<Option<Track>>,
    /// The numbers of the tracks in MP4. They are the same in all segments of a publish, whichever tracks these have.
    pub(crate) numbers: Both<u32>,
    /// The audio is MP3, so the files are MPEG-2 transport streams.
    pub(crate) is_transport: bool,
    /// The init segment.
    pub(crate) init: Bytes,
    /// Its name, which depends only on its bytes.
    pub(crate) name: String,
}

impl Tracks {
    /// `None` if there is no track. `has_mp3` says that there is MP3, even if these tracks lack it.
    pub(crate) fn new(
        each: Both<Option<Track>>,
        numbers: Both<u32>,
        has_mp3: bool,
    ) -> Option<Self> {
        let Both([video, audio]) = &each;
        let is_transport = audio.as_ref().map_or(has_mp3, Track::is_mp3)
            && video.as_ref().is_none_or(transport::carries);
        let kinds = [TrackKind::Video, TrackKind::Audio];
        let tracks = Medium::BOTH.into_iter().zip(kinds);
        let tracks = tracks.filter_map(|(it, kind)| Some((numbers[it], kind, each[it].as_ref()?)));
        let mut tracks: Vec<_> = tracks.collect();
        tracks.sort_by_key(|(number, ..)| *number);
        let (init, ending) = match is_transport {
            true => (transport::tables(video.as_ref()), "ts"),
            false => (fragment::init(&tracks)?, "mp4"),
        };
        let hash = hex::encode(&Sha256::digest(&init)[..6]);
        Some(Self {
            each,
            numbers,
            is_transport,
            init: init.into(),
            name: format!("init-{hash}.{ending}"),
        })
    }

    pub(crate) fn has_both(&self) -> bool {
        self.each.0.iter().all(Option::is_some)
    }

    /// These tracks and those that only `later` has; `None` if that adds nothing.
    pub(crate) fn joined(&self, later: &Self) -> Option<Self> {
        let of = |medium| self.each[medium].clone().or(later.each[medium].clone());
        let each = Both(Medium::BOTH.map(of));
        (each != self.each).then(|| Self::new(each, self.numbers, false))?
    }
}
