//! What a consumer of streams implements: the link to an edge does, and so would a recorder.
//!
//! ```text
//!   hub.subscribe(id, key, request, output)
//!     └▶ Output::attached(id, stream)
//!   a batch arrives ─▶ Output::ready(id): queue the number, wake the task
//!   the task ────────▶ hub.read(stream, id, quantum, sink) ─▶ Sink::published, frame, …
//!                      until Turn::Done; hub.add_credit(…) returns credit for what was consumed
//!   hub.unsubscribe(stream, id)
//!     └▶ Output::detached(id)
//! ```
//!
//! Each subscription has a cursor into the stream's backlog and a credit. An output that reads
//! slowly skips frames and costs the others nothing.

use std::sync::Arc;

use media::Cursor;
use messages::v1::source::State;
use model::trace::Passing;
use model::trace::SpanPlace;
use model::{Epoch, Frame, Position, Sequenced};

use super::{LinkId, OnLink, SharedStream};

/// An output, unique in the life of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OutputId(pub u64);

impl From<LinkId> for OutputId {
    /// Links and other outputs are numbered together.
    fn from(link: LinkId) -> Self {
        Self(link.0)
    }
}

/// A subscription of an output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriberId {
    /// The output.
    pub output: OutputId,
    /// Chosen by the output, and unique there.
    pub id: u32,
}

impl From<OnLink> for SubscriberId {
    fn from(OnLink { link, id }: OnLink) -> Self {
        let output = link.into();
        Self { output, id }
    }
}

/// Where a subscription begins, and how much it may read.
#[derive(Clone, Debug)]
pub struct SubscribeRequest {
    /// The first missing frame, if the output has read the stream before.
    pub resume: Option<Position>,
    /// Where it joins otherwise.
    pub join: Cursor,
    /// Milliseconds of media that the stream must keep from now on, for outputs that begin with the past.
    pub past_ms: u64,
    /// Bytes of payload that may be in flight.
    pub credit: u64,
}

/// Wakes a consumer of streams. Its methods are called with locks held: they must not call the hub
/// or the stream.
pub trait Output: Send + Sync {
    /// Subscription `id` is about to begin: the stream to read from.
    fn attached(&self, id: u32, stream: Arc<SharedStream>);
    /// Subscription `id` has something to read. Called once until the output reads.
    fn ready(&self, id: u32);
    /// Many frames wait. An output that reads only now and then should do so at once.
    fn hurry(&self) {}
    /// Whether it is the link to an edge: frames that it has read may still be lost, and viewers wait for them.
    fn is_link(&self) -> bool {
        true
    }
    /// Subscription `id` is over.
    fn detached(&self, id: u32);
}

/// Receives the content of subscriptions, in order.
pub trait Sink {
    /// The stream is published, and `next` is the first frame that is not there yet.
    /// `trace` is the span context of the publish.
    fn published(&mut self, id: u32, next: Position, trace: Option<SpanPlace>);
    /// The publish that was just announced is an earlier epoch, which the holder of `granted` completes.
    fn completes(&mut self, id: u32, granted: Epoch) {
        let _unused = (id, granted);
    }
    /// The stream is not published. `lost`: its publisher disconnected without ending it.
    fn source(&mut self, id: u32, state: State, epoch: Epoch, lost: bool);
    /// A configuration in force.
    fn in_force(&mut self, id: u32, seq: u64, frame: &Frame);
    /// The next frame, and when the publisher's edge received its batch: microseconds since 1970,
    /// or 0 if unknown.
    fn frame(&mut self, id: u32, frame: &Sequenced, ingest_micros: u64);
    /// The previous frame is traced; `behind` more frames wait to be read.
    fn traced(&mut self, id: u32, frame: &Sequenced, passing: &Passing, behind: u64) {
        let _unused = (id, frame, passing, behind);
    }
    /// The subscription lagged, and this many frames were skipped.
    fn skipped(&mut self, id: u32, frames: u64);
    /// This many frames never arrived at this origin. Usually another origin carried them.
    fn gap(&mut self, id: u32, frames: u64) {
        self.skipped(id, frames);
    }
    /// Whether a publish that returns to this origin is read from the start of its replay, and not
    /// from the first frame that the subscription lacks.
    fn rereads(&self) -> bool {
        false
    }
}

/// Why a read returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The quantum is used up, and there is more: read again after the other subscriptions.
    More,
    /// Everything is read, or the credit is used up. [`Output::ready`] will be called.
    Done,
}
