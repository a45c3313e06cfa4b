//! What the row of a recording has to do with the [marks](Marks) of its sessions.

use super::{Catalog, Rank, Recording, Session};
use crate::limits::SESSIONS_MAX;
use crate::marks::{Marks, Publish, Span};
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

    /// The last of [`Self::publishes`] that this log has granted, the newest first.
    pub(crate) fn own_publishes(&self) -> impl Iterator<Item = Publish> {
        let folded = usize::from(self.sessions.len() >= SESSIONS_MAX);
        let newest = self.sessions.iter().skip(folded).rev();
        let own = newest.take_while(|it| it.rank == Rank::of(it.epoch));
        own.map(Session::publish)
    }
}

impl Marks {
    /// Extends the labels of sessions to the publishes that have joined them in this row.
    pub fn follow(&mut self, row: &Recording, gap_ms: u64) {
        self.follow_publishes(&row.publishes().collect::<Vec<_>>(), gap_ms);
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
