//! Local delivery: a publisher passes frames straight to the viewers of its own edge, while no other edge subscribes.
//!
//! The origin still gets every frame, in a few large batches, and sends it back. The [`Stream`](crate::Stream) drops those
//! duplicates. So the way through the origin stays complete, and takes over whenever a local delivery is refused.

use std::sync::Arc;
use std::time::{Duration, Instant};

use media::Backlog;
use model::Position;

use crate::limits::{LOCAL_BYTES, SOUND_WAIT};

/// A subscribed stream at the publisher's edge.
pub trait LocalStream: Send + Sync {
    /// Takes the frames of `replay` that follow the stream's newest frame. Returns false, and takes none, if they must come
    /// through the origin.
    ///
    /// `traced` is the newest traced frame. `ingest_micros` is as for [`Uplink::send`](super::Uplink::send).
    fn catch_up(
        &self,
        replay: &Backlog,
        traced: Option<Position>,
        ingest_micros: u64,
        now: Instant,
    ) -> bool;
}

/// The state of local delivery for one publish.
#[derive(Default)]
pub(super) struct Local {
    pub(super) stream: Option<Arc<dyn LocalStream>>,
    pub(super) traced: Option<Position>,
    /// Bytes of payload that viewers have, and the origin does not.
    pub(super) deferred: u64,
    /// When the deferred frames must be sent.
    pub(super) deadline: Option<Instant>,
    /// The newest segment boundary at the last local delivery.
    boundary: Option<Position>,
}

impl Local {
    /// Tries a local delivery, and returns whether viewers now have all frames.
    pub(super) fn deliver(&self, replay: &Backlog, ingest_micros: u64, now: Instant) -> bool {
        let stream = self.stream.as_ref();
        stream.is_some_and(|it| it.catch_up(replay, self.traced, ingest_micros, now))
    }

    /// After a local delivery, returns whether the `unsent` bytes may wait for more frames, `longest` in all.
    pub(super) fn defer(
        &mut self,
        replay: &Backlog,
        unsent: u64,
        longest: Duration,
        now: Instant,
    ) -> bool {
        self.deferred = unsent;
        let deadline = *self.deadline.get_or_insert_with(|| now + longest);
        // A boundary is sent at once, because the memory of a segment is freed only when the origin has its end.
        let boundary = std::mem::replace(&mut self.boundary, replay.boundary());
        // The last video frame before the deadline sends the batch, which saves a wake-up by the timer.
        boundary == self.boundary && unsent < LOCAL_BYTES && now + SOUND_WAIT < deadline
    }

    /// The deferred frames were sent, or wait for credit.
    pub(super) const fn sent(&mut self) {
        (self.deferred, self.deadline) = (0, None);
    }
}
