//! The publishes in the row of a recording, and the deletion of some of them.

use super::{Catalog, Recording, Session};
use crate::limits::SESSIONS_MAX;
use crate::publish::{Publish, Span};
use crate::segment_name::Segment;

impl Session {
    const fn publish(&self) -> Publish {
        Publish {
            span: Span {
                epoch: self.epoch,
                from_ms: self.began_ms,
                until_ms: self.ended_ms,
            },
            ended_ms: self.ended_ms,
        }
    }
}

impl Recording {
    /// The newest publishes in order, without the entry that may stand for all earlier ones.
    pub(crate) fn publishes(&self) -> impl Iterator<Item = Publish> {
        let folded = usize::from(self.sessions.len() >= SESSIONS_MAX);
        self.sessions.iter().skip(folded).map(Session::publish)
    }
}

impl Catalog {
    /// The decisions have a further deleted session: takes it out of the summary. The arguments are as for [`Self::adopt`].
    pub fn note_deleted(&mut self, segments: impl IntoIterator<Item = Segment>, is_all: bool) {
        if is_all {
            self.adopt(segments, true);
        }
        let is_deleted = |it: &Session| self.decisions.has_deleted(it.epoch, it.began_ms);
        self.recording.sessions.retain(|it| !is_deleted(it));
        self.recording.has_garbage = true;
        self.recording.revision += 1;
    }
}
