//! Closes the past of a live stream by position. Origins and edges keep recent frames and send them again after a failure, so the
//! time at which a frame arrives says nothing about whether the frame is open.
//!
//! 1. The entry that opens a stream, such as the end of a rehearsal, writes the stream's row. That closes all publishes so far.
//! 2. The origin that carries an encoder's publish asks the publisher's edge for its next frame, and stores that as the first open
//!    frame. A broadcast that begins within the publish has the same first frame.
//! 3. Renditions and fallbacks are made of other frames, and may be seconds behind. So their jobs begin a new publish instead.
//!
//! A channel has a second row for its destinations. Turning a destination on writes that row, which leaves the viewers undisturbed.

use bytes::Bytes;
use ledger::tables::{Draft, Schema, Tables};
use model::leb128::{put, take};
use model::{Epoch, Floor, Position, StreamKey, VhostName};
use recording::broadcast::{Observation, Presence};

use crate::channel::Channel;
use crate::rendition;

/// The row of a stream. It is `None` until step 2, and its version is the opening until then.
pub struct Opening(Option<(Epoch, Position)>);

impl Schema for Opening {
    const TABLE: &'static str = "openings";

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        if let Some((opening, first)) = self.0 {
            for number in [opening.0, first.epoch.0, first.seq] {
                put(&mut out, number);
            }
        }
        out.into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut read = || {
            let (opening, epoch) = (Epoch(take(&mut bytes)?), Epoch(take(&mut bytes)?));
            let seq = take(&mut bytes)?;
            Some((opening, Position { epoch, seq }))
        };
        Some(Self(read()))
    }
}

/// Where the open frames of a stream begin. A rendition that a job makes has the opening of its source.
#[must_use]
pub fn floor(tables: &Tables, stream: &StreamKey) -> Floor {
    read(tables, &stream.source().to_string())
}

/// Where the frames begin that a destination of the stream may get. No floor of the stream is newer.
#[must_use]
pub fn destinations_floor(tables: &Tables, stream: &StreamKey) -> Floor {
    floor(tables, stream).max(read(tables, &destinations_key(stream)))
}

/// Names of streams have no control characters, so this is no stream's own key.
fn destinations_key(stream: &StreamKey) -> String {
    format!("{stream}\tdestinations")
}

fn read(tables: &Tables, key: &str) -> Floor {
    let read = tables.get::<Opening>(key);
    match read.row {
        None => Floor::default(),
        Some(Opening(None)) => Floor {
            opening: Epoch(read.version.0),
            first: None,
        },
        Some(Opening(Some((opening, first)))) => Floor {
            opening,
            first: Some(first),
        },
    }
}

/// Whether the stream belongs to a private channel or to a rehearsal, and so may be opened at any moment.
#[must_use]
pub fn may_open(tables: &Tables, stream: &StreamKey) -> bool {
    let source = rendition::source(tables, stream).map(|name| name.stream());
    Channel::of(tables, source.as_ref().unwrap_or(stream))
        .is_some_and(|row| row.settings.private || row.settings.rehearsal)
}

/// Closes all frames that a stream and its renditions have had so far.
pub fn close(draft: &mut Draft<'_>, stream: &StreamKey) {
    for stream in rendition::with_renditions(draft.peek(), stream) {
        draft.overwrite(&stream.to_string(), &Opening(None));
    }
}

/// Closes all frames that a channel's stream has had so far to the destinations that have not begun yet.
pub(crate) fn close_to_destinations(draft: &mut Draft<'_>, stream: &StreamKey) {
    draft.overwrite(&destinations_key(stream), &Opening(None));
}

/// Removes the row for the destinations of a channel that is deleted.
pub(crate) fn forget_destinations(draft: &mut Draft<'_>, stream: &StreamKey) {
    draft.remove::<Opening>(&destinations_key(stream));
}

/// Whether an observed publish is closed to some audience until its first open frame is stored.
#[must_use]
pub fn awaits_first_frame(tables: &Tables, stream: &StreamKey, seen: &Observation) -> bool {
    awaiting(tables, stream, seen).next().is_some()
}

/// The keys and the openings of the rows that lack the first open frame of a publish.
fn awaiting(
    tables: &Tables,
    stream: &StreamKey,
    seen: &Observation,
) -> impl Iterator<Item = (String, Epoch)> {
    let is_open = |floor: Floor| {
        floor.opening <= seen.epoch || floor.first.is_some_and(|first| seen.epoch <= first.epoch)
    };
    let is_outdated = seen.is_fallback && seen.epoch < floor(tables, stream).opening;
    let has_frames = seen.presence == Presence::OnAir && !is_outdated;
    let keys = has_frames.then(|| [stream.to_string(), destinations_key(stream)]);
    keys.into_iter().flatten().filter_map(move |key| {
        let floor = read(tables, &key);
        (!is_open(floor)).then_some((key, floor.opening))
    })
}

/// Stores the first open frame of a publish that awaits it. Returns false if the viewers await that frame, and the observation is too
/// old to name it.
pub(crate) fn observe(draft: &mut Draft<'_>, stream: &StreamKey, seen: &Observation) -> bool {
    let (epoch, seq, mut is_counted) = (seen.epoch, seen.next, true);
    for (key, opening) in Vec::from_iter(awaiting(draft.peek(), stream, seen)) {
        if opening <= seen.opening {
            draft.put(
                &key,
                Some(&Opening(Some((opening, Position { epoch, seq })))),
            );
        } else if key == stream.to_string() {
            is_counted = false;
        }
    }
    is_counted
}

/// Removes the row of a stream whose last broadcast is long over, unless the stream has a channel.
pub(crate) fn forget(draft: &mut Draft<'_>, stream: &str) {
    let key = StreamKey::at_path(VhostName::default_vhost(), stream);
    if !key.is_ok_and(|key| Channel::of(draft.peek(), &key).is_some()) {
        draft.remove::<Opening>(stream);
    }
}
