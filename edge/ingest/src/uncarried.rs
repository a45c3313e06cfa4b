//! Names the tracks of a publish that HLS and MP4 cannot carry: in the log, and in the status of the edge.

use std::collections::HashMap;
use std::sync::Arc;

use api::response::UncarriedTrack;
use flv::limits::LISTED_TRACKS_MAX;
use flv::{Track, TrackList};
use model::{Frame, Kind, StreamKey};
use parking_lot::{Mutex, MutexGuard};
use relay::PublicationId;
use tracing::warn;

type ByPublish = HashMap<PublicationId, (StreamKey, Vec<Track>)>;

/// Those tracks, of all publishes at this edge. Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct UncarriedTracks(Arc<Mutex<ByPublish>>);

/// Rows in the status, as for the streams in that of an origin.
const ROWS_MAX: usize = 1000;

impl UncarriedTracks {
    /// Watches the frames of one publish, until the result is dropped.
    pub(super) fn watch(&self, id: PublicationId) -> TrackWatch {
        TrackWatch {
            all: self.clone(),
            id,
            list: TrackList::default(),
            logged: Vec::new(),
        }
    }

    /// The rows for the status.
    pub fn describe(&self) -> Vec<UncarriedTrack> {
        let mut publishes: Vec<_> = self.lock().values().cloned().collect();
        publishes.sort_by(|(one, _), (other, _)| one.cmp(other));
        let rows = publishes.iter().flat_map(|(key, tracks)| {
            tracks.iter().map(move |track| UncarriedTrack {
                stream: key.to_string(),
                kind: track.kind_name(),
                track: track.id,
                codec: flv::codec_name(track.codec),
            })
        });
        rows.take(ROWS_MAX).collect()
    }

    fn lock(&self) -> MutexGuard<'_, ByPublish> {
        self.0.lock()
    }
}

/// See [`UncarriedTracks::watch`].
pub(super) struct TrackWatch {
    all: UncarriedTracks,
    id: PublicationId,
    list: TrackList,
    /// A publisher that changes its codec with every frame must not fill the log.
    logged: Vec<Track>,
}

impl TrackWatch {
    pub(super) fn all(&self) -> &[Track] {
        self.list.tracks()
    }

    pub(super) fn note(&mut self, stream: &StreamKey, frame: &Frame) {
        if !self.list.note(frame) {
            return;
        }
        let tracks = self.list.tracks().iter().copied();
        let uncarried: Vec<_> = tracks.filter(|it| !segment::is_carried(it.codec)).collect();
        for track in &uncarried {
            if !self.logged.contains(track) && self.logged.len() < LISTED_TRACKS_MAX {
                self.logged.push(*track);
                let usual = if track.kind == Kind::Video {
                    "H.264"
                } else {
                    "AAC"
                };
                warn!(
                    %stream,
                    "HLS and MP4 cannot carry {track}: only RTMP and FLV have it; set the encoder to {usual}"
                );
            }
        }
        if !self.logged.is_empty() {
            self.all.lock().insert(self.id, (stream.clone(), uncarried));
        }
    }
}

impl Drop for TrackWatch {
    fn drop(&mut self) {
        if !self.logged.is_empty() {
            self.all.lock().remove(&self.id);
        }
    }
}
