//! Publications of a stream: who publishes, and how it ends.

use std::time::Instant;

use model::trace::SpanPlace;
use model::{EdgeLife, Epoch};

/// A media link of an edge, unique in the life of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// A publication or subscription of an edge, under the number that the edge chose on its link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OnLink {
    /// The link.
    pub link: LinkId,
    /// The number on it.
    pub id: u32,
}

/// A publish that the replicated log granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimed {
    /// The publisher's edge.
    pub life: EdgeLife,
    /// The epoch of the publish.
    pub epoch: Epoch,
    /// The earlier epoch that the frames belong to, if the publisher completes one.
    pub completes: Option<Epoch>,
    /// The number of the publisher's next frame. Its replay ends there.
    pub next: u64,
    /// Span context of the publish.
    pub trace: Option<SpanPlace>,
    /// Its payloads are in a backlog of this process already.
    pub shares_payloads: bool,
}

impl Claimed {
    /// The epoch in the positions of the frames.
    #[must_use]
    pub fn frame_epoch(&self) -> Epoch {
        self.completes.unwrap_or(self.epoch)
    }
}

/// The right to publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The epoch of the publish.
    pub epoch: Epoch,
    /// The first frame number that is missing here.
    pub next: u64,
    /// The live publication that this one ended.
    pub superseded: Option<OnLink>,
}

/// How a publish ended at this origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishEnd {
    /// Its publisher has ended it.
    Unpublished,
    /// Its publisher or its edge disconnected without ending it, and may return.
    Lost,
    /// It continues at another origin.
    Moved,
    /// Another publish replaced it.
    Superseded,
}

impl PublishEnd {
    /// Its name in traces.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unpublished => "unpublished",
            Self::Lost => "lost",
            Self::Moved => "moved",
            Self::Superseded => "superseded",
        }
    }
}

/// The result of [`Stream::append`](super::Stream::append).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// Numbered frames that were added to the backlog.
    pub frames: u64,
    /// Their payload in bytes.
    pub bytes: u64,
    /// Frames that the backlog had already.
    pub duplicates: u64,
    /// A [segment boundary](media::is_boundary) was added.
    pub has_boundary: bool,
}

/// Statistics of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamStats {
    /// Whether it is published, or in its grace period.
    pub published: bool,
    /// Subscribed edges.
    pub edges: usize,
    /// Numbered frames that arrived since the stream exists.
    pub frames: u64,
    /// Their payload in bytes.
    pub bytes: u64,
}

/// The publication does not hold the stream, or holds it no longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotHolder;

/// A publication that the log has ended and whose link is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leaving {
    /// The publication.
    pub by: OnLink,
    /// When it ends unless its link ends it before. Then call
    /// [`Stream::handle_timeout`](super::Stream::handle_timeout).
    pub until: Instant,
}
