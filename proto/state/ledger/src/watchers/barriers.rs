//! Read barriers of edges, which share read indexes of the log.

use std::collections::BTreeMap;
use std::time::Instant;

use model::LogIndex;

use super::{AttachId, Attachment, BARRIERS_MAX, Output, READ_AGAIN, Refusal, Watchers};
use crate::wire::ToEdge;

/// Read indexes: at most one request is pending.
#[derive(Debug, Default)]
pub(super) struct Barriers {
    pub(super) last: u64,
    pub(super) asked: Vec<(AttachId, u64)>,
    pub(super) reading: Option<Reading>,
    /// Barriers that wait for an entry to be applied here.
    pub(super) settling: BTreeMap<LogIndex, Vec<(AttachId, u64)>>,
}

#[derive(Debug)]
pub(super) struct Reading {
    pub(super) ctx: u64,
    pub(super) again: Instant,
    pub(super) barriers: Vec<(AttachId, u64)>,
}

impl Barriers {
    /// The edge waits no longer.
    pub(super) fn forget(&mut self, id: AttachId) {
        self.asked.retain(|(who, _)| *who != id);
        if let Some(reading) = &mut self.reading {
            reading.barriers.retain(|(who, _)| *who != id);
        }
        for waiting in self.settling.values_mut() {
            waiting.retain(|(who, _)| *who != id);
        }
    }
}

impl Watchers {
    pub(super) fn barrier(
        &mut self,
        id: AttachId,
        number: u64,
        now: Instant,
    ) -> Result<(), Refusal> {
        let Some(Attachment::Attached { barriers, .. }) = self.attachments.get_mut(&id) else {
            return Err(Refusal::NotAttached);
        };
        if *barriers >= BARRIERS_MAX {
            return Err(Refusal::TooMany);
        }
        *barriers += 1;
        self.barriers.asked.push((id, number));
        self.read(now);
        Ok(())
    }

    /// Requests one read index for all barriers since the last request.
    pub(super) fn read(&mut self, now: Instant) {
        if self.barriers.reading.is_some() || self.barriers.asked.is_empty() {
            return;
        }
        self.barriers.last += 1;
        let ctx = self.barriers.last;
        self.barriers.reading = Some(Reading {
            ctx,
            again: now + READ_AGAIN,
            barriers: std::mem::take(&mut self.barriers.asked),
        });
        self.outputs.push_back(Output::ReadIndex { ctx });
    }

    /// Answers the barriers whose entry is applied.
    pub(super) fn settle(&mut self) {
        while let Some(entry) = self.barriers.settling.first_entry()
            && *entry.key() <= self.applied
        {
            for (id, number) in entry.remove() {
                if let Some(Attachment::Attached { barriers, .. }) = self.attachments.get_mut(&id) {
                    *barriers = barriers.saturating_sub(1);
                    self.send(id, &ToEdge::Barrier { id: number });
                }
            }
        }
    }
}
