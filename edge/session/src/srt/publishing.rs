//! An SRT publisher: turns its MPEG-TS into frames, and passes them to its publication.

use std::rc::Rc;
use std::time::Instant;

use remux::ts;
use srt::Received;
use tracing::info;

use super::request::reason_of;
use super::state::{Client, State};
use crate::neutral::{
    Adapter as _, Parting, Publication, Waiting, publisher_priority, publisher_token,
};
use edge_access::{Grant, Publish};
use edge_ingest::Options;

/// The way from a connection's payloads to the ingest.
pub(super) struct Inflow {
    pub(super) publication: Publication,
    demuxer: ts::Reader,
    waiting: Waiting,
}

impl Inflow {
    pub(super) fn receive(&mut self, received: Received<'_>) {
        match received {
            Received::Payload(bytes) => self.demuxer.push(bytes),
            Received::Gap => self.demuxer.lose(),
        }
    }

    pub(super) fn held(&self) -> usize {
        self.demuxer.held() + self.waiting.frames.bytes()
    }

    /// Frames that were damaged, or found no room.
    pub(super) fn dropped(&self) -> u64 {
        self.demuxer.damaged() + self.waiting.frames.dropped()
    }
}

impl State {
    /// The client may publish.
    pub(super) fn publish(
        &mut self,
        own: &Rc<Client>,
        grant: Grant<Publish>,
        query: &str,
        now: Instant,
    ) {
        let options = Options {
            token: publisher_token(query),
            priority: publisher_priority(query),
            is_retimed: true,
            ..Options::default()
        };
        match own.open_publication(grant, options, now) {
            Ok(publication) => {
                let (demuxer, waiting) = Default::default();
                self.inflow = Some(Box::new(Inflow {
                    publication,
                    demuxer,
                    waiting,
                }));
            }
            Err(denial) => self.refuse(reason_of(denial)),
        }
    }

    /// Sends the frames that have arrived to the origin.
    pub(super) fn pass_frames(&mut self, own: &Rc<Client>, now: Instant) {
        let Some(inflow) = &mut self.inflow else {
            return;
        };
        while let Some(notice) = inflow.demuxer.poll_notice() {
            info!(client = own.number, stream = %inflow.publication.ingest.stream(), "{notice}");
            self.trace.session().inspect(|it| it.note_skipped(notice));
        }
        match (inflow.waiting).pass(&mut inflow.publication, || inflow.demuxer.poll_frame()) {
            Ok(true) => inflow.publication.ingest.send(now),
            Ok(false) => {}
            Err(fault) => self.expel(own, fault, now),
        }
        own.drive_publication(self, (), now);
    }

    /// The connection is over: passes on the last frames, and ends the publish.
    pub(super) fn end_publish(&mut self, own: &Rc<Client>, now: Instant) {
        let parting = self.parting();
        if let Some(inflow) = &mut self.inflow {
            // Only a shutdown says that the last video frame, which has no length, is complete.
            if !matches!(parting, Parting::Unpublished) {
                inflow.demuxer.lose();
            }
            inflow.demuxer.finish();
            inflow.waiting.is_finished = true;
        }
        self.pass_frames(own, now);
        if let Some(inflow) = self.inflow.take() {
            own.end_publication(inflow.publication, parting);
        }
    }
}
