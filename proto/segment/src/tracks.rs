//! The tracks of a segment, and their init segment.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use shiguredo_mp4::TrackKind;

use crate::fragment;
use crate::timeline::{Both, Medium};
use crate::track::Track;

#[derive(Debug)]
pub(crate) struct Tracks {
    pub(crate) each: Both<Option<Track>>,
    /// The numbers of the tracks in MP4. They are the same in all segments of a publish, whichever tracks these have.
    pub(crate) numbers: Both<u32>,
    /// The init segment.
    pub(crate) init: Bytes,
    /// Its name, which depends only on its bytes.
    pub(crate) name: String,
}

impl Tracks {
    /// `None` if there is no track.
    pub(crate) fn new(each: Both<Option<Track>>, numbers: Both<u32>) -> Option<Self> {
        let kinds = [TrackKind::Video, TrackKind::Audio];
        let tracks = Medium::BOTH.into_iter().zip(kinds);
        let tracks = tracks.filter_map(|(it, kind)| Some((numbers[it], kind, each[it].as_ref()?)));
        let mut tracks: Vec<_> = tracks.collect();
        tracks.sort_by_key(|(number, ..)| *number);
        let init = fragment::init(&tracks)?;
        let hash = Sha256::digest(&init);
        let hash = hash.iter().take(6).map(|byte| format!("{byte:02x}"));
        Some(Self {
            each,
            numbers,
            init: init.into(),
            name: format!("init-{}.mp4", hash.collect::<String>()),
        })
    }

    pub(crate) fn has_both(&self) -> bool {
        self.each.0.iter().all(Option::is_some)
    }

    /// These tracks and those that only `later` has; `None` if that adds nothing.
    pub(crate) fn joined(&self, later: &Self) -> Option<Self> {
        let of = |medium| self.each[medium].clone().or(later.each[medium].clone());
        let each = Both(Medium::BOTH.map(of));
        (each != self.each).then(|| Self::new(each, self.numbers))?
    }
}
