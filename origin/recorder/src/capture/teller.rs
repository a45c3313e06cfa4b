//! Passes on what the storing thread has done: to publishers, other origins, the object store and the catalog.

use std::sync::Arc;
use std::time::Instant;

use fabric::v1::recorded::State;
use model::{Epoch, StreamKey};
use recording::Finished;
use tokio::sync::mpsc;

use crate::capture::copying::Copying;
use crate::capture::storing::{Ending, Told};
use crate::capture::traces::SegmentTrace;
use crate::catalog::Note;
use crate::export::files::{Files, News};
use crate::export::notices::Event;
use crate::{Remote, Repair, Shared};
use hub::Hub;
use hub::stream::OnLink;

/// See the [module](self).
pub(crate) struct Teller {
    pub(crate) shared: Arc<Shared>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) files: Files,
    pub(crate) copying: Copying,
    pub(crate) notes: mpsc::Sender<(StreamKey, Note)>,
    pub(crate) repair: Repair,
    pub(crate) remote: Option<Remote>,
}

impl Told for Teller {
    fn handled(&self, key: &StreamKey) {
        self.shared.note_handled(key);
    }

    fn stored(&self, key: &StreamKey, finished: Finished, ending: Ending, trace: SegmentTrace) {
        self.hub
            .counters()
            .recorded_bytes
            .add(finished.segment.bytes);
        let segment = finished.segment;
        let until = self.shared.outcomes.stored(key, &segment);
        let command_ms = || self.shared.orders.newest(key).map(|it| it.at_ms);
        self.shared
            .gaps
            .lock()
            .note_stored((key, segment), until, command_ms, Instant::now());
        self.files.push(key, || News::Stored(key.clone(), segment));
        self.copying.push(key, finished, trace);
        if self
            .notes
            .try_send((key.clone(), Note::Stored(segment, ending)))
            .is_err()
        {
            self.repair.check(key);
        }
        if let Some(remote) = &self.remote {
            remote.uploading.wake();
        }
    }

    fn ended(&self, key: &StreamKey, epoch: Epoch) {
        self.files.push(key, || News::Ended(key.clone(), epoch));
        // Without this note, edges wait longer before they end the playlist.
        let _ = self.notes.try_send((key.clone(), Note::Complete(epoch)));
        self.shared.notify(key, epoch, Event::Done);
        self.shared.outcomes.ended(key, epoch);
    }

    fn answer(&self, by: OnLink, is_stored: bool) {
        let hub = self.hub.clone();
        (self.copying).after_queued(move || hub.links().answer_tail(by, is_stored));
    }

    fn state(&self, key: &StreamKey, state: State, failure: Option<String>) {
        if failure.is_some() {
            self.hub.hand_over(key);
        }
        self.shared.tell(&self.hub, key, state, failure);
    }
}
