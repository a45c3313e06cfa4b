//! Closes the past of a live stream by position. Origins and edges keep recent frames and send them again after a failure, so the
//! time at which a frame arrives says nothing about whether the frame is open.
//!
//! 1. The entry that opens a stream, such as the end of a rehearsal, writes the stream's row. That closes all publishes so far.
//! 2. The origin that carries an encoder's publish asks the publisher's edge for its next frame, and stores that as the first open
//!    frame. A broadcast that begins within the publish has the same first frame.
//! 3. Renditions and fallbacks are made of other frames, and may be seconds behind. So their jobs begin a new publish instead.

use access::channel::ChannelName;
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
    let read = tables.get::<Opening>(&stream.source().to_string());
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
    let channel = ChannelName::of(stream).zip(Channel::of(draft.peek(), stream));
    let published = (channel.iter()).flat_map(|(name, row)| rendition::streams(name, row));
    for stream in published.chain([stream.clone()]) {
        draft.overwrite(&stream.to_string(), &Opening(None));
    }
}

/// Whether an observed publish is closed until its first open frame is stored.
#[must_use]
pub fn awaits_first_frame(tables: &Tables, stream: &StreamKey, seen: &Observation) -> bool {
    let floor = floor(tables, stream);
    seen.epoch < floor.opening
        && floor.first.is_none_or(|first| first.epoch < seen.epoch)
        && seen.presence == Presence::OnAir
        && !seen.is_fallback
}

/// Stores the first open frame of a publish that awaits it. Returns false if the observation is too old to name that frame.
pub(crate) fn observe(draft: &mut Draft<'_>, stream: &StreamKey, seen: &Observation) -> bool {
    if !awaits_first_frame(draft.peek(), stream, seen) {
        return true;
    }
    let is_counted = seen.opening == floor(draft.peek(), stream).opening;
    if is_counted {
        let (epoch, seq) = (seen.epoch, seen.next);
        let row = Opening(Some((seen.opening, Position { epoch, seq })));
        draft.put(&stream.to_string(), Some(&row));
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
