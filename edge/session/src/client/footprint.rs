//! The memory that a frame of an RTMP client touches. See [`model::prefetch`].

use model::prefetch::{self, Footprint};

use super::Client;
use super::state::{Role, State};

impl Client {
    /// Prefetches the state of a publisher or a viewer. The state must not be borrowed mutably.
    pub(super) fn prefetch_state(&self) {
        prefetch::value(&self.footprint);
        let collect = |into: &mut Footprint| self.collect_footprint(&self.state.borrow(), into);
        self.footprint.borrow_mut().prefetch(collect);
    }

    fn collect_footprint(&self, state: &State, into: &mut Footprint) {
        match state.streams.values().next() {
            Some(Role::Publishing(publish)) => {
                into.add(self);
                into.add_first(&state.streams);
                state.transport.reading_footprint(into);
                into.add(&*state.timer);
                state.session.footprint(into);
                publish.publication.ingest.footprint(into);
            }
            Some(Role::Playing(play)) => {
                into.add(self);
                into.add_first(&state.streams);
                state.transport.writing_footprint(into);
                into.add(&**play);
            }
            Some(Role::Recorded(_)) | None => {}
        }
    }
}
