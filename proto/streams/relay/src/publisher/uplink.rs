//! How a publisher sends frames to the origin that carries it.

use model::{Epoch, Frame, Position, Sequenced};

use crate::link::{LinkId, Parting};

/// The way to an origin that carries the publish.
pub trait Uplink {
    /// Trace of a frame that waits in the replay.
    type Sample;

    /// The link.
    fn link(&self) -> LinkId;

    /// Queues an item, and sends the queue if it fills a message. `ingest_micros` is when the
    /// oldest unsent frame was read: microseconds since 1970, or 0.
    fn send(&mut self, item: Outgoing<'_>, sample: Option<&Self::Sample>, ingest_micros: u64);

    /// Sends all queued items.
    fn flush(&mut self);

    /// Ends the publish at this origin.
    fn unpublish(self, how: Parting);
}

/// An item for an origin.
#[derive(Clone, Copy, Debug)]
pub enum Outgoing<'a> {
    /// A configuration in force before the frame at this position.
    InForce(Position, &'a Frame),
    /// The next frame.
    Frame(&'a Sequenced),
}

/// An origin's consent to carry a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The epoch for which it was asked.
    pub epoch: Epoch,
    /// The earlier epoch whose frames the origin expects, if it was asked for that.
    pub completes: Option<Epoch>,
    /// The first frame that the origin lacks; 0 if it has none.
    pub next: u64,
    /// Bytes of payload that may be in flight.
    pub credit: u64,
}
